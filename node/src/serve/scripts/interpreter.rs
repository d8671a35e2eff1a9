//! An interpreter, which runs one script after another.
//!
//! A script is aborted when it times out, when a client sends `SCRIPT KILL`, or when it needs too much memory. The
//! script cannot recover from these errors: after the first error, every further instruction fails.

use crate::serve::commands::CommandError;
use crate::serve::reply::Replies;
use crate::serve::request::Arguments;
use crate::serve::scripts::api::{self, Random};
use crate::serve::scripts::fault::{Fault, SANDBOX, place, show};
use crate::serve::scripts::number::shortest;
use crate::serve::scripts::{Script, Sha, answer, bits, json, msgpack, packing, strings};
use bytes::BytesMut;
use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, Variadic, VmState};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Number of instructions between two clock checks. They usually take a few microseconds in total, but any one of them
/// may process a long string or table.
const INSTRUCTIONS: u32 = 200;

/// Number of instructions between two clock checks, once an interval has taken longer than [`LATE`].
const INSTRUCTIONS_LATE: u32 = 5;

/// If the time between two clock checks exceeds this limit, the clock is checked more often from then on.
const LATE: Duration = Duration::from_millis(1);

/// Number of values that a library function processes between two clock checks.
const VALUES: usize = 1024;

/// Maximum number of compiled scripts.
const COMPILED_MAX: usize = 500;

/// Garbage is collected after a script that leaves more than this number of bytes allocated.
const MEMORY_KEPT: usize = 4 << 20;

/// Name of the chunk of a script in errors.
const SCRIPT: &str = "@user_script";

/// Reason why a script ended without a result. None of its writes may be kept.
#[derive(Debug)]
pub enum Stop {
    /// The script timed out.
    Time,
    /// A client killed the script.
    Killed,
    /// The script needed too much memory.
    Memory,
    /// A command of the script failed in a way that aborts the script.
    Command(CommandError),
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
    /// Microseconds from `begin` to the last clock check.
    looked_us: AtomicU64,
    begin: Instant,
    /// True if a clock check came late, so that the checks may have been made more frequent.
    was_late: AtomicBool,
}

impl Guard {
    /// Creates a guard that aborts the script at `end`.
    pub fn new(end: Instant) -> Arc<Self> {
        let [is_killed, has_ended, lacks_memory, was_late] = [false; 4].map(AtomicBool::new);
        let (begin, looked_us) = (Instant::now(), AtomicU64::new(0));
        Arc::new(Self { end, is_killed, has_ended, lacks_memory, looked_us, begin, was_late })
    }

    /// Ends the script as soon as possible.
    pub fn kill(&self) {
        self.is_killed.store(true, Ordering::Relaxed);
    }

    /// Returns whether the script must end now.
    pub fn is_over(&self) -> bool {
        let is_over = self.is_killed.load(Ordering::Relaxed) || Instant::now() >= self.end;
        self.has_ended.fetch_or(is_over, Ordering::Relaxed);
        is_over
    }

    /// Records a clock check. Returns whether it came late.
    fn look(&self) -> bool {
        let now_us = self.begin.elapsed().as_micros() as u64;
        let before_us = self.looked_us.swap(now_us, Ordering::Relaxed);
        let is_late = u128::from(now_us - before_us) > LATE.as_micros();
        self.was_late.fetch_or(is_late, Ordering::Relaxed);
        is_late
    }

    fn stop(&self) -> Option<Stop> {
        if self.lacks_memory.load(Ordering::Relaxed) {
            return Some(Stop::Memory);
        }
        let is_killed = self.is_killed.load(Ordering::Relaxed);
        let stop = if is_killed { Stop::Killed } else { Stop::Time };
        self.has_ended.load(Ordering::Relaxed).then_some(stop)
    }
}

