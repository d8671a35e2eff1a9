//! Fills an empty directory from an archive whose writer has ended, and makes the new store its writer.
//!
//! The store is published only after the take-over, so the loser of a race leaves none.

use crate::EncryptionKeys;
use crate::archive::options::{ArchiveOptions, RestoreOptions};
use crate::archive::reading::{Archive, Entries};
use crate::options::Options;
use slotcask_archive::writer::{Settings, check_owner, pass_on, succeed};
use slotcask_archive::{Error, NodeId, Result};
use slotcask_directory::{Target, look};
use slotcask_io::Env;
use std::path::Path;
use std::sync::Arc;

/// Gets a sentence about the current step, and returns whether to go on.
pub type Report = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The last step of a successor that has found nothing to restore.
pub const BEGINS_EMPTY: &str =
    "the archive has nothing to restore, so this server begins without keys";

/// An archive as its next writer sees it.
#[derive(Debug)]
pub struct Successor {
    archive: Archive,
    settings: Settings,
    env: Env,
}

/// Reads the node of the store in `dir`.
pub(super) fn node_of(env: &Env, dir: &Path) -> Result<NodeId> {
    Ok(NodeId(look(env, dir)?.store(dir)?.0.node))
}

impl Successor {
    /// Prepares the archive of the store or member in `dir`, whose files `env` encrypts with `keys`, if at all.
    ///
    /// # Errors
    /// [`Error::Options`].
    pub fn new(
        options: &ArchiveOptions,
        (env, dir, keys): (&Env, &Path, Option<&EncryptionKeys>),
        entries: Option<Arc<dyn Entries>>,
    ) -> Result<Self> {
        let archive = Archive { bucket: options.bucket_for(env, dir, keys)?, keys: None, entries };
        Ok(Self { archive, settings: options.settings, env: env.clone() })
    }

    /// Restores the newest state into `dir`, or creates a store with `options` if the archive has none. Leaves a
    /// directory with files to the opening of its store.
    ///
    /// # Errors
    /// As [`Successor::restore`].
    pub fn fill(&self, dir: &Path, options: &Options, report: &Report) -> Result<()> {
        self.archive.bucket.check_mounted()?;
        match Target::check(&self.env, dir) {
            Err(crate::Error::NotAStore { .. }) => Ok(()),
            _ => self.restore(dir, options, None, report).map(drop),
        }
    }

    /// Waits for the end of the last writer, restores the newest state into `dir`, and takes the archive over. An archive
    /// without a state goes to `empty`, or else to a new store. Returns whether `dir` has got a store.
    ///
    /// # Errors
    /// If a writer runs, or the archive cannot be read; errors of a restore.
    pub fn restore(
        &self,
        dir: &Path,
        store: &Options,
        empty: Option<NodeId>,
        report: &Report,
    ) -> Result<bool> {
        let (env, url, told) = (&self.env, self.archive.url(), Arc::clone(report));
        let target = Target::begin(env, dir)?;
        let options = RestoreOptions::new().store(store.clone()).progress(move |done, total| {
            let (percent, size) = (done * 100 / total.max(1), total.div_ceil(1 << 20));
            told(&format!("restoring the archive: {percent}% of {size} MiB"))
        });
        let (mut has_store, mut is_empty) = (false, false);
        let taken = succeed((&self.archive.bucket, &self.settings), &**report, &mut |found| {
            env.disk.remove_dir_all(target.dir())?;
            (has_store, is_empty) = (found.is_some() || empty.is_none(), found.is_none());
            match (found, empty) {
                (Some(found), _) => {
                    tracing::info!(url, time = %found.1.time, "restoring the archive");
                    let built =
                        self.archive.build_from_any_base(env, target.dir(), found, &options)?;
                    tracing::info!(url, time = %built.time, rows = built.rows, "the archive is restored");
                }
                (None, Some(node)) => return Ok(node),
                (None, None) => store.clone().open_in(env.clone(), target.dir())?.close()?,
            }
            node_of(env, target.dir())
        });
        if taken.is_ok() && is_empty {
            tracing::warn!(
                url,
                "{BEGINS_EMPTY}. If an archive should exist, stop the server, and check its mount and URL. --archive-required refuses such a start"
            );
            report(BEGINS_EMPTY);
        }
        match taken {
            Ok(()) if has_store => target.publish()?,
            // Without files, the target leaves no mark, and the directory is free for a follower of the running writer.
            Err(Error::Options { .. }) => env.disk.remove_dir_all(target.dir())?,
            _ => {}
        }
        taken.map(|()| has_store)
    }

    /// Checks that the archive is empty, or belongs to `cluster`. Does not wait for the end of an outage.
    ///
    /// # Errors
    /// As [`Successor::pass_on`].
    pub fn check_owner(&self, cluster: NodeId) -> Result<()> {
        check_owner(&self.archive.bucket, cluster)
    }

    /// Passes the take-over of the store in `dir`, if it has one, on to the cluster that it has founded.
    ///
    /// # Errors
    /// [`Error::Taken`] if the archive belongs to neither; errors of keys, and of the back end.
    pub fn pass_on(&self, dir: &Path, cluster: NodeId) -> Result<()> {
        pass_on(&self.archive.reached()?, node_of(&self.env, dir).ok(), cluster)
    }
}
