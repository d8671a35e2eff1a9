//! `OBJECT` and `MEMORY`: how a value is stored. The encodings are those that Redis would choose.

use crate::commands::options::{integer, is};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done};
use crate::types::value::Value;
use slotcask_resp::Arguments;

/// Longest value for which Redis reports the encoding `embstr`.
const EMBEDDED_MAX: usize = 44;

/// Number of references that Redis reports for small integers, which all keys share.
const SHARED: i64 = 2_147_483_647;

/// Redis shares the integers below this limit.
const SHARED_MAX: i64 = 10_000;

/// Memory for a key whose value is on disk.
const KEY_SIZE: usize = 16;

/// Subcommands of `OBJECT`.
pub const OBJECT: &[Subcommand] = subcommands! {
    "ENCODING" 3 "ENCODING <key>", "The encoding that Redis would choose for the value: int, embstr, raw or listpack.";
    "FREQ" 3 "FREQ <key>", "How often the key is used, if maxmemory-policy is an LFU policy.";
    "IDLETIME" 3 "IDLETIME <key>", "Always 0: the server does not record access times.";
    "REFCOUNT" 3 "REFCOUNT <key>", "Number of references to the value.";
};

/// `OBJECT ENCODING | FREQ | IDLETIME | REFCOUNT key`, `OBJECT HELP`.
pub fn object(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(word) = subcommands::find(context, "OBJECT", OBJECT, arguments)? else {
        return Ok(());
    };
    let measure = |stored: &[u8]| match Value::decode(stored) {
        Value::List(_) => (None, "listpack"),
        Value::Unreadable(_) => (None, "unknown"),
        Value::String(string) => match integer(string) {
            Ok(number) => (Some(number), "int"),
            Err(_) => (None, if string.len() <= EMBEDDED_MAX { "embstr" } else { "raw" }),
        },
    };
    let Some((number, encoding)) = context.view.stored_with(arguments.get(2), measure)? else {
        context.replies.null();
        return Ok(());
    };
    match word {
        "ENCODING" => context.replies.bulk(encoding.as_bytes()),
        "FREQ" => {
            let uses = context.server.keyspace.table().frequency(arguments.get(2));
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

/// Subcommands of `MEMORY`.
pub const MEMORY: &[Subcommand] = subcommands! {
    "USAGE" -3 "USAGE <key> [SAMPLES <count>]", "Size of the key and its value in bytes. The value may be on disk.";
};

/// `MEMORY USAGE key [SAMPLES count]`, `MEMORY HELP`.
pub fn memory(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if subcommands::find(context, "MEMORY", MEMORY, arguments)?.is_none() {
        return Ok(());
    }
    let key = arguments.get(2);
    match arguments.len() {
        3 => {}
        5 if is(arguments.get(3), "SAMPLES") => {
            if integer(arguments.get(4))? < 0 {
                return Err(CommandError::Syntax);
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    match context.view.stored_with(key, <[u8]>::len)? {
        Some(len) => context.replies.count((KEY_SIZE + key.len() + len) as u64),
        None => context.replies.null(),
    }
    Ok(())
}
