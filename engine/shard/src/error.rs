//! Errors of a store. Each is named after the violated rule, and its text suggests a remedy.

use slotcask_cask::CaskError;
use slotcask_fixed::FixedError;
use slotcask_format::LeaseId;
use slotcask_format::guards::GuardKind;
use slotcask_format::record::VALUE_LEN_MAX;
use slotcask_io::{IoError, IoErrorKind};
use slotcask_large::LargeError;
use slotcask_log::LogError;
use slotcask_watch::Position;
use std::path::{Path, PathBuf};

/// Why a snapshot has ended on a full disk.
pub(crate) const DISK_FULL: &str = "The disk was full or nearly full, and the store needed the files that a snapshot, a range or a count kept: free some space, or end such reads sooner";

/// Result of an operation on a store.
pub type Result<T> = std::result::Result<T, Error>;

/// An error of a store. Unless its text says otherwise, nothing has changed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key's length differs from the fixed key length of the table.
    #[error("table {table:?} has keys of {expected} bytes, this one has {found}")]
    KeyLength {
        /// Name of the table.
        table: String,
        /// Length of the table's keys in bytes.
        expected: usize,
        /// Length of this key in bytes.
        found: usize,
    },
    /// The value's length differs from the fixed value length of the table.
    #[error("table {table:?} has values of {expected} bytes, this one has {found}")]
    ValueLength {
        /// Name of the table.
        table: String,
        /// Length of the table's values in bytes.
        expected: usize,
        /// Length of this value in bytes.
        found: usize,
    },
    /// A key is longer than the table allows.
    #[error("table {table:?} has keys of at most {max} bytes, this one has {found}")]
    KeyTooLong {
        /// Name of the table.
        table: String,
        /// Maximum length of a key in bytes.
        max: usize,
        /// Length of this key in bytes.
        found: usize,
    },
    /// A value is longer than the table allows, or does not fit in a log segment together with its key.
    #[error(
        "table {table:?} takes values of at most {max} bytes under this key, this one has {found}; {}",
        advice_for_len(*.found)
    )]
    ValueTooLong {
        /// Name of the table.
        table: String,
        /// Maximum length of a value in bytes.
        max: usize,
        /// Length of this value in bytes.
        found: usize,
    },
    /// The operation needs an ordered table.
    #[error(
        "table {table:?} is not ordered, which this needs; create a table with TableOptions::ordered or \
         CaskOptions::ordered (`slotcask create` with --ordered) and move the rows there"
    )]
    NotOrdered {
        /// Name of the table.
        table: String,
    },
    /// A range delete exceeds one log record. Either the options forbid parts, or no record has room for the ends of one.
    #[error(
        "the range holds more than {max} keys of table {table:?} on shard {shard}, the most that are deleted at once; delete it in parts, or clear the table"
    )]
    RangeTooLarge {
        /// Name of the table.
        table: String,
        /// Number of the shard.
        shard: u32,
        /// Maximum number of keys in a range delete.
        max: usize,
    },
    /// The time to live is shorter than a millisecond, or too long.
    #[error(
        "a time to live has to be at least a millisecond and end within the next 580 million years: the deadline would be {}, and it is {now_ms} ms since 1970",
        deadline_ms.map_or_else(|| "out of range".to_owned(), |deadline| format!("{deadline} ms"))
    )]
    Deadline {
        /// The resulting expiry time in milliseconds since 1970, if it can be represented.
        deadline_ms: Option<u64>,
        /// The current time in milliseconds since 1970.
        now_ms: u64,
    },
    /// The lease does not exist: it has expired, was revoked, or was never granted.
    #[error(
        "there is no lease {id}: it has ended, or was never granted; grant a lease and write again what was attached to it"
    )]
    NoSuchLease {
        /// Id of the lease.
        id: LeaseId,
    },
    /// A lease with this id exists, or its keys are still being removed.
    #[error("there is a lease {id} already; renew it, or have the store choose an id")]
    LeaseExists {
        /// Id of the lease.
        id: LeaseId,
    },
    /// The table was opened as the wrong kind (fixed, cask or large).
    #[error(
        "table {table:?} is a {found} table, not a {expected} table; open it as a {found} table{}",
        if *found == "large" { ", with `large` or `large_map`" } else { "" }
    )]
    TableKind {
        /// Name of the table.
        table: String,
        /// The requested kind.
        expected: &'static str,
        /// The kind of the table.
        found: &'static str,
    },
    /// The rows of a bulk load are not in ascending order of their keys.
    #[error("row {row} of the bulk load of table {table:?} has {} the row before it; sort the rows by their keys, and give each key once", if *is_repeated { "the key of" } else { "a lower key than" })]
    Unsorted {
        /// Name of the table.
        table: String,
        /// Number of the row, from 1.
        row: u64,
        /// The key equals the previous one.
        is_repeated: bool,
    },
    /// A limit of the format is reached.
    #[error("{reason}; copy the tables to a new store")]
    Limit {
        /// Description of the limit.
        reason: String,
    },
    /// The table exists with another schema.
    #[error(
        "table {table:?} was created with {what} {found}, not {expected}; open it as it is, or create another table"
    )]
    SchemaMismatch {
        /// Name of the table.
        table: String,
        /// The part of the schema that differs.
        what: &'static str,
        /// The requested value.
        expected: String,
        /// The value of the table.
        found: String,
    },
    /// A row of a typed map was written with another type.
    #[error(
        "a row of table {table:?} is {reason}; open the map with the types that it was written with, or read the row with Map::table"
    )]
    Malformed {
        /// Name of the table.
        table: String,
        /// The expected type, and why the bytes do not match it.
        reason: String,
    },
    /// The value was not stored, because a later read would be unable to decode it.
    #[error(
        "the value cannot be stored in table {table:?}, because it could not be read again: {reason}"
    )]
    Unstorable {
        /// Name of the table.
        table: String,
        /// The value's type, and the content that cannot be decoded.
        reason: String,
    },
    /// Another writer has changed data that the transaction has read.
    #[error(
        "another writer changed data that this transaction has read; return the error from the closure, which runs it again"
    )]
    Conflict,
    /// A transaction's closure tried to write to the store directly instead of through the
    /// transaction.
    #[error(
        "this write was attempted inside the closure of a transaction, which may run more than once; write with the methods of the transaction, or after it"
    )]
    InTransaction,
    /// There is no table with this name.
    #[error("there is no table {table:?}; create it first")]
    NoSuchTable {
        /// Name of the table.
        table: String,
    },
    /// A table with this name exists already.
    #[error("table {table:?} exists already; open it, or choose another name")]
    TableExists {
        /// Name of the table.
        table: String,
    },
    /// The table was dropped, renamed or replaced while this handle was held.
    #[error(
        "table {table:?} was dropped or renamed; open or create the table again, and watch it without a position"
    )]
    TableDropped {
        /// Name of the table.
        table: String,
    },
    /// The table's name or options are invalid.
    #[error("table {table:?} cannot be created: {reason}")]
    Schema {
        /// Name of the table.
        table: String,
        /// The violated rule.
        reason: String,
    },
    /// The directory holds no store.
    #[error("{}: {reason}; name an empty directory for a new store or a backup, or the directory of a store to open it", path.display())]
    NotAStore {
        /// Path of the directory.
        path: PathBuf,
        /// The actual contents of the directory.
        reason: String,
    },
    /// The creation of a store was interrupted.
    #[error("{}: the creation of this store was interrupted; create it again, which starts over", path.display())]
    HalfCreated {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The store was written by a newer slotcask.
    #[error("{}: {reason}; use the slotcask that wrote it, or a newer one", path.display())]
    NewerFormat {
        /// Path of the file.
        path: PathBuf,
        /// The unsupported version or feature.
        reason: String,
    },
    /// The store is open elsewhere.
    #[error(
        "{}: this store is open already, here or in another process; close it there first. `read_only` opens beside a writer, unless that is a \
         cluster's member, or of release 0.3.0 or earlier",
        path.display()
    )]
    Locked {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The directory is a copy of a store, or its lock file was replaced.
    #[error(
        "{}: this directory was copied or restored from elsewhere, or its lock file was replaced; make sure that no process has it open, and that \
         the original is no longer used or this copy may become a separate store, then take it over (`adopt_copy`, on the command line `slotcask repair DIR --adopt --yes`)",
        path.display()
    )]
    CopiedDirectory {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The lock file of the store is missing. Without that file, a second process could open the store.
    #[error(
        "{}: the lock file of this store is missing: it was removed, or left out of a copy, so the store may still be open \
         elsewhere; make sure that no process has it open, then take it over (`adopt_copy`, on the command line `slotcask repair DIR --adopt --yes`)",
        path.display()
    )]
    LockMissing {
        /// Path of the directory.
        path: PathBuf,
    },
    /// This build does not support the compression of the table's values.
    #[error(
        "table {table}: its values are compressed with {name}, which this build of slotcask does not have: build it with the feature `lz4` if \
         that is the name, or use a newer version"
    )]
    Compression {
        /// Name of the table.
        table: String,
        /// Name of the compression.
        name: String,
    },
    /// The store is read-only.
    #[error("the store is open for reading only; open it for writing to {what}")]
    ReadOnly {
        /// The attempted operation.
        what: &'static str,
    },
    /// The store belongs to a member of a cluster, where only entries of the Raft log may change it.
    #[error(
        "the store of a cluster's member is for reading only, and cannot be used to {what}; use the methods of `Cluster`"
    )]
    ClusterMember {
        /// The attempted operation.
        what: &'static str,
    },
    /// Replication cannot perform the requested operation.
    #[error("replication: {reason}")]
    Replication {
        /// The reason and the remedy.
        reason: String,
    },
    /// The write is durable on the leader, but not yet on enough followers. The followers may still receive it.
    #[error(
        "the write is durable on this leader, but only {have} of {wanted} required followers have it (shard {shard}, sequence {sequence}); do not \
         repeat it: followers get it when they connect. Only a load, migration or other call of several steps may be incomplete"
    )]
    NotEnoughReplicas {
        /// Shard of the write.
        shard: u32,
        /// Sequence of the write.
        sequence: u64,
        /// Number of followers on which the write is durable.
        have: usize,
        /// Number of required followers.
        wanted: usize,
    },
    /// The store is a follower. Only its leader accepts writes.
    #[error(
        "this store is a copy that follows {}; write there, or promote the copy",
        if leader.is_empty() { "a leader" } else { leader.as_str() }
    )]
    NotLeader {
        /// Address of the leader, if known.
        leader: String,
    },
    /// Disk space, quota, the file size limit or file descriptors are exhausted. Reads and deletes
    /// still work, and writes resume once the resource is available.
    #[error(
        "shard {shard}: {what} was refused, not accepted, because there is no room: {cause}; make room, or raise the limit, and try again"
    )]
    DiskFull {
        /// The refused operation: a write, a new table, a checkpoint, ...
        what: &'static str,
        /// Number of the shard.
        shard: u32,
        /// The I/O error.
        cause: String,
    },
    /// An earlier write or sync of the shard failed. Reads continue, and durable data stays durable.
    #[error(
        "shard {shard} accepts no writes since a write or sync failed: {cause}; fix the cause and open the store again"
    )]
    Poisoned {
        /// Number of the shard.
        shard: u32,
        /// The original failure.
        cause: String,
    },
    /// A checksum does not match, or files contradict each other.
    #[error("{}: corrupt at {at}: {reason}; `slotcask check DIR` lists all damage of the store, `slotcask repair DIR` says what can be done", path.display())]
    Corrupt {
        /// Path of the file.
        path: PathBuf,
        /// Position in the file: a byte offset, or a page or slot number if `reason` says so.
        at: u64,
        /// The violated rule.
        reason: String,
    },
    /// An option has an invalid value.
    #[error("option {option}: {reason}")]
    Options {
        /// Name of the option.
        option: &'static str,
        /// The violated rule.
        reason: String,
    },
    /// The store has reached its maximum number of watchers.
    #[error(
        "the store has {max} watchers, which is its limit; drop some, or raise the limit (watchers_max)"
    )]
    TooManyWatchers {
        /// Maximum number of watchers.
        max: usize,
    },
    /// The store no longer keeps the versions of this snapshot.
    #[error("the store no longer has the rows of this snapshot; open another one. {reason}")]
    SnapshotOver {
        /// Why the snapshot can no longer be read.
        reason: String,
    },
    /// The changes after the requested position are no longer in the log or its kept history.
    #[error(
        "the changes after this position have left the log; read the current state (scan_and_watch), or watch from the oldest position, {oldest}; a larger history_size \
         keeps more, but nothing from before a bulk load"
    )]
    Compacted {
        /// The oldest position from which a watch can start.
        oldest: Position,
    },
    /// The position includes changes that the store no longer has. This happens after a restore, or
    /// after the promotion of a follower that had not received them.
    #[error(
        "the store lost changes that this position includes; read the current state (scan_and_watch), or watch from the last common position, {common}"
    )]
    Diverged {
        /// The last position that both histories share.
        common: Position,
    },
    /// A batch contains keys of more than one shard, and the shards are independent.
    #[error(
        "the keys of a batch lie on shards {first} and {second}, and the store was opened with independent_shards; leave that \
         option out, pin the tables to one shard, or give the keys a common prefix (shard_prefix_bits)"
    )]
    BatchOverShards {
        /// Shard of the first key.
        first: u32,
        /// Shard of another key in the batch.
        second: u32,
    },
    /// The first write over several shards would lock out a connected follower. Nothing was written.
    #[error(
        "a write over several shards needs waves, which the release of the follower at {follower} does not know: update that \
         follower first"
    )]
    OlderFollower {
        /// Address of the follower's connection.
        follower: String,
    },
    /// A batch does not fit in one flush.
    #[error(
        "a batch or transaction of {found} bytes is over the maximum of {max}, which is 32 MiB, or a segment of the log if that is smaller, as with several shards or on a small disk; divide it"
    )]
    BatchTooLarge {
        /// Size of the batch's records in bytes.
        found: usize,
        /// Maximum size of a batch in bytes.
        max: usize,
    },
    /// All slots of the table are in use.
    #[error(
        "table {table:?} has used all of its {max} slots (slot_count_max); delete keys, or move to a table with more"
    )]
    SlotsExhausted {
        /// Name of the table.
        table: String,
        /// Maximum number of slots.
        max: u32,
    },
    /// The write would have to wait.
    #[error("the write would have to wait for room; use put or write, which wait, or try again")]
    WouldBlock,
    /// The timeout has passed. With `accepted: false`, nothing has changed. With `accepted: true`, the write was
    /// accepted, is visible, and may still become durable.
    #[error("timed out (accepted: {accepted}); {}", if *.accepted {
        "the write is visible and may still become durable: do not repeat it"
    } else {
        "try again, or with a longer timeout"
    })]
    TimedOut {
        /// True when the write was accepted and is visible.
        accepted: bool,
    },
    /// The store was called from a context that already holds one of its locks. An `update` closure must not write,
    /// wait, or read a cask table. A waker runs during a flush, and must not close the store.
    #[error(
        "this call was attempted inside an update closure or a waker, which holds its shard; read before, write after, and return the new value"
    )]
    Reentered,
    /// The store was closed.
    #[error("the store is closed")]
    Closed,
    /// This process is a fork of the process that opened the store.
    #[error(
        "this process was forked while the store was open, which belongs to its parent; open a store after the fork, or call from the parent"
    )]
    Forked,
    /// The system refused to start a thread.
    #[error(
        "{what} could not be started: {cause}; raise the limit on threads (`ulimit -u`, TasksMax of a systemd unit, pids.max of a control group), or open the store with fewer threads (`background(false)`)"
    )]
    NoThread {
        /// The thread that could not be started.
        what: &'static str,
        /// The operating system's error.
        cause: String,
    },
    /// Memory could not be allocated.
    #[error("{reason}")]
    Memory {
        /// The purpose of the memory, and the remedy.
        reason: String,
    },
    /// A change of the catalogue failed half-way. The next opening completes it.
    #[error(
        "an earlier change of the catalogue was interrupted ({cause}); open the store again, which completes it"
    )]
    CatalogueInterrupted {
        /// The original failure.
        cause: String,
    },
    /// Two rows would have the same key in a unique index.
    #[error(
        "the unique index {index:?} of map {table:?} has the key {key} for row {owner}, so row {row} cannot have it; change or remove one of the rows"
    )]
    Duplicate {
        /// Name of the map.
        table: Box<str>,
        /// Name of the index.
        index: Box<str>,
        /// The key in the index, as `Debug` prints it.
        key: Box<str>,
        /// Key of the row that has the entry.
        owner: Box<str>,
        /// Key of the other row.
        row: Box<str>,
    },
    /// The map has an index that this handle does not maintain.
    #[error(
        "table {table:?} has {}, which this handle does not declare; open it with `indexed_map` or `indexed_large_map` and all its indexes, or, after a roll-back, call `drop_undeclared_indexes` on the map before `build_indexes` and writes. Dropping the table {:?} removes all indexes, and no rows",
        index.as_ref().map_or_else(|| "indexes".to_owned(), |(name, version)| format!("the index {name:?} in version {version}")),
        GuardKind::Indexes.name_for(table)
    )]
    IndexNotDeclared {
        /// Name of the table.
        table: String,
        /// Name and version of the index, if the handle has declared others.
        index: Option<(String, u32)>,
    },
    /// The index does not cover all rows yet.
    #[error(
        "the index {index:?} of map {table:?} is not built yet; call `build_indexes`, which also resumes a build"
    )]
    IndexBuilding {
        /// Name of the map.
        table: String,
        /// Name of the index.
        index: String,
    },
    /// The stored index differs from its declaration.
    #[error(
        "the index {index:?} of map {table:?} differs from its declaration: {reason}; raise its version, and call `build_indexes`"
    )]
    IndexChanged {
        /// Name of the map.
        table: String,
        /// Name of the index.
        index: String,
        /// The first difference.
        reason: String,
    },
    /// A migration has frozen the table.
    #[error(
        "table {table:?} takes no writes, because a migration copies its rows or has copied them; write to the new map, or cancel the migration (drop the table {:?})",
        GuardKind::Migrated.name_for(table)
    )]
    Migrated {
        /// Name of the table.
        table: String,
    },
    /// The worker no longer has the job.
    #[error(
        "job {id} of queue {queue:?} is no longer in attempt {attempt}: its lease has ended and it was taken again, or it was finished; drop the job, and use a longer lease or `extend`"
    )]
    JobLost {
        /// Name of the queue.
        queue: String,
        /// Id of the job.
        id: String,
        /// The attempt that the worker had.
        attempt: u32,
    },
    /// A watch of a typed map has ended.
    #[error("the watch has ended: {reason}")]
    WatchEnded {
        /// The reason and the remedy.
        reason: String,
    },
    /// An error of a cluster that no other variant describes.
    #[error("{reason}")]
    Cluster {
        /// The text of the cluster's error.
        reason: String,
        /// The write may have been applied, or may still be.
        may_be_applied: bool,
    },
    /// The file is encrypted, and none of the given keys fits.
    #[error(
        "{}: it is encrypted with a key that was not given, and is not damaged; give that key, and after an interrupted rotation both the new key and the old one",
        path.display()
    )]
    WrongKey {
        /// Path of the file.
        path: PathBuf,
    },
    /// The file is encrypted, and no key was given.
    #[error(
        "{}: it is encrypted, and no key was given; give its key with `Options::encryption`, which needs the cargo feature `encryption`",
        path.display()
    )]
    KeyNeeded {
        /// Path of the file.
        path: PathBuf,
    },
    /// A key was given, and the file is not encrypted.
    #[error(
        "{}: it is not encrypted, but a key was given; open it without a key, and make an encrypted copy with `Store::backup_in`",
        path.display()
    )]
    NotEncrypted {
        /// Path of the file.
        path: PathBuf,
    },
    /// An operation on the disk failed.
    #[error(transparent)]
    Io(IoError),
}

