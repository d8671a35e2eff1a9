//! Copies of all keys, leases, users and roles as of one revision: from a running server, or from the file of `etcdctl snapshot save`.
//!
//! A snapshot has the 16 bytes `slotcask-etcd-1\n`, the revision (8 bytes, little-endian), and items. Each item has a
//! kind (1: lease, 2: key, 3: user, 4: role, 5: `AuthStatusResponse`, after all users), a length (4 bytes, little-endian) and the protobuf message. At least one zero byte follows,
//! padding the file to a multiple of 512 bytes. The file ends with the SHA-256 of all preceding bytes, as `etcdctl`
//! expects.

mod backend;
mod users;

pub use backend::{Backend, BackendError, BoltError, is_bolt};

use crate::auth::random;
use crate::client::Client;
use crate::grpc::Wire;
use crate::restored::revision_after;
use crate::stored::Stored;
use bytes::Bytes;
use prost::Message;
use sha2::{Digest, Sha256};
use slotcask::Store;
use slotcask_mvcc::auth::{AuthError, NAME_LEN_MAX, ROOT};
use slotcask_mvcc::wire::{
    AuthStatusResponse, Empty, KeyValue, LeaseGrantRequest, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest, RangeResponse, Role, User,
};
use slotcask_mvcc::{Error, Loader, Span, State};
use std::collections::BTreeSet;
use std::io::Read;
use std::time::Duration;
use tonic::{Code, Status};

const MAGIC: &[u8; 16] = b"slotcask-etcd-1\n";
const LEASE: u8 = 1;
const KEY: u8 = 2;
const USER: u8 = 3;
const ROLE: u8 = 4;
const AUTH: u8 = 5;
const BLOCK_LEN: u64 = 512;
/// Maximum length of an item. It exceeds the length of any key with its value.
const ITEM_LEN_MAX: usize = 17 << 20;
/// Highest revision of a snapshot. It leaves room for all later revisions.
const REVISION_MAX: i64 = i64::MAX / 2;
/// Bytes of writes that are committed together.
const BATCH_SIZE: usize = 2 << 20;
/// Target size in bytes and maximum number of keys of an import page.
const PAGE: (usize, usize) = (8 << 20, 10_000);
/// Timeout for each answer of the source.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Reason why a copy is incomplete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The source server refused a request, or the connection was lost.
    #[error("{}", .0.message())]
    Source(#[from] Status),
    /// The file could not be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The file is not in the format of slotcask's snapshots. [`Backend`] reads those of etcd.
    #[error("this file is not a snapshot of slotcask or etcd")]
    Foreign,
    /// The file is truncated or corrupt.
    #[error("the snapshot is damaged")]
    Damaged,
    /// The snapshot of a real etcd cannot be read.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The store has revisions already.
    #[error("the store has keys of etcd's API already")]
    NotEmpty,
    /// The store has refused a user or role.
    #[error("the {kind} {name:?} cannot be copied: {error}")]
    User {
        /// `user` or `role`.
        kind: &'static str,
        /// The beginning of its name.
        name: String,
        /// The reason.
        error: AuthError,
    },
    /// The store has refused a key, or has failed.
    #[error(transparent)]
    Target(#[from] Error),
}

/// Summary of a completed copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// Revision of the new store.
    pub revision: i64,
    /// Revision at which the copy was taken. A restored store continues at a later one.
    pub source_revision: i64,
    /// Number of keys.
    pub keys: u64,
    /// Number of leases.
    pub leases: u64,
    /// Number of users.
    pub users: u64,
    /// Number of roles.
    pub roles: u64,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// Number of revisions that the source gained during an import, and that the copy lacks.
    pub missed_revisions: i64,
    /// Number of keys copied without their lease, because the source lacks it.
    pub keys_without_lease: u64,
}

pub(crate) enum Item {
    Lease(LeaseGrantRequest),
    Key(KeyValue),
    User(User),
    Role(Role),
    /// Whether authentication is enabled, and the revision of the users. It comes after all users and roles.
    Auth(AuthStatusResponse),
}

