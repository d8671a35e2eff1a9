//! An archive as its readers see it.

use crate::EncryptionKeys;
use crate::archive::changes::ChangeKind;
use crate::archive::options::ArchiveOptions;
use crate::archive::restore::Replay;
use crate::options::Options;
use crate::store::Store;
use slotcask_archive::writer::take_over;
use slotcask_archive::{
    Bucket, Error, KeyUse, Kind, LineId, Listing, NodeId, Plan, PruneOptions, Pruned, Result,
    Survey, Verification,
};
use slotcask_io::Env;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// How long the first request is repeated. Its failure is most likely a wrong setting.
pub(super) const PROBE_TIME: Duration = Duration::from_millis(500);

/// How long later requests are repeated.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);

/// Reads an archive. It needs no store, and may be used while an archiver writes. The [module](super) has an example.
///
/// Each method looks at the archive anew. Once the archive has answered, a failed request is repeated for 5 minutes.
/// A denial during the first look at its lines fails within seconds.
#[derive(Debug, Clone)]
pub struct Archive {
    pub(super) bucket: Bucket,
    pub(super) keys: Option<EncryptionKeys>,
    pub(super) entries: Option<Arc<dyn Entries>>,
}

/// Understands the Raft entries in the archive of a cluster.
pub trait Entries: Send + Sync + Debug {
    /// Applies the plan's entries to the closed store of its base, and makes that a plain store. Returns it open.
    ///
    /// # Errors
    /// Errors of the archive, and of the store.
    fn replay(&self, replay: &Replay<'_>) -> Result<Store>;

    /// Passes on each change of the entry in a piece, with the name of its table.
    ///
    /// # Errors
    /// Why the piece is no entry.
    fn changes(
        &self,
        piece: &[u8],
        visit: &mut dyn FnMut(&str, ChangeKind<'_>),
    ) -> std::result::Result<(), String>;
}

impl Archive {
    /// Prepares the back end, without any request. For the archive of a cluster, use `open_archive` of `slotcask-raft`.
    ///
    /// # Errors
    /// [`Error::Options`].
    pub fn open(options: &ArchiveOptions) -> Result<Self> {
        Self::open_in(&Options::new().env(), options)
    }

    /// As [`Archive::open`], with the clock and the random numbers of `env`.
    #[doc(hidden)]
    pub fn open_in(env: &Env, options: &ArchiveOptions) -> Result<Self> {
        Ok(Self { bucket: options.bucket(env)?, keys: options.keys.clone(), entries: None })
    }

    /// Lets this handle read the archives of clusters too.
    #[doc(hidden)]
    #[must_use]
    pub fn with_entries(self, entries: Arc<dyn Entries>) -> Self {
        Self { entries: Some(entries), ..self }
    }

    /// The URL of the archive.
    #[must_use]
    pub fn url(&self) -> &str {
        self.bucket.url()
    }

    pub(super) fn reached(&self) -> Result<Bucket> {
        self.bucket.patient(PROBE_TIME).probe().map(|()| self.bucket.patient(PATIENCE))
    }

    /// Returns whether a writer has begun this archive. Does not wait for the end of an outage.
    ///
    /// # Errors
    /// Errors of keys, and of the back end.
    pub fn has_writer(&self) -> Result<bool> {
        self.bucket.patient(PROBE_TIME).has_writer()
    }

    pub(super) fn survey(&self) -> Result<Survey> {
        Survey::of(&self.reached()?.first_look(true))
    }

    /// Returns the reader of the plan's entries; `None` if the plan has the records of a store.
    pub(super) fn entries_of(&self, plan: &Plan) -> Result<Option<&dyn Entries>> {
        match (plan.line.kind, &self.entries) {
            (Kind::Cluster, None) => Err(Error::Options {
                reason: format!("{} is the archive of a cluster", self.url()),
                advice: "open it with slotcask_raft::cluster::open_archive",
            }),
            (kind, entries) => Ok(entries.as_deref().filter(|_| kind == Kind::Cluster)),
        }
    }

    /// Returns the times that the archive restores, and its lines and bases. Lists all chunks, with one request for
    /// each 1,000, but reads no records.
    ///
    /// # Errors
    /// Errors of keys, and of the back end.
    pub fn list(&self) -> Result<Listing> {
        self.survey()?.listing()
    }

    /// The spans of [`Archive::list`], with a few requests for each line. Does not notice lost chunks.
    #[doc(hidden)]
    pub fn outline(&self) -> Result<Vec<slotcask_archive::Span>> {
        Ok(self.survey()?.outline())
    }

    /// Reads all objects of those times, and checks their checksums and that none is missing. `progress` gets the bytes
    /// so far, and returns whether to go on.
    ///
    /// # Errors
    /// [`Error::Empty`]; errors of keys, and of the back end. Lost objects are findings, not errors.
    pub fn verify(&self, progress: &mut dyn FnMut(u64) -> bool) -> Result<Verification> {
        self.survey()?.verify(progress)
    }

    /// Returns which of the given keys the archive needs, and for which times. A last entry without a number stands for
    /// keys that were not given. Empty for a plain archive. Reads only the small objects of lines and bases.
    ///
    /// # Errors
    /// [`Error::Empty`]; errors of the back end; if no key fits the newest line, or the object of a line is lost.
    pub fn keys(&self) -> Result<Vec<KeyUse>> {
        self.reached()?.first_look(true).key_uses()
    }

    /// Retires and deletes old objects by the rules of an archiver, which may be running. The newest time and two bases
    /// always stay. `progress` gets the deleted bytes, and returns whether to go on. After a crash, call this again.
    ///
    /// # Errors
    /// [`Error::Empty`], [`Error::Interrupted`]; errors of keys, and of the back end. Changes nothing if the newest time
    /// lacks an object, or lies ahead of the clock.
    pub fn prune(&self, options: &PruneOptions, progress: &dyn Fn(u64) -> bool) -> Result<Pruned> {
        self.reached()?.first_look(true).prune(options, progress)
    }

    /// Gives the archive to `node`, which an [`Error::Taken`] has named. The former writer stops within a minute. All
    /// times stay restorable until retention removes them.
    ///
    /// # Errors
    /// [`Error::Empty`]; errors of keys, and of the back end.
    pub fn take_over(&self, node: NodeId) -> Result<LineId> {
        take_over(&self.reached()?, node)
    }
}
