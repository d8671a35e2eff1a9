//! Commands that select, swap and clear databases.

use crate::client::Client;
use crate::commands::command::Special;
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, Session, find, refusal, refuse};
use crate::settings::DATABASES;
use slotcask_resp::Arguments;
use std::sync::atomic::Ordering;

impl Session {
    /// Sets the database of the client's later commands.
    #[inline]
    pub(crate) fn select(&mut self, client: &Client, db: u8) {
        if self.db != db {
            self.db = db;
            client.db.store(db, Ordering::Relaxed);
        }
    }
}

/// Parses the number of a database.
pub fn database(text: &[u8]) -> Result<u8, CommandError> {
    let number = i32::try_from(integer(text)?).map_err(|_| {
        refusal("value is out of range, value must between -2147483648 and 2147483647")
    })?;
    u8::try_from(number).ok().filter(|db| *db < DATABASES).ok_or(CommandError::Database)
}

/// The database that a valid `SELECT` names; `None` for any other command.
pub fn selected_by(arguments: Arguments<'_>) -> Option<u8> {
    find(arguments.get(0)).filter(|command| command.special == Special::Select)?;
    database(arguments.get(1)).ok()
}

/// `SELECT index`.
pub fn select(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    context.view.select(database(arguments.get(1))?);
    context.replies.ok();
    Ok(())
}

/// `SWAPDB index index`.
pub fn swapdb(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    for (at, which) in [(1, "first"), (2, "second")] {
        if integer(arguments.get(at)).ok().and_then(|it| i32::try_from(it).ok()).is_none() {
            return refuse(&format!("invalid {which} DB index"));
        }
    }
    let (one, other) = (database(arguments.get(1))?, database(arguments.get(2))?);
    if one != other {
        context.view.swap(one, other)?;
    }
    context.replies.ok();
    Ok(())
}

/// `FLUSHDB` and `FLUSHALL [ASYNC | SYNC]`.
pub fn flush(context: &mut Context<'_>, arguments: Arguments<'_>, is_for_all: bool) -> Done {
    let is_known = |word: &[u8]| is(word, "ASYNC") || is(word, "SYNC");
    if arguments.len() > 2 || arguments.from(1).any(|word| !is_known(word)) {
        return Err(CommandError::Syntax);
    }
    let own = context.view.db();
    let served = if context.server.keyspace.check_names().is_ok() { DATABASES } else { 1 };
    for db in if is_for_all { 0..served } else { own..own + 1 } {
        context.clear_database(db)?;
    }
    context.replies.ok();
    Ok(())
}
