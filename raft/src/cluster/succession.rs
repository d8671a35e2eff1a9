//! Founds a cluster from its archive.
//!
//! The member that would found an empty cluster holds that step back. All founders are then known to be empty. It
//! restores the archive while it still hears claims, and its next start makes it the founder with a store. That founder
//! passes the store's take-over on to the new cluster.

use crate::cluster::Cluster;
use crate::cluster::archiving::of_archive;
use crate::cluster::founding::Permit;
use crate::cluster::member::Member;
use crate::cluster::options::ClusterOptions;
use crate::cluster::restoring::Archived;
use crate::cluster::stores::{self, ORIGINAL, RESTORED};
use crate::error::{Error, Result};
use slotcask::Options;
use slotcask::archive::parts::{Report, Successor};
use slotcask::archive::{self, ArchiveOptions, NodeId};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Maximum wait for the archive of a member that may serve without it.
const VERDICT_WITHIN: Duration = Duration::from_secs(10);
/// Pause after a failed request.
const AGAIN_AFTER: Duration = Duration::from_secs(2);
/// Time after which a founder no longer repeats failed requests.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
/// Interval at which a founder renews its take-over. Other successors wait for more than twice as long.
const RENEW_EVERY: Duration = Duration::from_secs(30);

/// As [`Successor::fill`], for the archive of a cluster or of a store.
#[doc(hidden)]
pub fn restore_if_empty(
    archive: &ArchiveOptions,
    dir: &Path,
    store: &Options,
    report: &Report,
) -> archive::Result<()> {
    let files = (&store.env(), dir, store.encryption_keys());
    Successor::new(archive, files, Some(Arc::new(Archived)))?.fill(dir, store, report)
}

impl ClusterOptions {
    /// Makes the founder of an empty cluster wait for [`Cluster::found_empty`] or [`Cluster::restore`]. With
    /// `needs_archive`, a founder with a store does not serve beside the archive of another writer.
    #[doc(hidden)]
    #[must_use]
    pub const fn hold_founding(mut self, needs_archive: bool) -> Self {
        (self.permit, self.needs_archive) = (Permit::Held, needs_archive);
        self
    }
}

impl Cluster {
    /// Returns whether only [`ClusterOptions::hold_founding`] keeps this member from founding an empty cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn is_founding_due(&self) -> bool {
        self.link.member.is_founding_due()
    }

    /// Lets this member found an empty cluster.
    #[doc(hidden)]
    pub fn found_empty(&self) {
        *self.link.member.permit.lock() = Permit::Free(None);
    }

    /// Returns the refusal of a cluster whose archive is known to belong to another writer.
    #[doc(hidden)]
    #[must_use]
    pub fn replacement(&self, options: &ClusterOptions) -> Option<archive::Error> {
        let cluster = NodeId(*self.link.member.peers.cluster.get()?);
        let successor = self.link.member.successor(options).ok()?;
        let (sender, answer) = std::sync::mpsc::channel();
        let check = move || drop(sender.send(successor.check_owner(cluster)));
        std::thread::Builder::new().spawn(check).ok()?;
        let error = answer.recv_timeout(VERDICT_WITHIN).ok()?.err();
        error.filter(|error| matches!(error, archive::Error::Taken { .. }))
    }

    /// Restores and takes over the archive, while the founding is due. Returns true if the member must be stopped and
    /// started again, to found the cluster from the restored store.
    #[doc(hidden)]
    pub fn restore(&self, options: &ClusterOptions, report: Report) -> archive::Result<bool> {
        let (member, mut cluster) = (&self.link.member, [0; 16]);
        member.env.entropy.fill(&mut cluster);
        let asked = Arc::clone(member);
        let report: Report = Arc::new(move |step| report(step) && asked.is_founding_due());
        let (dir, empty) = (member.dir.join(RESTORED), Some(NodeId(cluster)));
        match member.successor(options)?.restore(&dir, &Options::new(), empty, &report) {
            _ if !member.is_founding_due() => {
                tracing::warn!("a member with data has appeared, so the restore is given up");
                member.remove_restored();
            }
            Ok(false) => *member.permit.lock() = Permit::Free(Some(cluster)),
            restored => return restored,
        }
        Ok(false)
    }
}

impl Member {
    fn is_founding_due(&self) -> bool {
        let is_due = *self.permit.lock() == Permit::Due;
        is_due && self.peers.cluster.get().is_none() && !self.is_gathering()
    }

    fn successor(&self, options: &ClusterOptions) -> archive::Result<Successor> {
        let archive = options.archive.as_ref().ok_or_else(|| archive::Error::Options {
            reason: "the member has no archive".to_owned(),
            advice: "give one to ClusterOptions::archive",
        })?;
        Successor::new(archive, (&self.env, &self.dir, options.keys()), Some(Arc::new(Archived)))
    }

    /// Gives the cluster the take-over of its first store, and holds that during `gather`, when no archiver runs yet.
    pub(super) async fn inherit_archive(
        self: &Arc<Self>,
        options: &ClusterOptions,
        gather: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        if !options.needs_archive {
            if options.has_archive() {
                // The archiver reports a refusal.
                drop(timeout(VERDICT_WITHIN, self.pass_on(options)).await);
            }
            return gather.await;
        }
        self.pass_on(options).await?;
        let renew = async {
            loop {
                sleep(RENEW_EVERY).await;
                self.pass_on(options).await?;
            }
        };
        tokio::select! {
            gathered = gather => gathered,
            refused = renew => refused,
        }
    }

    async fn pass_on(self: &Arc<Self>, options: &ClusterOptions) -> Result<()> {
        let Some(cluster) = self.peers.cluster.get().copied().map(NodeId) else { return Ok(()) };
        let is_restored = stores::is_plain(&self.env, &self.dir.join(RESTORED))?;
        let (name, address) = (if is_restored { RESTORED } else { ORIGINAL }, self.hello().address);
        let began = Instant::now();
        loop {
            let (member, options) = (Arc::clone(self), options.clone());
            let pass = move || member.successor(&options)?.pass_on(&member.dir.join(name), cluster);
            match tokio::task::spawn_blocking(pass).await.map_err(|_| Error::Stopped)? {
                Err(error @ archive::Error::Unavailable { .. }) if began.elapsed() < OUTAGE_MAX => {
                    self.note(&address, &error.to_string(), true);
                }
                passed => return passed.map_err(|error| of_archive(&error)),
            }
            sleep(AGAIN_AFTER).await;
        }
    }
}
