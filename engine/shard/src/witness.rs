//! Detects whether a writer has changed a shard that was opened read-only without a lock.

use crate::context::ShardContext;
use slotcask_io::Env;
use slotcask_log::recovery::Opening;
use slotcask_log::{LogConfig, LogIdent};
use std::path::PathBuf;

/// Number of attempts to read a manifest, which a writer may be replacing.
const ATTEMPTS_MAX: u32 = 3;

/// Remembers the newest manifest record of a shard that was opened read-only. A writer must write a
/// new manifest record before it reuses a file, so a changed record warns the reader that files may
/// have been reused.
#[derive(Debug)]
pub struct ManifestWitness {
    pub root: PathBuf,
    env: Env,
    ident: LogIdent,
    config: LogConfig,
    newest: (u64, u64),
}

impl ManifestWitness {
    pub(crate) fn of(context: &ShardContext, number: u8, opening: &Opening) -> Self {
        Self {
            root: context.root.clone(),
            env: context.env.clone(),
            ident: context.ident(number),
            config: context.log.clone(),
            newest: newest(opening),
        }
    }

    /// True when the shard has been written since. An unreadable manifest does not count as a change.
    pub(crate) fn has_changed(&self) -> bool {
        (0..ATTEMPTS_MAX)
            .find_map(|_| Opening::read(&self.env, &self.ident, &self.config).ok())
            .is_some_and(|opening| newest(&opening) != self.newest)
    }
}

/// Generation of the manifest, and checksum of its newest record. That record may be overwritten under the same number.
fn newest(opening: &Opening) -> (u64, u64) {
    (opening.manifest().generation, opening.manifest().checksum)
}
