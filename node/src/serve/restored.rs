//! Counters of the server that must not repeat when a cluster is made from a backup or a survivor.

use slotcask::Store;
use slotcask_raft::Error;

/// Continues etcd's API at a revision above all that the earlier cluster can have given out.
///
/// # Errors
/// Errors of the store.
pub fn advance_counters(store: &Store) -> Result<(), Error> {
    let skipped = slotcask_etcd::skip_revisions(store).map_err(|error| Error::Founding {
        reason: format!("the revision of etcd's API cannot be raised: {error}"),
    })?;
    if let Some(revision) = skipped {
        tracing::warn!(
            revision,
            "etcd's API continues at a later revision, and earlier ones count as compacted"
        );
    }
    Ok(())
}
