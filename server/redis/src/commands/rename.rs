//! Commands that move and copy keys, with their expiry times.

use crate::commands::databases::database;
use crate::commands::options::is;
use crate::commands::{CommandError, Context, Done, refuse};
use crate::keyspace::Until;
use crate::keyspace::view::View;
use crate::types::value::{ListWrite, Value};
use slotcask::Expiry;
use slotcask_resp::Arguments;

const SAME: &str = "ERR source and destination objects are the same";

/// Copies the value and the expiry time of `from` to a key of a database. `events` has the event of the source, if the value
/// moves, and that of the destination. Returns false if `from` does not exist.
fn transfer(
    view: &mut View<'_>,
    from: &[u8],
    (db, to): (u8, &[u8]),
    events: (Option<&'static str>, &'static str),
) -> Result<bool, CommandError> {
    let Some(mut stored) = view.stored(from)? else { return Ok(false) };
    let until = match view.expiry(from)? {
        Some(Expiry::At { deadline_ms, .. }) => Until::At(deadline_ms),
        _ => Until::Forever,
    };
    ListWrite::named(events.1).note(&mut stored);
    let wakes = !matches!(Value::decode(&stored), Value::String(_));
    view.in_db(db, |view| view.put_taken(to, stored, (until, events.0.is_none())))?;
    if let Some(event) = events.0 {
        view.delete(from)?;
        view.notify(b'g', event, from);
    }
    view.in_db(db, |view| {
        view.notify(b'g', events.1, to);
        if wakes { view.wake(to) } else { Ok(()) }
    })?;
    Ok(true)
}

/// `RENAME` and `RENAMENX key new`.
pub fn rename(context: &mut Context<'_>, arguments: Arguments<'_>, replaces: bool) -> Done {
    let (from, to, view) = (arguments.get(1), arguments.get(2), &mut context.view);
    if !view.exists(from)? {
        return refuse("no such key");
    }
    let moves = from != to && (replaces || !view.exists(to)?);
    if moves {
        transfer(view, from, (view.db(), to), (Some("rename_from"), "rename_to"))?;
    }
    if replaces {
        context.replies.ok()
    } else {
        context.replies.integer(moves.into())
    }
    Ok(())
}

/// `MOVE key database`.
pub fn move_key(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, db, view) = (arguments.get(1), database(arguments.get(2))?, &mut context.view);
    if db == view.db() {
        return Err(CommandError::text(SAME));
    }
    let is_free = !view.in_db(db, |view| view.exists(key))?;
    let is_moved = is_free && transfer(view, key, (db, key), (Some("move_from"), "move_to"))?;
    context.replies.integer(is_moved.into());
    Ok(())
}

/// `COPY key new [DB database] [REPLACE]`.
pub fn copy(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to, view) = (arguments.get(1), arguments.get(2), &mut context.view);
    let (mut words, mut db, mut replaces) = (arguments.from(3), view.db(), false);
    while let Some(word) = words.next() {
        if is(word, "REPLACE") {
            replaces = true;
        } else {
            db = database(words.next().filter(|_| is(word, "DB")).ok_or(CommandError::Syntax)?)?;
        }
    }
    if from == to && db == view.db() {
        return Err(CommandError::text(SAME));
    }
    let may = replaces || !view.in_db(db, |view| view.exists(to))?;
    let is_copied = may && transfer(view, from, (db, to), (None, "copy_to"))?;
    context.replies.integer(is_copied.into());
    Ok(())
}
