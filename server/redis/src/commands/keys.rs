//! Commands that list or delete keys.

use crate::commands::command::{Categories, Command, Route, Special, commands};
use crate::commands::options::{Clock, cursor, integer, is};
use crate::commands::{CommandError, Context, Done, dump, expiry, object, rename, server};
use crate::glob::Pattern;
use crate::host::Admin;
use crate::types::value::Value;
use slotcask_collections::Kind;
use slotcask_resp::Arguments;
use std::cell::Cell;

/// The group `generic`.
pub static COMMANDS: &[Command] = commands! { GENERIC:
    "del" -2 TAKE ALL/REMOVES del, "Removes keys";
    "exists" -2 READ ALL/ASKS exists, "Counts how many of the given keys exist";
    "expire" -3 TAKE_FAST ONE/UPDATES expiry::set[Clock::Seconds, "expire"], "Sets a time to live in seconds";
    "ttl" 2 READ ONE expiry::ttl, "Returns the time to live in seconds";
    "unlink" -2 TAKE_FAST ALL/REMOVES del, "Removes keys";
    "pexpire" -3 TAKE_FAST ONE/UPDATES expiry::set[Clock::Millis, "pexpire"], "Sets a time to live in milliseconds";
    "expireat" -3 TAKE_FAST ONE/UPDATES expiry::set[Clock::UnixSeconds, "expireat"], "Sets an expiry time in seconds since 1970";
    "pexpireat" -3 TAKE_FAST ONE/UPDATES expiry::set[Clock::UnixMillis, "pexpireat"], "Sets an expiry time in milliseconds since 1970";
    "pttl" 2 READ ONE expiry::pttl, "Returns the time to live in milliseconds";
    "persist" 2 TAKE_FAST ONE/UPDATES expiry::persist, "Removes the expiry time of a key";
    "expiretime" 2 READ ONE expiry::expiretime, "Returns the expiry time in seconds since 1970";
    "pexpiretime" 2 READ ONE expiry::pexpiretime, "Returns the expiry time in milliseconds since 1970";
    "type" 2 READ ONE/ASKS kind, "Returns the type of a value";
    "scan" -2 READ_PART NONE scan, "Returns a page of keys and the next cursor",
        route: Route::Leader;
    "keys" 2 READ_PART NONE keys, "Returns all keys that match a pattern",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "rename" 3 TAKE TWO/RENAME rename::rename[true], "Renames a key";
    "renamenx" 3 TAKE_FAST TWO/RENAMENX rename::rename[false], "Renames a key if the new name does not exist";
    "move" 3 TAKE_FAST ONE rename::move_key, "Moves a key to another database";
    "copy" -3 PUT TWO/COPIES rename::copy, "Copies a value to another key";
    "dump" 2 READ_PART ONE dump::dump, "Serializes a value for RESTORE";
    "restore" -4 PUT ONE/REPLACES dump::restore, "Creates a key from the output of DUMP",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "slotcask.extend" 3 PUT ONE/UPDATES dump::extend, "Adds the output of DUMP to an existing key",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "object" -2 READ_PART THIRD/ASKS object::object, "Reports how a value is stored",
        subcommands: object::OBJECT;
    "touch" -2 READ ALL/ASKS exists, "Counts how many of the given keys exist";
    "randomkey" 1 READ_PART NONE randomkey, "Returns a random key";
    "wait" 3 SLOW NONE server::by_host, "Waits until replicas have all earlier writes, and counts them",
        special: Special::Host(Admin::Wait), categories: Categories::CONNECTION;
};

/// Maximum number of keys that a `SCAN` reads, regardless of its `COUNT`.
const SCAN_MAX: usize = 100_000;

/// Number of bits below the shard in a position of [`slotcask::KeyPages`].
const SHARD_SHIFT: u32 = 45;

/// `DEL key ...` and `UNLINK key ...`.
pub fn del(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let mut count = 0;
    for key in arguments.from(1) {
        count += u64::from(context.view.discard(key)?);
    }
    context.replies.count(count);
    Ok(())
}

/// `EXISTS key ...` and `TOUCH key ...`.
pub fn exists(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let mut count = 0;
    for key in arguments.from(1) {
        let found = context.view.exists(key)?;
        context.tally.read(found);
        count += u64::from(found);
    }
    context.replies.count(count);
    Ok(())
}

