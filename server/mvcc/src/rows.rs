//! Layout of the rows. Numbers are big-endian, so that keys sort by them.
//!
//! | table | key | value |
//! | --- | --- | --- |
//! | revisions | position | position of the key's previous change or zeros, then a `KeyValue`, of version 0 for a delete |
//! | latest | the user's key | position, create revision, version (0 after a delete), lease |
//! | meta | `a`, lease, the user's key | empty: the key is attached to the lease |
//! | meta | `h`, hash of the user's key (16 bytes), position | a link: the row of `latest` that this change replaced, or zeros |
//! | meta | `l`, lease | its time to live in seconds |
//! | meta | `m`, id of a member | a `Member` |
//! | meta | `r`, name | a `Role` |
//! | meta | `s` | the [`State`] |
//! | meta | `u`, name | a `User` |

use crate::auth::AuthState;
use crate::error::{Error, Result};
use crate::tables::{Table, Tables};
use crate::wire::{AlarmMember, KeyValue};
use bytes::{Buf, BufMut, Bytes};
use prost::Message;

/// Version of this layout.
const FORMAT: u32 = 1;
/// Version from the first user or role on. Releases that would ignore permissions refuse it.
const FORMAT_WITH_AUTH: u32 = 2;

pub(crate) const ATTACHED: u8 = b'a';
pub(crate) const LINK: u8 = b'h';
pub(crate) const LEASE: u8 = b'l';
pub(crate) const MEMBER: u8 = b'm';
pub(crate) const ROLE: u8 = b'r';
pub(crate) const STATE: &[u8] = b"s";
pub(crate) const USER: u8 = b'u';

/// Length of a [`meta_key`] before its `rest`.
pub(crate) const META_KEY_LEN: usize = 9;

pub(crate) fn meta_key(kind: u8, id: i64, rest: &[u8]) -> Bytes {
    let mut key = Vec::with_capacity(META_KEY_LEN + rest.len());
    key.put_u8(kind);
    key.put_i64(id);
    key.put_slice(rest);
    key.into()
}

/// A revision, and the number of a change within it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub revision: i64,
    pub number: u32,
}

impl Position {
    pub const LEN: usize = 12;

    pub const fn first_of(revision: i64) -> Self {
        Self { revision, number: 0 }
    }

    pub fn encode(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        let mut rest = &mut bytes[..];
        rest.put_i64(self.revision);
        rest.put_u32(self.number);
        bytes
    }

    pub fn key(self) -> Bytes {
        Bytes::copy_from_slice(&self.encode())
    }

    pub fn decode(mut bytes: &[u8]) -> Result<Self> {
        if bytes.len() < Self::LEN {
            return Err(Error::Damaged("the position of a revision"));
        }
        Ok(Self { revision: bytes.get_i64(), number: bytes.get_u32() })
    }
}

/// A change of a key without its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub position: Position,
    pub create_revision: i64,
    /// 0 for a delete.
    pub version: i64,
    pub lease: i64,
}

impl Entry {
    const LEN: usize = Position::LEN + 24;

    pub const fn of(position: Position, kv: &KeyValue) -> Self {
        Self { position, create_revision: kv.create_revision, version: kv.version, lease: kv.lease }
    }

    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(Self::LEN);
        bytes.put_slice(&self.position.encode());
        bytes.put_i64(self.create_revision);
        bytes.put_i64(self.version);
        bytes.put_i64(self.lease);
        bytes.into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        if bytes.len() != Self::LEN {
            return Err(Error::Damaged("the last change of a key"));
        }
        let (position, mut rest) = (Position::decode(bytes)?, &bytes[Position::LEN..]);
        let (create_revision, version, lease) = (rest.get_i64(), rest.get_i64(), rest.get_i64());
        Ok(Self { position, create_revision, version, lease })
    }

    pub const fn with(&self, key: Bytes, value: Bytes) -> KeyValue {
        let Self { position, create_revision, version, lease } = *self;
        KeyValue { key, create_revision, mod_revision: position.revision, version, value, lease }
    }
}

/// A change of a key.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// Revision 0 if the key had no change before.
    pub previous: Position,
    pub kv: KeyValue,
}

impl Record {
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(Position::LEN + self.kv.encoded_len());
        bytes.put_slice(&self.previous.encode());
        self.kv.encode(&mut bytes).expect("a vector grows");
        bytes.into()
    }

    pub fn decode(mut bytes: Bytes) -> Result<Self> {
        let previous = Position::decode(&bytes)?;
        bytes.advance(Position::LEN);
        Ok(Self {
            previous,
            kv: KeyValue::decode(bytes).map_err(|_| Error::Damaged("a revision"))?,
        })
    }
}