/// Encodes a snapshot.
pub(crate) struct SnapshotWriter {
    bytes: Vec<u8>,
    taken: u64,
    hasher: Sha256,
}

impl SnapshotWriter {
    pub fn new(revision: i64) -> Self {
        Self {
            bytes: [&MAGIC[..], &revision.to_le_bytes()].concat(),
            taken: 0,
            hasher: Sha256::new(),
        }
    }

    pub fn add(&mut self, item: Item) {
        let (kind, message) = match item {
            Item::Lease(lease) => (LEASE, lease.encode_to_vec()),
            Item::Key(kv) => (KEY, kv.encode_to_vec()),
            Item::User(user) => (USER, user.encode_to_vec()),
            Item::Role(role) => (ROLE, role.encode_to_vec()),
            Item::Auth(status) => (AUTH, status.encode_to_vec()),
        };
        self.bytes.push(kind);
        self.bytes.extend((message.len() as u32).to_le_bytes());
        self.bytes.extend(message);
    }

    /// Takes the bytes encoded so far.
    pub fn take(&mut self) -> Bytes {
        self.hasher.update(&self.bytes);
        self.taken += self.bytes.len() as u64;
        std::mem::take(&mut self.bytes).into()
    }

    /// Returns the remaining bytes, with padding and checksum.
    pub fn finish(mut self) -> Bytes {
        let len = (self.taken + self.bytes.len() as u64 + 1).next_multiple_of(BLOCK_LEN);
        self.bytes.resize((len - self.taken) as usize, 0);
        [&self.take()[..], &self.hasher.finalize()[..]].concat().into()
    }
}

struct SnapshotReader<R> {
    file: R,
    read: u64,
    hasher: Sha256,
}

impl<R: Read> SnapshotReader<R> {
    fn bytes(&mut self, len: usize) -> Result<Bytes, CopyError> {
        let mut bytes = Vec::new();
        if len > ITEM_LEN_MAX || self.file.by_ref().take(len as u64).read_to_end(&mut bytes)? < len
        {
            return Err(CopyError::Damaged);
        }
        self.hasher.update(&bytes);
        self.read += len as u64;
        Ok(bytes.into())
    }

    fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN], CopyError> {
        self.bytes(LEN)?[..].try_into().map_err(|_| CopyError::Damaged)
    }

    /// Returns the next item. After the last one, verifies the checksum.
    fn next(&mut self) -> Result<Option<Item>, CopyError> {
        let [kind] = self.array()?;
        if kind == 0 {
            self.bytes((self.read.next_multiple_of(BLOCK_LEN) - self.read) as usize)?;
            let expected = self.hasher.clone().finalize();
            let is_whole = self.bytes(expected.len())?[..] == expected[..];
            return if is_whole { Ok(None) } else { Err(CopyError::Damaged) };
        }
        let len = u32::from_le_bytes(self.array()?);
        let message = self.bytes(len as usize)?;
        let item = match kind {
            LEASE => Message::decode(message).ok().map(Item::Lease),
            KEY => Message::decode(message).ok().map(Item::Key),
            USER => Message::decode(message).ok().map(Item::User),
            ROLE => Message::decode(message).ok().map(Item::Role),
            AUTH => Message::decode(message).ok().map(Item::Auth),
            _ => None,
        };
        item.map(Some).ok_or(CopyError::Damaged)
    }
}

/// Writes items to a store. The state row is written last, so an incomplete copy has no revision.
struct Target<'a> {
    tables: &'a Stored,
    loader: Loader<'a>,
    copied: Copied,
    has_users: bool,
}

/// Returns a function that adds the name of a user or role to its refusal.
fn naming(kind: &'static str, name: &str) -> impl FnOnce(Error) -> CopyError + use<> {
    let name = name.chars().take(NAME_LEN_MAX).collect();
    move |error| match error {
        Error::Auth(error) => CopyError::User { kind, name, error },
        error => error.into(),
    }
}