/// `TYPE key`.
pub fn kind(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let name = type_name(context, arguments.get(1))?;
    context.replies.simple(name);
    Ok(())
}

fn type_name(context: &mut Context<'_>, key: &[u8]) -> Result<&'static str, CommandError> {
    if context.view.long_value(key)?.is_some() {
        return Ok("string");
    }
    let name = context.view.stored_with(key, |stored| Value::decode(stored).type_name())?;
    Ok(name.unwrap_or("none"))
}

/// `DBSIZE`.
pub fn dbsize(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let len = context.view.len()?;
    context.replies.count(len);
    Ok(())
}

/// `RANDOMKEY`.
pub fn randomkey(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let key = context.view.random_key()?;
    context.replies.bulk_or_null(key.as_deref());
    Ok(())
}

/// `KEYS pattern`.
pub fn keys(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let pattern = Pattern::new(arguments.get(1));
    let mut found = Vec::new();
    let (mut size, max) = (0, context.server.settings.answer_max);
    context.view.for_each_key(|key| {
        if pattern.matches(key) {
            size += key.len();
            found.push(key.to_vec());
        }
        size <= max
    })?;
    if size > max {
        return Err(CommandError::AnswerTooLong { max });
    }
    context.replies.bulks(found.iter());
    Ok(())
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
pub fn scan(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let cursor = cursor(arguments.get(1)).ok_or(CommandError::Cursor)?;
    let (mut pattern, mut count, mut wanted) = (None, 10, None);
    let mut words = arguments.from(2);
    while let Some(word) = words.next() {
        let value = words.next().ok_or(CommandError::Syntax)?;
        if is(word, "MATCH") {
            pattern = Some(Pattern::new(value));
        } else if is(word, "COUNT") {
            count = usize::try_from(integer(value)?).unwrap_or(0);
            if count == 0 {
                return Err(CommandError::Syntax);
            }
        } else if is(word, "TYPE") {
            wanted = Some(value);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let has_type = wanted.is_none_or(|name| Kind::ALL.iter().any(|kind| is(name, kind.name())));
    // The start of a value does not tell whether a short list is complete. A pending write has no such start.
    let is_unsure = Cell::new(context.view.is_in_transaction());
    let keeps = |start: Option<&[u8]>| match (wanted, start.and_then(Value::of_start)) {
        (None, _) => true,
        (Some(name), Some(Value::List(_) | Value::Unreadable(_))) if !is(name, "list") => false,
        (Some(name), Some(value @ (Value::String(_) | Value::Head(..)))) => {
            is(name, value.type_name())
        }
        _ => {
            is_unsure.set(true);
            true
        }
    };
    let (mut found, next) = if has_type {
        page(context, (cursor, count.min(SCAN_MAX)), &keeps)?
    } else {
        (Vec::new(), 0)
    };
    if let Some(pattern) = pattern {
        found.retain(|key| pattern.matches(key));
    }
    if let Some(wanted) = wanted.filter(|_| is_unsure.get()) {
        context.view.skip_comparison();
        for key in std::mem::take(&mut found) {
            if is(wanted, type_name(context, &key)?) {
                found.push(key);
            }
        }
    }
    context.replies.array(2);
    context.replies.bulk(next.to_string().as_bytes());
    context.replies.bulks(found.iter());
    Ok(())
}

/// Returns the keys at a cursor, and the next cursor.
///
/// Each member of a cluster orders its keys differently. A cluster's cursor therefore stores the term, in the bits
/// where a single server stores the shard. If the term has changed, the scan restarts. Clients tolerate repeated keys,
/// but not missing keys.
fn page(
    context: &mut Context<'_>,
    (cursor, count): (u64, usize),
    keeps: &dyn Fn(Option<&[u8]>) -> bool,
) -> Result<(Vec<Vec<u8>>, u64), CommandError> {
    let Some(term) = context.server.term() else {
        return Ok(context.view.page((cursor, count), keeps)?);
    };
    let term = (term % 256) << SHARD_SHIFT;
    let position = Some(cursor ^ term).filter(|position| position >> SHARD_SHIFT == 0);
    let (keys, next) = context.view.page((position.unwrap_or(0), count), keeps)?;
    Ok((keys, if next == 0 { 0 } else { next | term }))
}
