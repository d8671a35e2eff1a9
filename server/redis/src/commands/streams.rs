//! Commands for streams. This file has those that add, list and remove entries.

mod claiming;
mod deleting;
mod groups;
mod ids;
mod info;
mod reading;
mod releasing;

use crate::commands::command::{Command, commands};
use crate::commands::elements::{expect_work, length};
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, refuse};
use ids::{NewId, interval, strict};
use slotcask_collections::Stream;
use slotcask_collections::stream::{BlockLimits, Id, Keep, References, Words};
use slotcask_resp::{Arguments, Replies};
use std::ops::Range;

/// The group `stream`.
pub static COMMANDS: &[Command] = commands! { STREAM:
    "xadd" -5 PUT_FAST ONE/UPDATES xadd, "Adds an entry to a stream",
        is_newer: |words| has_references(words, true);
    "xlen" 2 READ ONE/ASKS length[Stream::len], "Returns the number of entries of a stream";
    "xrange" -4 READ_PART ONE xrange[false], "Returns the entries within ids";
    "xrevrange" -4 READ_PART ONE xrange[true], "Returns the entries within ids, from the newest";
    "xdel" -3 TAKE_FAST ONE/DELETES xdel, "Deletes entries of a stream";
    "xdelex" -5 TAKE_FAST ONE/DELETES deleting::delete[false], "Deletes entries, and considers the groups that need them",
        is_newer: |_| true;
    "xackdel" -6 TAKE_FAST ONE/XACKDEL deleting::delete[true], "Acknowledges pending entries of a group, and deletes them",
        is_newer: |_| true;
    "xtrim" -4 TAKE ONE/DELETES xtrim, "Removes the oldest entries of a stream",
        is_newer: |words| has_references(words, false);
    "xsetid" -3 PUT_FAST ONE/UPDATES xsetid, "Sets the last id and the counters of a stream";
    "xread" -4 READ_BLOCKS NONE reading::xread[false], "Returns the entries after an id, or waits for them",
        more_keys: Some(reading::keys), is_newer: |words| words.from(3).any(|word| word == b"+");
    "xreadgroup" -7 BLOCKS_MOVABLE NONE/READS reading::xread[true], "Delivers entries to a consumer of a group, or waits for them",
        more_keys: Some(reading::keys);
    "xgroup" -2 TAKE THIRD/XGROUP groups::xgroup, "Manages consumer groups and their consumers",
        subcommands: groups::SUBCOMMANDS;
    "xack" -4 TAKE_FAST ONE/UPDATES groups::xack, "Acknowledges pending entries of a group";
    "xpending" -3 READ_PART ONE groups::xpending, "Returns the pending entries of a group";
    "xclaim" -6 TAKE_FAST ONE/UPDATES claiming::xclaim, "Gives pending entries to another consumer";
    "xnack" -7 TAKE_FAST ONE/UPDATES releasing::xnack, "Releases pending entries, so that any consumer can claim them",
        is_newer: |_| true;
    "xautoclaim" -6 TAKE_FAST ONE/DELETES claiming::xautoclaim, "Finds idle pending entries, and gives them to another consumer";
    "xinfo" -2 READ_PART THIRD info::xinfo, "Describes a stream, its groups or their consumers",
        subcommands: info::SUBCOMMANDS;
};

fn write_id(replies: &mut Replies, id: Id) {
    replies.bulk(id.to_string().as_bytes());
}

/// Writes an entry. Returns whether the answer may still grow.
fn write_entry(replies: &mut Replies, id: Id, words: Words<'_>) -> bool {
    replies.array(2);
    write_id(replies, id);
    replies.array(words.count());
    words.for_each(|word| replies.bulk(word));
    !replies.is_too_long()
}

/// Writes the entries at these positions as an array.
fn write_entries(
    context: &mut Context<'_>,
    stream: &Stream,
    positions: Range<usize>,
    is_reversed: bool,
) -> Done {
    context.expect_answers(positions.len())?;
    context.replies.array(positions.len());
    Ok(stream.visit(positions, is_reversed, |id, words| write_entry(context.replies, id, words))?)
}

/// The first `count` of some positions.
fn first(positions: Range<usize>, count: usize) -> Range<usize> {
    positions.start..positions.start + count.min(positions.len())
}

/// The options of `XADD` and `XTRIM`.
#[derive(Debug, Default)]
struct Options {
    keep: Option<Keep>,
    is_approximate: bool,
    limit: Option<usize>,
    references: Option<References>,
    /// `NOMKSTREAM`.
    needs_stream: bool,
    /// The id of `XADD`, and the position of its first field.
    entry: Option<(NewId, usize)>,
}