/// Runs a command for a script, and returns its answer. The flag selects RESP3.
pub type Call<'a> = &'a mut dyn FnMut(Arguments<'_>, bool) -> Result<BytesMut, CommandError>;

/// Result of a script.
#[derive(Debug)]
pub struct Outcome {
    /// The value that the script returned, or its error.
    result: Result<Value, String>,
    /// The script has chosen version 3 of the protocol for its commands.
    resp3: bool,
}

impl Outcome {
    /// Writes the answer. Returns false, leaving it incomplete, if it exceeds `max` bytes.
    ///
    /// # Errors
    /// If the script was ended before the answer was complete.
    pub fn write(&self, replies: &mut Replies, max: usize, guard: &Guard) -> Result<bool, Stop> {
        match &self.result {
            Ok(value) => answer::write(replies, value, self.resp3, max, guard)
                .map_err(|_| guard.stop().unwrap_or(Stop::Memory)),
            Err(error) => {
                replies.error(error);
                Ok(true)
            }
        }
    }
}

/// Maximum memory of a script.
#[derive(Debug, Clone, Copy)]
struct MemoryMax(usize);

/// Maximum length of a string that a library may build.
pub fn room(lua: &Lua) -> usize {
    lua.app_data_ref::<MemoryMax>().map_or(0, |max| max.0)
}

/// Returns whether the running script must end.
pub fn is_over(lua: &Lua) -> bool {
    lua.app_data_ref::<Arc<Guard>>().is_some_and(|guard| guard.is_over())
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

/// Installs a hook that checks the clock every `instructions` instructions.
fn watch(lua: &Lua, instructions: u32) -> mlua::Result<()> {
    let triggers = HookTriggers::new().every_nth_instruction(instructions);
    lua.set_global_hook(triggers, |lua, _| {
        check_time(lua)?;
        if lua.app_data_ref::<Arc<Guard>>().is_some_and(|guard| guard.look()) {
            watch(lua, INSTRUCTIONS_LATE)?;
        }
        Ok(VmState::Continue)
    })
}

/// Ends the running script because it needs too much memory.
pub fn out_of_memory(lua: &Lua) -> mlua::Error {
    if let Some(guard) = lua.app_data_ref::<Arc<Guard>>() {
        guard.lacks_memory.store(true, Ordering::Relaxed);
    }
    end(lua)
}

/// An interpreter with its environment and the scripts that it has compiled.
#[derive(Debug)]
pub struct Interpreter {
    lua: Lua,
    /// The real tables behind the read-only ones.
    globals: Table,
    redis: Table,
    enter: Function,
    /// A Lua function that returns whether scripts have left the environment unchanged.
    is_clean: Function,
    /// Compiled scripts by their number in `known`. They are kept in a Lua table, because Rust can hold only a limited
    /// number of references into Lua.
    compiled: Table,
    known: HashMap<Sha, usize>,
    resp3: Arc<AtomicBool>,
    /// True if the hook that checks the clock every [`INSTRUCTIONS`] instructions is installed.
    has_hook: bool,
    /// Whether another script may run.
    pub is_usable: bool,
}

impl Interpreter {
    /// Creates an interpreter. `memory_max` applies to each script.
    pub fn new(memory_max: usize) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        lua.set_app_data(MemoryMax(memory_max));
        let resp3 = Arc::<AtomicBool>::default();
        let redis = api::redis(&lua, &resp3)?;
        let libraries = lua.create_table()?;
        libraries.raw_set("redis", &redis)?;
        libraries.raw_set("cjson", json::library(&lua)?)?;
        libraries.raw_set("cmsgpack", msgpack::library(&lua)?)?;
        libraries.raw_set("struct", packing::library(&lua)?)?;
        libraries.raw_set("bit", bits::library(&lua)?)?;
        let outside = lua.globals();
        api::replace_random(&outside.raw_get("math")?, &lua)?;
        strings::replace_slow(&outside.raw_get("string")?, &lua)?;
        let native = lua.create_table()?;
        let show = |lua: &Lua, error: Value| show(lua, error, None);
        native.raw_set("show", lua.create_function(show)?)?;
        native.raw_set("explain", lua.create_function(explain)?)?;
        native.raw_set("check_time", lua.create_function(|lua, ()| check_time(lua))?)?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name(SANDBOX);
        let sandbox = sandbox.set_environment(lua.create_table()?);
        let (environment, globals, enter, is_clean): (Table, Table, Function, Function) =
            sandbox.call((native, outside, libraries))?;
        lua.set_globals(environment)?;
        // The parser does not protect the name of a chunk from the garbage collector.
        lua.set_named_registry_value("script", SCRIPT)?;
        let compiled = lua.create_table()?;
        let (known, has_hook, is_usable) = (HashMap::new(), false, true);
        Ok(Self {
            lua,
            globals,
            redis,
            enter,
            is_clean,
            compiled,
            known,
            resp3,
            has_hook,
            is_usable,
        })
    }

    /// Compiles a script, unless it is already compiled.
    ///
    /// # Errors
    /// The error for the client.
    pub fn compile(&mut self, script: &Script) -> Result<(), String> {
        if self.known.contains_key(&script.sha) {
            return Ok(());
        }
        let message = |error: mlua::Error| match error {
            mlua::Error::SyntaxError { message, .. } => message,
            error => error.to_string(),
        };
        let chunk = self.lua.load(&script.text[..]).set_name(SCRIPT).set_mode(ChunkMode::Text);
        let compiled = chunk.into_function().and_then(|function| {
            if self.known.len() >= COMPILED_MAX {
                self.known.clear();
                self.compiled.clear()?;
            }
            self.compiled.raw_set(self.known.len() + 1, function)
        });
        compiled.map_err(|error| {
            format!("ERR Error compiling script (new function): {}", message(error))
        })?;
        self.known.insert(script.sha, self.known.len() + 1);
        Ok(())
    }

    /// Runs a script that is compiled.
    ///
    /// # Errors
    /// If the script was aborted before it had a result.
    pub fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[&[u8]],
        guard: &Arc<Guard>,
        call: Call<'_>,
    ) -> Result<Outcome, Stop> {
        let stop = RefCell::new(None);
        let ready = self.prepare(keys, arguments, guard);
        let result = ready.and_then(|()| self.enter(script, call, &stop));
        let resp3 = self.resp3.swap(false, Ordering::Relaxed);
        self.has_hook &= !guard.was_late.load(Ordering::Relaxed);
        if let Some(stop) = stop.into_inner().or_else(|| guard.stop()) {
            self.lua.remove_global_hook();
            self.has_hook = false;
            self.is_usable = !matches!(stop, Stop::Memory) && self.tidy();
            return Err(stop);
        }
        let (is_ok, value) = result.map_err(|error| {
            self.is_usable = false;
            match error {
                mlua::Error::MemoryError(_) => Stop::Memory,
                error => Stop::Command(CommandError::Text(format!("ERR {error}"))),
            }
        })?;
        self.is_usable = self.tidy();
        let result = match value {
            value if is_ok => Ok(value),
            Value::Table(error) => Err(describe(&error, script)),
            // Lua has no memory for another error.
            _ => {
                self.is_usable = false;
                return Err(Stop::Memory);
            }
        };
        Ok(Outcome { result, resp3 })
    }

    /// Sets the limits and the arguments of a script.
    fn prepare(
        &mut self,
        keys: &[&[u8]],
        arguments: &[&[u8]],
        guard: &Arc<Guard>,
    ) -> mlua::Result<()> {
        let lua = &self.lua;
        lua.set_memory_limit(lua.used_memory() + room(lua))?;
        lua.set_app_data(json::Settings::default());
        lua.set_app_data(Random::new());
        self.globals.raw_set("KEYS", lua.create_sequence_from(keys.iter().map(Bytes))?)?;
        self.globals.raw_set("ARGV", lua.create_sequence_from(arguments.iter().map(Bytes))?)?;
        lua.set_app_data(Arc::clone(guard));
        guard.look();
        if !self.has_hook {
            watch(lua, INSTRUCTIONS)?;
            self.has_hook = true;
        }
        Ok(())
    }

    fn enter(
        &self,
        script: &Script,
        call: Call<'_>,
        stop: &RefCell<Option<Stop>>,
    ) -> mlua::Result<(bool, Value)> {
        let function: Function = self.compiled.raw_get(self.known.get(&script.sha).copied())?;
        let call = RefCell::new(call);
        let command = |lua: &Lua, words: &[Value]| -> mlua::Result<BytesMut> {
            if stop.borrow().is_some() {
                return Err(end(lua));
            }
            check_time(lua)?;
            let Words { bytes, places } = collect(lua, words)?;
            let resp3 = self.resp3.load(Ordering::Relaxed);
            let answer = (call.borrow_mut())(Arguments::new(&bytes, &places), resp3);
            // Record a clock check, so that a slow command is not mistaken for slow Lua instructions.
            if let Some(guard) = lua.app_data_ref::<Arc<Guard>>() {
                guard.look();
            }
            answer.map_err(|error| {
                *stop.borrow_mut() = Some(Stop::Command(error));
                end(lua)
            })
        };
        self.lua.scope(|scope| {
            let call = scope.create_function(|lua, words: Variadic<Value>| {
                let answer = command(lua, &words)?;
                match answer.strip_prefix(b"-") {
                    Some(error) => Err(Fault::reply(String::from_utf8_lossy(error).trim_end())),
                    None => answer::read(lua, &answer),
                }
            })?;
            let pcall = scope.create_function(|lua, words: Variadic<Value>| {
                match command(lua, &words) {
                    Ok(answer) => answer::read(lua, &answer),
                    Err(error) if error.downcast_ref::<Fault>().is_some() => {
                        show(lua, Value::Error(Box::new(error)), None)
                    }
                    Err(error) => Err(error),
                }
            })?;
            self.redis.raw_set("call", call)?;
            self.redis.raw_set("pcall", pcall)?;
            self.enter.call(function)
        })
    }

    /// Collects garbage if memory use is high. Returns false if it stays high, or if the script has changed the
    /// environment.
    fn tidy(&self) -> bool {
        let is_small = || self.lua.used_memory() <= MEMORY_KEPT;
        self.is_clean.call(()).unwrap_or(false)
            && (is_small() || self.lua.gc_collect().is_ok() && is_small())
    }
}

