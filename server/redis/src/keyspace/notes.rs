//! Notes: the keyspace events of a commit, as a row that is committed with it.
//!
//! The log carries the row to followers and members like any other. Most commits of strings need none, because their
//! events follow from their records: `set` for the put of a string, then `expire` if it has an expiry time, and `del` for a
//! delete. The tag of a short list names its event. If a commit has notes, they replace all of these events.
//!
//! The value is [`VERSION`], then for each event:
//!
//! | field | bytes |
//! | --- | --- |
//! | database | 1; with [`SAME_KEY`] added if the key is that of the previous event |
//! | class | 1: its letter in `notify-keyspace-events` |
//! | name | its length in 1 byte, then the text |
//! | key | its length (`u32`, little endian), then the bytes; omitted after [`SAME_KEY`] |
//!
//! The class [`WRITER`] marks no event. Its name is the token of the client that caused the following events, or empty.
//!
//! A single server writes notes only with subscribers or `--replicate`.

use slotcask::CaskTable;
use slotcask_format::bytes::{Reader, Writer};
use std::collections::{HashMap, HashSet};

/// The key of a row is a number (`u16`, little endian) that places it on its shard, and this suffix.
const SUFFIX: &[u8] = b".notes";

const VERSION: u8 = 1;
const SAME_KEY: u8 = 0x80;

/// The class of the notes that name a writer. No setting has it.
pub const WRITER: u8 = 0;

/// A keyspace event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Note<'a> {
    pub database: u8,
    /// The letter of the class in `notify-keyspace-events`.
    pub class: u8,
    pub name: &'a [u8],
    pub key: &'a [u8],
}

/// Returns whether a key of the table `meta` belongs to notes.
pub fn is_key(key: &[u8]) -> bool {
    key.get(size_of::<u16>()..) == Some(SUFFIX)
}

/// Returns whether a table has other rows than notes and timer rows, or cannot be read.
pub fn has_other_rows(table: &CaskTable) -> bool {
    let mut rows = table.iter();
    let mut keys = std::iter::from_fn(|| rows.next_key().transpose());
    keys.any(|key| {
        !key.is_ok_and(|key| is_key(&key) || crate::keyspace::timers::is_timer_key(&key))
    })
}

/// The keys that the rows may have, in the order in which each shard chooses its own.
pub fn keys() -> impl Iterator<Item = Vec<u8>> {
    (0..=u16::MAX).map(|number| [&number.to_le_bytes(), SUFFIX].concat())
}

/// Encodes events in at most `room` bytes. If they do not fit, leaves out repeated ones and the writers; `None` if the
/// rest is still too large.
pub fn encode<'a>(notes: impl Iterator<Item = Note<'a>> + Clone, room: usize) -> Option<Vec<u8>> {
    encode_all(notes.clone(), room).or_else(|| {
        // Keep the last of equal events, so that the final event of each key stays its last.
        let (mut notes, mut seen) = (Vec::from_iter(notes), HashSet::new());
        notes.reverse();
        notes.retain(|note| note.class != WRITER && seen.insert(*note));
        encode_all(notes.into_iter().rev(), room)
    })
}

fn encode_all<'a>(notes: impl Iterator<Item = Note<'a>>, room: usize) -> Option<Vec<u8>> {
    let (mut out, mut len, mut previous) = (Writer::new(), 1, None);
    out.u8(VERSION);
    for Note { database, class, name, key } in notes {
        let is_same = previous.replace(key) == Some(key);
        len += 3 + name.len() + if is_same { 0 } else { size_of::<u32>() + key.len() };
        if len > room {
            return None;
        }
        out.u8(if is_same { database | SAME_KEY } else { database });
        out.u8(class).u8(u8::try_from(name.len()).ok()?).raw(name);
        if !is_same {
            out.bytes(key);
        }
    }
    Some(out.finish())
}

/// Decodes the events of a row; `None` if it is malformed, or has another version.
pub fn decode(value: &[u8]) -> Option<Vec<Note<'_>>> {
    let (mut reader, mut notes) = (Reader::new(value.strip_prefix(&[VERSION])?), Vec::new());
    while reader.remaining() > 0 {
        let [head, class, len] = reader.array().ok()?;
        let name = reader.raw(len.into()).ok()?;
        let key = match head & SAME_KEY {
            0 => reader.bytes().ok()?,
            _ => notes.last().map(|previous: &Note<'_>| previous.key)?,
        };
        notes.push(Note { database: head & !SAME_KEY, class, name, key });
    }
    Some(notes)
}

/// For each key with events, the token of its writer if all of them have the same one. Empty if no writer is named.
pub fn sole_writers<'a>(notes: &[Note<'a>]) -> HashMap<&'a [u8], Option<u64>> {
    let (mut writers, mut current) = (HashMap::new(), None);
    if notes.iter().any(|note| note.class == WRITER) {
        for note in notes {
            if note.class == WRITER {
                current = note.name.try_into().ok().map(u64::from_le_bytes);
            } else {
                let writer = writers.entry(note.key).or_insert(current);
                *writer = writer.filter(|token| Some(*token) == current);
            }
        }
    }
    writers
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUSH: Note<'static> = Note { database: 15, class: b'l', name: b"rpush", key: b"list" };
    const DELETE: Note<'static> = Note { class: b'g', name: b"del", ..PUSH };

    #[test]
    fn the_layout_is_stable_and_truncated_rows_are_refused() {
        let value = encode([PUSH, DELETE].into_iter(), 99).unwrap();
        assert_eq!(value, b"\x01\x0fl\x05rpush\x04\0\0\0list\x8fg\x03del");
        assert_eq!(decode(&value).unwrap(), [PUSH, DELETE]);
        let whole = (0..value.len()).filter(|len| decode(&value[..*len]).is_some());
        assert_eq!(whole.collect::<Vec<_>>(), [1, 17]);
        assert_eq!((decode(b"\x02"), decode(b"\x01\x8fg\x03del")), (None, None));
    }

    #[test]
    fn a_key_with_two_writers_has_no_sole_one() {
        let writer = |name| Note { database: 0, class: WRITER, name, key: b"" };
        let (own, nobody) = (writer(b"\x07\0\0\0\0\0\0\0"), writer(b""));
        let cases: [(&[Note<'_>], _); 3] = [
            (&[own, PUSH, DELETE], Some(7)),
            (&[PUSH, own, PUSH], None),
            (&[own, PUSH, nobody, PUSH], None),
        ];
        for (notes, expected) in cases {
            assert_eq!(sole_writers(notes)[PUSH.key], expected);
        }
    }

    #[test]
    fn repeated_events_give_way_first() {
        let notes = [PUSH, DELETE].into_iter().cycle().take(101);
        assert_eq!(decode(&encode(notes.clone(), 99).unwrap()).unwrap(), [DELETE, PUSH]);
        assert_eq!(encode(notes, 20), None);
    }
}
