//! Commands for hashes.

mod arguments;
mod expiry;

use crate::commands::command::{Command, commands};
use crate::commands::elements::{self, Draws, add, begin_pair, length};
use crate::commands::long_double::LongDouble;
use crate::commands::options::{Clock, integer, is};
use crate::commands::{CommandError, Context, Done, strings};
use slotcask_collections::Hash;
use slotcask_resp::Arguments;

/// The group `hash`.
pub static COMMANDS: &[Command] = commands! { HASH:
    "hset" -4 PUT_FAST ONE/UPDATES hset["hset"], "Sets fields of a hash, and counts the new ones";
    "hget" 3 READ ONE hget, "Returns the value of a field";
    "hgetall" 2 READ_PART ONE all[true, true], "Returns all fields of a hash with their values";
    "hmget" -3 READ ONE hmget, "Returns the values of several fields";
    "hmset" -4 PUT_FAST ONE/UPDATES hset["hmset"], "Sets fields of a hash";
    "hsetnx" 4 PUT_FAST ONE/INSERTS hsetnx, "Sets a field if it does not exist";
    "hdel" -3 TAKE_FAST ONE/DELETES hdel, "Removes fields of a hash";
    "hincrby" 4 PUT_FAST ONE hincrby, "Increments the integer in a field";
    "hincrbyfloat" 4 PUT_FAST ONE hincrbyfloat, "Increments the floating-point number in a field";
    "hexists" 3 READ ONE/ASKS hexists, "Returns whether a field exists";
    "hlen" 2 READ ONE/ASKS length[Hash::len], "Returns the number of fields of a hash";
    "hstrlen" 3 READ ONE/ASKS hstrlen, "Returns the length of a field's value";
    "hkeys" 2 READ_PART ONE all[true, false], "Returns all fields of a hash";
    "hvals" 2 READ_PART ONE all[false, true], "Returns all values of a hash";
    "hrandfield" -2 READ_PART ONE hrandfield, "Returns random fields of a hash";
    "hscan" -3 READ_PART ONE hscan, "Returns a page of fields and values, and the next cursor",
        is_newer: |words| words.from(3).step_by(2).any(|word| is(word, "NOVALUES"));
    "hgetdel" -5 TAKE_FAST ONE/POPS hgetdel, "Returns the values of fields, and removes them",
        is_newer: |_| true;
    "hgetex" -5 TAKE_FAST ONE expiry::hgetex, "Returns the values of fields, and changes their expiry times",
        is_newer: |_| true;
    "hsetex" -6 PUT_FAST ONE/UPDATES expiry::hsetex, "Sets fields of a hash with their expiry time",
        is_newer: |_| true;
    "hexpire" -6 TAKE_FAST ONE/UPDATES expiry::set[Clock::Seconds, "hexpire"], "Sets the time to live of fields in seconds",
        is_newer: |_| true;
    "hpexpire" -6 TAKE_FAST ONE/UPDATES expiry::set[Clock::Millis, "hpexpire"], "Sets the time to live of fields in milliseconds",
        is_newer: |_| true;
    "hexpireat" -6 TAKE_FAST ONE/UPDATES expiry::set[Clock::UnixSeconds, "hexpireat"], "Sets the expiry time of fields in seconds since 1970",
        is_newer: |_| true;
    "hpexpireat" -6 TAKE_FAST ONE/UPDATES expiry::set[Clock::UnixMillis, "hpexpireat"], "Sets the expiry time of fields in milliseconds since 1970",
        is_newer: |_| true;
    "httl" -5 READ ONE expiry::show[Clock::Seconds], "Returns the time to live of fields in seconds",
        is_newer: |_| true;
    "hpttl" -5 READ ONE expiry::show[Clock::Millis], "Returns the time to live of fields in milliseconds",
        is_newer: |_| true;
    "hexpiretime" -5 READ ONE expiry::show[Clock::UnixSeconds], "Returns the expiry time of fields in seconds since 1970",
        is_newer: |_| true;
    "hpexpiretime" -5 READ ONE expiry::show[Clock::UnixMillis], "Returns the expiry time of fields in milliseconds since 1970",
        is_newer: |_| true;
    "hpersist" -5 TAKE_FAST ONE/UPDATES expiry::hpersist, "Removes the expiry time of fields",
        is_newer: |_| true;
};

/// Writes the changed hash of a command. The write also removes more expired fields than it can add, because the sweeper
/// loses its conflicts on a busy key.
#[inline]
fn save(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    mut hash: Hash,
    event: &'static str,
) -> Done {
    context.view.settle_hash(arguments.get(1), &mut hash, arguments.len())?;
    context.view.save(arguments.get(1), hash, event)
}

/// `HSET` and `HMSET key field value ...`.
fn hset(context: &mut Context<'_>, arguments: Arguments<'_>, name: &str) -> Done {
    let (key, pairs) = (arguments.get(1), strings::pairs(arguments, 2, name)?);
    let (mut hash, mut added) = (context.view.open_or_new::<Hash>(key)?, 0);
    hash.fetch(pairs.clone().map(|(field, _)| field), false);
    for (field, value) in pairs {
        added += u64::from(hash.put(field, value)?);
    }
    save(context, arguments, hash, "hset")?;
    if name == "hset" {
        context.replies.count(added)
    } else {
        context.replies.ok()
    }
    Ok(())
}

/// `HSETNX key field value`.
fn hsetnx(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, field) = (arguments.get(1), arguments.get(2));
    let mut hash = context.view.open_or_new::<Hash>(key)?;
    let is_free = !hash.contains(field)?;
    if is_free {
        hash.put(field, arguments.get(3))?;
        save(context, arguments, hash, "hset")?;
    }
    context.replies.integer(is_free.into());
    Ok(())
}