impl From<IoError> for Error {
    #[cold]
    fn from(error: IoError) -> Self {
        match error.kind {
            IoErrorKind::WrongKey => Self::WrongKey { path: error.path },
            IoErrorKind::NotEncrypted => Self::NotEncrypted { path: error.path },
            IoErrorKind::KeyDamaged => {
                Self::Corrupt { path: error.path, at: 0, reason: error.message }
            }
            IoErrorKind::NewerCipher => {
                Self::NewerFormat { path: error.path, reason: error.message }
            }
            _ => Self::Io(error),
        }
    }
}

/// Same as [`std::fmt::Display`], so that `unwrap`, `expect` and errors returned from `main` show the remedy.
impl std::fmt::Debug for Error {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, formatter)
    }
}

impl From<slotcask_io::NoMemory> for Error {
    fn from(error: slotcask_io::NoMemory) -> Self {
        Self::Memory { reason: error.to_string() }
    }
}

impl Error {
    #[doc(hidden)]
    pub fn of_log(error: LogError, shard: u32) -> Self {
        match error {
            LogError::Poisoned { cause } => Self::Poisoned { shard, cause: cause.to_string() },
            LogError::Corrupt { path, at, reason } => Self::Corrupt { path, at, reason },
            LogError::Newer { path, found, supported } => Self::NewerFormat {
                path,
                reason: format!("format version {found} is newer than {supported}"),
            },
            LogError::TimedOut => Self::TimedOut { accepted: true },
            LogError::Io(error) => Self::of_io(error, shard),
            LogError::Memory(error) => error.into(),
            other => Self::Poisoned { shard, cause: other.to_string() },
        }
    }

