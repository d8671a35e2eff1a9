//! Commands for HyperLogLogs, which are strings.

use crate::commands::command::{Categories, Command, commands};
use crate::commands::elements::expect_work;
use crate::commands::options::{is, text};
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use slotcask_collections::hyperloglog::{HyperLogLog, Invalid, Run, Union};
use slotcask_resp::Arguments;

/// The group `hyperloglog`.
pub static COMMANDS: &[Command] = commands! { HYPERLOGLOG:
    "pfadd" -2 PUT_FAST ONE/INSERTS pfadd, "Adds elements to a HyperLogLog";
    "pfcount" -2 READ_PART ALL/PFCOUNT pfcount, "Estimates the number of distinct elements in HyperLogLogs";
    "pfmerge" -2 PUT ALL/PFMERGE pfmerge, "Adds the elements of other HyperLogLogs to one";
    "pfdebug" 3 PUT THIRD/PFDEBUG pfdebug, "Shows or changes the encoding of a HyperLogLog",
        categories: Categories::HYPERLOGLOG.union(Categories::ADMIN).union(Categories::DANGEROUS);
};

/// Bytes of a string that are read. Each valid HyperLogLog is shorter.
const READ_MAX: usize = 64 << 10;

/// Reading all registers of one key takes about as long as handling this many elements.
const WORK_PER_KEY: usize = 500;

fn open(context: &mut Context<'_>, key: &[u8]) -> Result<Option<HyperLogLog>, CommandError> {
    let Some(string) = context.view.text(key)? else { return Ok(None) };
    HyperLogLog::decode(string.read(0..READ_MAX)?.into_owned()).map(Some).map_err(|invalid| {
        CommandError::text(match invalid {
            Invalid::Header => "WRONGTYPE Key is not a valid HyperLogLog string value.",
            Invalid::Runs => "INVALIDOBJ Corrupted HLL object detected",
        })
    })
}

fn save(context: &mut Context<'_>, key: &[u8], counter: &HyperLogLog) -> Done {
    context.view.notify(b'$', "pfadd", key);
    context.view.replace(key, counter.as_bytes())
}

fn sparse_size_max(context: &Context<'_>) -> usize {
    context.server.clients.encodings.limit("hll-sparse-max-bytes")
}

/// `PFADD key [element ...]`.
fn pfadd(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    expect_work(arguments.len())?;
    let (found, size_max) = (open(context, arguments.get(1))?, sparse_size_max(context));
    let (mut has_changed, mut counter) = (found.is_none(), found.unwrap_or_default());
    for element in arguments.from(2) {
        has_changed |= counter.add(element, size_max);
    }
    context.replies.count(has_changed.into());
    if has_changed { save(context, arguments.get(1), &counter) } else { Ok(()) }
}

/// The union of all keys among the arguments.
fn union(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<Union, CommandError> {
    expect_work(arguments.len() * WORK_PER_KEY)?;
    let mut union = Union::default();
    for key in arguments.from(1) {
        let found = open(context, key)?;
        context.tally.read(found.is_some());
        found.inspect(|counter| union.add(counter));
    }
    Ok(union)
}

/// `PFCOUNT key ...`. Unlike Redis, it does not cache the count in the string: that would make a read wait for the disk.
fn pfcount(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let count = if arguments.len() == 2 {
        let found = open(context, arguments.get(1))?;
        context.tally.read(found.is_some());
        found.map_or(0, |counter| counter.count())
    } else {
        union(context, arguments)?.count()
    };
    context.replies.count(count);
    Ok(())
}

/// `PFMERGE key [source ...]`.
fn pfmerge(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let union = union(context, arguments)?;
    let mut counter = open(context, arguments.get(1))?.unwrap_or_default();
    counter.merge(&union, sparse_size_max(context));
    context.replies.ok();
    save(context, arguments.get(1), &counter)
}

/// `PFDEBUG GETREG | DECODE | ENCODING | TODENSE key`.
fn pfdebug(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (word, key) = (arguments.get(1), arguments.get(2));
    let missing = || refusal("The specified key does not exist");
    let mut counter = open(context, key)?.ok_or_else(missing)?;
    let has_changed = (is(word, "GETREG") || is(word, "TODENSE")) && counter.make_dense();
    let replies = &mut *context.replies;
    if is(word, "GETREG") {
        let registers = counter.registers();
        replies.array(registers.len());
        registers.into_iter().for_each(|value| replies.count(value.into()));
    } else if is(word, "TODENSE") {
        replies.count(has_changed.into());
    } else if is(word, "ENCODING") {
        replies.simple(if counter.is_dense() { "dense" } else { "sparse" });
    } else if !is(word, "DECODE") {
        return refuse(&format!("Unknown PFDEBUG subcommand '{}'", text(word)));
    } else if counter.is_dense() {
        return refuse("HLL encoding is not sparse");
    } else {
        let describe = |(Run { value, len }, size)| match (value, size) {
            (0, 1) => format!("z:{len}"),
            (0, _) => format!("Z:{len}"),
            _ => format!("v:{value},{len}"),
        };
        replies.bulk(counter.runs().map(describe).collect::<Vec<_>>().join(" ").as_bytes());
    }
    if has_changed { context.view.replace(key, counter.as_bytes()) } else { Ok(()) }
}
