//! `DUMP`, `RESTORE` and `SLOTCASK.EXTEND`: single values in the format of Redis's dumps.

use crate::commands::elements::expect_work;
use crate::commands::options::{Clock, integer, is};
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use crate::keyspace::Until;
use crate::keyspace::dates::Lead;
use crate::types::collections::Type;
use crate::types::items::{Added, Any, Restorable};
use slotcask_collections::{Hash, List, Set, SortedSet, Stream, UNSPLIT_MAX};
use slotcask_rdb::{Cause, Item, Kind, Payload, PayloadWriter, Version};
use slotcask_resp::Arguments;

/// An answer of this size is refused whatever `--answer-max` is, so that no node of a stream exceeds its limit.
const PAYLOAD_MAX: usize = 2 << 30;

impl From<slotcask_rdb::Error> for CommandError {
    /// Damage gets the errors of Redis. Other causes are named.
    fn from(error: slotcask_rdb::Error) -> Self {
        match error.cause {
            Cause::Truncated | Cause::Damaged(_) | Cause::Trailing => bad_format(),
            cause => Self::Text(format!("ERR Bad data format: {cause}")),
        }
    }
}

fn bad_format() -> CommandError {
    refusal("Bad data format")
}

/// `DUMP key`.
pub fn dump(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let stored = context.view.stored(arguments.get(1))?;
    context.tally.read(stored.is_some());
    let Some(stored) = stored else {
        context.replies.null();
        return Ok(());
    };
    let (value, max) =
        (Any::open(&context.view, &stored)?, context.server.settings.answer_max.min(PAYLOAD_MAX));
    let (kind, len) = value.shape();
    expect_work(len)?;
    // Redis 7.0 reads version 10, which lacks only a time of consumers.
    let version = match &value {
        Any::Stream(stream) if stream.group_count() > 0 => Version::V11,
        Any::LongString(string) if string.len() > max => {
            return Err(CommandError::AnswerTooLong { max });
        }
        _ => Version::V10,
    };
    let (mut writer, lead) = (PayloadWriter::new(kind, version), context.server.keyspace.lead());
    value.visit(|item, expires_at_ms| {
        lead.convert(Lead::to_date, (item, expires_at_ms), |item, at| writer.push_timed(item, at));
        writer.size() <= max
    })?;
    if writer.size() > max {
        return Err(CommandError::AnswerTooLong { max });
    }
    context.replies.bulk(&writer.finish());
    Ok(())
}

