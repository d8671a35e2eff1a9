//! Decodes streams.
//!
//! Entries lie in nodes. A node is an id and a listpack, which begins with the numbers of live and deleted entries and
//! the fields of the first entry. Each entry has flags, the difference to the node's id, its words, and their count.

use crate::codes::{ENTRY_DELETED, ENTRY_SAME_FIELDS, STREAM_2, STREAM_3, STREAM_4, STREAM_5};
use crate::decode::Sink;
use crate::input::Input;
use crate::packed::Packed;
use crate::{Consumer, Error, Group, Item, Pending, StreamId, StreamState, listpack};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Read;

/// The live entries that were read.
#[derive(Debug, Default)]
struct Entries {
    len: u64,
    first: StreamId,
    last: StreamId,
}

/// Decodes a stream. Later type codes only add parts to earlier ones.
pub fn decode<E: From<Error>>(
    input: &mut Input<impl Read>,
    code: u8,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    let mut entries = Entries::default();
    for _ in 0..input.number()? {
        node(input, &mut entries, sink)?;
    }
    let (len, last_id) = (input.number()?, id(input)?);
    let mut state = StreamState { last_id, entries_added: len, ..StreamState::default() };
    if code >= STREAM_2 {
        // The id of the first entry is known already.
        id(input)?;
        (state.max_deleted_id, state.entries_added) = (id(input)?, input.number()?);
    }
    if len != entries.len || last_id < entries.last {
        return Err(input.damaged("length or last id of a stream").into());
    }
    state.groups = input.number()?;
    sink(Item::State(state))?;
    for _ in 0..state.groups {
        let (name, last_id) = (input.string()?, id(input)?);
        let entries_read = match code {
            STREAM_2.. => Some(input.number()?).filter(|count| *count != u64::MAX),
            _ if len == 0 || last_id < entries.first => Some(0),
            _ if last_id == state.last_id => Some(len),
            _ => (last_id == entries.first).then_some(1),
        };
        let consumers = consumers(input, code)?;
        sink(Item::Group(&Group { name, last_id, entries_read, consumers }))?;
    }
    if code >= STREAM_4 {
        skip_producers(input)?;
    }
    Ok(())
}

fn id(input: &mut Input<impl Read>) -> Result<StreamId, Error> {
    Ok(StreamId { ms: input.number()?, sequence: input.number()? })
}

fn node<E: From<Error>>(
    input: &mut Input<impl Read>,
    entries: &mut Entries,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    const WHAT: &str = "node of a stream";
    let (base, block) = (input.string()?, input.string()?);
    let base = StreamId::from_bytes(input.valid(WHAT, base.try_into().ok())?);
    let all = input.valid("listpack", listpack::parse(&block))?;
    let mut rest = &all[..];
    let (total, fields) = input.valid(WHAT, node_head(&mut rest))?;
    for _ in 0..total {
        let (flags, id, words) = input.valid(WHAT, entry(&mut rest, base, fields))?;
        if flags & ENTRY_DELETED != 0 {
            continue;
        }
        if id <= entries.last {
            return Err(input.damaged("order of a stream's entries").into());
        }
        if entries.len == 0 {
            entries.first = id;
        }
        (entries.len, entries.last) = (entries.len + 1, id);
        sink(Item::Entry(id, &words.iter().map(|word| &**word).collect::<Vec<_>>()))?;
    }
    Ok(input.valid(WHAT, rest.is_empty().then_some(()))?)
}

fn integer(rest: &mut &[Packed<'_>]) -> Option<i64> {
    rest.split_off_first()?.integer()
}

fn count(rest: &mut &[Packed<'_>]) -> Option<usize> {
    integer(rest)?.try_into().ok()
}

/// Takes the number of entries and the shared fields.
fn node_head<'p, 'a>(rest: &mut &'p [Packed<'a>]) -> Option<(usize, &'p [Packed<'a>])> {
    let (total, len) = (count(rest)?.checked_add(count(rest)?)?, count(rest)?);
    let fields = rest.split_off(..len)?;
    (integer(rest)? == 0).then_some((total, fields))
}

/// The flags, the id and the words of an entry.
type Entry<'a> = (i64, StreamId, Vec<Cow<'a, [u8]>>);

fn entry<'a>(rest: &mut &[Packed<'a>], base: StreamId, fields: &[Packed<'a>]) -> Option<Entry<'a>> {
    let (before, flags) = (rest.len(), integer(rest)?);
    let ms = base.ms.wrapping_add_signed(integer(rest)?);
    let sequence = base.sequence.wrapping_add_signed(integer(rest)?);
    let words: Vec<_> = if flags & ENTRY_SAME_FIELDS == 0 {
        let len = count(rest)?.checked_mul(2)?;
        rest.split_off(..len)?.iter().map(|word| word.bytes()).collect()
    } else {
        let pairs = fields.iter().zip(rest.split_off(..fields.len())?);
        pairs.flat_map(|(field, value)| [field.bytes(), value.bytes()]).collect()
    };
    let is_whole = before - rest.len() == count(rest)? && !words.is_empty();
    is_whole.then_some((flags, StreamId { ms, sequence }, words))
}

/// Reads the pending entries of a group, and then its consumers, each with the ids that it owns.
fn consumers(input: &mut Input<impl Read>, code: u8) -> Result<Vec<Consumer>, Error> {
    let mut unowned = BTreeMap::new();
    for _ in 0..input.number()? {
        let id = StreamId::from_bytes(input.array()?);
        let pending = Pending { id, delivered_at_ms: input.time()?, deliveries: input.number()? };
        if unowned.insert(id, pending).is_some() {
            return Err(input.damaged("list of pending entries"));
        }
    }
    let mut consumers = Vec::new();
    for _ in 0..input.number()? {
        let (name, seen_at_ms) = (input.string()?, input.time()?);
        let active_at_ms = if code >= STREAM_3 { input.time()? } else { seen_at_ms };
        let pending = owned(input, &mut unowned)?;
        consumers.push(Consumer { name, seen_at_ms, active_at_ms, pending });
    }
    let released = if code >= STREAM_5 { owned(input, &mut unowned)? } else { Vec::new() };
    if !released.is_empty() {
        match consumers.iter_mut().find(|consumer| consumer.name.is_empty()) {
            Some(consumer) => consumer.pending.extend(released),
            None => consumers.push(Consumer { pending: released, ..Consumer::default() }),
        }
    }
    input.valid("pending entry without a consumer", unowned.is_empty().then_some(consumers))
}

fn owned(
    input: &mut Input<impl Read>,
    unowned: &mut BTreeMap<StreamId, Pending>,
) -> Result<Vec<Pending>, Error> {
    let mut pending = Vec::new();
    for _ in 0..input.number()? {
        let id = StreamId::from_bytes(input.array()?);
        pending.push(input.valid("pending entry of a consumer", unowned.remove(&id))?);
    }
    Ok(pending)
}

/// Skips the state of `XADD .. IDMP`: two settings, the recent ids of each producer, and two counters.
fn skip_producers(input: &mut Input<impl Read>) -> Result<(), Error> {
    id(input)?;
    let producers = input.number()?;
    for _ in 0..producers {
        input.string()?;
        for _ in 0..input.number()? {
            input.string()?;
            id(input)?;
        }
    }
    input.streams_with_producers += u64::from(producers > 0);
    id(input).map(drop)
}
