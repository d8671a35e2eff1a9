//! `OBJECT` and `MEMORY`: how a value is stored. The encodings are those that Redis would choose.

use crate::commands::elements::expect_work;
use crate::commands::options::{integer, is};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done, info};
use crate::keyspace::view::View;
use crate::types::value::Value;
use slotcask_collections::{Hash, Kind, Set, SortedSet, Summary};
use slotcask_resp::Arguments;

/// Longest value for which Redis reports the encoding `embstr`.
const EMBEDDED_MAX: usize = 44;

/// Number of references that Redis reports for small integers, which all keys share.
const SHARED: i64 = 2_147_483_647;

/// Redis shares the integers below this limit.
const SHARED_MAX: i64 = 10_000;

/// Redis packs a collection with up to this many elements, of up to this length.
const PACKED_MAX: usize = 128;
const PACKED_LEN_MAX: usize = 64;

/// As [`PACKED_MAX`], for a hash.
const PACKED_FIELDS_MAX: usize = 512;

/// `MEMORY USAGE` estimates the size of a value with more parts, unless `SAMPLES` is 0 or higher than this.
const LOOKS_MAX: usize = 64 << 10;

/// Memory for a key whose value is on disk.
const KEY_SIZE: usize = 16;

/// Subcommands of `OBJECT`.
pub const OBJECT: &[Subcommand] = subcommands! {
    "ENCODING" 3 "ENCODING <key>", "The encoding that Redis would choose for such a value.";
    "FREQ" 3 "FREQ <key>", "How often the key is used, if maxmemory-policy is an LFU policy.";
    "IDLETIME" 3 "IDLETIME <key>", "Always 0: the server does not record access times.";
    "REFCOUNT" 3 "REFCOUNT <key>", "Number of references to the value.";
};

/// `OBJECT ENCODING | FREQ | IDLETIME | REFCOUNT key`, `OBJECT HELP`.
pub fn object(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(word) = subcommands::find(context.replies, "OBJECT", OBJECT, arguments)? else {
        return Ok(());
    };
    // All strings that are not embedded have the same answers.
    let stored = match context.view.long_value(arguments.get(2))? {
        Some(long) if long.len() > EMBEDDED_MAX => Some(vec![0; EMBEDDED_MAX + 1]),
        _ => context.view.stored(arguments.get(2))?,
    };
    let Some(stored) = stored else {
        context.replies.null();
        return Ok(());
    };
    let (number, encoding) = match Value::decode(&stored) {
        Value::List(_) => (None, "listpack"),
        Value::Head(kind, _) => (None, encoding_of(&context.view, kind, &stored)?),
        Value::Unreadable(_) => (None, "unknown"),
        Value::String(string) => match integer(string) {
            Ok(number) => (Some(number), "int"),
            Err(_) => (None, if string.len() <= EMBEDDED_MAX { "embstr" } else { "raw" }),
        },
    };
    match word {
        "ENCODING" => context.replies.bulk(encoding.as_bytes()),
        "FREQ" => {
            let uses = context
                .server
                .keyspace
                .existing(context.view.slot()?)?
                .cask
                .frequency(arguments.get(2));
            let uses = uses.ok_or_else(|| CommandError::text(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
            ))?;
            context.replies.integer(uses.into());
        }
        "REFCOUNT" => {
            let is_shared = number.is_some_and(|number| (0..SHARED_MAX).contains(&number));
            context.replies.integer(if is_shared { SHARED } else { 1 });
        }
        _ => context.replies.integer(0),
    }
    Ok(())
}

/// The encoding that Redis chooses by default for a collection with these elements.
fn encoding_of(view: &View<'_>, kind: Kind, stored: &[u8]) -> Result<&'static str, CommandError> {
    let (mut is_packed, mut has_numbers) = (true, true);
    let mut add = |element: &[u8], value: &[u8]| {
        is_packed &= element.len().max(value.len()) <= PACKED_LEN_MAX;
        has_numbers &= integer(element).is_ok();
        is_packed
    };
    let (len, large) = match kind {
        Kind::Hash => {
            let hash: Hash = view.open_stored(stored)?;
            (hash.len() <= PACKED_FIELDS_MAX).then(|| hash.visit(true, add)).transpose()?;
            if hash.has_times() && is_packed && hash.len() <= PACKED_FIELDS_MAX {
                return Ok("listpackex");
            }
            (hash.len(), "hashtable")
        }
        Kind::Set => {
            let set: Set = view.open_stored(stored)?;
            if set.is_ordered() && set.visit(false, add).map(|()| has_numbers)? {
                return Ok("intset");
            }
            (set.len(), "hashtable")
        }
        Kind::SortedSet => {
            let set: SortedSet = view.open_stored(stored)?;
            set.visit(0..PACKED_MAX, false, |member, _| add(member, &[]))?;
            (set.len(), "skiplist")
        }
        Kind::List => return Ok("quicklist"),
        Kind::LongString => return Ok("raw"),
        Kind::Stream => return Ok("stream"),
    };
    let max = if kind == Kind::Hash { PACKED_FIELDS_MAX } else { PACKED_MAX };
    Ok(if is_packed && len <= max { "listpack" } else { large })
}

/// Subcommands of `MEMORY`.
pub const MEMORY: &[Subcommand] = subcommands! {
    "STATS" 2 "STATS", "The memory of the server, and the number and size of its keys.";
    "USAGE" -3 "USAGE <key> [SAMPLES <count>]", "Size of the key and its value in bytes. The value may be on disk.";
};

/// `MEMORY USAGE key [SAMPLES count]`, `MEMORY STATS`, `MEMORY HELP`.
pub fn memory(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    match subcommands::find(context.replies, "MEMORY", MEMORY, arguments)? {
        Some("STATS") => return info::memory_stats(context),
        Some(_) => {}
        None => return Ok(()),
    }
    let key = arguments.get(2);
    let looks_max = match arguments.len() {
        3 => LOOKS_MAX,
        5 if is(arguments.get(3), "SAMPLES") => match integer(arguments.get(4))? {
            ..0 => return Err(CommandError::Syntax),
            0 => usize::MAX,
            samples => LOOKS_MAX.max(samples as usize),
        },
        _ => return Err(CommandError::Syntax),
    };
    if let Some(long) = context.view.long_value(key)? {
        context.replies.count((KEY_SIZE + key.len() + long.len()) as u64);
        return Ok(());
    }
    let len = context.view.stored(key)?.map(|stored| match Value::decode(&stored) {
        Value::Head(Kind::LongString, _) => context.view.text_of(stored).map(|text| text.len()),
        Value::Head(_, head) => {
            let summary = Summary::of(head)?;
            expect_work(summary.extent.nodes as usize + summary.extent.buckets as usize)?;
            Ok(stored.len() + context.view.size_of_parts(summary, looks_max)?)
        }
        _ => Ok(stored.len()),
    });
    match len.transpose()? {
        Some(len) => context.replies.count((KEY_SIZE + key.len() + len) as u64),
        None => context.replies.null(),
    }
    Ok(())
}
