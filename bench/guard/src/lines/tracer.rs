//! Notes the stores of a thread, on Linux and x86-64.
//!
//! The thread makes all memory but its own stack and heap read-only. Each store then traps. The handler notes it, opens
//! its page, and lets the processor run one instruction. All other threads must sleep meanwhile.

#![allow(unsafe_code)]

use libc::{PROT_READ, PROT_WRITE, c_int};
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

const PAGE: usize = 4096;
const LINE: usize = 64;
/// The bit of the flags register that traps after each instruction.
const SINGLE_STEP: i64 = 0x100;
const STORES_MAX: usize = 1 << 20;

/// A store to memory.
#[derive(Debug, Clone, Copy, Default)]
pub struct Written {
    pub line: usize,
    /// Address of the instruction.
    pub code: usize,
    pub call: u64,
}

thread_local! {
    /// The unused part of the list of stores.
    static FREE: Cell<&'static [Cell<Written>]> = const { Cell::new(&[]) };
    static CALL: Cell<u64> = const { Cell::new(0) };
    /// The pages that the current instruction writes; 0 for none.
    static OPEN: Cell<[usize; 2]> = const { Cell::new([0; 2]) };
}

fn protect(span: &Range<usize>, access: c_int) {
    // SAFETY: the span is mapped, readable and writable for the program. A store to it while it is read-only runs `trap`,
    // which lets the store proceed.
    if unsafe { libc::mprotect(span.start as _, span.len(), access) } != 0 {
        std::process::abort();
    }
}

extern "C" fn trap(signal: c_int, info: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: the kernel passes a valid context to a handler with `SA_SIGINFO`, and only this handler uses it.
    let registers = unsafe { &mut (*context).uc_mcontext.gregs };
    if signal == libc::SIGTRAP {
        let open = OPEN.take().into_iter().filter(|page| *page != 0);
        open.for_each(|page| protect(&(page..page + PAGE), PROT_READ));
        registers[libc::REG_EFL as usize] &= !SINGLE_STEP;
        return;
    }
    // SAFETY: the kernel passes valid information, which has an address for `SIGSEGV`.
    let address = unsafe { (*info).si_addr() }.addr();
    // Without room for the store, this is either another thread or a real fault.
    let [next, rest @ ..] = FREE.get() else { std::process::abort() };
    let code = registers[libc::REG_RIP as usize] as usize;
    next.set(Written { line: address / LINE, code, call: CALL.get() });
    FREE.set(rest);
    let page = address / PAGE * PAGE;
    protect(&(page..page + PAGE), PROT_READ | PROT_WRITE);
    OPEN.set([page, OPEN.get()[0]]);
    registers[libc::REG_EFL as usize] |= SINGLE_STEP;
}

/// Traces the thread that has created it.
pub struct Tracer {
    stores: &'static [Cell<Written>],
    /// Addresses in this thread's stack, heap and list of stores.
    own: [usize; 3],
}

impl Tracer {
    pub fn new() -> Self {
        // SAFETY: all zeros are a valid `sigaction`, and `trap` has the signature that `SA_SIGINFO` requires.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            (action.sa_sigaction, action.sa_flags) = (trap as *const () as usize, libc::SA_SIGINFO);
            for signal in [libc::SIGSEGV, libc::SIGTRAP] {
                libc::sigaction(signal, &action, std::ptr::null_mut());
            }
        }
        // A shared mapping never joins its neighbours in the list of mappings.
        let (size, flags) =
            (STORES_MAX * size_of::<Written>(), libc::MAP_SHARED | libc::MAP_ANONYMOUS);
        // SAFETY: the mapping is new and is never removed. It has room for the slice, and zeros are valid stores.
        let stores: &[Cell<Written>] = unsafe {
            let start =
                libc::mmap(std::ptr::null_mut(), size, PROT_READ | PROT_WRITE, flags, -1, 0);
            assert_ne!(start, libc::MAP_FAILED);
            std::slice::from_raw_parts(start.cast(), STORES_MAX)
        };
        let heap = std::hint::black_box(vec![0_u8; 1]);
        let own = [(&raw const heap).addr(), heap.as_ptr().addr(), stores.as_ptr().addr()];
        Self { stores, own }
    }

    /// Returns the stores of `call` with each of `numbers`.
    pub fn trace(&self, numbers: Range<u64>, call: &dyn Fn(u64)) -> Vec<Written> {
        while threads_awake() > 1 {
            std::thread::sleep(Duration::from_millis(1));
        }
        let mut spans = writable_spans();
        spans.retain(|span| !self.own.iter().any(|address| span.contains(address)));
        FREE.set(self.stores);
        spans.iter().for_each(|span| protect(span, PROT_READ));
        for number in numbers {
            CALL.set(number);
            call(number);
        }
        spans.iter().for_each(|span| protect(span, PROT_READ | PROT_WRITE));
        let count = STORES_MAX - FREE.take().len();
        self.stores[..count].iter().map(Cell::get).collect()
    }
}

fn threads_awake() -> usize {
    let threads = std::fs::read_dir("/proc/self/task").expect("Linux lists the threads").flatten();
    let states = threads.flat_map(|thread| std::fs::read_to_string(thread.path().join("stat")));
    states.filter(|state| !state.contains(") S ")).count()
}

fn mappings() -> String {
    std::fs::read_to_string("/proc/self/maps").expect("Linux lists the mappings")
}

fn span_of(mapping: &str) -> Option<Range<usize>> {
    let mut ends = mapping.split([' ', '-']).map(|end| usize::from_str_radix(end, 16).ok());
    Some(ends.next()??..ends.next()??)
}

fn writable_spans() -> Vec<Range<usize>> {
    mappings().lines().filter(|line| line.contains(" rw-p ")).filter_map(span_of).collect()
}

/// The address at which the program begins.
pub fn program_start() -> usize {
    let program = std::env::current_exe().unwrap_or_default();
    let is_program = |line: &&str| line.ends_with(&*program.to_string_lossy());
    mappings().lines().find(is_program).and_then(span_of).map_or(0, |span| span.start)
}
