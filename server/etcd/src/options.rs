//! Options of the server.

use crate::auth::AuthOptions;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// Options of [`crate::Etcd`]. The defaults are those of etcd.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct EtcdOptions {
    /// URL at which clients reach this server, for the list of members.
    pub url: String,
    /// Further URLs for that list.
    pub other_urls: Vec<String>,
    /// Maximum bytes of a request that writes.
    pub request_max: usize,
    /// Maximum number of comparisons of a transaction, and of operations in each branch.
    pub txn_ops_max: usize,
    /// Number of revisions that automatic compaction keeps; 0 turns it off.
    pub keep_revisions: u64,
    /// Age of the revisions that automatic compaction keeps; zero turns it off. With `keep_revisions`, a revision
    /// stays as long as either option keeps it.
    pub keep_time: Duration,
    /// Origins of web pages that may call the gateway, such as `https://admin.example`; `*` allows all.
    pub origins: Vec<String>,
    /// Interval of progress notifications for watchers that ask for them.
    pub progress_interval: Duration,
    /// End of the port's current certificate in seconds since 1970, or 0 if it is unknown, for `/metrics`.
    pub certificate_expiry: Arc<AtomicU64>,
    /// Options of authentication.
    pub auth: AuthOptions,
}

impl EtcdOptions {
    /// Default options for a server at `url`.
    #[must_use]
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            other_urls: Vec::new(),
            request_max: 1536 << 10,
            txn_ops_max: 128,
            keep_revisions: 0,
            keep_time: Duration::ZERO,
            origins: Vec::new(),
            progress_interval: Duration::from_secs(600),
            certificate_expiry: Arc::default(),
            auth: AuthOptions::default(),
        }
    }

    /// Maximum bytes of any message from a client, and of a fragment of events.
    pub(crate) const fn message_max(&self) -> usize {
        self.request_max + (512 << 10)
    }

    /// Maximum bytes of a request in JSON. Base64 takes four bytes for three, and names take some more.
    pub(crate) const fn json_max(&self) -> usize {
        2 * self.message_max()
    }
}
