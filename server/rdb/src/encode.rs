//! Encodes items. Collections get the plain encodings, which every release reads and packs by its own settings.

use crate::codes::{
    ENTRY_SAME_FIELDS, HASH_EXPIRING, HASH_EXPIRING_DRAFT, INT_8, INT_16, INT_32, LEN_32, LEN_64,
    REDIS_FIELD_TIME_MAX,
};
use crate::listpack::Builder;
use crate::{Dialect, Group, Item, Kind, Pending, StreamId, StreamState, Version};

/// Entries in each node of a stream but the last. The number is fixed, because the count of nodes precedes them.
pub const NODE_LEN: u64 = 100;

pub fn number(out: &mut Vec<u8>, number: u64) {
    match number {
        ..0x40 => out.push(number as u8),
        0x40..0x4000 => out.extend((0x4000 | number as u16).to_be_bytes()),
        0x4000..=0xffff_ffff => {
            out.push(LEN_32);
            out.extend((number as u32).to_be_bytes());
        }
        _ => {
            out.push(LEN_64);
            out.extend(number.to_be_bytes());
        }
    }
}

/// Encodes a string. As in Redis, one that spells a small integer is stored as that integer.
pub fn string(out: &mut Vec<u8>, bytes: &[u8]) {
    let text = Some(bytes).filter(|bytes| bytes.len() <= 11).and_then(|it| str::from_utf8(it).ok());
    let integer = text.and_then(|text| text.parse::<i32>().ok());
    if let Some(integer) = integer.filter(|integer| integer.to_string().as_bytes() == bytes) {
        let (first, len) = match integer {
            -0x80..=0x7f => (INT_8, 1),
            -0x8000..=0x7fff => (INT_16, 2),
            _ => (INT_32, 4),
        };
        out.push(first);
        out.extend_from_slice(&integer.to_le_bytes()[..len]);
    } else {
        number(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

fn id(out: &mut Vec<u8>, id: StreamId) {
    number(out, id.ms);
    number(out, id.sequence);
}

/// The unfinished node of a stream.
#[derive(Debug, Default)]
struct Node {
    base: StreamId,
    fields: Vec<Vec<u8>>,
    len: u64,
    entries: Builder,
}

/// Encodes the items of one value, without its type and its count.
#[derive(Debug)]
pub struct Body {
    pub version: Version,
    /// Set for a hash whose fields have times.
    pub dialect: Option<Dialect>,
    /// The encoded items. The owner may remove them at any time.
    pub bytes: Vec<u8>,
    /// Number of strings, elements, members, fields or entries.
    pub len: u64,
    /// The id of the last entry.
    pub last_id: StreamId,
    /// A node exceeded the 4 GiB of a listpack, and is missing.
    pub has_overflowed: bool,
    first_id: StreamId,
    node: Node,
}

impl Body {
    pub fn new(version: Version) -> Self {
        Self {
            version,
            dialect: None,
            bytes: Vec::new(),
            len: 0,
            last_id: StreamId::default(),
            has_overflowed: false,
            first_id: StreamId::default(),
            node: Node::default(),
        }
    }

    /// Bytes in memory.
    pub const fn size(&self) -> usize {
        self.bytes.len() + self.node.entries.size()
    }

    /// The type code of the value.
    pub const fn code(&self, kind: Kind) -> u8 {
        match self.dialect {
            None => self.version.code(kind),
            Some(Dialect::Redis) => HASH_EXPIRING,
            Some(Dialect::Valkey) => HASH_EXPIRING_DRAFT,
        }
    }

    /// Encodes the count that precedes `len` items of a type.
    pub fn count(&self, out: &mut Vec<u8>, kind: Kind, len: u64) {
        if self.dialect == Some(Dialect::Redis) {
            // With this base, each time is written as it is.
            out.extend(1_u64.to_le_bytes());
        }
        match kind {
            Kind::String => {}
            Kind::Stream => number(out, len.div_ceil(NODE_LEN)),
            _ => number(out, len),
        }
    }

    pub fn push(&mut self, item: Item<'_>, expires_at_ms: Option<u64>) {
        let out = &mut self.bytes;
        match item {
            Item::String(bytes) | Item::Element(bytes) => string(out, bytes),
            Item::Scored(member, score) => {
                string(out, member);
                out.extend(score.to_le_bytes());
            }
            Item::Field(field, value) => {
                if self.dialect == Some(Dialect::Redis) {
                    number(out, expires_at_ms.map_or(0, |at| at.clamp(1, REDIS_FIELD_TIME_MAX)));
                }
                string(out, field);
                string(out, value);
                if self.dialect == Some(Dialect::Valkey) {
                    out.extend(
                        expires_at_ms
                            .map_or(-1, |at| at.try_into().unwrap_or(i64::MAX))
                            .to_le_bytes(),
                    );
                }
            }
            Item::Entry(id, words) => self.entry(id, words),
            Item::State(state) => return self.state(state),
            Item::Group(it) => return group(out, it, self.version),
        }
        self.len += 1;
    }

    fn entry(&mut self, id: StreamId, words: &[&[u8]]) {
        if self.len == 0 {
            self.first_id = id;
        }
        self.last_id = id;
        let (node, fields) = (&mut self.node, || words.iter().step_by(2).copied());
        if node.len == 0 {
            (node.base, node.fields) = (id, fields().map(<[u8]>::to_vec).collect());
        }
        let (has_same_fields, entries) = (fields().eq(&node.fields), &mut node.entries);
        entries.integer(if has_same_fields { ENTRY_SAME_FIELDS } else { 0 });
        entries.integer(id.ms.wrapping_sub(node.base.ms) as i64);
        entries.integer(id.sequence.wrapping_sub(node.base.sequence) as i64);
        let pairs = words.len() as i64 / 2;
        if has_same_fields {
            words.iter().skip(1).step_by(2).for_each(|value| entries.string(value));
            entries.integer(3 + pairs);
        } else {
            entries.integer(pairs);
            words.iter().for_each(|word| entries.string(word));
            entries.integer(4 + 2 * pairs);
        }
        node.len += 1;
        if node.len == NODE_LEN {
            self.end_node();
        }
    }

    fn end_node(&mut self) {
        let (node, mut head) = (std::mem::take(&mut self.node), Builder::default());
        for count in [node.len as i64, 0, node.fields.len() as i64] {
            head.integer(count);
        }
        node.fields.iter().for_each(|field| head.string(field));
        head.integer(0);
        match head.finish(&node.entries) {
            Some(block) => {
                string(&mut self.bytes, &node.base.to_bytes());
                string(&mut self.bytes, &block);
            }
            None => self.has_overflowed = true,
        }
    }

    fn state(&mut self, state: StreamState) {
        if self.node.len > 0 {
            self.end_node();
        }
        let out = &mut self.bytes;
        number(out, self.len);
        id(out, state.last_id);
        if self.version >= Version::V10 {
            id(out, self.first_id);
            id(out, state.max_deleted_id);
            number(out, state.entries_added);
        }
        number(out, state.groups);
    }
}

pub fn group(out: &mut Vec<u8>, group: &Group, version: Version) {
    string(out, &group.name);
    id(out, group.last_id);
    if version >= Version::V10 {
        number(out, group.entries_read.unwrap_or(u64::MAX));
    }
    let mut all: Vec<&Pending> = group.consumers.iter().flat_map(|it| &it.pending).collect();
    all.sort_unstable_by_key(|pending| pending.id);
    number(out, all.len() as u64);
    for pending in all {
        out.extend(pending.id.to_bytes());
        out.extend(pending.delivered_at_ms.to_le_bytes());
        number(out, pending.deliveries);
    }
    number(out, group.consumers.len() as u64);
    for consumer in &group.consumers {
        string(out, &consumer.name);
        out.extend(consumer.seen_at_ms.to_le_bytes());
        if version >= Version::V11 {
            out.extend(consumer.active_at_ms.to_le_bytes());
        }
        number(out, consumer.pending.len() as u64);
        consumer.pending.iter().for_each(|pending| out.extend(pending.id.to_bytes()));
    }
}
