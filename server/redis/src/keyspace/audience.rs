//! Whether anyone may hear the keyspace events of a commit.

use std::sync::atomic::{AtomicBool, Ordering};

/// The flags that writers read to decide whether to record events.
#[derive(Debug, Default)]
pub struct Audience {
    /// A client of this server has subscribed to keyspace events.
    is_subscribed: AtomicBool,
    /// Followers or other members may read the log. The server knows neither their subscribers nor their settings.
    is_replicated: AtomicBool,
    /// `notify-keyspace-events` has the class `n`.
    wants_new_keys: AtomicBool,
}

impl Audience {
    /// Adopts the role and the settings of a server.
    pub fn configure(&self, is_replicated: bool, wants_new_keys: bool) {
        self.is_replicated.store(is_replicated, Ordering::Relaxed);
        self.wants_new_keys.store(wants_new_keys, Ordering::Relaxed);
    }

    /// Sets whether this server has subscribers of keyspace events.
    pub fn set_subscribed(&self, is_subscribed: bool) {
        self.is_subscribed.store(is_subscribed, Ordering::SeqCst);
    }

    /// Returns whether commits need notes.
    #[inline]
    pub fn may_listen(&self) -> bool {
        self.is_replicated.load(Ordering::Relaxed) || self.is_subscribed.load(Ordering::SeqCst)
    }

    /// Returns whether a put must look up whether its key is new.
    #[inline]
    pub fn wants_new_keys(&self) -> bool {
        self.wants_new_keys.load(Ordering::Relaxed)
    }
}
