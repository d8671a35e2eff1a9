//! The types of values, and their bytes in the table.
//!
//! | value | bytes |
//! | --- | --- |
//! | string | the string |
//! | string that begins with [`MARK`] | the mark, 0, the string |
//! | short list | the mark, the [`ListWrite`] that wrote it, then each item as its length (`u32`, little endian) and its bytes |
//! | other collection, or string with parts | the mark, its [`Kind`], its head |
//!
//! The tags 1 to 63 belong to short lists, which all releases with lists can read. Commands refuse to read a value with an
//! unknown tag.

use crate::error::Unreadable;
use slotcask_collections::{Kind, Lifetime, Summary};
use std::borrow::Cow;

/// Maximum size of a short list in bytes, counting each item and its 4-byte length.
pub const LIST_MAX: usize = 64 << 10;

/// Prefix of typed values. These random bytes are not valid UTF-8, so no text begins with them.
const MARK: &[u8; 16] = b"\xff\x00\x9c\x4e\xb1\x27\xd8\x63\x05\xea\x7b\xc2\x36\x91\x58\xaf";
const STRING: u8 = 0;

/// The command that wrote a list. Keyspace notifications come from the log, and get their names from this byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListWrite {
    Lpush = 1,
    Rpush,
    Lpop,
    Rpop,
    Ltrim,
    Lset,
    Lrem,
    Expire,
    Persist,
    RenameTo,
    CopyTo,
}

/// Class and name of the notification for each [`ListWrite`].
const NOTIFICATIONS: [(u8, &str); 11] = [
    (b'l', "lpush"),
    (b'l', "rpush"),
    (b'l', "lpop"),
    (b'l', "rpop"),
    (b'l', "ltrim"),
    (b'l', "lset"),
    (b'l', "lrem"),
    (b'g', "expire"),
    (b'g', "persist"),
    (b'g', "rename_to"),
    (b'g', "copy_to"),
];

impl ListWrite {
    /// The command with the name of a keyspace event. Other changes count as `LSET`.
    pub fn named(event: &str) -> Self {
        match event {
            "lpush" => Self::Lpush,
            "rpush" => Self::Rpush,
            "lpop" => Self::Lpop,
            "rpop" => Self::Rpop,
            "ltrim" => Self::Ltrim,
            "lrem" => Self::Lrem,
            "rename_to" => Self::RenameTo,
            "copy_to" => Self::CopyTo,
            _ => Self::Lset,
        }
    }

    /// Records this command in a stored list. Returns false, and changes nothing, for any other value.
    pub fn note(self, stored: &mut [u8]) -> bool {
        let is_list = matches!(Value::decode(stored), Value::List(_));
        if is_list {
            stored[MARK.len()] = self as u8;
        }
        is_list
    }
}

/// Returns the class and the name of the keyspace notification for a put of these bytes without notes. The head of a
/// collection implies none.
pub fn notification(stored: &[u8]) -> Option<(u8, &'static [u8])> {
    match stored.strip_prefix(MARK).and_then(|rest| rest.first()?.checked_sub(1)) {
        None => Some((b'$', b"set")),
        Some(command) => {
            NOTIFICATIONS.get(usize::from(command)).map(|(class, name)| (*class, name.as_bytes()))
        }
    }
}