    #[doc(hidden)]
    pub fn of_io(error: IoError, shard: u32) -> Self {
        if error.is_out_of_resources() && error.kind != IoErrorKind::InUse {
            Self::DiskFull { what: "a write", shard, cause: error.to_string() }
        } else {
            error.into()
        }
    }

    #[doc(hidden)]
    pub fn of_fixed(error: FixedError, shard: u32, table: &str) -> Self {
        match error {
            FixedError::Io(error) => Self::of_io(error, shard),
            FixedError::Corrupt(found) => Self::Corrupt {
                path: found.path,
                at: found.at,
                reason: match found.what {
                    "file" => format!("table {}: {}", found.table, found.reason),
                    what => {
                        format!("{what} {} of table {}: {}", found.at, found.table, found.reason)
                    }
                },
            },
            FixedError::SlotsExhausted { slot_count_max, .. } => {
                Self::SlotsExhausted { table: table.to_owned(), max: slot_count_max }
            }
            FixedError::Foreign { path, reason } => Self::Corrupt { path, at: 0, reason },
            FixedError::Newer { path, reason } => Self::NewerFormat { path, reason },
            other => Self::Memory { reason: other.to_string() },
        }
    }

    #[doc(hidden)]
    pub fn of_cask(error: CaskError, shard: u32) -> Self {
        match error {
            CaskError::Io(error) => Self::of_io(error, shard),
            CaskError::Corrupt { path, offset, reason } => {
                Self::Corrupt { path, at: offset, reason }
            }
            CaskError::Newer { path, found, supported } => Self::NewerFormat {
                path,
                reason: format!("it has format version {found}, newer than {supported}"),
            },
            CaskError::Memory(error) => error.into(),
            other => Self::Limit { reason: other.to_string() },
        }
    }

