//! `XCLAIM` and `XAUTOCLAIM`.

use super::groups::{Visit, is_idle, open_group};
use super::ids::{start, strict};
use super::{refuse, write_entry, write_id};
use crate::commands::options::{at_least, integer, is, text};
use crate::commands::{CommandError, Context, Done};
use crate::keyspace::Keyspace;
use slotcask_collections::stream::{Id, Pending};
use slotcask_resp::Arguments;

/// `XAUTOCLAIM` inspects at most this many pending entries for each one of its `COUNT`.
const ATTEMPTS_PER_ENTRY: usize = 10;

/// Parses the minimum idle time of a command.
fn idle_min(arguments: Arguments<'_>, command: &str) -> Result<u64, CommandError> {
    let invalid = |_| refuse(&format!("Invalid min-idle-time argument for {command}"));
    Ok(integer(arguments.get(4)).or_else(invalid)?.max(0) as u64)
}

/// Writes the claimed entries, or only their ids, as an array.
fn write_claimed(
    context: &mut Context<'_>,
    visit: &Visit<'_>,
    ids: &[Id],
    has_only_ids: bool,
) -> Done {
    let replies = &mut *context.replies;
    replies.array(ids.len());
    for id in ids {
        if has_only_ids {
            write_id(replies, *id);
        } else if visit.stream.get(*id, |words| write_entry(replies, *id, words))? == Some(false) {
            break;
        }
    }
    Ok(())
}

/// The options of `XCLAIM`.
#[derive(Debug, Default)]
struct Claim {
    /// `FORCE`: also claim entries that are not pending.
    is_forced: bool,
    /// `JUSTID`: answer with ids, and count no delivery.
    has_only_ids: bool,
    delivered_at: Option<i64>,
    deliveries: Option<u64>,
    last_id: Id,
}

impl Claim {
    fn parse<'a>(
        mut words: impl Iterator<Item = &'a [u8]>,
        (now, keyspace): (u64, &Keyspace),
    ) -> Result<Self, CommandError> {
        let mut claim = Self::default();
        while let Some(word) = words.next() {
            let names = ["IDLE", "TIME", "RETRYCOUNT", "LASTID"];
            let name = names.into_iter().find(|name| is(word, name));
            let number = |name, value| {
                integer(value)
                    .or_else(|_| refuse(&format!("Invalid {name} option argument for XCLAIM")))
            };
            match name.and_then(|name| Some((name, words.next()?))) {
                Some(("LASTID", id)) => claim.last_id = strict(id)?,
                Some((name @ "IDLE", ms)) => {
                    claim.delivered_at = Some((now as i64).saturating_sub(number(name, ms)?));
                }
                Some((name @ "TIME", ms)) => {
                    let date_ms = u64::try_from(number(name, ms)?);
                    claim.delivered_at = date_ms.ok().map(|it| keyspace.lead().to_time(it) as i64);
                }
                Some((name, count)) => claim.deliveries = u64::try_from(number(name, count)?).ok(),
                None if is(word, "FORCE") => claim.is_forced = true,
                None if is(word, "JUSTID") => claim.has_only_ids = true,
                None => return refuse(&format!("Unrecognized XCLAIM option '{}'", text(word))),
            }
        }
        Ok(claim)
    }
}

/// `XCLAIM key group consumer idle id ... [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]`.
pub fn xclaim(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let ((stream, group), idle_min) =
        (open_group(context, arguments)?, idle_min(arguments, "XCLAIM")?);
    let ids: Vec<Id> = arguments.from(5).map_while(|word| strict(word).ok()).collect();
    context.expect_answers(ids.len())?;
    let now = context.view.now_ms()?;
    let claim = Claim::parse(arguments.from(5 + ids.len()), (now, &context.server.keyspace))?;
    let delivered_at =
        claim.delivered_at.and_then(|at| u64::try_from(at).ok()).unwrap_or(now).min(now);
    let mut visit = Visit::begin(context, (arguments.get(1), stream, group), arguments.get(3))?;
    if claim.last_id > visit.group.last_id {
        visit.group.last_id = claim.last_id;
        visit.save_group()?;
    }
    let mut claimed = Vec::new();
    for id in ids {
        if visit.stream.get(id, |_| ())?.is_none() {
            visit.remove(id)?;
            continue;
        }
        let before = match visit.stream.pending(&visit.group, id)? {
            Some(pending) if is_idle(&pending, now, idle_min) => pending.deliveries,
            None if claim.is_forced => 1,
            _ => continue,
        };
        let counted = Pending::counted(before, (!claim.has_only_ids).into());
        visit.give(id, delivered_at, claim.deliveries.unwrap_or(counted))?;
        claimed.push(id);
    }
    write_claimed(context, &visit, &claimed, claim.has_only_ids)?;
    visit.end(context)
}

/// `XAUTOCLAIM key group consumer idle start [COUNT count] [JUSTID]`.
pub fn xautoclaim(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    const NO_COUNT: &str = "COUNT must be > 0";
    let (idle_min, from) = (idle_min(arguments, "XAUTOCLAIM")?, start(arguments.get(5))?);
    let (mut words, mut count, mut has_only_ids) = (arguments.from(6), 100, false);
    while let Some(word) = words.next() {
        if is(word, "JUSTID") {
            has_only_ids = true;
            continue;
        }
        let number = words.next().filter(|_| is(word, "COUNT")).ok_or(CommandError::Syntax)?;
        count = at_least(number, 1, NO_COUNT)?;
        if count > i64::MAX as usize / 16 {
            return refuse(NO_COUNT);
        }
    }
    let (stream, group) = open_group(context, arguments)?;
    let mut visit = Visit::begin(context, (arguments.get(1), stream, group), arguments.get(3))?;

    let (mut idle, mut deleted) = (Vec::<Pending>::new(), Vec::new());
    let (mut attempts, mut next_id, mut outcome) = (0, Id::MIN, Ok(()));
    visit.stream.visit_pending((&visit.group, None), from..=Id::MAX, false, |pending| {
        if idle.len() + deleted.len() == count || attempts == count * ATTEMPTS_PER_ENTRY {
            next_id = pending.id;
            return false;
        }
        attempts += 1;
        outcome = visit.stream.get(pending.id, |_| ()).map_err(Into::into).and_then(|entry| {
            match entry {
                None => deleted.push(pending.id),
                Some(()) if is_idle(&pending, visit.now, idle_min) => idle.push(pending),
                Some(()) => {}
            }
            context.expect_answers(idle.len() + deleted.len())
        });
        outcome.is_ok()
    })?;
    outcome?;

    for pending in &idle {
        visit.give(
            pending.id,
            visit.now,
            Pending::counted(pending.deliveries, (!has_only_ids).into()),
        )?;
    }
    deleted.iter().try_for_each(|id| visit.remove(*id))?;
    let claimed: Vec<Id> = idle.iter().map(|pending| pending.id).collect();
    context.replies.array(3);
    write_id(context.replies, next_id);
    write_claimed(context, &visit, &claimed, has_only_ids)?;
    write_claimed(context, &visit, &deleted, true)?;
    visit.end(context)
}
