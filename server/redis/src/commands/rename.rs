//! Commands that move and copy keys, with their expiry times.

use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done};
use crate::keyspace::Until;
use crate::types::value::ListWrite;
use slotcask::Expiry;
use slotcask_resp::Arguments;

/// Copies the value and the expiry time of `from` to `to`. Returns false if `from` does not exist.
fn duplicate(
    context: &mut Context<'_>,
    (from, to): (&[u8], &[u8]),
    command: ListWrite,
) -> Result<bool, CommandError> {
    let Some(mut value) = context.view.stored(from)? else { return Ok(false) };
    let until = match context.view.expiry(from)? {
        Some(Expiry::At { deadline_ms, .. }) => Until::At(deadline_ms),
        _ => Until::Forever,
    };
    let is_list = command.note(&mut value);
    context.view.put_stored(to, &value, until)?;
    if is_list {
        context.view.effects().wake(to)?;
    }
    Ok(true)
}

fn move_key(context: &mut Context<'_>, from: &[u8], to: &[u8]) -> Done {
    if from != to && duplicate(context, (from, to), ListWrite::RenameTo)? {
        context.view.delete(from)?;
    }
    Ok(())
}

fn check_exists(context: &mut Context<'_>, key: &[u8]) -> Done {
    match context.view.exists(key)? {
        true => Ok(()),
        false => Err(CommandError::text("ERR no such key")),
    }
}

/// `RENAME key new`.
pub fn rename(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to) = (arguments.get(1), arguments.get(2));
    check_exists(context, from)?;
    move_key(context, from, to)?;
    context.replies.ok();
    Ok(())
}

/// `RENAMENX key new`.
pub fn renamenx(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to) = (arguments.get(1), arguments.get(2));
    check_exists(context, from)?;
    let free = !context.view.exists(to)?;
    if free {
        move_key(context, from, to)?;
    }
    context.replies.integer(free.into());
    Ok(())
}

/// `COPY key new [DB 0] [REPLACE]`.
pub fn copy(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to, mut replaces) = (arguments.get(1), arguments.get(2), false);
    let mut words = arguments.from(3);
    while let Some(word) = words.next() {
        if is(word, "REPLACE") {
            replaces = true;
        } else if is(word, "DB") {
            if integer(words.next().ok_or(CommandError::Syntax)?)? != 0 {
                return Err(CommandError::Database);
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if from == to {
        return Err(CommandError::text("ERR source and destination objects are the same"));
    }
    let may = replaces || !context.view.exists(to)?;
    let is_copied = may && duplicate(context, (from, to), ListWrite::CopyTo)?;
    context.replies.integer(is_copied.into());
    Ok(())
}
