//! Counts of error answers by their first word, for `INFO errorstats`.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Limit for both the number of codes and the length of a code, because scripts can return arbitrary codes.
const MAX: usize = 128;

/// Number of answers with each code.
#[derive(Debug, Default)]
pub struct ErrorCodes(Mutex<BTreeMap<String, u64>>);

impl ErrorCodes {
    /// Counts an answer.
    pub fn count(&self, code: &[u8]) {
        self.add(code, 1);
    }

    /// Counts several answers. Characters that would break a line of `INFO` become `_`.
    pub fn add(&self, code: &[u8], count: u64) {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"#:".contains(&byte);
        let plain = |byte: &u8| if is_plain(*byte) { char::from(*byte) } else { '_' };
        let code: String = code.iter().take(MAX).map(plain).collect();
        let mut counts = self.0.lock();
        if counts.len() < MAX || counts.contains_key(&code) {
            *counts.entry(code).or_default() += count;
        }
    }

    /// Forgets all counts.
    pub fn reset(&self) {
        self.0.lock().clear();
    }

    /// Appends a line for each code.
    pub fn describe(&self, text: &mut String) {
        for (code, count) in &*self.0.lock() {
            let _ = write!(text, "errorstat_{code}:count={count}\r\n");
        }
    }
}
