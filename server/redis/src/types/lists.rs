//! Reads and writes of lists. Each list is stored as a single value of at most [`LIST_MAX`] bytes. A list that becomes
//! empty is deleted.

use crate::error::CommandError;
use crate::keyspace::view::View;
use crate::types::value::{Items, LIST_MAX, ListWrite, Value, encode_list};

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Head,
    Tail,
}

/// Returns the items of a stored value. A missing value has none.
pub fn items(stored: Option<&[u8]>) -> Result<Vec<&[u8]>, CommandError> {
    match stored.map_or(Value::List(Items::default()), Value::decode) {
        Value::List(items) => Ok(items.collect()),
        Value::String(_) => Err(CommandError::WrongType),
        Value::Unreadable(reason) => Err(CommandError::Unreadable(reason)),
    }
}

/// Writes a list and keeps its expiry time, or deletes the key if there are no items.
pub fn store(
    view: &mut View<'_>,
    key: &[u8],
    command: ListWrite,
    items: &[&[u8]],
) -> Result<(), CommandError> {
    if items.is_empty() {
        return Ok(view.delete(key).map(drop)?);
    }
    let stored = encode_list(command, items.iter().copied()).ok_or_else(|| {
        CommandError::Text(format!(
            "ERR a list has at most {LIST_MAX} bytes, with 4 for each item; remove items, or store them under keys of their own"
        ))
    })?;
    Ok(view.replace_stored(key, &stored)?)
}

/// Removes and returns up to `count` items. Returns `None` if there is no list.
pub fn take(
    view: &mut View<'_>,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<Option<Vec<Vec<u8>>>, CommandError> {
    let Some(stored) = view.stored(key)? else { return Ok(None) };
    let mut items = items(Some(&stored))?;
    let count = count.min(items.len());
    let taken = match end {
        End::Head => items.drain(..count).map(<[u8]>::to_vec).collect(),
        End::Tail => items.drain(items.len() - count..).rev().map(<[u8]>::to_vec).collect(),
    };
    if count > 0 {
        let command = if end == End::Head { ListWrite::Lpop } else { ListWrite::Rpop };
        store(view, key, command, &items)?;
    }
    Ok(Some(taken))
}
