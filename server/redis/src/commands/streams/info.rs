//! `XINFO`.

use super::groups::{named_group, write_pending};
use super::{first, refuse, write_entries, write_entry, write_id};
use crate::commands::options::{integer, is};
use crate::commands::subcommands::{self, Subcommand, subcommands, too_many};
use crate::commands::{CommandError, Context, Done};
use slotcask_collections::Stream;
use slotcask_collections::stream::{Consumer, Group, Id};
use slotcask_resp::{Arguments, Replies};

/// Subcommands of `XINFO`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "STREAM" -3 "STREAM <key> [FULL [COUNT <count>]]", "Describes a stream. FULL adds entries, groups and pending entries.";
    "GROUPS" 3 "GROUPS <key>", "Describes the groups of a stream.";
    "CONSUMERS" 4 "CONSUMERS <key> <groupname>", "Describes the consumers of a group.";
};

/// Default for the number of entries in each list of `FULL`.
const LISTED: usize = 10;

/// `XINFO STREAM | GROUPS | CONSUMERS key ...`.
pub fn xinfo(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(name) = subcommands::find(context.replies, "XINFO", SUBCOMMANDS, arguments)? else {
        return Ok(());
    };
    let Some(stream) = context.read::<Stream>(arguments.get(2))? else {
        return refuse("no such key");
    };
    let has = |at, word| is(arguments.get(at), word);
    match (name, arguments.len()) {
        ("GROUPS", _) => groups(context, &stream),
        ("CONSUMERS", _) => consumers(context, &stream, &named_group(&stream, arguments)?),
        (_, 3) => summary(context.replies, &stream),
        (_, 4) if has(3, "FULL") => full(context, &stream, LISTED),
        (_, 6) if has(3, "FULL") && has(4, "COUNT") => match integer(arguments.get(5))? {
            ..0 => full(context, &stream, LISTED),
            0 => full(context, &stream, usize::MAX),
            count => full(context, &stream, count as usize),
        },
        _ => Err(too_many("XINFO", arguments)),
    }
}

/// Begins the map of a stream, which gets `more` fields from the caller.
fn begin_stream(replies: &mut Replies, stream: &Stream, more: usize) {
    let progress = stream.progress();
    replies.map(7 + more);
    replies.field("length").count(stream.len() as u64);
    replies.field("radix-tree-keys").count(stream.block_count() as u64);
    replies.field("radix-tree-nodes").count(stream.block_count() as u64 + 1);
    write_id(replies.field("last-generated-id"), progress.last_id);
    write_id(replies.field("max-deleted-entry-id"), progress.max_deleted_id);
    replies.field("entries-added").integer(progress.entries_added as i64);
    write_id(replies.field("recorded-first-entry-id"), stream.first_id());
}

fn summary(replies: &mut Replies, stream: &Stream) -> Done {
    begin_stream(replies, stream, 3);
    replies.field("groups").count(stream.group_count() as u64);
    for (name, at) in [("first-entry", 0), ("last-entry", stream.len().saturating_sub(1))] {
        replies.field(name);
        if stream.is_empty() {
            replies.null();
        }
        stream.visit(at..at + 1, false, |id, words| write_entry(replies, id, words))?;
    }
    Ok(())
}

/// Writes the three fields that tell how far a group has read.
fn write_position(replies: &mut Replies, stream: &Stream, group: &Group) {
    write_id(replies.field("last-delivered-id"), group.last_id);
    let entries_read = group.entries_read.map(|count| count as i64);
    for (name, count) in [("entries-read", entries_read), ("lag", stream.lag(group))] {
        match count {
            Some(count) => replies.field(name).integer(count),
            None => replies.field(name).null(),
        }
    }
}

fn groups(context: &mut Context<'_>, stream: &Stream) -> Done {
    context.expect_answers(stream.group_count())?;
    let (groups, replies) = (stream.groups()?, &mut *context.replies);
    replies.array(groups.len());
    for group in &groups {
        replies.map(6);
        replies.field("name").bulk(&group.name);
        replies.field("consumers").count(stream.consumer_count(group)? as u64);
        replies.field("pending").count(stream.pending_count(group, None)? as u64);
        write_position(replies, stream, group);
    }
    Ok(())
}

fn consumers(context: &mut Context<'_>, stream: &Stream, group: &Group) -> Done {
    context.expect_answers(stream.consumer_count(group)?)?;
    let (consumers, now) = (stream.consumers(group)?, context.view.now_ms()?);
    let replies = &mut *context.replies;
    replies.array(consumers.len());
    for consumer in &consumers {
        let inactive = consumer.active_at.map_or(-1, |at| now.saturating_sub(at) as i64);
        replies.map(4);
        replies.field("name").bulk(&consumer.name);
        replies.field("pending").count(stream.pending_count(group, Some(consumer))? as u64);
        replies.field("idle").count(now.saturating_sub(consumer.seen_at));
        replies.field("inactive").integer(inactive);
    }
    Ok(())
}

/// `XINFO STREAM FULL`, with at most `listed` entries in each list.
fn full(context: &mut Context<'_>, stream: &Stream, listed: usize) -> Done {
    context.expect_answers(stream.group_count())?;
    begin_stream(context.replies, stream, 2);
    context.replies.field("entries");
    write_entries(context, stream, first(0..stream.len(), listed), false)?;
    let groups = stream.groups()?;
    context.replies.field("groups").array(groups.len());
    for group in &groups {
        context.replies.map(7);
        context.replies.field("name").bulk(&group.name);
        write_position(context.replies, stream, group);
        list_pending(context, stream, (group, None), listed)?;
        let consumers = stream.consumers(group)?;
        context.replies.field("consumers").array(consumers.len());
        for consumer in &consumers {
            let replies = &mut *context.replies;
            replies.map(5);
            replies.field("name").bulk(&consumer.name);
            replies.field("seen-time").count(consumer.seen_at);
            replies.field("active-time").integer(consumer.active_at.map_or(-1, |at| at as i64));
            list_pending(context, stream, (group, Some(consumer)), listed)?;
        }
    }
    Ok(())
}

/// Writes the two fields for the pending entries of a group, or of one of its consumers.
fn list_pending(
    context: &mut Context<'_>,
    stream: &Stream,
    (group, consumer): (&Group, Option<&Consumer>),
    listed: usize,
) -> Done {
    if context.replies.is_too_long() {
        return Err(CommandError::AnswerTooLong { max: context.server.settings.answer_max });
    }
    let (count, mut all) = (stream.pending_count(group, consumer)?, Vec::new());
    context.expect_answers(count.min(listed))?;
    stream.visit_pending((group, consumer), Id::MIN..=Id::MAX, false, |pending| {
        all.push(pending);
        all.len() < listed
    })?;
    context.replies.field("pel-count").count(count as u64);
    let replies = context.replies.field("pending");
    write_pending(replies, (stream, group), (&all, consumer.is_none()), |it| it.delivered_at)
}
