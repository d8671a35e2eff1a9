//! The rows of the table that holds a map's indexes.
//!
//! | key | value |
//! | --- | --- |
//! | `00` | the list of indexes: a [`Stored`] for each. Once it is empty, it stays so until the table is dropped |
//! | `00 00`, hash of the key of a row | a random token. The row may have entries for keys that it lacks |
//! | `00`, number | during a build, the key of the last row that it has covered |
//! | number, key in a unique index | the key of the row |
//! | number, key in another index, key of the row | the key of the row |

use super::declared::Declared;
use slotcask_typed::{AsKey, Key, Malformed, Place};
use xxhash_rust::xxh3::xxh3_64;

/// Key of the list of indexes.
pub const LIST: &[u8] = &[0];
/// Prefix of the marks of rows that may have [left entries](super::leftovers).
pub(super) const MARKS: &[u8] = &[0, 0];

/// Key of the mark of a row. It has a hash, because the row's key may have the maximum length.
pub(super) fn mark_of(row: &[u8]) -> Vec<u8> {
    [MARKS, &xxh3_64(row).to_le_bytes()].concat()
}

/// The state of an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Writers maintain the index, but rows may lack their entries.
    Building = 1,
    Built = 2,
    /// Nobody uses the index. Its entries are being removed.
    Retired = 3,
}

/// An index in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Stored {
    /// First byte of its entries; not 0.
    pub number: u8,
    /// Random. It tells this index from an earlier one with the same number and name.
    pub token: u64,
    pub state: State,
    pub name: String,
    pub version: u32,
    pub is_unique: bool,
    pub key_type: String,
}

type Fields = ((u8, u64, u8), String, u32, bool, String);

impl Stored {
    /// Key of the cursor of its build.
    pub(super) const fn cursor_key(&self) -> [u8; 2] {
        [0, self.number]
    }

    /// Describes how a declaration with the same name and version differs.
    pub(super) fn difference(&self, is_unique: bool, key_type: &str) -> Option<String> {
        if self.is_unique != is_unique {
            return Some(format!("it is {}unique", if self.is_unique { "" } else { "not " }));
        }
        (self.key_type != key_type).then(|| format!("its keys have the type {}", self.key_type))
    }

    pub(super) fn is(&self, declared: &Declared) -> bool {
        self.state != State::Retired
            && (&*self.name, self.version) == (declared.name, declared.version)
    }
}

pub(super) fn encode(list: &[Stored]) -> Vec<u8> {
    let mut out = Vec::new();
    for Stored { number, token, state, name, version, is_unique, key_type } in list.iter().cloned()
    {
        let fields: Fields = ((number, token, state as u8), name, version, is_unique, key_type);
        AsKey::<Fields>::write(&fields, &mut out, Place::Inner);
    }
    out
}

pub(super) fn decode(mut bytes: &[u8]) -> Result<Vec<Stored>, Malformed> {
    let mut list: Vec<Stored> = Vec::new();
    let invalid = |reason: &str| Malformed::new("list of indexes", reason);
    while !bytes.is_empty() {
        let ((number, token, state), name, version, is_unique, key_type) =
            Fields::read(&mut bytes, Place::Inner)?;
        let states = [State::Building, State::Built, State::Retired];
        let state = states.into_iter().find(|known| *known as u8 == state);
        let state = state.ok_or_else(|| invalid("an index has an unknown state"))?;
        if number == 0 || list.iter().any(|other| other.number == number) {
            return Err(invalid("an index has no number of its own"));
        }
        list.push(Stored { number, token, state, name, version, is_unique, key_type });
    }
    Ok(list)
}

/// Decodes a list of indexes and encodes it again, for a fuzz target.
#[must_use]
pub fn recode_index_list(bytes: &[u8]) -> Option<Vec<u8>> {
    decode(bytes).ok().map(|list| encode(&list))
}
