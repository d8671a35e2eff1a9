//! `XDELEX` and `XACKDEL`: deletions that consider the consumer groups.

use super::ids::strict;
use super::refuse;
use crate::commands::elements::expect_work;
use crate::commands::options::{at_least, is};
use crate::commands::{CommandError, Context, Done};
use slotcask_collections::Stream;
use slotcask_collections::stream::References;
use slotcask_resp::Arguments;
use std::ops::Range;

/// The answers for one id.
const MISSING: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// Parses the options `KEEPREF`, `DELREF` and `ACKED`.
pub fn references(word: &[u8]) -> Option<References> {
    let all = [
        ("KEEPREF", References::Keep),
        ("DELREF", References::Delete),
        ("ACKED", References::Respect),
    ];
    all.into_iter().find(|(name, _)| is(word, name)).map(|(_, references)| references)
}

/// Parses the options from `at` on. Also returns the positions of the ids.
fn options(
    arguments: Arguments<'_>,
    mut at: usize,
) -> Result<(References, Range<usize>), CommandError> {
    let (mut chosen, mut ids) = (None, None);
    while at < arguments.len() {
        if is(arguments.get(at), "IDS") && at + 1 < arguments.len() {
            let count =
                at_least(arguments.get(at + 1), 1, "Number of IDs must be a positive integer")?;
            if count > arguments.len() - at - 2 {
                return refuse("The `numids` parameter must match the number of arguments");
            }
            at = ids.insert(at + 2..at + 2 + count).end;
        } else {
            let new = references(arguments.get(at)).filter(|_| chosen.is_none());
            (chosen, at) = (Some(new.ok_or(CommandError::Syntax)?), at + 1);
        }
    }
    Ok((chosen.unwrap_or_default(), ids.ok_or(CommandError::Syntax)?))
}

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS count id ...`. `XACKDEL` has a group after the key, and deletes only the
/// entries that it acknowledges there.
pub fn delete(context: &mut Context<'_>, arguments: Arguments<'_>, acknowledges: bool) -> Done {
    let key = arguments.get(1);
    let stream = context.view.open::<Stream>(key)?;
    let (references, ids) = options(arguments, 2 + usize::from(acknowledges))?;
    let group = match &stream {
        Some(stream) if acknowledges => stream.group(arguments.get(2))?,
        _ => None,
    };
    context.replies.array(ids.len());
    let Some(mut stream) = stream.filter(|_| group.is_some() == acknowledges) else {
        ids.for_each(|_| context.replies.integer(MISSING));
        return Ok(());
    };
    let ids = ids.map(|at| strict(arguments.get(at))).collect::<Result<Vec<_>, _>>()?;
    let groups = if references == References::Keep { Vec::new() } else { stream.groups()? };
    expect_work(ids.len().saturating_mul(groups.len()))?;
    let (len, mut has_changes) = (stream.len(), false);
    for id in ids {
        if let Some(group) = &group {
            if !stream.remove_pending(group, id)? {
                context.replies.integer(MISSING);
                continue;
            }
            has_changes = true;
        }
        // An id may be pending without its entry.
        for group in groups.iter().filter(|_| references == References::Delete) {
            has_changes = has_changes || stream.pending(group, id)?.is_some();
        }
        context.replies.integer(match stream.delete_with(id, references, &groups)? {
            None => STILL_NEEDED,
            Some(false) if !acknowledges => MISSING,
            Some(_) => DELETED,
        });
    }
    match stream.len() < len {
        true => context.view.save(key, stream, "xdel"),
        false if has_changes => context.view.save(key, stream, ""),
        false => Ok(()),
    }
}