/// `HDEL key field ...`.
fn hdel(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut hash, mut removed) = (context.view.open_or_new::<Hash>(arguments.get(1))?, 0);
    hash.fetch(arguments.from(2), false);
    for field in arguments.from(2) {
        removed += u64::from(hash.remove(field)?);
    }
    if removed > 0 {
        save(context, arguments, hash, "hdel")?;
    }
    context.replies.count(removed);
    Ok(())
}

/// `HGETDEL key FIELDS count field ...`.
fn hgetdel(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut hash, mut has_changed) = (context.view.open_or_new::<Hash>(arguments.get(1))?, false);
    let fields = arguments::only_fields(arguments)?;
    hash.fetch(fields.clone(), true);
    context.replies.array(fields.len());
    for field in fields {
        write_value(context, &hash, field)?;
        has_changed |= hash.remove(field)?;
    }
    if has_changed { save(context, arguments, hash, "hdel") } else { Ok(()) }
}

/// `HINCRBY key field number`.
fn hincrby(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, field, number) = (arguments.get(1), arguments.get(2), integer(arguments.get(3))?);
    let mut hash = context.view.open_or_new::<Hash>(key)?;
    let old = hash.get(field, integer)?.unwrap_or(Ok(0));
    let old = old.map_err(|_| CommandError::text("ERR hash value is not an integer"))?;
    let new = old.checked_add(number).ok_or(CommandError::Overflow)?;
    hash.replace(field, new.to_string().as_bytes())?;
    save(context, arguments, hash, "hincrby")?;
    context.replies.integer(new);
    Ok(())
}

/// `HINCRBYFLOAT key field number`.
fn hincrbyfloat(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, field) = (arguments.get(1), arguments.get(2));
    let number = LongDouble::parse(arguments.get(3))
        .map_err(|()| CommandError::text("ERR value is not a valid float"))?
        .ok_or_else(|| CommandError::text("ERR value is NaN or Infinity"))?;
    let mut hash = context.view.open_or_new::<Hash>(key)?;
    let old = hash.get(field, LongDouble::parse)?.unwrap_or_else(|| LongDouble::parse(b"0"));
    let new = old
        .map_err(|()| CommandError::text("ERR hash value is not a float"))?
        .and_then(|old| old.add(&number))
        .ok_or_else(|| CommandError::text("ERR increment would produce NaN or Infinity"))?
        .to_string();
    hash.replace(field, new.as_bytes())?;
    save(context, arguments, hash, "hincrbyfloat")?;
    context.replies.bulk(new.as_bytes());
    Ok(())
}

fn write_value(context: &mut Context<'_>, hash: &Hash, field: &[u8]) -> Done {
    if !context.replies.is_too_long()
        && hash.get(field, |value| context.replies.bulk(value))?.is_none()
    {
        context.replies.null();
    }
    Ok(())
}

/// `HGET key field`.
fn hget(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let hash = context.read_or_empty(arguments.get(1))?;
    write_value(context, &hash, arguments.get(2))
}

/// `HMGET key field ...`.
fn hmget(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let hash = context.read_or_empty::<Hash>(arguments.get(1))?;
    hash.fetch(arguments.from(2), true);
    context.replies.array(arguments.len() - 2);
    for field in arguments.from(2) {
        write_value(context, &hash, field)?;
    }
    Ok(())
}

/// `HEXISTS key field`.
fn hexists(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let exists = context.read_or_empty::<Hash>(arguments.get(1))?.contains(arguments.get(2))?;
    context.replies.integer(exists.into());
    Ok(())
}

/// `HSTRLEN key field`.
fn hstrlen(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let len =
        context.read_or_empty::<Hash>(arguments.get(1))?.get(arguments.get(2), <[u8]>::len)?;
    context.replies.count(len.unwrap_or(0) as u64);
    Ok(())
}

/// `HGETALL`, `HKEYS` and `HVALS key`.
fn all(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    has_fields: bool,
    has_values: bool,
) -> Done {
    let hash = context.read_or_empty::<Hash>(arguments.get(1))?;
    context.expect_answers(hash.len())?;
    let replies = &mut *context.replies;
    if has_fields && has_values {
        replies.map(hash.len())
    } else {
        replies.array(hash.len())
    }
    Ok(hash.visit(has_values, |field, value| {
        (!has_fields || add(replies, field)) && (!has_values || add(replies, value))
    })?)
}

/// `HRANDFIELD key [count [WITHVALUES]]`.
fn hrandfield(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let draws = Draws::parse(arguments, Some("WITHVALUES"))?;
    let hash = context.read_or_empty::<Hash>(arguments.get(1))?;
    let Some(draws) = draws else {
        let field = (!hash.is_empty()).then(|| hash.random(|below| fastrand::usize(..below)));
        context.replies.bulk_or_null(field.transpose()?.as_deref());
        return Ok(());
    };
    elements::draw(&hash, (draws.begin(context, hash.len())?, draws.repeats), |field| {
        if !draws.has_pairs {
            return Ok(add(context.replies, field));
        }
        begin_pair(context.replies);
        context.replies.bulk(field);
        write_value(context, &hash, field).map(|()| !context.replies.is_too_long())
    })
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
fn hscan(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    elements::scan(context, arguments, Hash::len, |hash, wanted, page| {
        let mut add = |field: &[u8], value: &[u8]| page.add(field, || Some(value.to_vec()));
        let Some(wanted) = wanted else {
            hash.visit(true, |field, value| {
                add(field, value);
                true
            })?;
            return Ok(0);
        };
        Ok(hash.scan(wanted, add)?)
    })
}