/// A value of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value<'a> {
    /// A string, without the mark.
    String(&'a [u8]),
    /// A short list.
    List(Items<'a>),
    /// The head of another collection, or of a long string.
    Head(Kind, &'a [u8]),
    /// A value with the mark that has none of these types. It can be deleted, replaced, copied and renamed.
    Unreadable(Unreadable),
}

/// The items of a list, from its head to its tail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Items<'a>(&'a [u8]);

impl<'a> Value<'a> {
    /// Decodes the start of a stored value, which has passed no checksum. `None` if it may be a damaged mark.
    pub fn of_start(start: &'a [u8]) -> Option<Self> {
        let same = MARK.iter().zip(start).filter(|(a, b)| a == b).count();
        (!(MARK.len() / 2..MARK.len()).contains(&same)).then(|| Self::decode(start))
    }

    /// Decodes a stored value.
    pub fn decode(stored: &'a [u8]) -> Self {
        match stored.strip_prefix(MARK) {
            Some([STRING, string @ ..]) => Self::String(string),
            Some([1..=0x3f, items @ ..]) => {
                let mut rest = Items(items);
                match rest.by_ref().count() > 0 && rest.0.is_empty() {
                    true => Self::List(Items(items)),
                    false => Self::Unreadable(Unreadable::List),
                }
            }
            Some([tag, head @ ..]) => match Kind::of(*tag) {
                Some(kind) => Self::Head(kind, head),
                None => Self::Unreadable(Unreadable::Tag(*tag)),
            },
            None | Some([]) => Self::String(stored),
        }
    }

    /// The id of the parts of a stored value; 0 if it has none.
    pub fn id_of(stored: &[u8]) -> u64 {
        match Value::decode(stored) {
            Value::Head(_, head) => Summary::of(head).map_or(0, |summary| summary.id),
            _ => 0,
        }
    }

    /// The name that `TYPE` returns.
    pub const fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Head(kind, _) => kind.name(),
            Self::Unreadable(_) => "unknown",
        }
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (len, rest) = self.0.split_first_chunk()?;
        let (item, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        self.0 = rest;
        Some(item)
    }
}

/// Returns the lifetime of a hash with fields that expire; `None` for other values.
#[inline]
pub fn lifetime(stored: &[u8]) -> Option<Lifetime> {
    let [Kind::TIMED_HASH, head @ ..] = stored.strip_prefix(MARK)? else { return None };
    Lifetime::of(head)
}

/// Encodes a string for storage.
pub fn encode_string(string: &[u8]) -> Cow<'_, [u8]> {
    match string.starts_with(MARK) {
        true => [&MARK[..], &[STRING], string].concat().into(),
        false => string.into(),
    }
}

/// Returns the bytes before a head.
pub fn begin_head(tag: u8) -> Vec<u8> {
    let mut stored = Vec::with_capacity(1024);
    stored.extend_from_slice(MARK);
    stored.push(tag);
    stored
}

/// Returns the bytes of a short list for the table, or `None` if it exceeds [`LIST_MAX`].
pub fn encode_list<'a>(
    command: ListWrite,
    items: impl IntoIterator<Item = &'a [u8]>,
) -> Option<Vec<u8>> {
    let mut stored = [&MARK[..], &[command as u8]].concat();
    let end = stored.len() + LIST_MAX;
    for item in items {
        if stored.len() + size_of::<u32>() + item.len() > end {
            return None;
        }
        stored.extend_from_slice(&(item.len() as u32).to_le_bytes());
        stored.extend_from_slice(item);
    }
    Some(stored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_with_the_bytes_of_a_list_stays_a_string() {
        let list = encode_list(ListWrite::Rpop, [&b"a"[..], b"", b"bc"]).unwrap();
        assert_eq!(notification(&list), Some((b'l', &b"rpop"[..])));
        assert_eq!(notification(&encode_string(&list)), Some((b'$', &b"set"[..])));
        let Value::List(items) = Value::decode(&list) else { panic!("a list") };
        assert_eq!(items.collect::<Vec<_>>(), [&b"a"[..], b"", b"bc"]);
        for string in [&list[..], MARK, b"plain", b""] {
            assert_eq!(Value::decode(&encode_string(string)), Value::String(string));
        }
    }

    #[test]
    fn unknown_tags_and_incomplete_lists_are_unreadable() {
        let list = encode_list(ListWrite::Rpush, [&b"abc"[..]]).unwrap();
        for len in MARK.len() + 1..list.len() {
            assert_eq!(Value::decode(&list[..len]), Value::Unreadable(Unreadable::List));
        }
        let mut future = [&MARK[..], b"\x7frest"].concat();
        assert_eq!(Value::decode(&future), Value::Unreadable(Unreadable::Tag(0x7f)));
        assert!(!ListWrite::Expire.note(&mut future) && future[MARK.len()] == 0x7f);
    }

    #[test]
    fn the_limit_counts_items_and_their_lengths() {
        let item = vec![0; LIST_MAX - 4];
        assert!(encode_list(ListWrite::Lset, [&item[..]]).is_some());
        assert_eq!(encode_list(ListWrite::Lset, [&item[..], b""]), None);
    }

    #[test]
    fn a_start_with_a_damaged_mark_is_no_string() {
        let mut start = [&MARK[..], &[1]].concat();
        start[3] ^= 1;
        assert!(Value::of_start(&start).is_none());
        assert!(matches!(Value::of_start(&[0xff; 17]), Some(Value::String(_))));
    }
}
