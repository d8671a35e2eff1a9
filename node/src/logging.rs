//! Log lines on standard error, as text or as JSON.

use crate::activity;
use crate::text::printable;
use std::io::{self, Write};
use std::sync::OnceLock;
use tracing_subscriber::EnvFilter;

/// Target of failures that end the process. No filter hides them.
const FAILURE: &str = "failure";

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Time, level, message and fields as text; no time under journald
    Text,
    /// One JSON object per line, with timestamp, level, message and fields
    Json,
}

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Starts logging. `filter` has the syntax of `RUST_LOG`. Invalid parts are ignored.
pub fn start(format: LogFormat, filter: &str) {
    let builder = EnvFilter::builder();
    let lines = tracing_subscriber::fmt();
    match format {
        LogFormat::Text => {
            let lines = lines
                .with_env_filter(builder.parse_lossy(filter))
                .with_writer(|| Printable)
                .with_ansi(false)
                .with_target(false);
            // journald adds its own time to each line.
            if is_journal() {
                lines.without_time().init();
            } else {
                lines.init();
            }
        }
        LogFormat::Json => {
            let shown = format!("{FAILURE}=error").parse().expect("it is a directive");
            lines
                .with_env_filter(builder.parse_lossy(filter).add_directive(shown))
                .with_writer(io::stderr)
                .json()
                .flatten_event(true)
                .with_current_span(false)
                .with_span_list(false)
                .init();
        }
    }
    // Set only once, because a process runs one command.
    let _ = FORMAT.set(format);
    if let Some(word) = mistaken_level(filter) {
        let what = format!(
            "the log filter {word:?} is not a level, so only a module with this name is logged"
        );
        let help = "levels are error, warn, info, debug and trace; off logs nothing";
        if !log_failure(&what, help) {
            eprintln!("{}; {help}", printable(&what));
        }
    }
}

/// Returns whether standard error leads to journald. The variable alone does not prove that, because a process with a
/// redirected standard error inherits it too.
fn is_journal() -> bool {
    std::env::var("JOURNAL_STREAM").is_ok_and(|stream| {
        rustix::fs::fstat(io::stderr())
            .is_ok_and(|it| stream == format!("{}:{}", it.st_dev, it.st_ino))
    })
}

/// Returns a word that looks like a misspelled level. The filter would take it for the name of a module.
fn mistaken_level(filter: &str) -> Option<&str> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_level = |word: &str| {
        let word = word.to_ascii_lowercase();
        LEVELS.contains(&word.as_str()) || matches!(word.as_bytes(), [b'0'..=b'5'])
    };
    let is_module =
        |word: &str| word.contains([':', '=', '[', '_']) || word.starts_with("slotcask");
    filter
        .split(',')
        .map(str::trim)
        .find(|word| !word.is_empty() && !is_level(word) && !is_module(word))
}

/// The filter in `RUST_LOG`, or `default` if it is unset or empty.
pub fn filter_or(default: &str) -> String {
    let filter = std::env::var("RUST_LOG").unwrap_or_default();
    if filter.is_empty() { default.to_owned() } else { filter }
}

/// Logs a failure if log lines are JSON. Otherwise returns false, and the caller must print it as text.
pub fn log_failure(what: &str, help: &str) -> bool {
    let is_json = FORMAT.get() == Some(&LogFormat::Json);
    if is_json {
        tracing::error!(target: FAILURE, help, "{what}");
    }
    is_json
}

/// Standard error with escaped control characters, so that data cannot forge log lines.
struct Printable;

impl Write for Printable {
    /// Writes one event. The subscriber passes each event in one call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = printable(text.strip_suffix('\n').unwrap_or(&text));
        activity::hidden(|| io::stderr().write_all(format!("{line}\n").as_bytes()))?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Replaces each run of white space by one space.
pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Prints a message and its advice to standard error, each on one line.
pub fn complain(what: &str, help: &str) {
    if log_failure(&one_line(what), &one_line(help)) {
        return;
    }
    let mut text = format!("slotcask: {}\n", printable(&one_line(what)));
    if !help.is_empty() {
        text += &format!("  help: {}\n", printable(&one_line(help)));
    }
    // A failure of standard error cannot be reported anywhere.
    let _ = activity::hidden(|| io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_levels_are_noticed() {
        for good in
            ["", "info", "WARN", "3", "info,slotcask_log=debug", "slotcask", "hyper::client"]
        {
            assert_eq!(mistaken_level(good), None, "{good}");
        }
        assert_eq!(mistaken_level("inf"), Some("inf"));
        assert_eq!(mistaken_level("slotcask=debug, verbose"), Some("verbose"));
    }
}
