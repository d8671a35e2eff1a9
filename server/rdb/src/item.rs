//! The items of which values consist.

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One [`Item::String`].
    String,
    /// [`Item::Element`]s, from left to right.
    List,
    /// [`Item::Element`]s.
    Set,
    /// [`Item::Scored`] members, in any order.
    SortedSet,
    /// [`Item::Field`]s.
    Hash,
    /// [`Item::Entry`]s by ascending id, one [`Item::State`], and then the [`Item::Group`]s.
    Stream,
}

/// A part of a value. [`Kind`] lists the items of each type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Item<'a> {
    /// A whole string.
    String(&'a [u8]),
    /// An element of a list or set.
    Element(&'a [u8]),
    /// A member of a sorted set. The score is never NaN.
    Scored(&'a [u8], f64),
    /// A field of a hash, and its value.
    Field(&'a [u8], &'a [u8]),
    /// An entry of a stream. Fields and values alternate.
    Entry(StreamId, &'a [&'a [u8]]),
    /// The counters of a stream.
    State(StreamState),
    /// A consumer group of a stream.
    Group(&'a Group),
}

impl Item<'_> {
    /// Bytes of the item's strings and numbers.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::String(bytes) | Self::Element(bytes) => bytes.len(),
            Self::Scored(member, _) => member.len() + 8,
            Self::Field(field, value) => field.len() + value.len(),
            Self::Entry(_, words) => 16 + words.iter().map(|word| word.len() + 1).sum::<usize>(),
            Self::State(_) => size_of::<StreamState>(),
            Self::Group(group) => {
                let size = |it: &Consumer| it.name.len() + 16 + 32 * it.pending.len();
                group.name.len() + 24 + group.consumers.iter().map(size).sum::<usize>()
            }
        }
    }
}

/// The id of a stream's entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// Milliseconds since 1970.
    pub ms: u64,
    /// Number within the millisecond.
    pub sequence: u64,
}

impl StreamId {
    pub(crate) const fn from_bytes(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self { ms: (number >> 64) as u64, sequence: number as u64 }
    }

    pub(crate) const fn to_bytes(self) -> [u8; 16] {
        ((self.ms as u128) << 64 | self.sequence as u128).to_be_bytes()
    }
}

/// The counters of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The highest id that was ever added.
    pub last_id: StreamId,
    /// The highest id that `XDEL` has removed.
    pub max_deleted_id: StreamId,
    /// Number of entries that were ever added.
    pub entries_added: u64,
    /// Number of groups that follow.
    pub groups: u64,
}

/// A consumer group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The last id that was delivered.
    pub last_id: StreamId,
    /// Number of entries that the group has read, if it is known.
    pub entries_read: Option<u64>,
    /// Its consumers. Entries that `XNACK` has released belong to a consumer with an empty name.
    pub consumers: Vec<Consumer>,
}

/// A consumer of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// Time of its last attempt to read, in milliseconds since 1970.
    pub seen_at_ms: i64,
    /// Time of its last successful read; -1 if there was none.
    pub active_at_ms: i64,
    /// The entries that it has not acknowledged. The stream may have lost them since.
    pub pending: Vec<Pending>,
}

/// An entry that was delivered, and not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pending {
    /// The entry.
    pub id: StreamId,
    /// Time of the last delivery, in milliseconds since 1970.
    pub delivered_at_ms: i64,
    /// Number of deliveries.
    pub deliveries: u64,
}
