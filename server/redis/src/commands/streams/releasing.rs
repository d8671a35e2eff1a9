//! `XNACK`. Released entries belong to the consumer with the empty name, as those of an imported dump do.

use super::groups::{Visit, open_group};
use super::ids::strict;
use super::refuse;
use crate::commands::options::{at_least, is, text};
use crate::commands::{CommandError, Context, Done};
use slotcask_collections::stream::Id;
use slotcask_resp::Arguments;

/// `XNACK key group SILENT|FAIL|FATAL IDS count id ... [RETRYCOUNT count] [FORCE]`.
pub fn xnack(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (stream, group) = open_group(context, arguments)?;
    let counted: fn(u64) -> u64 = match arguments.get(3) {
        mode if is(mode, "SILENT") => |before| before.saturating_sub(1),
        mode if is(mode, "FAIL") => |before| before,
        mode if is(mode, "FATAL") => |_| i64::MAX as u64,
        _ => return refuse("mode must be SILENT, FAIL, or FATAL"),
    };
    let (mut words, mut ids) = (arguments.from(4), Vec::<Id>::new());
    let (mut deliveries, mut is_forced) = (None, false);
    while let Some(word) = words.next() {
        if is(word, "FORCE") {
            is_forced = true;
            continue;
        }
        match words.next() {
            Some(count) if is(word, "IDS") => {
                let count = at_least(count, 1, "numids must be a positive integer")?;
                if count > words.len() {
                    return refuse("number of IDs doesn't match numids");
                }
                ids =
                    words.by_ref().take(count).map(strict).collect::<Result<_, CommandError>>()?;
            }
            Some(count) if is(word, "RETRYCOUNT") => {
                deliveries =
                    Some(at_least(count, 0, "Invalid RETRYCOUNT value, must be >= 0")? as u64);
            }
            _ => return refuse(&format!("Unrecognized XNACK option '{}'", text(word))),
        }
    }
    if ids.is_empty() {
        return refuse("syntax error, expected IDS keyword");
    }
    context.expect_answers(ids.len())?;
    let mut released = Vec::new();
    for id in ids {
        if stream.pending(&group, id)?.is_some() || is_forced && stream.get(id, |_| ())?.is_some() {
            released.push(id);
        }
    }
    context.replies.count(released.len() as u64);
    if released.is_empty() {
        return Ok(());
    }
    let mut visit = Visit::begin(context, (arguments.get(1), stream, group), b"")?;
    for id in released {
        let before = visit.stream.pending(&visit.group, id)?.map_or(0, |it| it.deliveries);
        // With the time 0, the entry is idle enough for any claim.
        visit.give(id, 0, deliveries.unwrap_or(counted(before)))?;
    }
    visit.end(context)
}
