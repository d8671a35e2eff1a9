//! Commands for lists.

use crate::commands::command::{Command, Flags, commands};
use crate::commands::options::integer;
use crate::commands::{CommandError, Context, Done};
use crate::pubsub::blocked::{Blocked, Waiters};
use crate::types::lists::{End, items, store, take};
use crate::types::value::ListWrite;
use slotcask_resp::Arguments;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The group `list`.
pub static COMMANDS: &[Command] = commands! { LIST:
    "lpush" -3 PUT_FAST ONE push[End::Head], "Adds items at the head of a list";
    "rpush" -3 PUT_FAST ONE push[End::Tail], "Adds items at the tail of a list";
    "lpushx" -3 PUT_FAST ONE push[End::Head], "Adds items at the head of an existing list";
    "rpushx" -3 PUT_FAST ONE push[End::Tail], "Adds items at the tail of an existing list";
    "lpop" -2 TAKE_FAST ONE pop[End::Head], "Removes and returns the first items of a list";
    "rpop" -2 TAKE_FAST ONE pop[End::Tail], "Removes and returns the last items of a list";
    "blpop" -3 BLOCKS BUT_LAST pop_first[End::Head], "Waits for an item, and pops it from the head of a list";
    "brpop" -3 BLOCKS BUT_LAST pop_first[End::Tail], "Waits for an item, and pops it from the tail of a list";
    "llen" 2 READ ONE llen, "Returns the length of a list";
    "lindex" 3 READ_PART ONE lindex, "Returns the list item at an index";
    "lrange" 4 READ_PART ONE lrange, "Returns the list items between two indexes";
    "ltrim" 4 TAKE ONE ltrim, "Keeps only the items between two indexes";
    "lset" 4 PUT ONE lset, "Replaces the item at an index";
    "lrem" 4 TAKE ONE lrem, "Removes items that equal the argument";
};

/// `LPUSH` and `RPUSH key item ...`. `LPUSHX` and `RPUSHX` create no list.
fn push(context: &mut Context<'_>, arguments: Arguments<'_>, end: End) -> Done {
    let (key, creates) = (arguments.get(1), arguments.get(0).len() == "lpush".len());
    let stored = context.view.stored(key)?;
    let mut items = items(stored.as_deref())?;
    if creates || stored.is_some() {
        let (old, new) = (items.len(), arguments.from(2).len());
        items.extend(arguments.from(2));
        if end == End::Head {
            items[old..].reverse();
            items.rotate_right(new);
        }
        let command = if end == End::Head { ListWrite::Lpush } else { ListWrite::Rpush };
        store(&mut context.view, key, command, &items)?;
        context.view.effects().wake(key)?;
    }
    context.replies.count(items.len() as u64);
    Ok(())
}

/// `LPOP` and `RPOP key [count]`.
fn pop(context: &mut Context<'_>, arguments: Arguments<'_>, end: End) -> Done {
    if arguments.len() > 3 {
        let command = if end == End::Head { "lpop" } else { "rpop" };
        return Err(CommandError::ArgumentCount { command: command.to_owned() });
    }
    let positive = |text| {
        let count = integer(text).ok().and_then(|count| usize::try_from(count).ok());
        count.ok_or_else(|| CommandError::text("ERR value is out of range, must be positive"))
    };
    let count = arguments.from(2).next().map(positive).transpose()?;
    match (take(&mut context.view, arguments.get(1), end, count.unwrap_or(1))?, count) {
        (None, None) => context.replies.null(),
        (None, Some(_)) => context.replies.null_array(),
        (Some(taken), count) => {
            if count.is_some() {
                context.replies.array(taken.len());
            }
            taken.iter().for_each(|item| context.replies.bulk(item));
        }
    }
    Ok(())
}

/// `BLPOP` and `BRPOP key ... timeout`.
/// One attempt of a blocking pop. The connection does the waiting.
fn pop_first(context: &mut Context<'_>, arguments: Arguments<'_>, end: End) -> Done {
    timeout(arguments)?;
    for key in arguments.from(1).take(arguments.len() - 2) {
        if let Some(item) = take(&mut context.view, key, end, 1)?.and_then(|mut taken| taken.pop())
        {
            context.replies.array(2);
            context.replies.bulk(key);
            context.replies.bulk(&item);
            return Ok(());
        }
    }
    if context.session.blocked.as_mut().is_some_and(Blocked::pause) {
        return Err(CommandError::Blocked);
    }
    context.replies.null_array();
    Ok(())
}

