//! The writes of a batch of commands, as the command of one entry.
//!
//! The leader runs commands and proposes their writes. Each entry names the previous batch, whose state the commands
//! read. If another batch was applied in between, the entry is void: every member skips it.

use bytes::Bytes;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::feature::Feature;
#[cfg(feature = "cluster")]
use slotcask_format::guards::GUARDS_TABLE;

/// Version of the encoding.
const VERSION: u8 = 2;
/// Bytes before the first write: version, [`Head`] and the number of writes.
const HEAD_LEN: usize = 53;
/// Maximum bytes of a store's record in addition to its key and value, with an expiry time.
const RECORD_REST: usize = 72;

// The kinds of writes. `Feature::ALL` assigns further ones, from 9 on.
const TABLE: u8 = 1;
const PUT: u8 = 2;
const PUT_UNTIL: u8 = 3;
const DELETE: u8 = 4;
const CLEAR: u8 = 5;
const ORDERED: u8 = 6;
const EXPIRE: u8 = 7;
const DIGEST: u8 = 8;

/// Returns whether a kind belongs to a required feature. It acts as [`TABLE`], but stops members of earlier releases.
fn is_of_feature(kind: u8) -> bool {
    Feature::ALL.iter().any(|feature| feature.write_kind == Some(kind))
}

/// Identifies a batch. Zero before the first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub struct Stamp {
    /// Random number of the process that proposed the batch.
    pub run: u64,
    /// Number of the batch in that process.
    pub number: u64,
}

/// The conditions and the time of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Head {
    /// Stamp of the previous batch, whose state the commands read.
    pub after: Stamp,
    /// Stamp of this batch.
    pub stamp: Stamp,
    /// The term in which the commands ran. The entry is void if it is logged in another term, because an intermediate
    /// leader may have renewed leases that this batch revokes.
    pub term: u64,
    /// Time at which the commands ran, in milliseconds since 1970. It becomes the time of each member's store.
    pub time_ms: u64,
}