impl Options {
    fn parse(arguments: Arguments<'_>, adds: bool) -> Result<Self, CommandError> {
        let (mut options, mut at) = (Self::default(), 2);
        while at < arguments.len() && options.entry.is_none() {
            let (word, left) = (arguments.get(at), arguments.len() - at - 1);
            if left > 0 && (is(word, "MAXLEN") || is(word, "MINID")) {
                if options.keep.is_some() {
                    return refuse(
                        "syntax error, MAXLEN and MINID options at the same time are not compatible",
                    );
                }
                let sign =
                    Some(arguments.get(at + 1)).filter(|it| left > 1 && matches!(*it, b"~" | b"="));
                options.is_approximate = sign == Some(b"~");
                at += 1 + usize::from(sign.is_some());
                options.keep = Some(match is(word, "MINID") {
                    true => Keep::From(strict(arguments.get(at))?),
                    false => Keep::Newest(not_negative(arguments.get(at), "MAXLEN")?),
                });
            } else if left > 0 && is(word, "LIMIT") {
                at += 1;
                options.limit = Some(not_negative(arguments.get(at), "LIMIT")?);
            } else if options.references.is_none()
                && let Some(references) = deleting::references(word)
            {
                options.references = Some(references);
            } else if !adds {
                return Err(CommandError::Syntax);
            } else if is(word, "NOMKSTREAM") {
                options.needs_stream = true;
            } else {
                options.entry = Some((NewId::parse(word)?, at + 1));
            }
            at += 1;
        }
        match (options.keep, options.limit) {
            (None, Some(1..)) => {
                refuse("syntax error, LIMIT cannot be used without specifying a trimming strategy")
            }
            (None, _) if !adds => {
                refuse("syntax error, XTRIM must be called with a trimming strategy")
            }
            (_, Some(_)) if !options.is_approximate => {
                refuse("syntax error, LIMIT cannot be used without the special ~ option")
            }
            _ => Ok(options),
        }
    }

    /// Trims a stream, and returns the number of removed entries.
    fn trim(&self, stream: &mut Stream, blocks: BlockLimits) -> Result<usize, CommandError> {
        let Some(keep) = self.keep else { return Ok(0) };
        let count_max = match (self.limit, blocks.entries) {
            _ if !self.is_approximate => usize::MAX,
            (Some(0), _) => usize::MAX,
            (Some(limit), _) => limit,
            (None, 0) => 10_000,
            (None, entries) => 100 * entries.min(10_000),
        };
        Ok(match self.references.unwrap_or_default() {
            References::Keep if self.is_approximate => stream.trim_blocks(keep, count_max)?,
            References::Keep => stream.trim(keep)?,
            references => {
                expect_work(stream.trim_work(keep, references)?.min(count_max))?;
                stream.trim_with(keep, references, count_max)?
            }
        })
    }
}

/// Returns whether a valid `XADD` or `XTRIM` has `KEEPREF`, `DELREF` or `ACKED`.
fn has_references(arguments: Arguments<'_>, adds: bool) -> bool {
    Options::parse(arguments, adds).is_ok_and(|options| options.references.is_some())
}

fn not_negative(word: &[u8], option: &str) -> Result<usize, CommandError> {
    usize::try_from(integer(word)?)
        .or_else(|_| refuse(&format!("The {option} argument must be >= 0.")))
}

fn block_limits(context: &Context<'_>) -> BlockLimits {
    let limit = |name| context.server.clients.encodings.limit(name);
    BlockLimits { entries: limit("stream-node-max-entries"), size: limit("stream-node-max-bytes") }
}