/// Bytes that convert to a Lua string.
struct Bytes<'a>(&'a &'a [u8]);

impl mlua::IntoLua for Bytes<'_> {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        lua.create_string(self.0).map(Value::String)
    }
}

/// Aborts the script: returns an error, and makes every further instruction fail. Catching the error therefore does not
/// help the script.
pub fn end(lua: &Lua) -> mlua::Error {
    // This sets the hook of the current coroutine only. The hooks of other coroutines abort them in the same way.
    let triggers = HookTriggers::new().every_nth_instruction(1);
    let again = lua.set_global_hook(triggers, |lua, _| Err(end(lua)));
    again.err().unwrap_or_else(|| mlua::Error::runtime("the script was ended"))
}

/// The arguments of a command.
struct Words {
    bytes: Vec<u8>,
    places: Vec<(usize, usize)>,
}

/// Converts the arguments of a command.
fn collect(lua: &Lua, words: &[Value]) -> mlua::Result<Words> {
    if words.is_empty() {
        return Err(Fault::reply(
            "ERR Please specify at least one argument for this redis lib call",
        ));
    }
    let (mut bytes, mut places) = (Vec::new(), Vec::with_capacity(words.len()));
    for word in words {
        let begin = bytes.len();
        match word {
            Value::String(text) => bytes.extend_from_slice(&text.as_bytes()),
            Value::Integer(number) => bytes.extend_from_slice(shortest(*number as f64).as_bytes()),
            Value::Number(number) => bytes.extend_from_slice(shortest(*number).as_bytes()),
            _ => {
                return Err(Fault::reply(
                    "ERR Lua redis lib command arguments must be strings or integers",
                ));
            }
        }
        places.push((begin, bytes.len()));
        if bytes.len() > room(lua) {
            return Err(out_of_memory(lua));
        }
    }
    Ok(Words { bytes, places })
}

