//! `XGROUP`, `XACK` and `XPENDING`, and the visit of a consumer to its group.

use super::ids::{bound, interval, strict};
use super::{refuse, write_id};
use crate::commands::elements::expect_work;
use crate::commands::options::{integer, is, text};
use crate::commands::subcommands::{self, Subcommand, subcommands, too_many};
use crate::commands::{CommandError, Context, Done};
use slotcask_collections::Stream;
use slotcask_collections::stream::{Consumer, Group, Id, Pending};
use slotcask_resp::{Arguments, Replies};
use std::collections::hash_map::{Entry, HashMap};

/// Subcommands of `XGROUP`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "CREATE" -5 "CREATE <key> <groupname> <id|$> [MKSTREAM] [ENTRIESREAD <count>]", "Creates a group that reads the entries after the id. MKSTREAM creates a missing stream.";
    "SETID" -5 "SETID <key> <groupname> <id|$> [ENTRIESREAD <count>]", "Sets the id after which a group reads.";
    "DESTROY" 4 "DESTROY <key> <groupname>", "Removes a group with its consumers and pending entries.";
    "CREATECONSUMER" 5 "CREATECONSUMER <key> <groupname> <consumer>", "Adds a consumer to a group.";
    "DELCONSUMER" 5 "DELCONSUMER <key> <groupname> <consumer>", "Removes a consumer with its pending entries.";
};

/// A visit that changes nothing else stores its time only if the stored one is at least this many milliseconds old.
/// Otherwise each poll of an idle consumer would wait for the disk.
const SEEN_STEP_MS: u64 = 50;

/// A command of one consumer, which reads or claims entries.
#[derive(Debug)]
pub struct Visit<'a> {
    pub key: &'a [u8],
    pub stream: Stream,
    pub group: Group,
    pub consumer: Consumer,
    pub now: u64,
    has_changes: bool,
}

