//! Decodes a value into its items.

use crate::codes::*;
use crate::input::Input;
use crate::packed::{self, Packed};
use crate::{Cause, Error, Item, Kind, listpack, stream, template};
use std::io::Read;

/// The receiver of items.
pub type Sink<'s, E> = &'s mut dyn FnMut(Item<'_>) -> Result<(), E>;

/// The receiver of items and their expiry times.
pub type TimedSink<'s, E> = &'s mut dyn FnMut(Item<'_>, Option<u64>) -> Result<(), E>;

type Parser = for<'a> fn(&'a [u8]) -> Option<Vec<Packed<'a>>>;

/// A kind of block: its name in errors, and its parser.
type Block = (&'static str, Parser);

const FIELD_TIME: &str = "expiry time of a field";

const ZIPLIST: Block = ("ziplist", packed::ziplist);
const LISTPACK: Block = ("listpack", listpack::parse);

/// Returns the type of the value that follows in `input`, or the reason why it is not supported.
pub fn kind(input: &mut Input<impl Read>, code: u8) -> Result<Kind, Error> {
    Ok(match code {
        STRING => Kind::String,
        LIST | LIST_ZIPLIST | LIST_ZIPLISTS | LIST_LISTPACKS => Kind::List,
        SET | SET_INTSET | SET_LISTPACK => Kind::Set,
        ZSET_TEXT | ZSET_BINARY | ZSET_ZIPLIST | ZSET_LISTPACK => Kind::SortedSet,
        HASH | HASH_ZIPMAP | HASH_ZIPLIST | HASH_LISTPACK | HASH_EXPIRING_DRAFT => Kind::Hash,
        STREAM_1 | STREAM_2 | STREAM_3 => Kind::Stream,
        MODULE_DRAFT | MODULE => {
            let name = input.module_name()?;
            return Err(input.fail(Cause::Module(name)));
        }
        _ if input.is_valkey => return Err(input.fail(Cause::UnknownType(code))),
        HASH_LISTPACK_EXPIRING_DRAFT | HASH_EXPIRING | HASH_LISTPACK_EXPIRING => Kind::Hash,
        HASH_NAMES_LISTPACK..=HASH_TEMPLATE_STRINGS => Kind::Hash,
        STREAM_4 | STREAM_5 => Kind::Stream,
        ARRAY => return Err(input.fail(Cause::Unsupported("arrays"))),
        KEY_META => return Err(input.fail(Cause::Unsupported("keys with metadata of modules"))),
        _ => return Err(input.fail(Cause::UnknownType(code))),
    })
}

/// Decodes a value whose code [`kind`] has accepted. Without `has_times`, an expiring field is an error.
pub fn value<E: From<Error>>(
    input: &mut Input<impl Read>,
    code: u8,
    has_times: bool,
    timed: TimedSink<'_, E>,
) -> Result<(), E> {
    let sink: Sink<'_, E> = &mut |item| timed(item, None);
    match code {
        STRING => sink(Item::String(&input.string()?)),
        LIST | SET => (0..input.number()?).try_for_each(|_| sink(Item::Element(&input.string()?))),
        LIST_ZIPLIST => elements(input, ZIPLIST, sink),
        LIST_ZIPLISTS => (0..input.number()?).try_for_each(|_| elements(input, ZIPLIST, sink)),
        LIST_LISTPACKS => (0..input.number()?).try_for_each(|_| match input.number()? {
            1 => sink(Item::Element(&input.string()?)),
            2 => elements(input, LISTPACK, sink),
            _ => Err(input.damaged("node of a list").into()),
        }),
        SET_INTSET => elements(input, ("set of integers", packed::intset), sink),
        SET_LISTPACK => elements(input, LISTPACK, sink),
        ZSET_TEXT | ZSET_BINARY => (0..input.number()?).try_for_each(|_| {
            let member = input.string()?;
            sink(Item::Scored(&member, score(input, code)?))
        }),
        ZSET_ZIPLIST => scored(input, ZIPLIST, sink),
        ZSET_LISTPACK => scored(input, LISTPACK, sink),
        HASH | HASH_EXPIRING_DRAFT | HASH_EXPIRING => plain_fields(input, code, has_times, timed),
        HASH_ZIPMAP => fields(input, ("zipmap", packed::zipmap), 2, has_times, timed),
        HASH_ZIPLIST => fields(input, ZIPLIST, 2, has_times, timed),
        HASH_LISTPACK => fields(input, LISTPACK, 2, has_times, timed),
        HASH_LISTPACK_EXPIRING_DRAFT => fields(input, LISTPACK, 3, has_times, timed),
        HASH_LISTPACK_EXPIRING => {
            input.time()?;
            fields(input, LISTPACK, 3, has_times, timed)
        }
        HASH_NAMES_LISTPACK..=HASH_TEMPLATE_STRINGS => template::decode(input, code, sink),
        _ => stream::decode(input, code, sink),
    }
}

/// Reads a block, and calls `each` with groups of `width` elements.
fn in_block<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    (name, parse): Block,
    width: usize,
    mut each: impl FnMut(&Input<R>, &[Packed<'_>]) -> Result<(), E>,
) -> Result<(), E> {
    let block = input.string()?;
    let all = input.valid(name, parse(&block).filter(|all| all.len() % width == 0))?;
    all.chunks(width).try_for_each(|group| each(input, group))
}

fn elements<E: From<Error>>(
    input: &mut Input<impl Read>,
    block: Block,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    in_block(input, block, 1, |_, group| sink(Item::Element(&group[0].bytes())))
}

fn scored<E: From<Error>>(
    input: &mut Input<impl Read>,
    block: Block,
    sink: Sink<'_, E>,
) -> Result<(), E> {
    in_block(input, block, 2, |input, group| {
        sink(Item::Scored(&group[0].bytes(), input.valid("score", group[1].score())?))
    })
}

/// With a `width` of 3, an expiry time follows each value. Redis keeps this layout after `HPERSIST`, with zeros.
fn fields<E: From<Error>>(
    input: &mut Input<impl Read>,
    block: Block,
    width: usize,
    has_times: bool,
    sink: TimedSink<'_, E>,
) -> Result<(), E> {
    in_block(input, block, width, |input, group| {
        let at = group.get(2).map_or(Some(0), |at| u64::try_from(at.integer()?).ok());
        let at = Some(input.valid(FIELD_TIME, at)?).filter(|at| *at != 0);
        sink(Item::Field(&group[0].bytes(), &group[1].bytes()), accepted(input, at, has_times)?)
    })
}

/// Redis writes an expiry time before each field: 0 for none, or 1 more than its distance from a base. Valkey writes it after
/// each value: -1 for none.
fn plain_fields<E: From<Error>>(
    input: &mut Input<impl Read>,
    code: u8,
    has_times: bool,
    sink: TimedSink<'_, E>,
) -> Result<(), E> {
    let base = if code == HASH_EXPIRING { input.time()? as u64 } else { 1 };
    for _ in 0..input.number()? {
        let mut at = None;
        if code != HASH && !input.is_valkey {
            at = input.number()?.checked_sub(1).map(|distance| base.saturating_add(distance));
        }
        let (field, value) = (input.string()?, input.string()?);
        if code != HASH && input.is_valkey {
            at = Some(input.time()?).filter(|at| *at != -1).map(|at| at as u64);
        }
        sink(Item::Field(&field, &value), accepted(input, at, has_times)?)?;
    }
    Ok(())
}

/// Checks the expiry time of a field.
fn accepted(
    input: &Input<impl Read>,
    at: Option<u64>,
    has_times: bool,
) -> Result<Option<u64>, Error> {
    match at {
        Some(at) if i64::try_from(at).is_err() => Err(input.damaged(FIELD_TIME)),
        Some(_) if !has_times => Err(input.fail(Cause::FieldExpiry)),
        _ => Ok(at),
    }
}

fn score(input: &mut Input<impl Read>, code: u8) -> Result<f64, Error> {
    let score = match code {
        ZSET_BINARY => Some(f64::from_le_bytes(input.array()?)).filter(|score| !score.is_nan()),
        _ => match input.byte()? {
            253 => None,
            254 => Some(f64::INFINITY),
            255 => Some(f64::NEG_INFINITY),
            len => Packed::Bytes(&input.bytes(len.into())?).score(),
        },
    };
    input.valid("score", score)
}
