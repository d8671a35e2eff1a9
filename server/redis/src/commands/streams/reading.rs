//! `XREAD` and `XREADGROUP`.

use super::groups::Visit;
use super::ids::strict;
use super::{first, refuse, write_entries, write_entry, write_id};
use crate::commands::options::{integer, is, text};
use crate::commands::waiting::Wait;
use crate::commands::{CommandError, Context, Done};
use slotcask_collections::Stream;
use slotcask_collections::stream::{Group, Id, Pending};
use slotcask_resp::Arguments;
use std::ops::Range;
use std::time::Duration;

/// The positions of the keys.
pub fn keys(arguments: Arguments<'_>) -> Vec<usize> {
    Read::parse(arguments, is(arguments.get(0), "xreadgroup"))
        .map_or(Vec::new(), |read| read.keys.collect())
}

#[derive(Debug)]
struct Read<'a> {
    count: usize,
    /// `Some` if the command blocks.
    timeout: Option<Option<Duration>>,
    /// The names of the group and the consumer.
    member: Option<(&'a [u8], &'a [u8])>,
    /// `NOACK`: delivered entries do not become pending.
    skips_pending: bool,
    /// Positions of the keys. Their ids follow.
    keys: Range<usize>,
}

/// Parses a timeout in milliseconds. Returns `None` for 0, which waits for ever.
fn timeout(word: &[u8]) -> Result<Option<Duration>, CommandError> {
    match integer(word) {
        Ok(..0) => refuse("timeout is negative"),
        Ok(0) => Ok(None),
        Ok(ms @ ..9_000_000_000_000_000_000) => Ok(Some(Duration::from_millis(ms as u64))),
        Ok(_) => refuse("timeout is out of range"),
        Err(_) => refuse("timeout is not an integer or out of range"),
    }
}