impl<'a> Visit<'a> {
    /// Finds or creates the consumer.
    pub fn begin(
        context: &mut Context<'_>,
        (key, mut stream, group): (&'a [u8], Stream, Group),
        name: &[u8],
    ) -> Result<Self, CommandError> {
        let now = context.view.now_ms()?;
        let (consumer, has_changes) = match stream.consumer(&group, name)? {
            Some(consumer) => (Some(consumer), false),
            None => {
                context.view.notify(b't', "xgroup-createconsumer", key);
                (stream.create_consumer(&group, name, now, None)?, true)
            }
        };
        let consumer = consumer.expect("a missing consumer can be created");
        Ok(Self { key, stream, group, consumer, now, has_changes })
    }

    /// Makes an entry pending for this consumer.
    pub fn give(&mut self, id: Id, delivered_at: u64, deliveries: u64) -> Done {
        self.consumer.active_at = Some(self.now);
        self.put(&Pending { id, consumer: self.consumer.number(), delivered_at, deliveries })
    }

    pub fn put(&mut self, pending: &Pending) -> Done {
        self.has_changes = true;
        Ok(self.stream.put_pending(&self.group, pending).map(drop)?)
    }

    pub fn remove(&mut self, id: Id) -> Done {
        self.has_changes |= self.stream.remove_pending(&self.group, id)?;
        Ok(())
    }

    pub fn save_group(&mut self) -> Done {
        self.has_changes = true;
        Ok(self.stream.save_group(&self.group)?)
    }

    /// Writes the changes.
    pub fn end(mut self, context: &mut Context<'_>) -> Done {
        if !self.has_changes && self.now.abs_diff(self.consumer.seen_at) < SEEN_STEP_MS {
            return Ok(());
        }
        self.consumer.seen_at = self.now;
        self.stream.save_consumer(&self.group, &self.consumer)?;
        context.view.save(self.key, self.stream, "")
    }
}

/// Opens the stream and the group of `COMMAND key group`.
pub fn open_group(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
) -> Result<(Stream, Group), CommandError> {
    let (key, name) = (arguments.get(1), arguments.get(2));
    let stream = context.read_or_empty::<Stream>(key)?;
    let group = stream.group(name)?.ok_or_else(|| {
        let (key, name) = (text(key), text(name));
        CommandError::Text(format!("NOGROUP No such key '{key}' or consumer group '{name}'"))
    })?;
    Ok((stream, group))
}

/// Returns the group of `COMMAND SUBCOMMAND key group`.
pub fn named_group(stream: &Stream, arguments: Arguments<'_>) -> Result<Group, CommandError> {
    stream.group(arguments.get(3))?.ok_or_else(|| {
        let (key, name) = (text(arguments.get(2)), text(arguments.get(3)));
        CommandError::Text(format!("NOGROUP No such consumer group '{name}' for key name '{key}'"))
    })
}

/// Parses the options of `CREATE` and `SETID`: whether `MKSTREAM` is given, and the value of `ENTRIESREAD`.
fn options(arguments: Arguments<'_>, creates: bool) -> Result<(bool, Option<u64>), CommandError> {
    let (mut words, mut makes_stream, mut entries_read) = (arguments.from(5), false, None);
    while let Some(word) = words.next() {
        if creates && is(word, "MKSTREAM") {
            makes_stream = true;
            continue;
        }
        let count = words.next().filter(|_| is(word, "ENTRIESREAD"));
        entries_read = match integer(count.ok_or_else(|| too_many("XGROUP", arguments))?)? {
            ..-1 => return refuse("value for ENTRIESREAD must be positive or -1"),
            count => u64::try_from(count).ok(),
        };
    }
    Ok((makes_stream, entries_read))
}

/// `XGROUP CREATE | SETID | DESTROY | CREATECONSUMER | DELCONSUMER key group ...`.
pub fn xgroup(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(name) = subcommands::find(context.replies, "XGROUP", SUBCOMMANDS, arguments)? else {
        return Ok(());
    };
    // The subcommands that free memory must work when there is none.
    if name.starts_with("CREATE")
        && !context.view.is_in_transaction()
        && context.server.is_out_of_memory()
    {
        return Err(CommandError::OutOfMemory);
    }
    let (key, (makes_stream, entries_read)) =
        (arguments.get(2), options(arguments, name == "CREATE")?);
    let mut stream = match context.view.open::<Stream>(key)? {
        Some(stream) => stream,
        None if makes_stream => context.view.new_collection(),
        None => refuse(
            "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
        )?,
    };
    let last_id =
        (arguments.len() > 4 && arguments.get(4) == b"$").then(|| stream.progress().last_id);
    let entries_read = entries_read.map(|read| read.min(stream.progress().entries_added));
    let event = match name {
        "CREATE" if arguments.len() > 8 => return Err(too_many("XGROUP", arguments)),
        "CREATE" => {
            let id = last_id.map_or_else(|| strict(arguments.get(4)), Ok)?;
            if stream.create_group(arguments.get(3), id, entries_read)?.is_none() {
                return Err(CommandError::text("BUSYGROUP Consumer Group name already exists"));
            }
            context.replies.ok();
            Some("xgroup-create")
        }
        "SETID" => {
            let mut group = named_group(&stream, arguments)?;
            if arguments.len() > 7 {
                return Err(too_many("XGROUP", arguments));
            }
            group.last_id = last_id.map_or_else(|| bound(arguments.get(4), 0), Ok)?;
            group.entries_read = entries_read;
            stream.save_group(&group)?;
            context.view.wake(key)?;
            context.replies.ok();
            Some("xgroup-setid")
        }
        "DESTROY" => {
            let group = stream.group(arguments.get(3))?;
            if let Some(group) = &group {
                stream.destroy_group(group)?;
                context.view.wake(key)?;
            }
            context.replies.count(group.is_some().into());
            group.map(|_| "xgroup-destroy")
        }
        "CREATECONSUMER" => {
            let (group, now) = (named_group(&stream, arguments)?, context.view.now_ms()?);
            let consumer = stream.create_consumer(&group, arguments.get(4), now, None)?;
            context.replies.count(consumer.is_some().into());
            consumer.map(|_| "xgroup-createconsumer")
        }
        _ => {
            let group = named_group(&stream, arguments)?;
            let (consumer, mut removed) = (stream.consumer(&group, arguments.get(4))?, 0);
            if let Some(consumer) = &consumer {
                expect_work(stream.pending_count(&group, Some(consumer))?)?;
                removed = stream.delete_consumer(&group, consumer)?;
            }
            context.replies.count(removed as u64);
            consumer.map(|_| "xgroup-delconsumer")
        }
    };
    event.map_or(Ok(()), |event| context.view.save(key, stream, event))
}

/// `XACK key group id ...`.
pub fn xack(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut stream, mut removed) = (context.read_or_empty::<Stream>(arguments.get(1))?, 0);
    if let Some(group) = stream.group(arguments.get(2))? {
        for word in arguments.from(3) {
            removed += u64::from(stream.remove_pending(&group, strict(word)?)?);
        }
    }
    context.replies.count(removed);
    if removed > 0 { context.view.save(arguments.get(1), stream, "") } else { Ok(()) }
}