/// Returns the change of a key that a row of the table of revisions records. A delete has version 0.
#[must_use]
pub fn change_in(row: &[u8]) -> Option<KeyValue> {
    KeyValue::decode(row.get(Position::LEN..)?).ok()
}

/// A large delete that spans several batches but is one revision. Readers see none of it until the last batch.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Removal {
    /// The key at which the delete continues.
    #[prost(bytes = "bytes", tag = 1)]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    pub range_end: Bytes,
    /// If nonzero, the lease whose keys are being deleted. The lease is removed with them.
    #[prost(int64, tag = 3)]
    pub lease: i64,
    /// Number of deletes so far.
    #[prost(uint32, tag = 4)]
    pub count: u32,
}

/// The state of the tables after a batch.
#[derive(Clone, PartialEq, Message)]
pub struct State {
    #[prost(uint32, tag = 1)]
    format: u32,
    /// Number of batches with writes.
    #[prost(uint64, tag = 2)]
    pub sequence: u64,
    /// The last complete revision.
    #[prost(int64, tag = 3)]
    pub revision: i64,
    /// The oldest revision that can be read; -1 before the first compaction.
    #[prost(int64, tag = 4)]
    pub compacted: i64,
    /// Later batches may remove rows that only revisions below `removable` need.
    #[prost(int64, tag = 5)]
    pub removable: i64,
    /// Position at which the removal of compacted rows continues; empty if it is complete.
    #[prost(bytes = "bytes", tag = 6)]
    pub(crate) sweep: Bytes,
    /// Events up to this revision are unknown, because of an import or restore; 0 if there was none.
    #[prost(int64, tag = 7)]
    pub(crate) imported: i64,
    /// Number of leases.
    #[prost(uint64, tag = 8)]
    pub leases: u64,
    /// Active alarms.
    #[prost(message, repeated, tag = 9)]
    pub alarms: Vec<AlarmMember>,
    #[prost(message, optional, tag = 10)]
    pub(crate) removal: Option<Removal>,
    /// `None` until the first user or role.
    #[prost(message, optional, tag = 11)]
    pub auth: Option<AuthState>,
}

impl State {
    /// The state of empty tables.
    #[must_use]
    pub fn first() -> Self {
        Self { format: FORMAT, revision: 1, compacted: -1, ..Self::default() }
    }

    /// Reads the state after the last batch.
    ///
    /// # Errors
    /// Errors of the tables, and as [`State::of_row`].
    pub fn read(tables: &dyn Tables) -> Result<Self> {
        Self::of_row(tables.get(Table::Meta, STATE)?)
    }

    /// Key of the state in [`Table::Meta`].
    pub const KEY: &[u8] = STATE;

    /// Decodes the value of [`State::KEY`].
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Format`].
    pub fn of_row(row: Option<Bytes>) -> Result<Self> {
        let Some(row) = row else { return Ok(Self::first()) };
        let state = Self::decode(row).map_err(|_| Error::Damaged("the state of etcd's tables"))?;
        match (state.format, &state.auth) {
            (FORMAT, None) => Ok(state),
            (FORMAT_WITH_AUTH, Some(auth)) if auth.is_valid() => Ok(state),
            (FORMAT | FORMAT_WITH_AUTH, _) => Err(Error::Damaged("the state of etcd's users")),
            (found, _) => Err(Error::Format { found }),
        }
    }

    /// The state of the users, if authentication is enabled.
    #[must_use]
    pub fn enabled_auth(&self) -> Option<&AuthState> {
        self.auth.as_ref().filter(|auth| auth.is_enabled)
    }

    /// Number that each change of users or roles raises.
    #[must_use]
    pub fn auth_revision(&self) -> u64 {
        self.auth.as_ref().map_or(AuthState::FIRST_REVISION, |auth| auth.revision)
    }

    /// Number that identifies the users and roles; `None` while authentication is disabled.
    #[must_use]
    pub fn auth_stamp(&self) -> Option<u64> {
        self.enabled_auth().map(|auth| auth.stamp)
    }

    /// The state of the users, for a change.
    pub(crate) fn auth_mut(&mut self) -> &mut AuthState {
        self.format = FORMAT_WITH_AUTH;
        self.auth.get_or_insert_with(AuthState::first)
    }

    /// Returns whether a tick would continue a large delete, or a compaction.
    #[must_use]
    pub fn has_work(&self) -> bool {
        self.removal.is_some() || self.removable < self.compacted || !self.sweep.is_empty()
    }

    /// The oldest revision from which a watch can begin.
    #[must_use]
    pub fn watchable(&self) -> i64 {
        if self.imported > 0 { self.compacted.max(self.imported + 1) } else { self.compacted }
    }

    /// Returns whether an alarm of this kind is active.
    #[must_use]
    pub fn has_alarm(&self, kind: i32) -> bool {
        self.alarms.iter().any(|alarm| alarm.alarm == kind)
    }
}