/// Parses the last argument of a blocking pop. Returns `None` for 0, which waits for ever.
fn timeout(arguments: Arguments<'_>) -> Result<Option<Duration>, CommandError> {
    let text = std::str::from_utf8(arguments.get(arguments.len() - 1)).unwrap_or_default();
    let reason = match text.parse::<f64>() {
        Ok(0.0) => return Ok(None),
        Ok(..0.0) => "ERR timeout is negative",
        Ok(seconds @ ..9e15) => return Ok(Some(Duration::from_secs_f64(seconds))),
        Ok(9e15..) => "ERR timeout is out of range",
        _ => "ERR timeout is not a float or out of range",
    };
    Err(CommandError::text(reason))
}

/// If the command is a valid blocking pop, registers it as a waiter for its keys. `len` is the size of the command in
/// the input.
pub fn block(
    waiters: &Arc<Waiters>,
    command: &Command,
    arguments: Arguments<'_>,
    len: usize,
) -> Option<Blocked> {
    if !command.flags.contains(Flags::BLOCKING) || !command.takes(arguments.len()) {
        return None;
    }
    let keys = arguments.from(1).take(arguments.len() - 2).map(<[u8]>::to_vec).collect();
    Some(Blocked::new(waiters, keys, timeout(arguments).ok()?, len))
}

/// `LLEN key`.
pub fn llen(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let stored = context.view.stored(arguments.get(1))?;
    context.tally.read(stored.is_some());
    context.replies.count(items(stored.as_deref())?.len() as u64);
    Ok(())
}

/// Converts an index to a position in a list of `len` items. A negative index counts from the tail.
fn position(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index + len as i64 } else { index };
    usize::try_from(index).ok().filter(|index| *index < len)
}

/// Converts inclusive start and stop indexes to a range of positions in a list of `len` items.
fn positions((start, stop): (i64, i64), len: usize) -> Range<usize> {
    let from_head = |index: i64| if index < 0 { index + len as i64 } else { index };
    let within = |index: i64| index.clamp(0, len as i64) as usize;
    let end = within(from_head(stop).saturating_add(1));
    within(from_head(start)).min(end)..end
}

/// `LINDEX key index`.
pub fn lindex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let stored = context.view.stored(arguments.get(1))?;
    let items = items(stored.as_deref())?;
    // Redis checks the index only if the list exists.
    let index = if items.is_empty() { 0 } else { integer(arguments.get(2))? };
    context.tally.read(stored.is_some());
    context.replies.bulk_or_null(position(index, items.len()).map(|at| items[at]));
    Ok(())
}

/// `LRANGE key start stop`.
pub fn lrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let indexes = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    let stored = context.view.stored(arguments.get(1))?;
    let items = items(stored.as_deref())?;
    let items = &items[positions(indexes, items.len())];
    context.tally.read(stored.is_some());
    context.replies.array(items.len());
    items.iter().for_each(|item| context.replies.bulk(item));
    Ok(())
}

/// `LTRIM key start stop`.
pub fn ltrim(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let indexes = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    let stored = context.view.stored(arguments.get(1))?;
    let items = items(stored.as_deref())?;
    store(
        &mut context.view,
        arguments.get(1),
        ListWrite::Ltrim,
        &items[positions(indexes, items.len())],
    )?;
    context.replies.ok();
    Ok(())
}

/// `LSET key index item`.
pub fn lset(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let stored = context.view.stored(key)?.ok_or_else(|| CommandError::text("ERR no such key"))?;
    let mut items = items(Some(&stored))?;
    let at = position(integer(arguments.get(2))?, items.len());
    items[at.ok_or_else(|| CommandError::text("ERR index out of range"))?] = arguments.get(3);
    store(&mut context.view, key, ListWrite::Lset, &items)?;
    context.replies.ok();
    Ok(())
}

/// `LREM key count item`: removes up to `count` items that equal `item`, starting at the head. A negative `count`
/// starts at the tail, and 0 removes all equal items.
pub fn lrem(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, count, unwanted) = (arguments.get(1), integer(arguments.get(2))?, arguments.get(3));
    let stored = context.view.stored(key)?;
    let mut items = items(stored.as_deref())?;
    let found = items.iter().filter(|item| **item == unwanted).count() as u64;
    let removed = if count == 0 { found } else { found.min(count.unsigned_abs()) };
    let (first, mut seen) = (if count < 0 { found - removed } else { 0 }, 0..);
    let is_removed = |number: u64| (first..first + removed).contains(&number);
    items.retain(|item| *item != unwanted || !seen.next().is_some_and(is_removed));
    if removed > 0 {
        store(&mut context.view, key, ListWrite::Lrem, &items)?;
    }
    context.replies.count(removed);
    Ok(())
}
