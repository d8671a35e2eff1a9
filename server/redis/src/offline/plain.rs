//! Turns a head into a row that stands on its own. A head must not leave its store, or get a second key: its parts would be
//! missing, or two keys would change them.

use crate::keyspace::tables::Slot;
use crate::offline::family::{Family, StoredParts};
use crate::types::value::{self, LIST_MAX, ListWrite, Value};
use slotcask_collections::{self as collections, Collection, Kind, List, LongString};
use std::rc::Rc;

/// A stored value without its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Plain {
    /// The bytes of a row that every release reads.
    Row(Vec<u8>),
    /// No row can hold this value. The text is the name of its type.
    Collection(&'static str),
}

/// Returns the name of the type if `stored` is a head.
pub fn type_of_head(stored: &[u8]) -> Option<&'static str> {
    match Value::decode(stored) {
        Value::Head(kind, _) => Some(kind.name()),
        _ => None,
    }
}

impl Plain {
    /// Assembles a long string or a short list from its parts. Other rows without a head stay as they are.
    ///
    /// # Errors
    /// If a part is missing, damaged or unreadable.
    pub fn of(family: Option<&Family>, stored: Vec<u8>) -> Result<Self, collections::Error> {
        let Value::Head(kind, head) = Value::decode(&stored) else { return Ok(Self::Row(stored)) };
        let parts = || Rc::new(StoredParts(family.and_then(|family| family.table(Slot::PARTS))));
        let row = match kind {
            Kind::LongString => {
                let string = LongString::open(parts(), head)?;
                Some(value::encode_string(&string.read(0..string.len())?).into_owned())
            }
            Kind::List => {
                let (list, mut items, mut size) = (List::open(parts(), head)?, Vec::new(), 0);
                list.visit(0..list.len(), false, |item| {
                    size += size_of::<u32>() + item.len();
                    items.push(item.to_vec());
                    size <= LIST_MAX
                })?;
                value::encode_list(ListWrite::Rpush, items.iter().map(Vec::as_slice))
            }
            _ => None,
        };
        Ok(row.map_or(Self::Collection(kind.name()), Self::Row))
    }
}
