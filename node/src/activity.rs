//! The line on a terminal that shows the progress of a verb while it has no progress bar.
//!
//! The line appears after a second without output, so quick verbs never show it. It has the rows that the verb has
//! counted, and the bytes that the process has read and written. It therefore also covers work that reports no
//! progress, such as the recovery of a store. All other output to the terminal must go through [`hidden`].

use crate::text::{display_size, number};
use indicatif::{ProgressBar, ProgressStyle, WeakProgressBar};
use parking_lot::Mutex;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(200);
/// Number of ticks without output after which the line appears.
const QUIET_TICKS: u32 = 5;
/// Smaller amounts are left out, because drawing the line is input and output too.
const BYTES_MIN: u64 = 4 << 20;

static IS_ON: AtomicBool = AtomicBool::new(false);
static ROWS_DONE: AtomicU64 = AtomicU64::new(0);
static ROWS_TOTAL: AtomicU64 = AtomicU64::new(0);
static SCREEN: LazyLock<Mutex<Screen>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Screen {
    line: Option<ProgressBar>,
    /// The verb's own bar, which replaces the line until it is finished.
    bar: WeakProgressBar,
    quiet_ticks: u32,
}

impl Screen {
    fn bar(&self) -> Option<ProgressBar> {
        self.bar.upgrade().filter(|bar| !bar.is_finished())
    }

    fn clear(&mut self) {
        self.quiet_ticks = 0;
        if let Some(line) = self.line.take() {
            line.finish_and_clear();
        }
    }

    fn tick(&mut self, verb: &str, began: Instant) {
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        if self.quiet_ticks < QUIET_TICKS || self.bar().is_some() {
            return;
        }
        let line = self.line.get_or_insert_with(|| {
            let style = ProgressStyle::with_template("{spinner} {wide_msg}");
            ProgressBar::new_spinner().with_style(style.expect("the template is valid"))
        });
        let io = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
        let rows = (ROWS_DONE.load(Relaxed), ROWS_TOTAL.load(Relaxed));
        line.set_message(describe(verb, began.elapsed(), rows, &io));
        line.tick();
    }
}

/// Shows the line of `verb` until [`end`], if standard error is a terminal.
pub fn begin(verb: impl FnOnce() -> String + Send + 'static) {
    if !io::stderr().is_terminal() {
        return;
    }
    IS_ON.store(true, Relaxed);
    let began = Instant::now();
    // Without a thread, the verb runs without the line.
    let _ = std::thread::Builder::new().name("activity".to_owned()).spawn(move || {
        let verb = std::cell::LazyCell::new(verb);
        loop {
            std::thread::sleep(TICK);
            let mut screen = SCREEN.lock();
            if !IS_ON.load(Relaxed) {
                return;
            }
            screen.tick(&verb, began);
        }
    });
}

/// Removes the line for the rest of the run.
pub fn end() {
    if IS_ON.swap(false, Relaxed) {
        SCREEN.lock().clear();
    }
}

/// Replaces the line by `bar` until that is finished. Call this before the bar is first drawn.
pub fn yield_to(bar: &ProgressBar) {
    let mut screen = SCREEN.lock();
    screen.clear();
    screen.bar = bar.downgrade();
}

/// Hides the line or the bar while `print` writes whole lines to the terminal.
pub fn hidden<T>(print: impl FnOnce() -> T) -> T {
    // A thread that reports its panic may hold the lock.
    if std::thread::panicking() {
        return print();
    }
    let mut screen = SCREEN.lock();
    screen.clear();
    match screen.bar() {
        Some(bar) => bar.suspend(print),
        None => print(),
    }
}

/// Shows in the line how many of `rows` were taken. `total` is an estimate.
pub fn counted<T: 'static>(
    rows: Box<dyn Iterator<Item = T>>,
    total: impl FnOnce() -> u64,
) -> Box<dyn Iterator<Item = T>> {
    if !IS_ON.load(Relaxed) {
        return rows;
    }
    ROWS_TOTAL.store(total(), Relaxed);
    Box::new(rows.zip(1..).map(|(row, done)| {
        ROWS_DONE.store(done, Relaxed);
        row
    }))
}

/// `io` is the text of `/proc/self/io`.
fn describe(verb: &str, elapsed: Duration, (done, total): (u64, u64), io: &str) -> String {
    let mut text = format!("{verb} {}:{:02}", elapsed.as_secs() / 60, elapsed.as_secs() % 60);
    if done > 0 {
        text += &format!(", {} of about {} rows", number(done), number(total.max(done)));
    }
    // The first counter misses io_uring and mapped files, and the second misses the page cache and tmpfs.
    for (label, names) in [("read", ["rchar", "read_bytes"]), ("wrote", ["wchar", "write_bytes"])] {
        let counters = io.lines().filter_map(|line| line.split_once(": "));
        let amounts =
            counters.filter(|it| names.contains(&it.0)).filter_map(|it| it.1.parse().ok());
        if let Some(bytes @ BYTES_MIN..) = amounts.max() {
            text += &format!(", {label} {}", display_size(bytes));
        }
    }
    text
}

/// Standard output that never mixes with the line.
#[derive(Debug)]
pub struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        use rustix::fs::{FileType, fstat};
        let mut stdout = io::stdout();
        let is_file = |it: rustix::fs::Stat| FileType::from_raw_mode(it.st_mode).is_file();
        if IS_ON.load(Relaxed) && !fstat(&stdout).is_ok_and(is_file) {
            if stdout.is_terminal() && bytes.ends_with(b"\n") {
                return hidden(|| stdout.write_all(bytes)).map(|()| bytes.len());
            }
            // The line would overwrite half a line of output, or the screen of a pager.
            end();
        }
        stdout.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_the_amounts_that_are_known() {
        let time = Duration::from_secs(65);
        assert_eq!(describe("cluster add", time, (0, 0), "rchar: 900\n"), "cluster add 1:05");
        let io = "rchar: 8388608\nwchar: 9\nread_bytes: 0\nwrite_bytes: 5242880\ncancelled_write_bytes: 99999999\n";
        let (read, wrote) = (display_size(8 << 20), display_size(5 << 20));
        assert_eq!(
            describe("copy", time, (7, 20), io),
            format!("copy 1:05, 7 of about 20 rows, read {read}, wrote {wrote}")
        );
    }
}
