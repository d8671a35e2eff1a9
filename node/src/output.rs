//! Standard output: text, or one JSON value.

use crate::activity::Stdout;
use crate::errors::Failure;
use crate::text::{Style, printable, to_json};
use serde_json::{Value, json};
use std::io::{BufWriter, Write};
use std::time::Duration;

/// Options of all commands.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Global {
    /// Print one JSON object or array on standard output
    #[arg(long, global = true, help_heading = "Common options")]
    pub json: bool,
    /// Read and print keys and values as hex digits
    #[arg(long, global = true, help_heading = "Common options")]
    pub hex: bool,
    /// Time to wait for a locked store. A killed process keeps its lock until its last writes are done
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        default_value = "2",
        value_parser = parse_wait,
        allow_negative_numbers = true,
        help_heading = "Common options"
    )]
    pub wait: Duration,
}

fn parse_wait(text: &str) -> Result<Duration, String> {
    match crate::text::parse_seconds(text) {
        Ok(wait) if wait <= Duration::from_secs(86_400) => Ok(wait),
        _ => Err("a number of seconds from 0 to 86400, or a time such as 1m30s".to_owned()),
    }
}

/// Standard output of a command. Write errors are reported, except that a reader may close the pipe early, which ends
/// the command quietly.
#[derive(Debug)]
pub struct Output {
    stdout: Option<BufWriter<Stdout>>,
    global: Global,
    started: bool,
}

impl Output {
    /// Creates the output with the common options.
    pub fn new(global: Global) -> Self {
        let stdout = Some(BufWriter::with_capacity(1 << 16, Stdout));
        Self { stdout, global, started: false }
    }

    /// Creates an output that discards everything.
    pub const fn silent(global: Global) -> Self {
        Self { stdout: None, global, started: false }
    }

    /// True if the output is JSON.
    pub const fn is_json(&self) -> bool {
        self.global.json
    }

    /// True if keys and values are hex digits.
    pub const fn is_hex(&self) -> bool {
        self.global.hex
    }

    /// How long to wait for a locked store.
    pub const fn wait(&self) -> Duration {
        self.global.wait
    }

    /// Notation of keys and values.
    pub const fn style(&self) -> Style {
        if self.global.hex { Style::Hex } else { Style::Escaped }
    }

    /// Prints one or several lines, and adds the last newline. Escapes other control characters, which names of tables
    /// and files may contain, because a terminal would execute them.
    ///
    /// # Errors
    /// If standard output fails.
    pub fn line(&mut self, text: &str) -> Result<(), Failure> {
        let is_loud = |character: char| character.is_control() && !"\n\t".contains(character);
        if text.contains(is_loud) {
            let quiet = text.split('\n').map(printable).collect::<Vec<_>>().join("\n");
            self.bytes(quiet.as_bytes())?;
        } else {
            self.bytes(text.as_bytes())?;
        }
        self.bytes(b"\n")
    }

    /// Prints bytes unchanged.
    ///
    /// # Errors
    /// If standard output fails.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.started = true;
        self.write_all(bytes).map_err(|error| Failure::stdout(&error))
    }

    /// Prints a JSON value as the whole output.
    ///
    /// # Errors
    /// If standard output fails.
    pub fn json(&mut self, value: &Value) -> Result<(), Failure> {
        self.line(&to_json(value))
    }

    /// Prints the result of a command, as JSON or as text.
    ///
    /// # Errors
    /// If standard output fails.
    pub fn result(&mut self, value: &Value, text: &str) -> Result<(), Failure> {
        if self.is_json() { self.json(value) } else { self.line(text) }
    }

    /// Flushes the buffer.
    ///
    /// # Errors
    /// If standard output fails.
    pub fn finish(&mut self) -> Result<(), Failure> {
        self.flush().map_err(|error| Failure::stdout(&error))
    }

    /// Prints a failure as JSON, unless output has already begun. In that case the output stays incomplete, and only
    /// the exit code and standard error report the failure.
    pub fn failure(&mut self, failure: &Failure) {
        let object = json!({
            "error": {
                "exit": failure.exit.code(),
                "what": failure.what,
                "help": failure.help,
            }
        });
        if self.is_json() && !self.started {
            // The caller reports the original failure.
            let _ = self.json(&object);
        }
        let _ = self.finish();
    }

    /// Discards the buffer after standard output was closed.
    pub fn abandon(&mut self) {
        if let Some(stdout) = self.stdout.take() {
            let _ = stdout.into_parts();
        }
    }
}

/// Used to write rows. [`Failure::stdout`] converts the errors.
impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.started = true;
        self.stdout.as_mut().map_or(Ok(bytes.len()), |stdout| stdout.write(bytes))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.stdout.as_mut().map_or(Ok(()), Write::flush)
    }
}
