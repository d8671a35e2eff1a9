//! Optional fields of a manifest's state, after the fields of the first version. Each has a tag, a
//! length and bytes; they are sorted by tag.
//!
//! A build skips fields with unknown tags, and omits them from the states that it writes. A field that holds essential
//! data must therefore be announced by a required feature in the superblock.

use crate::bytes::{Reader, Writer};
use crate::layer;
use crate::manifest::{ManifestState, TableState};
use crate::reason::Reason;
use crate::schema::TableKind;
use crate::slot::SlotLayout;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Tag of the kept history.
const TAG_HISTORY: u16 = 1;
/// Tag of the slots of small tables; see [`crate::superblock::FEATURE_SMALL_TABLES`].
const TAG_SLOTS: u16 = 2;
/// Tag of the layers of large tables; see [`crate::superblock::FEATURE_LARGE_TABLES`].
const TAG_LARGE: u16 = 3;
/// Tag of [`ManifestState::unnamed`].
const TAG_UNNAMED: u16 = 4;
/// Tag of [`Retention`].
const TAG_RETENTION: u16 = 5;

/// A segment that has left the log and is kept for readers of its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptSegment {
    /// Generation of the segment, which determines its file name.
    pub generation: u64,
    /// First sequence in the segment. The segment's range ends at the first sequence of the next segment.
    pub first_sequence: u64,
}

/// A reader of the log: the node id and nonce of a follower, or zeros and the id of a watched table.
pub type ReaderId = ([u8; 16], u64);

/// How much history a shard keeps, and for whom. Losing this loses no data: readers may then need a new copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retention {
    /// Bytes of history that the shard always keeps.
    pub size: u64,
    /// Maximum bytes of history that the whole store keeps for its readers; `None` for the default. Below `u64::MAX`.
    pub limit: Option<u64>,
    /// A follower has acknowledged records of this shard.
    pub has_led: bool,
    /// Node id of the leader that this shard follows, or zeros.
    pub leader: [u8; 16],
    /// The first sequence that each reader lacks.
    pub readers: BTreeMap<ReaderId, u64>,
}

impl Retention {
    fn encode(&self, out: &mut Writer) {
        out.u64(self.size).u64(self.limit.unwrap_or(u64::MAX));
        out.u8(self.has_led.into()).raw(&self.leader);
        for ((node, nonce), from) in &self.readers {
            out.raw(node).u64(*nonce).u64(*from);
        }
    }

    fn decode(field: &mut Reader<'_>) -> Result<Self, Reason> {
        let (size, limit) = (field.u64()?, Some(field.u64()?).filter(|limit| *limit < u64::MAX));
        let (has_led, leader) = (field.u8()? != 0, field.array()?);
        let mut readers = BTreeMap::new();
        while field.remaining() > 0 {
            readers.insert((field.array()?, field.u64()?), field.u64()?);
        }
        Ok(Self { size, limit, has_led, leader, readers })
    }
}

/// Appends the optional fields that are not empty.
pub(crate) fn encode(state: &ManifestState, out: &mut Writer) {
    let ManifestState { history, tables, large, unnamed, retention, .. } = state;
    let mut field = Writer::new();
    for segment in history {
        field.u64(segment.generation).u64(segment.first_sequence);
    }
    push(TAG_HISTORY, field, out);
    let mut field = Writer::new();
    for (state, slots) in tables.iter().filter_map(|state| Some((state, state.slots.as_ref()?))) {
        field.u32(state.table).bytes(slots);
    }
    push(TAG_SLOTS, field, out);
    let mut field = Writer::new();
    layer::state::encode(large, &mut field);
    push(TAG_LARGE, field, out);
    let mut field = Writer::new();
    unnamed.iter().for_each(|table| _ = field.u32(*table));
    push(TAG_UNNAMED, field, out);
    if *retention != Retention::default() {
        let mut field = Writer::new();
        retention.encode(&mut field);
        push(TAG_RETENTION, field, out);
    }
}

fn push(tag: u16, field: Writer, out: &mut Writer) {
    let bytes = field.finish();
    if !bytes.is_empty() {
        out.u16(tag).bytes(&bytes);
    }
}

/// Decodes all optional fields into `state`.
///
/// # Errors
/// Fails if a field is truncated, duplicated or out of order, or if a known field is invalid.
pub(crate) fn decode(reader: &mut Reader<'_>, state: &mut ManifestState) -> Result<(), Reason> {
    let mut before = 0;
    while reader.remaining() > 0 {
        let tag = reader.u16()?;
        if tag <= before {
            return Err(Reason::range("tag of a manifest field", tag, u16::MAX));
        }
        before = tag;
        let mut field = Reader::new(reader.bytes()?);
        if tag == TAG_HISTORY {
            while field.remaining() > 0 {
                let (generation, first_sequence) = (field.u64()?, field.u64()?);
                state.history.push(KeptSegment { generation, first_sequence });
            }
        } else if tag == TAG_SLOTS {
            decode_slots(&mut field, &mut state.tables)?;
        } else if tag == TAG_LARGE {
            state.large = layer::state::decode(&mut field, state.generation_last)?.into();
        } else if tag == TAG_UNNAMED {
            while field.remaining() > 0 {
                state.unnamed.insert(field.u32()?);
            }
        } else if tag == TAG_RETENTION {
            state.retention = Retention::decode(&mut field)?;
        }
    }
    Ok(())
}

fn decode_slots(field: &mut Reader<'_>, tables: &mut [TableState]) -> Result<(), Reason> {
    while field.remaining() > 0 {
        let (table, slots) = (field.u32()?, field.bytes()?);
        let at = tables.binary_search_by_key(&table, |state| state.table);
        let state = at.ok().map(|at| &mut tables[at]);
        let state = state.filter(|state| state.schema.kind == TableKind::Fixed);
        let Some(state) = state.filter(|state| state.slots.is_none()) else {
            return Err(Reason::Unknown { what: "table of slots", found: u64::from(table) });
        };
        let layout = SlotLayout::of(&state.schema);
        let (size, found) = (layout.slot_size, slots.len());
        if found > layout.slots_per_page * size || !found.is_multiple_of(size) {
            let (found, max) = (found as u64, (layout.slots_per_page * size) as u64);
            return Err(Reason::Range { what: "bytes of slots", found, max });
        }
        state.slots = Some(Arc::from(slots));
    }
    Ok(())
}

/// Validates the kept history against a log that consists of `segments` and begins at sequence
/// `floor`. Returns the first violated rule, if any.
pub(crate) fn invalid(
    history: &[KeptSegment],
    segments: &[u64],
    generation_last: u64,
    floor: u64,
) -> Option<Reason> {
    let mut before = KeptSegment { generation: 0, first_sequence: 1 };
    for kept in history {
        let found = kept.generation;
        if found <= before.generation || found > generation_last || segments.contains(&found) {
            return Some(Reason::Range { what: "segment of history", found, max: generation_last });
        }
        let found = kept.first_sequence;
        if found < before.first_sequence || found > floor {
            return Some(Reason::Range { what: "sequence of history", found, max: floor });
        }
        before = *kept;
    }
    None
}