    #[doc(hidden)]
    pub fn of_large(error: LargeError, shard: u32) -> Self {
        match error {
            LargeError::Io(error) => Self::of_io(error, shard),
            LargeError::Memory(error) => error.into(),
            LargeError::Corrupt { path, offset, reason } => {
                Self::Corrupt { path, at: offset, reason }
            }
            LargeError::Revoked => Self::SnapshotOver { reason: DISK_FULL.to_owned() },
            LargeError::Cancelled => Self::Closed,
        }
    }

    /// The error for a write to a table with this kind of guard.
    #[doc(hidden)]
    pub fn guarded(kind: GuardKind, table: &str) -> Self {
        let table = table.to_owned();
        match kind {
            GuardKind::Indexes => Self::IndexNotDeclared { table, index: None },
            GuardKind::Migrated => Self::Migrated { table },
        }
    }

    #[doc(hidden)]
    pub fn corrupt(path: &Path, at: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), at, reason: reason.into() }
    }

    /// Sets the refused operation of a [`Error::DiskFull`].
    #[doc(hidden)]
    pub fn refusing(self, what: &'static str) -> Self {
        match self {
            Self::DiskFull { shard, cause, .. } => Self::DiskFull { what, shard, cause },
            other => other,
        }
    }

    /// Returns whether the error is temporary: it ends once disk space, quota or file descriptors
    /// are available.
    #[must_use]
    pub fn is_out_of_resources(&self) -> bool {
        match self {
            Self::DiskFull { .. } => true,
            Self::Io(error) => error.is_out_of_resources(),
            _ => false,
        }
    }

    /// As [`Error::is_out_of_resources`], unless descriptors have run out or a file is held. Deleting files would not help
    /// then.
    pub(crate) fn lacks_space(&self) -> bool {
        let says = |cause| self.to_string().contains(cause);
        self.is_out_of_resources() && !says(IoError::NO_DESCRIPTORS) && !says(IoError::IN_USE)
    }

    /// True for damaged files.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// True when the path does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind == IoErrorKind::NotFound)
    }
}

/// Returns the advice for an oversized value of `found` bytes. A value must fit in one log record.
const fn advice_for_len(found: usize) -> &'static str {
    if found > VALUE_LEN_MAX {
        "split it: no table takes more than 16 MiB"
    } else {
        "split it, or create the store with larger log segments: see log_size and segment_size"
    }
}

impl From<LargeError> for Error {
    fn from(error: LargeError) -> Self {
        Self::of_large(error, 0)
    }
}

impl From<LogError> for Error {
    fn from(error: LogError) -> Self {
        Self::of_log(error, 0)
    }
}
