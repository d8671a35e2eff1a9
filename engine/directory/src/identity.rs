//! Distinguishes the directory in which a store was created from a copy of that directory.

use crate::superblock::lock_identity;
use slotcask_format::superblock::Superblock;
use slotcask_io::Env;
use slotcask_shard::{Error, Result};
use std::path::Path;

/// Prepares `superblock` for writes in this directory, and sets the required `features`. A backup gets a new identity.
/// A copied directory gets a new identity if `may_adopt` is set, and is refused otherwise.
///
/// Returns true if the superblock changed. The caller writes the superblock only after checking that the rest of the
/// store is intact.
pub fn adopt(
    env: &Env,
    root: &Path,
    superblock: &mut Superblock,
    features: u64,
    may_adopt: bool,
) -> Result<bool> {
    let identity = own_identity(env, root)?;
    let turned = superblock.features_required.get() != features;
    if turned {
        superblock.features_required = features.into();
        superblock.seal();
    }
    if superblock.lock_identity.get() == identity {
        return Ok(turned);
    }
    // A backup has no identity until its first opening.
    let is_backup = superblock.lock_identity.get() == 0;
    if !is_backup && !may_adopt {
        return Err(Error::CopiedDirectory { path: root.to_owned() });
    }
    env.entropy.fill(&mut superblock.node);
    superblock.lock_identity = identity.into();
    superblock.seal();
    Ok(true)
}

fn own_identity(env: &Env, root: &Path) -> Result<u64> {
    let missing = || Error::LockMissing { path: root.to_owned() };
    lock_identity(env, root)?.ok_or_else(missing)
}

/// Returns an error if the directory was copied or has no lock file.
pub fn verify_identity(env: &Env, root: &Path, superblock: &Superblock) -> Result<()> {
    // An identity of 0 marks a backup that was never opened.
    let own = superblock.lock_identity.get();
    if [0, own_identity(env, root)?].contains(&own) {
        return Ok(());
    }
    Err(Error::CopiedDirectory { path: root.to_owned() })
}
