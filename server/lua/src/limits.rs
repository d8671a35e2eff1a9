//! The limits of a running script: its time, its memory and its stack.
//!
//! A script is aborted when it times out, when a client sends `SCRIPT KILL`, or when it needs too much memory. The
//! script cannot recover from these errors: after the first error, every further instruction fails.
//!
//! A hook checks the clock between instructions. It does not run inside C or Rust, so a function that loops there
//! either calls [`check_time`] or takes time in proportion to the script's memory. Lua's allocator enforces the memory
//! limit. It does not see Rust's buffers, so functions compare those with [`room`].

use crate::fault::Fault;
use mlua::{HookTriggers, Lua, VmState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Usual number of instructions between two clock checks. They take about a microsecond in total.
pub const INSTRUCTIONS: u32 = 200;

/// Minimum number of instructions between two clock checks.
const INSTRUCTIONS_MIN: u32 = 6;

/// Estimated time of the slowest instruction per byte of the script's memory: the comparison of two long strings.
const NANOS_PER_BYTE: u64 = 2;

/// Time by which slow instructions may overrun the time limit.
const OVERRUN: Duration = Duration::from_secs(1);

/// Time by which slow instructions may delay `SCRIPT KILL`.
const KILL_WITHIN: Duration = Duration::from_secs(10);

/// Number of values that a library function processes between two clock checks. Even the creation of a string can take
/// long: Lua hashes only a sample of its bytes, and compares it with all strings of the same hash.
const VALUES: usize = 64;

/// Maximum number of results of a function, as for Lua's own functions.
pub const RESULTS_MAX: usize = 8000;

/// Bytes of caught errors that never start a garbage collection.
const ERRORS_KEPT: usize = 4 << 20;

/// Maximum bytes of the thread's stack, which has 2 MiB, that a script's recursion in Rust may reach.
const STACK_MAX: usize = 5 << 18;

/// Reason why a script ended without a result. None of its writes may be kept.
#[derive(Debug)]
pub enum Stop {
    /// The script timed out.
    Time,
    /// A client killed the script.
    Killed,
    /// The script needed too much memory.
    Memory,
    /// A command of the script failed in a way that aborts the script. The caller knows its error.
    Command,
    /// The interpreter failed, with this error for the client.
    Failed(String),
}

/// Enforces the time limit of a running script, and lets other threads kill it.
#[derive(Debug)]
pub struct Guard {
    end: Instant,
    is_killed: AtomicBool,
    /// True once the script has been aborted.
    has_ended: AtomicBool,
    /// True if the script was aborted for using too much memory.
    lacks_memory: AtomicBool,
    /// Instructions between two clock checks of the running coroutine; 0 if unknown.
    interval: AtomicU32,
    /// True if any coroutine has had another interval than [`INSTRUCTIONS`].
    was_paced: AtomicBool,
    /// Bytes in the buffers of Rust functions that wait for a function of the script.
    held: AtomicUsize,
    /// Bytes of Rust errors that the script has caught since the last collection.
    errors: AtomicUsize,
}

impl Guard {
    /// Creates a guard that aborts the script at `end`.
    pub fn new(end: Instant) -> Arc<Self> {
        let [is_killed, has_ended, lacks_memory, was_paced] = [false; 4].map(AtomicBool::new);
        let ([held, errors], interval) = ([0; 2].map(AtomicUsize::new), INSTRUCTIONS.into());
        Arc::new(Self {
            end,
            is_killed,
            has_ended,
            lacks_memory,
            interval,
            was_paced,
            held,
            errors,
        })
    }

    /// Ends the script as soon as possible.
    pub fn kill(&self) {
        self.is_killed.store(true, Relaxed);
    }

    /// Returns whether the script must end now.
    pub fn is_over(&self) -> bool {
        self.time_left().is_none()
    }

    /// Returns `None` if the script must end now.
    fn time_left(&self) -> Option<Duration> {
        let is_ended = self.is_killed.load(Relaxed) || self.lacks_memory.load(Relaxed);
        let left = self.end.checked_duration_since(Instant::now()).filter(|_| !is_ended);
        if left.is_none() {
            self.has_ended.store(true, Relaxed);
        }
        left
    }

    /// Returns whether the script has changed the hook's interval.
    pub(super) fn was_paced(&self) -> bool {
        self.was_paced.load(Relaxed)
    }

    /// Returns the reason if the script has been aborted.
    pub(super) fn stop(&self) -> Option<Stop> {
        if self.lacks_memory.load(Relaxed) {
            return Some(Stop::Memory);
        }
        let stop = if self.is_killed.load(Relaxed) { Stop::Killed } else { Stop::Time };
        self.has_ended.load(Relaxed).then_some(stop)
    }
}

/// Maximum memory of a script.
#[derive(Debug, Clone, Copy)]
pub struct MemoryMax(pub usize);

/// Maximum length of a string that a library may build.
pub fn room(lua: &Lua) -> usize {
    lua.app_data_ref::<MemoryMax>().map_or(0, |max| max.0)
}

/// Address in the thread's stack at which a script began.
#[derive(Debug, Clone, Copy)]
pub struct StackBase(usize);

impl StackBase {
    /// Returns the current position of the stack.
    pub fn here() -> Self {
        let local = 0_u8;
        Self(std::ptr::from_ref(std::hint::black_box(&local)).addr())
    }

    /// Returns whether the stack has grown by [`STACK_MAX`] since this position.
    pub fn is_used_up(self) -> bool {
        self.0.abs_diff(Self::here().0) > STACK_MAX
    }
}

/// Fails if the script has used up its share of the stack. Recursive functions call it. Each limits its own depth, but
/// a script can run them on top of each other.
pub fn check_stack(lua: &Lua) -> mlua::Result<()> {
    let is_used_up = lua.app_data_ref::<StackBase>().is_some_and(|base| base.is_used_up());
    if is_used_up { Err(Fault::here(lua, "C stack overflow")) } else { Ok(()) }
}

fn with_guard<T>(lua: &Lua, read: impl FnOnce(&Guard) -> T) -> Option<T> {
    lua.app_data_ref::<Arc<Guard>>().map(|guard| read(&guard))
}

/// Returns whether the running script must end.
pub fn is_over(lua: &Lua) -> bool {
    with_guard(lua, Guard::is_over) == Some(true)
}

/// Aborts the running script if it has timed out. Library functions that may run long call this, because the
/// instruction hook does not fire inside them.
pub fn check_time(lua: &Lua) -> mlua::Result<()> {
    if is_over(lua) { Err(end(lua)) } else { Ok(()) }
}

/// As [`check_time`], for loops: checks only if `number` is a multiple of [`VALUES`].
pub fn check_nth(lua: &Lua, number: usize) -> mlua::Result<()> {
    if number.is_multiple_of(VALUES) { check_time(lua) } else { Ok(()) }
}

/// Returns the number of instructions until the next clock check: as many of the slowest instructions as fit into the
/// time that is `left`. Earlier pauses do not matter.
fn interval(left: Duration, memory: usize) -> u32 {
    let time = (left + OVERRUN).min(KILL_WITHIN).as_nanos() as u64;
    let slowest = memory as u64 * NANOS_PER_BYTE;
    // Halving changes the hook rarely.
    let mut interval = INSTRUCTIONS;
    while interval > INSTRUCTIONS_MIN && u64::from(interval) * slowest > time {
        interval /= 2;
    }
    interval
}

/// Installs a hook in the running coroutine that checks the clock every `instructions` instructions.
pub fn watch(lua: &Lua, instructions: u32) -> mlua::Result<()> {
    let triggers = HookTriggers::new().every_nth_instruction(instructions);
    lua.set_global_hook(triggers, |lua, _| pace(lua).map(|()| VmState::Continue))
}

/// As [`check_time`], and fits the hook's interval to the script's memory. Functions call it after a large allocation.
pub fn pace(lua: &Lua) -> mlua::Result<()> {
    let Some(guard) = lua.app_data_ref::<Arc<Guard>>() else { return Ok(()) };
    let Some(left) = guard.time_left() else { return Err(end(lua)) };
    let wanted = interval(left, lua.used_memory());
    if guard.interval.load(Relaxed) == wanted {
        return Ok(());
    }
    guard.interval.store(wanted, Relaxed);
    guard.was_paced.store(true, Relaxed);
    watch(lua, wanted)
}

/// As [`check_time`], before and after a coroutine runs. Each coroutine has its own hook and its own interval.
pub fn switch(lua: &Lua) -> mlua::Result<()> {
    with_guard(lua, |guard| guard.was_paced().then(|| guard.interval.store(0, Relaxed)));
    check_time(lua)
}

/// Calls a function of the script from Rust, whose buffers have `size` bytes. Nested calls share the memory limit.
pub fn holding<T>(
    lua: &Lua,
    size: usize,
    call: impl FnOnce() -> mlua::Result<T>,
) -> mlua::Result<T> {
    // The function may be written in C, and then runs no hook.
    check_time(lua)?;
    check_stack(lua)?;
    let outer = with_guard(lua, |guard| guard.held.fetch_add(size, Relaxed)).unwrap_or(0);
    let is_too_much = outer > 0 && outer + size > room(lua);
    let result = if is_too_much { Err(out_of_memory(lua)) } else { call() };
    with_guard(lua, |guard| guard.held.store(outer, Relaxed));
    result
}

/// Counts a Rust error of `size` bytes that the script has caught. The garbage collector frees such errors, but does not
/// know their size, so this starts it when they outweigh the script's memory.
pub fn count_error(lua: &Lua, size: usize) -> mlua::Result<()> {
    let all = with_guard(lua, |guard| guard.errors.fetch_add(size, Relaxed) + size).unwrap_or(0);
    if all <= lua.used_memory().max(ERRORS_KEPT) {
        return Ok(());
    }
    with_guard(lua, |guard| guard.errors.store(0, Relaxed));
    lua.gc_collect()
}

/// Ends the running script because it needs too much memory.
pub fn out_of_memory(lua: &Lua) -> mlua::Error {
    with_guard(lua, |guard| guard.lacks_memory.store(true, Relaxed));
    end(lua)
}

/// Aborts the script: returns an error, and makes every further instruction fail. Catching the error therefore does not
/// help the script.
pub fn end(lua: &Lua) -> mlua::Error {
    // This sets the hook of the current coroutine only. The hooks of other coroutines abort them in the same way.
    let triggers = HookTriggers::new().every_nth_instruction(1);
    let again = lua.set_global_hook(triggers, |lua, _| Err(end(lua)));
    again.err().unwrap_or_else(|| mlua::Error::runtime("the script was ended"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Script;
    use crate::interpreter::Interpreter;

    /// Runs a script that calls a command, and returns the hook's interval at each command.
    fn intervals(text: &str) -> Vec<u32> {
        let script = Script::new(text.as_bytes()).unwrap();
        let mut interpreter = Interpreter::new(256 << 20, |_| true).unwrap();
        interpreter.compile(&script).unwrap();
        let (guard, mut seen) = (Guard::new(Instant::now() + Duration::from_secs(3600)), vec![]);
        let mut call = |_: slotcask_resp::Arguments<'_>, _| {
            seen.push(guard.interval.load(Relaxed));
            Some(":1\r\n".into())
        };
        interpreter.run(&script, &[], &[], &guard, &mut call).unwrap();
        seen
    }

    #[test]
    fn a_pause_does_not_make_clock_checks_frequent_for_good() {
        let script = "local function look() for _ = 1, 1000 do end redis.call('ping') end \
            local text = ('x'):rep(8e6) look() \
            text = ('x'):rep(64e6) look() coroutine.wrap(look)() \
            text = nil collectgarbage() look()";
        assert_eq!(intervals(script), [INSTRUCTIONS, 50, 50, INSTRUCTIONS]);
    }

    #[test]
    fn a_limit_that_ends_after_its_script_costs_no_interpreter() {
        let script = Script::new(b"for _ = 1, ARGV[1] do end return redis.call('ping')").unwrap();
        let mut interpreter = Interpreter::new(1 << 20, |_| true).unwrap();
        interpreter.compile(&script).unwrap();
        // The length of the loop moves the next clock check through all that follows the script.
        for length in 0..INSTRUCTIONS {
            let guard = Guard::new(Instant::now() + Duration::from_secs(3600));
            let mut call = |_: slotcask_resp::Arguments<'_>, _| {
                guard.kill();
                Some(":1\r\n".into())
            };
            let argument = length.to_string();
            let ran = interpreter.run(&script, &[], &[argument.as_bytes()], &guard, &mut call);
            assert!(matches!(ran, Ok(_) | Err(Stop::Killed)), "{ran:?}");
            assert!(interpreter.is_usable, "after a loop of {length}");
        }
    }

    #[test]
    fn a_large_script_is_checked_more_often_near_its_end() {
        let at = |seconds, memory| interval(Duration::from_secs(seconds), memory);
        assert_eq!([at(0, 1 << 20), at(5, 8 << 20), at(5, 64 << 20)], [200, 200, 25]);
        assert_eq!([at(0, 64 << 20), at(3600, 4 << 30)], [INSTRUCTIONS_MIN; 2]);
    }
}
