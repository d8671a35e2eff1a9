//! Commands that read or change the expiry times of fields.

use super::arguments::{Condition, Options, only_fields, scale, time, words};
use super::{save, write_value};
use crate::commands::options::Clock;
use crate::commands::{Context, Done};
use slotcask_collections::{Collection, Hash};
use slotcask_resp::Arguments;

// Answers for one field.
const NO_FIELD: i64 = -2;
const NO_TIME: i64 = -1;
const REFUSED: i64 = 0;
const CHANGED: i64 = 1;
const REMOVED: i64 = 2;

/// The keyspace event for fields that have got this time.
const fn event(expires_at_ms: Option<u64>, now_ms: u64) -> &'static str {
    match expires_at_ms {
        None => "hpersist",
        Some(at_ms) if at_ms <= now_ms => "hdel",
        Some(_) => "hexpire",
    }
}

/// `HEXPIRE`, `HPEXPIRE`, `HEXPIREAT` and `HPEXPIREAT key time [NX | XX | GT | LT] FIELDS count field ...`.
pub fn set(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    clock: Clock,
    name: &'static str,
) -> Done {
    let (mut hash, now_ms) =
        (context.view.open_or_new::<Hash>(arguments.get(1))?, context.view.now_ms()?);
    let at_ms = time(arguments.get(2), clock, (now_ms, &context.server.keyspace), name)?;
    let (condition, fields) = Condition::parse(arguments)?;
    let has_passed = context.view.has_passed(at_ms)?;
    let (fields, mut has_changed) = (words(arguments, fields), false);
    hash.set_time(now_ms)?;
    hash.fetch(fields.clone(), true);
    context.replies.array(fields.len());
    for field in fields {
        context.replies.integer(match hash.expiry(field)? {
            None => NO_FIELD,
            Some(old) if condition.is_some_and(|it| !it.allows(old, at_ms)) => REFUSED,
            Some(_) => {
                hash.set_expiry(field, Some(at_ms))?;
                has_changed = true;
                if has_passed { REMOVED } else { CHANGED }
            }
        });
    }
    if has_changed { save(context, arguments, hash, event(Some(at_ms), now_ms)) } else { Ok(()) }
}

/// `HPERSIST key FIELDS count field ...`.
pub fn hpersist(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut hash, mut has_changed) = (context.view.open_or_new::<Hash>(arguments.get(1))?, false);
    let fields = only_fields(arguments)?;
    context.replies.array(fields.len());
    for field in fields {
        context.replies.integer(match hash.expiry(field)? {
            None => NO_FIELD,
            Some(None) => NO_TIME,
            Some(Some(_)) => {
                hash.set_expiry(field, None)?;
                has_changed = true;
                CHANGED
            }
        });
    }
    if has_changed { save(context, arguments, hash, "hpersist") } else { Ok(()) }
}

/// `HTTL`, `HPTTL`, `HEXPIRETIME` and `HPEXPIRETIME key FIELDS count field ...`. Seconds are rounded up.
pub fn show(context: &mut Context<'_>, arguments: Arguments<'_>, clock: Clock) -> Done {
    let (hash, fields) =
        (context.read_or_empty::<Hash>(arguments.get(1))?, only_fields(arguments)?);
    let (base_ms, unit_ms) = scale(clock, (context.view.now_ms()?, &context.server.keyspace));
    context.replies.array(fields.len());
    for field in fields {
        match hash.expiry(field)? {
            None => context.replies.integer(NO_FIELD),
            Some(None) => context.replies.integer(NO_TIME),
            Some(Some(at_ms)) => {
                context.replies.count(at_ms.saturating_sub(base_ms).div_ceil(unit_ms))
            }
        }
    }
    Ok(())
}

/// `HGETEX key [EX | PX | EXAT | PXAT time | PERSIST] FIELDS count field ...`.
pub fn hgetex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut hash, now_ms) =
        (context.view.open_or_new::<Hash>(arguments.get(1))?, context.view.now_ms()?);
    let Options { fields, expires_at_ms, keeps_times, .. } =
        Options::parse(arguments, (now_ms, &context.server.keyspace), false)?;
    expires_at_ms.map(|at_ms| context.view.has_passed(at_ms)).transpose()?;
    let (fields, mut has_changed) = (words(arguments, fields), false);
    hash.set_time(now_ms)?;
    hash.fetch(fields.clone(), true);
    context.replies.array(fields.len());
    for field in fields {
        write_value(context, &hash, field)?;
        if !keeps_times && hash.expiry(field)?.is_some_and(|old| old.or(expires_at_ms).is_some()) {
            hash.set_expiry(field, expires_at_ms)?;
            has_changed = true;
        }
    }
    if has_changed { save(context, arguments, hash, event(expires_at_ms, now_ms)) } else { Ok(()) }
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX | PX | EXAT | PXAT time | KEEPTTL] FIELDS count field value ...`.
pub fn hsetex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, now_ms) = (arguments.get(1), context.view.now_ms()?);
    let options = Options::parse(arguments, (now_ms, &context.server.keyspace), true)?;
    options.expires_at_ms.map(|at_ms| context.view.has_passed(at_ms)).transpose()?;
    let all = words(arguments, options.fields);
    let (fields, values) = (all.clone().step_by(2), all.skip(1).step_by(2));
    let mut hash = context.view.open_or_new::<Hash>(key)?;
    hash.set_time(now_ms)?;
    hash.fetch(fields.clone(), false);
    let existed = !hash.is_empty();
    let mut may = options.key_exists.is_none_or(|wanted| wanted == existed);
    if let Some(wanted) = options.fields_exist {
        for field in fields.clone() {
            may = may && hash.contains(field)? == wanted;
        }
    }
    if !may {
        context.replies.integer(REFUSED);
        return Ok(());
    }
    for (field, value) in fields.zip(values) {
        match options.keeps_times {
            true => hash.replace(field, value)?,
            false => hash.put_until(field, value, options.expires_at_ms)?,
        };
    }
    let (is_gone, second) =
        (hash.is_empty(), options.expires_at_ms.map(|at| event(Some(at), now_ms)));
    // The write records `new` before the last event, and `del` after it.
    if !is_gone {
        save(context, arguments, hash, "hset")?;
        second.inspect(|event| context.view.notify(b'h', event, key));
    } else {
        if existed {
            context.view.notify(b'h', "hset", key);
        } else {
            // As in Redis, the key exists within the command, which ends a `WATCH`.
            let mut brief = context.view.new_collection::<Hash>();
            brief.put(b"", b"")?;
            save(context, arguments, brief, "hset")?;
        }
        save(context, arguments, hash, "hdel")?;
    }
    context.replies.integer(CHANGED);
    Ok(())
}
