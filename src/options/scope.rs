//! Options that limit what an opening loads, and how long its store lasts.

use super::Options;
use slotcask_shard::{Error, Result};

impl Options {
    /// Creates a store that removes itself when it is closed, or when its last handle is dropped. Tables and maps are
    /// handles too. [`Options::open_temporary`] also chooses the directory. Default: false.
    ///
    /// The directory must be missing or empty; otherwise the opening fails with [`Error::Options`], and changes nothing.
    /// Only the store's own files are removed, and the directory if the opening has created it. A process that is killed
    /// or calls `exit` leaves them behind. A follower, a cluster and a read-only store cannot be temporary.
    #[must_use]
    pub const fn temporary(mut self, yes: bool) -> Self {
        self.temporary = yes;
        self
    }

    pub(crate) fn check_scope(&self) -> Result<()> {
        let excluded = [
            ("read_only", self.read_only),
            ("create(false)", !self.create),
            ("followers and copies", self.follow || self.origin.is_some()),
            #[cfg(feature = "replication")]
            ("leader_addr", self.leader.address.is_some()),
            ("a cluster", self.is_guarded || self.is_time_driven),
        ];
        if let Some((other, _)) = excluded.iter().find(|(_, is_set)| self.temporary && *is_set) {
            let reason = format!("it excludes {other}; leave one of them out");
            return Err(Error::Options { option: "temporary", reason });
        }
        Ok(())
    }
}
