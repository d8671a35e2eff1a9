//! Hashes whose field names are stored apart from their values, since Redis 8.10.
//!
//! A file defines each list of names once, as a template with an id. A payload has the names before the values.
//!
//! | code | content |
//! | --- | --- |
//! | `TEMPLATE` | id, count, names |
//! | `HASH_TEMPLATE_LISTPACK` | a listpack of the id and the values |
//! | `HASH_TEMPLATE_STRINGS` | id, values |
//! | `HASH_NAMES_LISTPACK` | 0 and a listpack of names, or 1, count and names; a listpack of an unused id and the values |
//! | `HASH_NAMES_STRINGS` | the names in either form; values |

use crate::codes::{HASH_NAMES_STRINGS, HASH_TEMPLATE_LISTPACK, HASH_TEMPLATE_STRINGS};
use crate::decode::Sink;
use crate::input::Input;
use crate::{Error, Item, listpack};
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

const WHAT: &str = "template of a hash";

type Names = Arc<[Vec<u8>]>;

/// The templates of a file.
#[derive(Default)]
pub struct Templates {
    by_id: BTreeMap<u64, Names>,
    /// Memory of all names that were read one by one. They may be compressed, so they share the limit of one string.
    size: u64,
}

/// Reads the definition of a template.
pub fn define(input: &mut Input<impl Read>) -> Result<(), Error> {
    let (id, names) = (input.number()?, counted_names(input)?);
    let is_valid = !names.is_empty() && input.templates.by_id.insert(id, names).is_none();
    input.valid(WHAT, is_valid.then_some(()))
}

fn counted_names(input: &mut Input<impl Read>) -> Result<Names, Error> {
    let mut names = Vec::new();
    for _ in 0..input.number()? {
        let name = input.string()?;
        input.templates.size += (size_of_val(&name) + name.len()) as u64;
        input.within_limit(input.templates.size)?;
        names.push(name);
    }
    Ok(names.into())
}

fn own_names(input: &mut Input<impl Read>) -> Result<Names, Error> {
    match input.number()? {
        0 => {
            let block = input.string()?;
            let names = input.valid(WHAT, listpack::parse(&block))?;
            Ok(names.iter().map(|name| name.bytes().into_owned()).collect())
        }
        1 => counted_names(input),
        _ => Err(input.damaged(WHAT)),
    }
}

fn defined_names(input: &Input<impl Read>, id: Option<u64>) -> Result<Names, Error> {
    input.valid(WHAT, id.and_then(|id| input.templates.by_id.get(&id).cloned()))
}

/// Decodes a hash with one of the four codes.
pub fn decode<E: From<Error>>(
    input: &mut Input<impl Read>,
    code: u8,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    let names = match code {
        HASH_TEMPLATE_LISTPACK => None,
        HASH_TEMPLATE_STRINGS => {
            Some(input.number().and_then(|id| defined_names(input, Some(id)))?)
        }
        _ => Some(own_names(input)?),
    };
    if let (Some(names), HASH_NAMES_STRINGS | HASH_TEMPLATE_STRINGS) = (&names, code) {
        return names.iter().try_for_each(|name| sink(Item::Field(name, &input.string()?)));
    }
    let block = input.string()?;
    let all = input.valid(WHAT, listpack::parse(&block))?;
    let (id, values) = input.valid(WHAT, all.split_first())?;
    let id = id.integer().and_then(|id| id.try_into().ok());
    let names = names.map_or_else(|| defined_names(input, id), Ok)?;
    input.valid(WHAT, (names.len() == values.len()).then_some(()))?;
    names.iter().zip(values).try_for_each(|(name, value)| sink(Item::Field(name, &value.bytes())))
}
