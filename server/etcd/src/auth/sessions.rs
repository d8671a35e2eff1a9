//! The time to live of tokens. As in etcd, each use of a token on a member extends its life on that member.

use parking_lot::Mutex;
use slotcask_mvcc::auth::Signature;
use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

/// Maximum number of tokens whose last use is kept. Further tokens last from their login.
const TOKENS_MAX: usize = 100_000;
/// Minimum interval of searches for expired tokens, in milliseconds.
const SWEEP_EVERY_MS: u64 = 10_000;

#[derive(Default)]
struct Uses {
    last_ms: HashMap<Signature, u64>,
    swept_ms: u64,
}

pub(super) struct Sessions {
    ttl_ms: u64,
    uses: Mutex<Uses>,
}

impl Sessions {
    pub fn new(ttl: Duration) -> Self {
        Self { ttl_ms: u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX), uses: Mutex::default() }
    }

    /// Notes the use of a token with a verified signature. Returns false if it has expired.
    pub fn extend(&self, signature: Signature, issued_ms: u64, now_ms: u64) -> bool {
        let is_recent = |then_ms: u64| now_ms.saturating_sub(then_ms) < self.ttl_ms;
        let mut uses = self.uses.lock();
        if now_ms.abs_diff(uses.swept_ms) >= SWEEP_EVERY_MS {
            uses.swept_ms = now_ms;
            uses.last_ms.retain(|_, last_ms| is_recent(*last_ms));
        }
        let last_ms = uses.last_ms.get(&signature).copied();
        let is_alive = is_recent(issued_ms) || last_ms.is_some_and(is_recent);
        if is_alive && (last_ms.is_some() || uses.last_ms.len() < TOKENS_MAX) {
            uses.last_ms.insert(signature, now_ms);
        }
        is_alive
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lives_while_it_is_used_and_never_comes_back() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let is_alive = |token: u8, now_s: u64| sessions.extend([token; 32], 0, now_s * 1000);
        assert_eq!([50, 100, 159].map(|now| is_alive(1, now)), [true; 3]);
        assert!(!is_alive(2, 160), "unused since its login");
        assert_eq!([219, 220, 500].map(|now| is_alive(1, now)), [false; 3]);
        assert!(sessions.uses.lock().last_ms.is_empty());
    }
}