/// `RESTORE key ttl value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`. The last two are checked, and have no
/// effect.
pub fn restore(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut replaces, mut is_absolute, mut has_access) = (false, false, false);
    let mut words = arguments.from(4);
    while let Some(word) = words.next() {
        let (is_idle, is_frequency) = (is(word, "IDLETIME"), is(word, "FREQ"));
        match word {
            _ if is(word, "REPLACE") => replaces = true,
            _ if is(word, "ABSTTL") => is_absolute = true,
            _ if (is_idle || is_frequency) && !has_access => {
                let number = integer(words.next().ok_or(CommandError::Syntax)?)?;
                if is_idle && number < 0 {
                    return refuse("Invalid IDLETIME value, must be >= 0");
                }
                if is_frequency && !(0..=255).contains(&number) {
                    return refuse("Invalid FREQ value, must be >= 0 and <= 255");
                }
                has_access = true;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    let key = arguments.get(1);
    if !replaces && context.view.exists(key)? {
        return Err(CommandError::text("BUSYKEY Target key name already exists."));
    }
    let until = match integer(arguments.get(2))? {
        ..0 => return refuse("Invalid TTL value, must be >= 0"),
        0 => Until::Forever,
        ttl if is_absolute => {
            context.server.keyspace.dated(Clock::UnixMillis.deadline(ttl, "restore")?)
        }
        ttl => Clock::Millis.deadline(ttl, "restore")?,
    };
    let payload = payload(arguments.get(3))?;
    if matches!(until, Until::At(at) if context.view.has_passed(at)?) {
        items(context, payload, |_, _| Ok(()))?;
        context.view.discard(key)?;
    } else {
        write(context, key, payload, Some(until))?;
        context.view.notify(b'g', "restore", key);
    }
    context.replies.ok();
    Ok(())
}

/// `SLOTCASK.EXTEND key payload`. Adds the items to an existing key; a string is appended. With an empty payload, answers
/// with the maximum bytes of a collection, or -1; for the key `limits`, with all that an import must know beforehand.
pub fn extend(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    if arguments.get(2).is_empty() {
        if !context.server.is_writable {
            // A copy refuses this with the error of any write.
            context.server.keyspace.store().accepted(0).map(drop)?;
        }
        let unsplit_max = if context.view.would_split() { -1 } else { UNSPLIT_MAX as i64 };
        if is(key, "LIMITS") {
            limits(context, unsplit_max)?;
        } else {
            context.replies.integer(unsplit_max);
        }
        return Ok(());
    }
    write(context, key, payload(arguments.get(2))?, None)?;
    context.view.notify(b'g', "restore", key);
    context.replies.ok();
    Ok(())
}

/// Answers with the maximum bytes of a collection, a transaction, a command, a key and a value. Then come the reasons why
/// new types and expiring fields are refused, or null; and the time before which future dates are refused, or 0.
fn limits(context: &mut Context<'_>, unsplit_max: i64) -> Done {
    let (keyspace, request) = (&context.server.keyspace, context.server.settings.request.size);
    let table = keyspace.table().info();
    let no_field_expiry = match keyspace.may_expire_fields() {
        Err(reason @ CommandError::NotUpgraded(_)) => Some(reason),
        other => other.map(|()| None)?,
    };
    let early_dates = keyspace.early_dates(context.view.now_ms()?);
    context.replies.array(8);
    context.replies.integer(unsplit_max);
    for size in [keyspace.transaction_max(), request, table.key_len, table.value_len] {
        context.replies.integer(i64::try_from(size).unwrap_or(i64::MAX));
    }
    let no_types = keyspace.may_extend().err().filter(|_| unsplit_max >= 0);
    for reason in [no_types, no_field_expiry] {
        match reason {
            Some(it) => context.replies.bulk(it.to_string().trim_start_matches("ERR ").as_bytes()),
            None => context.replies.null(),
        }
    }
    context.replies.count(early_dates.map_or(0, |dates| dates.end));
    Ok(())
}

fn payload(bytes: &[u8]) -> Result<Payload<'_>, CommandError> {
    const WRONG: &str = "ERR DUMP payload version or checksum are wrong";
    expect_work(bytes.len() / 16)?;
    Payload::new(bytes).map_err(|error| match error.cause {
        Cause::Truncated | Cause::Checksum { .. } => CommandError::text(WRONG),
        Cause::Version(_) => CommandError::Text(format!("{WRONG}: {}", error.cause)),
        _ => error.into(),
    })
}

/// Passes the items to `each`. Together they may be as large as a command, however well they are compressed.
fn items(
    context: &Context<'_>,
    payload: Payload<'_>,
    mut each: impl FnMut(Item<'_>, Option<u64>) -> Done,
) -> Done {
    let (max, mut size, mut len) = (context.server.settings.request.size, 0, 0);
    payload.timed_items(max, |item, expires_at_ms| {
        (size, len) = (size + item.size().max(1), len + 1);
        if size > max {
            return refuse(&format!(
                "the value exceeds {max} bytes (--request-max): copy it with `slotcask redis import`"
            ));
        }
        expect_work(len + size / 64)?;
        each(item, expires_at_ms)
    })
}

/// With `until`, replaces the key by a new value. Without, adds to its value.
fn write(
    context: &mut Context<'_>,
    key: &[u8],
    payload: Payload<'_>,
    until: Option<Until>,
) -> Done {
    let missing = || refusal("no such key");
    let stored =
        until.is_none().then(|| context.view.stored(key)?.ok_or_else(missing)).transpose()?;
    let stored = stored.as_deref();
    match payload.kind() {
        Kind::List => write_collection::<List>(context, (key, stored), payload, until),
        Kind::Set => write_collection::<Set>(context, (key, stored), payload, until),
        Kind::SortedSet => write_collection::<SortedSet>(context, (key, stored), payload, until),
        Kind::Hash => write_collection::<Hash>(context, (key, stored), payload, until),
        Kind::Stream => write_collection::<Stream>(context, (key, stored), payload, until),
        Kind::String => {
            let mut string = Vec::new();
            items(context, payload, |item, _| {
                let Item::String(bytes) = item else { return Err(bad_format()) };
                string.extend_from_slice(bytes);
                Ok(())
            })?;
            if let Some(until) = until {
                return context.view.put_any(key, &string, until);
            }
            let mut text = context.view.text(key)?.ok_or_else(missing)?;
            text.write(&context.view, text.len(), &string)?;
            context.view.save_text(key, text, "append")
        }
    }
}

fn write_collection<C: Type + Restorable>(
    context: &mut Context<'_>,
    (key, stored): (&[u8], Option<&[u8]>),
    payload: Payload<'_>,
    until: Option<Until>,
) -> Done {
    let mut collection: C = match stored {
        Some(stored) => context.view.open_stored(stored)?,
        None => context.view.new_collection(),
    };
    let (keyspace, now_ms) = (&context.server.keyspace, context.view.now_ms()?);
    let (mut has_items, lead) = (false, keyspace.lead());
    collection.set_time(now_ms)?;
    items(context, payload, |item, date_ms| {
        has_items = true;
        let added = lead.convert(Lead::to_time, (item, date_ms), |item, expires_at_ms| {
            expires_at_ms.map(|at_ms| keyspace.has_passed(at_ms, now_ms)).transpose()?;
            collection.add_timed(item, expires_at_ms)
        });
        match added? {
            Added::New => Ok(()),
            Added::Repeated if stored.is_some() => Ok(()),
            Added::Repeated | Added::Invalid => Err(bad_format()),
        }
    })?;
    if let Some(hash) = collection.as_hash() {
        context.view.settle_hash(key, hash, 0)?;
    }
    match until {
        _ if collection.is_gone() && !has_items => Err(bad_format()),
        Some(until) => context.view.store(key, collection, (until, "")),
        None => {
            context.view.wake(key)?;
            context.view.save(key, collection, "")
        }
    }
}