/// A write to the table named by the preceding [`Write::Table`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Write<'a> {
    /// The following writes belong to this cask table, which is created if it is missing.
    Table(&'a str),
    /// As [`Write::Table`]. A missing table is created with ordered keys.
    Ordered(&'a str),
    /// Stores a value.
    Put {
        /// The key to write.
        key: &'a [u8],
        /// The value to store.
        value: &'a [u8],
        /// Expiry time in milliseconds since 1970.
        expires_ms: Option<u64>,
    },
    /// Removes a key.
    Delete {
        /// The key to remove.
        key: &'a [u8],
    },
    /// Removes a key whose value has expired.
    Expire {
        /// The expired key.
        key: &'a [u8],
    },
    /// Removes all keys of the table.
    Clear,
    /// Makes each member retain its state after this entry, for a comparison.
    Digest,
}

/// Collects the writes of a batch, in order.
#[derive(Debug, Default)]
pub struct WriteSet {
    /// The command. Unless it is empty, it begins with room for its head, so that encoding it moves no write.
    writes: Writer,
    count: u32,
    table: Option<String>,
    /// Bytes of [`WriteSet::writes`] after the head.
    len: usize,
    /// Bytes of the store's records.
    records: usize,
    /// The set has a put, and is not marked as a cleanup.
    takes_space: bool,
    pub(crate) is_preparation: bool,
    pub(crate) is_barrier: bool,
    /// The entry must have no other writes. A crash makes a member apply it again, and a write to a table that has been
    /// renamed by then would create that table anew.
    pub(crate) is_alone: bool,
}

impl WriteSet {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Begins a write with `len` bytes at most.
    fn add(&mut self, kind: u8, len: usize) -> &mut Writer {
        if self.is_empty() {
            self.writes.raw(&[0; HEAD_LEN]);
        }
        self.len += len;
        self.count += 1;
        self.writes.u8(kind)
    }

    /// Directs the following writes to a table.
    fn select(&mut self, kind: u8, table: &str) {
        self.add(kind, 5 + table.len()).bytes(table.as_bytes());
        self.table = Some(table.to_owned());
    }

    fn begin(&mut self, table: &str, kind: u8, len: usize) -> &mut Writer {
        if self.table.as_deref() != Some(table) {
            self.select(TABLE, table);
        }
        self.records += RECORD_REST + len;
        self.add(kind, 17 + len)
    }

    /// Adds a put to a cask table. Without an expiry time, the value does not expire.
    pub fn put(&mut self, table: &str, key: &[u8], value: &[u8], expires_ms: Option<u64>) {
        self.takes_space = true;
        let kind = if expires_ms.is_some() { PUT_UNTIL } else { PUT };
        let out = self.begin(table, kind, key.len() + value.len()).bytes(key).bytes(value);
        if let Some(expires_ms) = expires_ms {
            out.u64(expires_ms);
        }
    }

    /// Adds a delete.
    pub fn delete(&mut self, table: &str, key: &[u8]) {
        self.begin(table, DELETE, key.len()).bytes(key);
    }

    /// Declares that the set prepares a request that has no answer yet. The leader applies the set, and then runs the
    /// request again.
    pub const fn mark_as_preparation(&mut self) {
        self.is_preparation = true;
    }

    /// Makes the leader run no further batch until this one is applied. Use it for writes that later requests cannot read
    /// from the uncommitted ones, such as those behind a cache.
    pub const fn mark_as_barrier(&mut self) {
        self.is_barrier = true;
    }

    /// Adds the creation of a cask table with ordered keys. No-op if the table exists.
    pub fn create_ordered(&mut self, table: &str) {
        self.select(ORDERED, table);
    }

    /// Adds the creation of the table that stands for `feature`.
    pub(crate) fn require(&mut self, feature: &Feature) {
        let (kind, table) = feature.write_kind.zip(feature.table).expect("a feature of clusters");
        self.select(kind, table);
    }

    /// Adds the required feature `redis_types` to the store of each member. A member of an earlier release stops at the
    /// entry, before it applies any of its writes.
    pub fn require_redis_types(&mut self) {
        self.require(&Feature::REDIS_TYPES);
    }

    /// As [`WriteSet::require_redis_types`], for the feature `redis_users`.
    pub fn require_redis_users(&mut self) {
        self.require(&Feature::REDIS_USERS);
    }

    /// As [`WriteSet::require_redis_types`], for the feature `field_expiry`.
    pub fn require_field_expiry(&mut self) {
        self.require(&Feature::FIELD_EXPIRY);
    }

    /// As [`WriteSet::require_redis_types`], for the feature `hash_slots`.
    pub fn require_hash_slots(&mut self) {
        self.require(&Feature::HASH_SLOTS);
    }

    /// Adds the rename of a table, or its drop if there is no new name. The set must not name either table otherwise.
    /// It is encoded as a put to the table of `guards`, with the old name as key, and the new name or nothing as value.
    #[cfg(feature = "cluster")]
    pub(crate) fn rename(&mut self, table: &str, to: Option<&str>) {
        self.require(&Feature::GUARDS);
        self.put(GUARDS_TABLE, table.as_bytes(), to.unwrap_or_default().as_bytes(), None);
        (self.is_alone, self.is_barrier) = (true, true);
    }

    /// Adds the removal of an expired value.
    pub(crate) fn expire(&mut self, table: &str, key: &[u8]) {
        self.begin(table, EXPIRE, key.len()).bytes(key);
    }

    /// Adds [`Write::Digest`].
    #[cfg(feature = "cluster")]
    pub(crate) fn digest(&mut self) {
        self.add(DIGEST, 1);
    }

    /// Adds all writes of another set.
    pub fn append(&mut self, other: Self) {
        self.is_barrier |= other.is_barrier;
        if self.is_empty() {
            *self = Self { is_barrier: self.is_barrier, ..other };
            return;
        }
        self.writes.raw(other.writes.finish().get(HEAD_LEN..).unwrap_or_default());
        self.count += other.count;
        self.len += other.len;
        self.records += other.records;
        self.takes_space |= other.takes_space;
        self.is_alone |= other.is_alone;
        self.table = other.table.or(self.table.take());
    }

    /// Adds the removal of all keys of a table. No put to the table may come before it in the set.
    pub fn clear(&mut self, table: &str) {
        self.begin(table, CLEAR, 0);
    }

    /// Declares that the puts so far only serve to remove data, like tombstones. A leader whose disk is nearly full accepts
    /// such a set, just as it accepts a set without puts.
    pub const fn mark_as_cleanup(&mut self) {
        self.takes_space = false;
    }

    #[cfg(feature = "cluster")]
    pub(crate) const fn takes_space(&self) -> bool {
        self.takes_space
    }

    /// Returns whether there are no writes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Upper bound on the size of the set in bytes, both as an entry and as records of a store.
    #[must_use]
    pub fn size(&self) -> usize {
        self.len.max(self.records)
    }

    /// Encodes the set as a command.
    #[must_use]
    pub fn encode(self, head: Head) -> Bytes {
        let Head { after, stamp, term, time_ms } = head;
        let mut out = Writer::new();
        out.u8(VERSION).u64(after.run).u64(after.number).u64(stamp.run).u64(stamp.number);
        out.u64(term).u64(time_ms).u32(self.count);
        let mut command = self.writes.finish();
        command.resize(command.len().max(HEAD_LEN), 0);
        command[..HEAD_LEN].copy_from_slice(&out.finish());
        command.into()
    }
}

/// A decoded command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Writes<'a> {
    /// Conditions and time.
    pub head: Head,
    /// The writes, in order.
    pub writes: Vec<Write<'a>>,
}

