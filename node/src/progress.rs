//! Progress bars on a terminal. They show nothing elsewhere. `activity` covers the work that has no bar.

use crate::logging::complain;
use crate::signals::Interrupt;
use indicatif::{ProgressBar, ProgressStyle};
use slotcask_import::{Progress, Stage};
use std::time::Duration;

/// A progress bar for bytes.
#[derive(Debug, Clone)]
pub struct Bytes(ProgressBar);

impl Bytes {
    /// Creates a bar with the label `what` and an estimated `total` in bytes.
    pub fn new(what: &str, total: u64) -> Self {
        let bar = ProgressBar::new(total);
        crate::activity::yield_to(&bar);
        let template =
            "{msg} {bytes} of about {total_bytes} {wide_bar} {bytes_per_sec}, {eta} left";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.set_message(what.to_owned());
        bar.enable_steady_tick(Duration::from_millis(200));
        Self(bar)
    }

    /// Creates a display of the bytes so far, for work whose total is unknown.
    pub fn counting(what: &str) -> Self {
        let bar = Self::new(what, 0);
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} {bytes}") {
            bar.0.set_style(style);
        }
        bar
    }

    /// Sets the number of bytes done, which may exceed the estimate.
    pub fn set(&self, done: u64) {
        if self.0.length().is_some_and(|total| done > total) {
            self.0.set_length(done);
        }
        self.0.set_position(done);
    }
}

impl Drop for Bytes {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// The stages of an import or export of Redis's keys.
#[derive(Debug)]
pub struct Stages {
    /// The last stage that has begun.
    pub stage: Option<Stage>,
    /// The notices that were warnings, without their label.
    pub warnings: Vec<String>,
    /// A warning fails the work.
    pub is_strict: bool,
    bar: Option<Bytes>,
    interrupt: Interrupt,
}

impl Stages {
    /// Handles SIGINT and SIGTERM from now on.
    pub fn new() -> Self {
        let interrupt = Interrupt::install();
        Self { stage: None, warnings: Vec::new(), is_strict: false, bar: None, interrupt }
    }
}

impl Progress for Stages {
    fn begin(&mut self, stage: Stage, total: Option<u64>) {
        (self.stage, self.bar) = (Some(stage), None);
        if stage == Stage::Follow {
            self.notice("caught up: to cut over, stop the clients of the source, and press Ctrl-C");
        }
        let label = stage.label();
        self.bar =
            Some(total.map_or_else(|| Bytes::counting(label), |total| Bytes::new(label, total)));
    }

    fn advance(&mut self, done: u64) {
        self.bar.iter().for_each(|bar| bar.set(done));
    }

    fn notice(&mut self, text: &str) {
        self.warnings.extend(text.strip_prefix("warning: ").map(str::to_owned));
        complain(text, "");
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.is_requested()
    }

    fn objects(&self) -> bool {
        self.is_strict && !self.warnings.is_empty()
    }
}