impl<'a> Read<'a> {
    fn parse(arguments: Arguments<'a>, has_group: bool) -> Result<Self, CommandError> {
        let mut read = Self {
            count: usize::MAX,
            timeout: None,
            member: None,
            skips_pending: false,
            keys: 0..0,
        };
        let only_for_groups = |option| {
            refuse(&format!(
                "The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))
        };
        let mut at = 1;
        loop {
            let has = |name, values| at + values < arguments.len() && is(arguments.get(at), name);
            at += if has("STREAMS", 1) {
                break;
            } else if has("BLOCK", 1) {
                read.timeout = Some(timeout(arguments.get(at + 1))?);
                2
            } else if has("COUNT", 1) {
                let count = usize::try_from(integer(arguments.get(at + 1))?).ok();
                read.count = count.filter(|count| *count > 0).unwrap_or(usize::MAX);
                2
            } else if !has_group && (has("GROUP", 2) || has("NOACK", 0)) {
                return only_for_groups(if has("NOACK", 0) { "NOACK" } else { "GROUP" });
            } else if has("GROUP", 2) {
                read.member = Some((arguments.get(at + 1), arguments.get(at + 2)));
                3
            } else if has("NOACK", 0) {
                read.skips_pending = true;
                1
            } else {
                return Err(CommandError::Syntax);
            };
        }
        let words = arguments.len() - at - 1;
        if !words.is_multiple_of(2) {
            let (name, others) =
                if has_group { ("xreadgroup", " or '>'") } else { ("xread", ", '+', or '$'") };
            return refuse(&format!(
                "Unbalanced '{name}' list of streams: for each stream key an ID{others} must be specified."
            ));
        }
        if has_group && read.member.is_none() {
            return refuse("Missing GROUP option for XREADGROUP");
        }
        Ok(Self { keys: at + 1..at + 1 + words / 2, ..read })
    }

    /// Opens the stream of a key, and the group of the command. Also returns the id after which the command reads;
    /// for `>`, that is [`Id::MAX`].
    fn open(
        &self,
        context: &mut Context<'_>,
        (key, id): (&[u8], &[u8]),
    ) -> Result<(Stream, Option<Group>, Id), CommandError> {
        let stream = context.read_or_empty::<Stream>(key)?;
        let group = self.member.map(|(name, _)| {
            stream.group(name)?.ok_or_else(|| {
                let (key, name) = (text(key), text(name));
                CommandError::Text(format!(
                    "NOGROUP No such key '{key}' or consumer group '{name}' in XREADGROUP with GROUP option"
                ))
            })
        });
        let group = group.transpose()?;
        let after = match (id, &group) {
            (b"$", None) => stream.progress().last_id,
            (b">", Some(_)) => Id::MAX,
            (b"+", None) => {
                let mut after = Id::MIN;
                stream.visit(0..stream.len(), true, |last, _| {
                    after = last.previous().unwrap_or(Id::MIN);
                    false
                })?;
                after
            }
            (b"$" | b"+", Some(_)) => refuse(&format!(
                "The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The {0} ID would just return an empty result set.",
                text(id)
            ))?,
            (b">", None) => refuse(
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            )?,
            _ => strict(id)?,
        };
        Ok((stream, group, after))
    }

    /// The positions of the entries that the command reads after an id.
    fn positions(&self, stream: &Stream, after: Id) -> Result<Range<usize>, CommandError> {
        let Some(from) = after.next() else { return Ok(0..0) };
        Ok(first(stream.positions(from..=Id::MAX)?, self.count))
    }

    /// Delivers the entries that the group has not read, if there are some. Returns whether it has written them.
    fn deliver_new(
        &self,
        context: &mut Context<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<bool, CommandError> {
        let positions = self.positions(&visit.stream, visit.group.last_id)?;
        if positions.is_empty() {
            return Ok(false);
        }
        context.expect_answers(positions.len())?;
        begin_stream(context, visit.key);
        context.replies.array(positions.len());
        let mut ids = Vec::new();
        visit.stream.visit(positions, false, |id, words| {
            ids.push(id);
            write_entry(context.replies, id, words)
        })?;
        for id in ids {
            visit.stream.advance(&mut visit.group, id);
            if !self.skips_pending {
                visit.give(id, visit.now, 1)?;
            }
        }
        visit.save_group().map(|()| true)
    }

    /// Delivers the consumer's pending entries after an id again.
    fn deliver_again(&self, context: &mut Context<'_>, visit: &mut Visit<'_>, after: Id) -> Done {
        let (mut all, owner) = (Vec::new(), (&visit.group, Some(&visit.consumer)));
        visit.stream.visit_pending(
            owner,
            after.next().unwrap_or(Id::MAX)..=Id::MAX,
            false,
            |it| {
                all.push(it);
                all.len() < self.count
            },
        )?;
        context.expect_answers(all.len())?;
        begin_stream(context, visit.key);
        let replies = &mut *context.replies;
        replies.array(all.len());
        for pending in all {
            match visit.stream.get(pending.id, |words| write_entry(replies, pending.id, words))? {
                Some(false) => break,
                Some(true) => {
                    let deliveries = Pending::counted(pending.deliveries, 1);
                    visit.put(&Pending { delivered_at: visit.now, deliveries, ..pending })?;
                }
                None => {
                    replies.array(2);
                    write_id(replies, pending.id);
                    replies.null_array();
                }
            }
        }
        Ok(())
    }
}

/// Begins the part of the answer for one key.
fn begin_stream(context: &mut Context<'_>, key: &[u8]) {
    if !context.replies.resp3 {
        context.replies.array(2);
    }
    context.replies.bulk(key);
}

/// `XREAD [COUNT count] [BLOCK ms] STREAMS key ... id ...`. `XREADGROUP` also has `GROUP group consumer [NOACK]`.
pub fn xread(context: &mut Context<'_>, arguments: Arguments<'_>, has_group: bool) -> Done {
    let read = Read::parse(arguments, has_group)?;
    let (begin, mut served, mut last_ids) = (context.replies.len(), 0, Vec::new());
    for at in read.keys.clone() {
        let (key, id) = (arguments.get(at), arguments.get(at + read.keys.len()));
        let (stream, group, after) = read.open(context, (key, id))?;
        let Some((group, (_, consumer))) = group.zip(read.member) else {
            let positions = read.positions(&stream, after)?;
            if !positions.is_empty() {
                begin_stream(context, key);
                write_entries(context, &stream, positions, false)?;
                served += 1;
            }
            last_ids.push((id, after));
            continue;
        };
        let mut visit = Visit::begin(context, (key, stream, group), consumer)?;
        served += usize::from(match after {
            Id::MAX => context.is_turn(key) && read.deliver_new(context, &mut visit)?,
            _ => read.deliver_again(context, &mut visit, after).map(|()| true)?,
        });
        visit.end(context)?;
    }
    if served > 0 {
        context.replies.insert_header(begin, |replies| match replies.resp3 {
            true => replies.map(served),
            false => replies.array(served),
        });
        return Ok(());
    }
    context.replies.null_array();
    let Some(timeout) = read.timeout else { return Ok(()) };
    // `$` must keep the value of the first attempt, or later ones would skip entries.
    let again = arguments.from(read.keys.end).any(|id| id == b"$").then(|| {
        let words = arguments.from(0).take(read.keys.end).map(<[u8]>::to_vec);
        let fixed = |(id, after): (&[u8], Id)| {
            if id == b"$" { after.to_string().into_bytes() } else { id.to_vec() }
        };
        words.chain(last_ids.into_iter().map(fixed)).collect()
    });
    let keys = read.keys.map(|at| arguments.get(at).to_vec()).collect();
    context.wait(Wait { keys, timeout, takes: has_group, again })
}