impl<'a> Writes<'a> {
    /// Decodes a command.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != VERSION {
            return Err(Reason::Version { supported: VERSION.into(), found: version.into() });
        }
        let mut stamp = || Ok::<_, Reason>(Stamp { run: reader.u64()?, number: reader.u64()? });
        let (after, stamp) = (stamp()?, stamp()?);
        let head = Head { after, stamp, term: reader.u64()?, time_ms: reader.u64()? };
        let count = reader.count("writes", 1)?;
        let mut writes = Vec::with_capacity(count);
        for _ in 0..count {
            let write = match reader.u8()? {
                kind @ (PUT | PUT_UNTIL) => {
                    let (key, value) = (reader.bytes()?, reader.bytes()?);
                    let expires_ms = if kind == PUT_UNTIL { Some(reader.u64()?) } else { None };
                    Write::Put { key, value, expires_ms }
                }
                DELETE => Write::Delete { key: reader.bytes()? },
                EXPIRE => Write::Expire { key: reader.bytes()? },
                CLEAR => Write::Clear,
                DIGEST => Write::Digest,
                kind if matches!(kind, TABLE | ORDERED) || is_of_feature(kind) => {
                    let name = std::str::from_utf8(reader.bytes()?);
                    let unknown = |_| Reason::Unknown { what: "name of a table", found: 0 };
                    let name = name.map_err(unknown)?;
                    if kind == ORDERED { Write::Ordered(name) } else { Write::Table(name) }
                }
                found => return Err(Reason::Unknown { what: "write", found: found.into() }),
            };
            writes.push(write);
        }
        reader.finish()?;
        match writes.iter().find(|write| **write != Write::Digest) {
            None | Some(Write::Table(_) | Write::Ordered(_)) => Ok(Self { head, writes }),
            Some(_) => Err(Reason::Unknown { what: "table of a write", found: 0 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_write_of_each_feature_decodes_as_its_table() {
        for feature in Feature::ALL.iter().filter(|it| it.write_kind.is_some()) {
            let mut set = WriteSet::new();
            set.require(feature);
            let bytes = set.encode(Head::default());
            assert!(bytes[HEAD_LEN] > DIGEST, "{feature:?}");
            assert_eq!(
                Writes::decode(&bytes).unwrap().writes,
                [Write::Table(feature.table.unwrap())]
            );
        }
    }

    #[test]
    fn writes_are_what_they_were_and_no_larger_than_announced() {
        let mut set = WriteSet::new();
        assert!(set.is_empty());
        set.put("a", b"k", b"v", None);
        set.put("a", b"k", b"", Some(9));
        set.delete("b", b"");
        let mut more = WriteSet::new();
        more.create_ordered("c");
        more.expire("c", b"k");
        set.append(more);
        set.clear("b");
        let (after, stamp) = (Stamp { run: 1, number: 2 }, Stamp { run: 3, number: 4 });
        let size = set.size();
        let head = Head { after, stamp, term: 5, time_ms: 6 };
        let bytes = set.encode(head);
        assert!(bytes.len() <= size + 53, "{} bytes, {size} announced", bytes.len());
        let put = |value, expires_ms| Write::Put { key: b"k", value, expires_ms };
        let writes = vec![
            Write::Table("a"),
            put(b"v", None),
            put(b"", Some(9)),
            Write::Table("b"),
            Write::Delete { key: b"" },
            Write::Ordered("c"),
            Write::Expire { key: b"k" },
            Write::Table("b"),
            Write::Clear,
        ];
        assert_eq!(Writes::decode(&bytes), Ok(Writes { head, writes }));
        for len in 0..bytes.len() {
            assert!(Writes::decode(&bytes[..len]).is_err(), "{len} bytes");
        }
    }
}