/// Returns whether an entry was delivered at least `idle_min` milliseconds ago. After a step back of the clock, its
/// delivery may lie in the future.
pub const fn is_idle(pending: &Pending, now: u64, idle_min: u64) -> bool {
    now.saturating_sub(pending.delivered_at) >= idle_min
}

/// Writes pending entries as an array, each with its id, its consumer if `has_owner` is set, `time`, and its count.
pub fn write_pending(
    replies: &mut Replies,
    (stream, group): (&Stream, &Group),
    (all, has_owner): (&[Pending], bool),
    time: impl Fn(&Pending) -> u64,
) -> Done {
    let mut names = HashMap::<u64, Vec<u8>>::new();
    replies.array(all.len());
    for pending in all {
        replies.array(3 + usize::from(has_owner));
        write_id(replies, pending.id);
        if has_owner {
            replies.bulk(match names.entry(pending.consumer) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(stream.owner(group, pending)?),
            });
        }
        replies.count(time(pending));
        replies.integer(pending.deliveries as i64);
        if replies.is_too_long() {
            break;
        }
    }
    Ok(())
}

/// `XPENDING key group [[IDLE ms] start end count [consumer]]`.
pub fn xpending(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    match arguments.len() {
        3 => return summarize(context, arguments),
        6..=9 => {}
        _ => return Err(CommandError::Syntax),
    }
    let (idle_min, at) = match is(arguments.get(3), "IDLE") {
        true => (integer(arguments.get(4))?.max(0) as u64, 5),
        false => (0, 3),
    };
    let count =
        integer(arguments.from(at + 2).next().ok_or(CommandError::Syntax)?)?.max(0) as usize;
    let ids = interval(arguments.get(at), arguments.get(at + 1))?;
    let ((stream, group), now) = (open_group(context, arguments)?, context.view.now_ms()?);
    let name = arguments.from(at + 3).next();
    let consumer = name.map(|name| stream.consumer(&group, name)).transpose()?.flatten();
    let mut all = Vec::new();
    if count > 0 && name.is_some() == consumer.is_some() {
        stream.visit_pending((&group, consumer.as_ref()), ids, false, |pending| {
            all.extend(Some(pending).filter(|pending| is_idle(pending, now, idle_min)));
            all.len() < count && context.expect_answers(all.len()).is_ok()
        })?;
    }
    context.expect_answers(all.len())?;
    let idle = |pending: &Pending| now.saturating_sub(pending.delivered_at);
    write_pending(context.replies, (&stream, &group), (&all, true), idle)
}

/// `XPENDING key group`.
fn summarize(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (stream, group) = open_group(context, arguments)?;
    let (count, replies) = (stream.pending_count(&group, None)?, &mut *context.replies);
    replies.array(4);
    replies.count(count as u64);
    if count == 0 {
        replies.null();
        replies.null();
        replies.null_array();
        return Ok(());
    }
    for is_reversed in [false, true] {
        stream.visit_pending((&group, None), Id::MIN..=Id::MAX, is_reversed, |pending| {
            write_id(replies, pending.id);
            false
        })?;
    }
    let mut owners = Vec::new();
    for consumer in stream.consumers(&group)? {
        let count = stream.pending_count(&group, Some(&consumer))?;
        owners.extend((count > 0).then_some((consumer.name, count)));
    }
    replies.array(owners.len());
    for (name, count) in owners {
        replies.bulks([&name[..], count.to_string().as_bytes()].iter());
    }
    Ok(())
}
