//! The last commands that took long, for `SLOWLOG`.

use crate::stats::secrets;
use crate::words::integer;
use parking_lot::Mutex;
use slotcask_net::Address;
use slotcask_resp::Arguments;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Names of the settings.
pub const SETTINGS: [&str; 2] = ["slowlog-log-slower-than", "slowlog-max-len"];

/// Maximum number of arguments in an entry, including the note about omitted ones.
const ARGUMENTS_MAX: usize = 32;

/// Maximum bytes of an argument, excluding the note about omitted bytes.
const ARGUMENT_MAX: usize = 128;

/// A slow command.
#[derive(Debug)]
pub struct Entry {
    /// Time of its end, in seconds since 1970.
    pub at_s: u64,
    pub took: Duration,
    /// The command and its arguments, cut to a maximum size.
    pub words: Vec<Vec<u8>>,
    /// Address of the client.
    pub address: Address,
    /// Name of the client.
    pub name: String,
}

impl Entry {
    /// Describes a command that has just ended, without the secrets among its arguments.
    pub fn new(arguments: Arguments<'_>, took: Duration, address: Address, name: String) -> Self {
        let len = arguments.len();
        let kept = if len > ARGUMENTS_MAX { ARGUMENTS_MAX - 1 } else { len };
        let mut words: Vec<Vec<u8>> = secrets::redacted(arguments).take(kept).map(cut).collect();
        if len > kept {
            words.push(format!("... ({} more arguments)", len - kept).into_bytes());
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { at_s: now.as_secs(), took, words, address, name }
    }
}

fn cut(word: &[u8]) -> Vec<u8> {
    let (kept, rest) = word.split_at(word.len().min(ARGUMENT_MAX));
    let note =
        if rest.is_empty() { String::new() } else { format!("... ({} more bytes)", rest.len()) };
    [kept, note.as_bytes()].concat()
}

/// Slow commands, and the settings for them.
#[derive(Debug)]
pub struct SlowLog {
    /// Threshold in microseconds at which a command counts as slow. A negative value disables the log.
    slow_us: AtomicI64,
    /// Maximum number of entries.
    len_max: AtomicUsize,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    /// Newest first, each with its number.
    list: VecDeque<(u64, Entry)>,
    next: u64,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self { slow_us: 10_000.into(), len_max: 128.into(), entries: Mutex::default() }
    }
}

impl SlowLog {
    /// Values of the settings, in the order of [`SETTINGS`].
    pub fn settings(&self) -> [i64; 2] {
        [self.slow_us.load(Ordering::Relaxed), self.len_max() as i64]
    }

    /// Changes a setting.
    ///
    /// # Errors
    /// If the value is invalid, in the words of Redis.
    pub fn set(&self, name: &str, value: &[u8]) -> Result<(), String> {
        let value =
            integer(value).map_err(|_| "argument couldn't be parsed into an integer".to_owned())?;
        let min = if name == SETTINGS[0] { -1 } else { 0 };
        if value < min {
            return Err(format!("argument must be between {min} and {} inclusive", i64::MAX));
        }
        match name == SETTINGS[0] {
            true => self.slow_us.store(value, Ordering::Relaxed),
            false => {
                self.len_max.store(value as usize, Ordering::Relaxed);
                self.entries.lock().list.truncate(value as usize);
            }
        }
        Ok(())
    }

    /// Maximum number of entries.
    pub fn len_max(&self) -> usize {
        self.len_max.load(Ordering::Relaxed)
    }

    /// Returns whether a command with this duration counts as slow.
    pub fn is_slow(&self, took: Duration) -> bool {
        let slow_us = self.slow_us.load(Ordering::Relaxed);
        slow_us >= 0 && took >= Duration::from_micros(slow_us.cast_unsigned())
    }

    /// Adds an entry.
    pub fn add(&self, entry: Entry) {
        let mut entries = self.entries.lock();
        let number = entries.next;
        entries.next += 1;
        entries.list.push_front((number, entry));
        entries.list.truncate(self.len_max());
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.entries.lock().list.len()
    }

    /// Removes all entries.
    pub fn clear(&self) {
        self.entries.lock().list.clear();
    }

    /// Calls `f` with the entries and their numbers, newest first.
    pub fn read(&self, f: impl FnOnce(&VecDeque<(u64, Entry)>)) {
        f(&self.entries.lock().list);
    }
}