/// `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] id field value ...`.
fn xadd(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, options) = (arguments.get(1), Options::parse(arguments, true)?);
    let has_pairs = |at: usize| at < arguments.len() && (arguments.len() - at).is_multiple_of(2);
    let Some((new_id, fields)) = options.entry.filter(|(_, fields)| has_pairs(*fields)) else {
        return Err(CommandError::ArgumentCount { command: "xadd".to_owned() });
    };
    if new_id == NewId::Whole(Id::MIN) {
        return refuse("The ID specified in XADD must be greater than 0-0");
    }
    let mut stream = match context.view.open::<Stream>(key)? {
        Some(stream) => stream,
        None if options.needs_stream => {
            context.replies.null();
            return Ok(());
        }
        None => context.view.new_collection(),
    };
    let Some(next_id) = stream.progress().last_id.next() else {
        return refuse("The stream has exhausted the last possible ID, unable to add more items");
    };
    let id = match new_id {
        NewId::Automatic => {
            let ms = context.server.keyspace.lead().to_date(context.view.now_ms()?);
            next_id.max(Id { ms, sequence: 0 })
        }
        NewId::Within(ms) if ms == next_id.ms => next_id,
        NewId::Within(ms) => Id { ms, sequence: 0 },
        NewId::Whole(id) => id,
    };
    let blocks = block_limits(context);
    if !stream.append(id, arguments.from(fields), blocks)? {
        return refuse(
            "The ID specified in XADD is equal or smaller than the target stream top item",
        );
    }
    let has_trimmed = options.trim(&mut stream, blocks)? > 0;
    write_id(context.replies, id);
    context.view.save(key, stream, "xadd")?;
    if has_trimmed {
        context.view.notify(b't', "xtrim", key);
    }
    context.view.wake(key)
}

/// `XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`.
fn xtrim(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, options) = (arguments.get(1), Options::parse(arguments, false)?);
    let mut stream = context.view.open_or_new::<Stream>(key)?;
    let removed = options.trim(&mut stream, block_limits(context))?;
    context.replies.count(removed as u64);
    if removed > 0 { context.view.save(key, stream, "xtrim") } else { Ok(()) }
}

/// `XRANGE key start end [COUNT count]` and `XREVRANGE key end start [COUNT count]`.
fn xrange(context: &mut Context<'_>, arguments: Arguments<'_>, is_reversed: bool) -> Done {
    let (start, end) = if is_reversed { (3, 2) } else { (2, 3) };
    let ids = interval(arguments.get(start), arguments.get(end))?;
    let (mut words, mut count) = (arguments.from(4), usize::MAX);
    while let Some(word) = words.next() {
        let number = words.next().filter(|_| is(word, "COUNT")).ok_or(CommandError::Syntax)?;
        count = integer(number)?.max(0) as usize;
    }
    match context.read::<Stream>(arguments.get(1))? {
        None => context.replies.array(0),
        Some(_) if count == 0 => context.replies.null_array(),
        Some(stream) => {
            let all = stream.positions(ids)?;
            let last = all.end - count.min(all.len())..all.end;
            let positions = if is_reversed { last } else { first(all, count) };
            write_entries(context, &stream, positions, is_reversed)?;
        }
    }
    Ok(())
}

/// `XDEL key id ...`.
fn xdel(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(mut stream) = context.view.open::<Stream>(arguments.get(1))? else {
        context.replies.count(0);
        return Ok(());
    };
    let mut deleted = 0;
    for word in arguments.from(2) {
        deleted += u64::from(stream.delete(strict(word)?)?);
    }
    context.replies.count(deleted);
    if deleted > 0 { context.view.save(arguments.get(1), stream, "xdel") } else { Ok(()) }
}

/// `XSETID key id [ENTRIESADDED count] [MAXDELETEDID id]`.
fn xsetid(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    const SMALLER: &str = "The ID specified in XSETID is smaller than";
    let (key, last_id) = (arguments.get(1), strict(arguments.get(2))?);
    let (mut words, mut added, mut deleted_id) = (arguments.from(3), None, Id::MIN);
    while let Some(word) = words.next() {
        match words.next() {
            Some(count) if is(word, "ENTRIESADDED") => {
                let count = u64::try_from(integer(count)?);
                added = Some(count.or_else(|_| refuse("entries_added must be positive"))?);
            }
            Some(id) if is(word, "MAXDELETEDID") => deleted_id = strict(id)?,
            _ => return Err(CommandError::Syntax),
        }
        if last_id < deleted_id {
            return refuse(&format!("{SMALLER} the provided max_deleted_entry_id"));
        }
    }
    let Some(mut stream) = context.view.open::<Stream>(key)? else { return refuse("no such key") };
    let mut progress = stream.progress();
    if last_id < progress.max_deleted_id {
        return refuse(&format!("{SMALLER} current max_deleted_entry_id"));
    }
    (progress.last_id, progress.entries_added) = (last_id, added.unwrap_or(progress.entries_added));
    if deleted_id != Id::MIN {
        progress.max_deleted_id = deleted_id;
    }
    if !stream.set_progress(progress)? {
        return refuse(&format!("{SMALLER} the target stream top item"));
    }
    if added.is_some_and(|added| added < stream.len() as u64) {
        return refuse(
            "The entries_added specified in XSETID is smaller than the target stream length",
        );
    }
    context.replies.ok();
    context.view.save(key, stream, "xsetid")
}
