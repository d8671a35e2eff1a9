//! Refused commands and logins: `ACL LOG` and the counters of `INFO`.

use crate::error::denial::Denial;
use parking_lot::Mutex;
use slotcask_resp::Replies;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// Maximum bytes that are kept of the line about the client.
const CLIENT_MAX: usize = 1024;

/// The highest value of `acllog-max-len`.
pub const LEN_LIMIT: i64 = 100_000;

/// A denial is added to an equal one among this many entries, if that is at most [`JOINS_WITHIN_MS`] old.
const JOINS_AMONG: usize = 10;
const JOINS_WITHIN_MS: u64 = 60_000;

#[derive(Debug)]
struct Entry {
    denial: Denial,
    id: u64,
    count: u64,
    client: String,
    created_ms: u64,
    updated_ms: u64,
}

/// The denials of this process.
#[derive(Debug)]
pub struct Log {
    /// The entries, newest first, and the next id.
    entries: Mutex<(VecDeque<Entry>, u64)>,
    /// `acllog-max-len`.
    pub len_max: AtomicUsize,
    /// By [`Reason`](crate::error::denial::Reason).
    pub counts: [AtomicU64; 4],
}

impl Default for Log {
    fn default() -> Self {
        Self { entries: Mutex::default(), len_max: 128.into(), counts: Default::default() }
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

impl Log {
    /// Counts and records a denial. `client` is the line of `CLIENT LIST`.
    pub fn add(&self, denial: &Denial, client: &str) {
        self.counts[denial.reason as usize].fetch_add(1, Ordering::Relaxed);
        let (now, client) = (now_ms(), client.trim_end().chars().take(CLIENT_MAX).collect());
        let (entries, next_id) = &mut *self.entries.lock();
        let is_equal =
            |it: &Entry| it.denial == *denial && now.abs_diff(it.updated_ms) <= JOINS_WITHIN_MS;
        let equal = entries.iter().take(JOINS_AMONG).position(is_equal);
        let entry = match equal.and_then(|at| entries.remove(at)) {
            Some(old) => Entry { count: old.count + 1, client, updated_ms: now, ..old },
            None => {
                let (denial, id) = (denial.clone(), std::mem::replace(next_id, *next_id + 1));
                Entry { denial, id, count: 1, client, created_ms: now, updated_ms: now }
            }
        };
        entries.push_front(entry);
        entries.truncate(self.len_max.load(Ordering::Relaxed));
    }

    /// `ACL LOG RESET`.
    pub fn clear(&self) {
        self.entries.lock().0.clear();
    }

    /// `ACL LOG count`.
    pub fn write(&self, count: usize, replies: &mut Replies) {
        let (entries, now) = (&self.entries.lock().0, now_ms());
        replies.array(count.min(entries.len()));
        for Entry { denial, id, count, client, created_ms, updated_ms } in
            entries.iter().take(count)
        {
            replies.map(10);
            replies.field("count").count(*count);
            let reason = ["auth", "command", "key", "channel"][denial.reason as usize];
            let place = ["toplevel", "multi", "multi", "lua"][denial.place as usize];
            let words = ["reason", reason, "context", place].map(str::as_bytes);
            let names = [&b"object"[..], &denial.object, b"username", &denial.user, b"age-seconds"];
            words.into_iter().chain(names).for_each(|word| replies.bulk(word));
            replies.double(&(now.saturating_sub(*updated_ms) as f64 / 1000.0).to_string());
            replies.field("client-info").bulk(client.as_bytes());
            let names = ["entry-id", "timestamp-created", "timestamp-last-updated"];
            for (name, number) in names.into_iter().zip([id, created_ms, updated_ms]) {
                replies.field(name).count(*number);
            }
        }
    }
}