/// Error handler that adds the script's source location. Lua calls it where the error occurred.
fn explain(lua: &Lua, error: Value) -> mlua::Result<Table> {
    if let Value::Error(error) = &error
        && error
            .chain()
            .any(|error| matches!(error.downcast_ref(), Some(mlua::Error::MemoryError(_))))
    {
        return Err(out_of_memory(lua));
    }
    let function = lua.inspect_stack(1, |frame| frame.names().name.map(|name| name.into_owned()));
    let error = show(lua, error, function.flatten().as_deref())?;
    let shown = lua.create_table()?;
    let text = match &error {
        Value::Table(table) => match table.raw_get("err")? {
            Value::Nil => "ERR unknown error".to_owned(),
            text => text.to_string()?,
        },
        error => format!("ERR {}", error.to_string()?),
    };
    shown.raw_set("text", text)?;
    if let Some(place) = place(lua) {
        shown.raw_set("source", place.source)?;
        shown.raw_set("line", place.line)?;
    }
    Ok(shown)
}

/// The text of an error for the client.
fn describe(error: &Table, script: &Script) -> String {
    let text = |name: &str| error.raw_get::<Option<String>>(name).ok().flatten();
    let message = text("text").unwrap_or_default();
    match (text("source"), text("line")) {
        (Some(source), Some(line)) => {
            format!("{message} script: {}, on {source}:{line}.", script.sha)
        }
        _ => message,
    }
}