impl<'a> Target<'a> {
    fn new(tables: &'a Stored, revision: i64) -> Result<Self, CopyError> {
        if State::read(tables)? != State::first() {
            return Err(CopyError::NotEmpty);
        }
        let copied = Copied { revision, source_revision: revision, ..Copied::default() };
        Ok(Self { tables, loader: Loader::new(tables, revision), copied, has_users: true })
    }

    /// Begins the restore of a snapshot that was taken at `revision`.
    fn restoring(
        tables: &'a Stored,
        revision: i64,
        bump: u32,
        has_users: bool,
    ) -> Result<Self, CopyError> {
        let next = revision_after(revision).max(revision.saturating_add(bump.into()));
        let mut target = Self { has_users, ..Self::new(tables, next)? };
        target.copied.source_revision = revision;
        Ok(target)
    }

    const fn is_restore(&self) -> bool {
        self.copied.source_revision < self.copied.revision
    }

    fn add(&mut self, item: Item) -> Result<(), CopyError> {
        match item {
            Item::Lease(lease) => self.loader.lease(&lease).map(|()| self.copied.leases += 1)?,
            Item::Key(mut kv) => {
                // As in etcd, the key stays. An import asks its source whether the lease has ended since.
                if kv.lease != 0 && self.is_restore() && !self.loader.has_lease(kv.lease)? {
                    kv.lease = 0;
                    self.copied.keys_without_lease += 1;
                }
                self.loader.key(kv)?;
                self.copied.keys += 1;
            }
            Item::User(_) | Item::Role(_) | Item::Auth(_) if !self.has_users => {}
            Item::User(user) => {
                let named = naming("user", &user.name);
                self.loader.user(user).map_err(named)?;
                self.copied.users += 1;
            }
            Item::Role(role) => {
                let named = naming("role", &role.name);
                self.loader.role(role).map_err(named)?;
                self.copied.roles += 1;
            }
            Item::Auth(status) => {
                // The copy accepts no token of its source.
                let loaded = self.loader.auth(status.enabled, status.auth_revision, random());
                loaded.map_err(naming("user", ROOT))?;
                self.copied.is_auth_enabled = status.enabled;
            }
        }
        if self.loader.size() >= BATCH_SIZE.min(self.tables.store.batch_len_max() / 4) {
            self.tables.commit(&self.loader.take())?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Copied, CopyError> {
        if self.is_restore() {
            self.loader.skip_revisions();
        }
        self.tables.commit(&self.loader.finish())?;
        Ok(self.copied)
    }
}

/// Writes a snapshot of slotcask to a new store. After an error, discard the store.
///
/// The store continues above all revisions that the source can have reached since, and at least `bump` revisions after
/// the snapshot. All earlier revisions count as compacted.
///
/// # Errors
/// See [`CopyError`].
pub fn restore(file: impl Read, store: &Store, bump: u32) -> Result<Copied, CopyError> {
    restore_with(file, store, bump, true)
}

/// As [`restore`], without users and roles. The new store has authentication disabled.
///
/// # Errors
/// See [`CopyError`].
pub fn restore_keys(file: impl Read, store: &Store, bump: u32) -> Result<Copied, CopyError> {
    restore_with(file, store, bump, false)
}

fn restore_with(
    file: impl Read,
    store: &Store,
    bump: u32,
    has_users: bool,
) -> Result<Copied, CopyError> {
    let mut reader = SnapshotReader { file, read: 0, hasher: Sha256::new() };
    match reader.array() {
        Ok(magic) if magic == *MAGIC => {}
        Err(CopyError::Io(error)) => return Err(error.into()),
        _ => return Err(CopyError::Foreign),
    }
    let (tables, revision) = (Stored::create(store)?, i64::from_le_bytes(reader.array()?));
    if !(1..=REVISION_MAX).contains(&revision) {
        return Err(CopyError::Damaged);
    }
    let mut target = Target::restoring(&tables, revision, bump, has_users)?;
    while let Some(item) = reader.next()? {
        target.add(item)?;
    }
    target.finish()
}

async fn in_time<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("no answer within a minute");
    tokio::time::timeout(ANSWER_WITHIN, call).await.map_err(late)?
}

/// Makes a call. Logs in again if the token has expired during a long import.
async fn ask<A: Wire + Clone, B: Wire>(
    client: &Client,
    path: &'static str,
    request: A,
) -> Result<B, Status> {
    match in_time(client.call(path, request.clone())).await {
        Err(error)
            if error.code() == Code::Unauthenticated && in_time(client.log_in_again()).await? =>
        {
            in_time(client.call(path, request)).await
        }
        result => result,
    }
}

/// Copies the keys and leases of a running server to a new store, as of the server's current revision, and then its
/// users and roles. Blocks its thread while it writes. After an error, discard the store.
///
/// # Errors
/// See [`CopyError`].
pub async fn import(client: &Client, store: &Store) -> Result<Copied, CopyError> {
    import_with(client, store, users::exist(client).await?).await
}

/// As [`import`], without users and roles. The new store has authentication disabled.
///
/// # Errors
/// See [`CopyError`].
pub async fn import_keys(client: &Client, store: &Store) -> Result<Copied, CopyError> {
    import_with(client, store, false).await
}

async fn import_with(client: &Client, store: &Store, has_users: bool) -> Result<Copied, CopyError> {
    let zero = Bytes::from_static(&[0]);
    let mut request =
        RangeRequest { key: zero.clone(), range_end: zero, limit: 16, ..Default::default() };
    let read = async |request: &RangeRequest| -> Result<RangeResponse, Status> {
        ask(client, "/etcdserverpb.KV/Range", request.clone()).await
    };
    let mut page = read(&request).await?;
    request.revision = page.header.as_ref().map_or(1, |header| header.revision);
    let tables = Stored::create(store)?;
    let mut target = Target::new(&tables, request.revision)?;
    let listed: LeaseLeasesResponse =
        ask(client, "/etcdserverpb.Lease/LeaseLeases", Empty {}).await?;
    let listed: BTreeSet<i64> = listed.leases.into_iter().map(|lease| lease.id).collect();
    for &id in &listed {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let lease: LeaseTimeToLiveResponse =
            ask(client, "/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
        if lease.granted_ttl > 0 {
            target.add(Item::Lease(LeaseGrantRequest { id, ttl: lease.granted_ttl }))?;
        }
    }
    loop {
        let next = page.kvs.last().filter(|_| page.more).map(|last| Span::successor(&last.key));
        let average = page.encoded_len() / page.kvs.len().max(1) + 1;
        for mut kv in page.kvs {
            if kv.lease != 0 && !listed.contains(&kv.lease) {
                // The end of a lease deletes its keys. If the key is unchanged, the source has lost the lease, and
                // keeps the key for ever.
                let now = read(&RangeRequest { key: kv.key.clone(), ..Default::default() }).await?;
                if now.kvs.first().is_some_and(|now| now.mod_revision == kv.mod_revision) {
                    kv.lease = 0;
                    target.copied.keys_without_lease += 1;
                }
            }
            target.add(Item::Key(kv))?;
        }
        let Some(next) = next else {
            if has_users {
                users::add_from_server(client, &mut target).await?;
            }
            let latest =
                read(&RangeRequest { range_end: Bytes::new(), revision: 0, ..request.clone() })
                    .await?;
            let latest = latest.header.map_or(0, |header| header.revision);
            target.copied.missed_revisions = (latest - request.revision).max(0);
            return target.finish();
        };
        // etcd counts all remaining keys for each page, so small pages are slow.
        let limit = (PAGE.0 / average).clamp(1, PAGE.1) as i64;
        (request.key, request.limit) = (next, limit.min(request.limit * 4));
        page = read(&request).await?;
    }
}
