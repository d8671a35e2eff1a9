//! Restores the snapshot of a real etcd, which is a copy of its bbolt database. etcd 3.4, 3.5 and 3.6 have these buckets:
//!
//! | bucket | key | value |
//! | --- | --- | --- |
//! | `key` | the revision (8 bytes, big-endian), `_`, a counter (8 bytes), and `t` for a delete | [`KeyValue`] |
//! | `lease` | the id | the id and the time to live |
//! | `meta` | a name | the revisions of compactions, and the storage version |
//! | `auth` | a name | whether authentication is enabled, and the revision of the users |
//! | `authUsers`, `authRoles` | a name | `User`, `Role` |

use super::{Copied, CopyError, Item, REVISION_MAX, Target, users};
use crate::stored::Stored;
use prost::Message;
use slotcask::Store;
use slotcask_bolt::Bolt;
use slotcask_mvcc::wire::{KeyValue, LeaseGrantRequest};
use std::collections::HashMap;
use std::io::{Read, Seek};

pub use slotcask_bolt::{Error as BoltError, is_bolt};

/// The latest release of etcd 3 whose storage is known.
const MINOR_MAX: u32 = 6;

/// Reason why a file cannot be read as a snapshot of etcd.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackendError {
    /// The file is no complete bbolt database.
    #[error(transparent)]
    Bolt(#[from] BoltError),
    /// The database belongs to another program.
    #[error("this bbolt database is not etcd's: it lacks the buckets key and meta")]
    Foreign,
    /// A later etcd wrote the file.
    #[error("this snapshot is from a release after etcd 3.{MINOR_MAX}")]
    Newer,
    /// An entry of this bucket is malformed.
    #[error("the snapshot is damaged: an entry of the bucket {0} is malformed")]
    Entry(&'static str),
}

#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

/// Calls `visit` for each entry of a bucket. It returns `None` for a malformed one. Returns whether the bucket exists.
fn scan<E: From<BackendError>>(
    bolt: &mut Bolt<impl Read + Seek>,
    name: &'static str,
    mut visit: impl FnMut(&[u8], &[u8]) -> Option<Result<(), E>>,
) -> Result<bool, E> {
    let Some(mut entries) = bolt.bucket(name.as_bytes()).map_err(BackendError::from)? else {
        return Ok(false);
    };
    while let Some((key, value)) = entries.next_pair().map_err(BackendError::from)? {
        visit(key, value).ok_or(BackendError::Entry(name))??;
    }
    Ok(true)
}

fn big_endian(bytes: &[u8]) -> Option<u64> {
    (bytes.len() == 8).then(|| bytes.iter().fold(0, |all, byte| all << 8 | u64::from(*byte)))
}

/// Returns the revision of a change, and whether it is a delete.
fn position(key: &[u8]) -> Option<(i64, bool)> {
    let is_valid = key.get(8) == Some(&b'_') && matches!(key.get(17..)?, b"" | b"t");
    let revision = big_endian(key.get(..8)?)?.try_into().ok()?;
    (is_valid && revision <= REVISION_MAX).then_some((revision, key.len() > 17))
}

/// A snapshot of etcd whose keys and leases were found to be well-formed.
#[derive(Debug)]
pub struct Backend<R> {
    bolt: Bolt<R>,
    revision: i64,
    /// For each key that exists, the index of its last change in the bucket `key`; in ascending order.
    latest: Vec<u64>,
}

impl<R: Read + Seek> Backend<R> {
    /// Reads and checks the keys and leases. Memory holds the keys that exist, but neither their values nor their history.
    ///
    /// # Errors
    /// [`CopyError::Backend`].
    pub fn open(file: R) -> Result<Self, CopyError> {
        let (mut bolt, mut revision) = (Bolt::open(file).map_err(BackendError::from)?, 1);
        let has_meta = scan(&mut bolt, "meta", |name, value| {
            match name {
                // A compaction removes the last change if that is a delete.
                b"scheduledCompactRev" | b"finishedCompactRev" => {
                    revision = revision.max(position(value)?.0);
                }
                b"storageVersion" => {
                    let mut parts = str::from_utf8(value).ok()?.split('.').map(str::parse::<u32>);
                    if (parts.next()?.ok()?, parts.next()?.ok()?) > (3, MINOR_MAX) {
                        return Some(Err(BackendError::Newer));
                    }
                }
                _ => {}
            }
            Some(Ok(()))
        })?;
        let (mut latest, mut index) = (HashMap::<Box<[u8]>, u64>::new(), 0);
        let has_keys = has_meta
            && scan::<BackendError>(&mut bolt, "key", |key, value| {
                let ((at, is_delete), kv) = (position(key)?, KeyValue::decode(value).ok()?);
                let is_put = kv.mod_revision == at && (1..=at).contains(&kv.create_revision);
                match (is_delete, is_put && kv.version >= 1 && !kv.key.is_empty()) {
                    (true, _) => latest.remove(&kv.key[..]),
                    (false, true) => latest.insert(kv.key[..].into(), index),
                    // `etcdutl snapshot restore --bump-revision` adds an empty entry, which outlasts compactions.
                    (false, false) if value.is_empty() => None,
                    (false, false) => return None,
                };
                (revision, index) = (revision.max(at), index + 1);
                Some(Ok(()))
            })?;
        if !has_keys {
            return Err(BackendError::Foreign.into());
        }
        let mut latest: Vec<u64> = latest.into_values().collect();
        latest.sort_unstable();
        let mut backend = Self { bolt, revision, latest };
        backend.read_leases(|_| Ok(()))?;
        Ok(backend)
    }

    /// Returns whether the file has the SHA-256 that `etcdctl snapshot save` appends.
    pub const fn has_checksum(&self) -> bool {
        self.bolt.has_checksum()
    }

    fn read_leases(
        &mut self,
        mut add: impl FnMut(Item) -> Result<(), CopyError>,
    ) -> Result<bool, CopyError> {
        scan(&mut self.bolt, "lease", |key, value| {
            let Lease { id, ttl } = Lease::decode(value).ok()?;
            let is_valid = id != 0 && big_endian(key)?.cast_signed() == id;
            is_valid.then(|| add(Item::Lease(LeaseGrantRequest { id, ttl })))
        })
    }

    /// Writes the keys, leases, users and roles to a new store, which continues as after [`super::restore`].
    /// After an error, discard the store.
    ///
    /// # Errors
    /// See [`CopyError`].
    pub fn restore(self, store: &Store, bump: u32) -> Result<Copied, CopyError> {
        self.restore_with(store, bump, true)
    }

    /// As [`Backend::restore`], without users and roles. The new store has authentication disabled.
    ///
    /// # Errors
    /// See [`CopyError`].
    pub fn restore_keys(self, store: &Store, bump: u32) -> Result<Copied, CopyError> {
        self.restore_with(store, bump, false)
    }

    fn restore_with(
        mut self,
        store: &Store,
        bump: u32,
        has_users: bool,
    ) -> Result<Copied, CopyError> {
        let tables = Stored::create(store)?;
        let mut target = Target::restoring(&tables, self.revision, bump, has_users)?;
        self.read_leases(|lease| target.add(lease))?;
        let (mut latest, mut indexes) = (self.latest.iter().peekable(), 0..);
        scan(&mut self.bolt, "key", |_, value| match latest.next_if_eq(&&indexes.next()?) {
            Some(_) => Some(target.add(Item::Key(KeyValue::decode(value).ok()?))),
            None => Some(Ok(())),
        })?;
        if latest.next().is_some() {
            // The file has changed since it was opened.
            return Err(BackendError::Entry("key").into());
        }
        if has_users {
            users::add_from_bolt(&mut self.bolt, &mut target)?;
        }
        target.finish()
    }
}
