//! `MULTI` and `WATCH`. The commands of a transaction are queued, and `EXEC` evaluates them in one view, whose writes are
//! committed together.

use crate::commands::command::{Special, commands};
use crate::commands::queue::Queue;
use crate::commands::{Command, CommandError, Context, Done, Session, dispatch, refuse, table};
use crate::groups;
use crate::keyspace::absent::AbsentKey;
use crate::keyspace::locks::Name;
use crate::lanes::{Lane, may_block};
use slotcask::Error;
use slotcask_resp::Arguments;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// The group `transactions`.
pub static COMMANDS: &[Command] = commands! { TRANSACTIONS:
    "multi" 1 OWN NONE multi, "Begins a transaction: the next commands are queued",
        special: Special::Multi;
    "exec" 1 LOCAL NONE exec, "Runs the queued commands atomically",
        special: Special::Exec, lane: Some(Lane::Writes);
    "discard" 1 OWN NONE discard, "Discards the queued commands",
        special: Special::Discard;
    "watch" -2 OWN ALL/ASKS watch, "Makes EXEC abort if one of the given keys changes",
        special: Special::Watch;
    "unwatch" 1 OWN NONE unwatch, "Stops watching all keys",
        special: Special::Unwatch;
};

/// While the buffers of all clients are full, a client may not queue commands or watch keys beyond this size in bytes.
const KEPT: usize = 64 << 10;

/// A transaction with more commands runs in a lane.
const SHORT_MAX: usize = 1024;

/// Returns whether a command is queued instead of run.
pub fn queues(session: &Session, command: &Command) -> bool {
    use Special::{Discard, Exec, Multi, Quit, Reset, Watch};
    session.queue.is_some()
        && !matches!(command.special, Multi | Exec | Discard | Watch | Quit | Reset)
}

/// Returns whether a command, or one that `EXEC` will run, may need memory for keys and values.
pub fn needs_memory(session: &Session, command: &Command) -> bool {
    let needs = |command: &Command| command.needs_memory();
    match &session.queue {
        Some(queue) if command.special == Special::Exec => {
            queue.commands().any(|arguments| table::find(arguments.get(0)).is_some_and(needs))
        }
        _ => needs(command),
    }
}

/// Queues a command.
pub fn queue(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) -> Done {
    let (max, buffers) = (context.server.settings.request.size, &context.server.clients.buffers);
    if let Some(queue) = &mut context.session.queue {
        let size = queue.size() + arguments.from(0).map(<[u8]>::len).sum::<usize>();
        if size > max || size > KEPT && buffers.is_full() {
            queue.abort();
            let reason = format!("ERR a transaction has at most {max} bytes (--request-max)");
            return Err(if size > max {
                CommandError::Text(reason)
            } else {
                CommandError::BuffersFull
            });
        }
        // Once a command was refused, the transaction will not run, so later commands need not be stored.
        if !queue.is_aborted {
            queue.push(arguments);
            queue.has_writes |= command.lane == Some(Lane::Writes);
            queue.has_others |= !command.runs_again() && !command.has_effects();
        }
    }
    context.replies.simple("QUEUED");
    Ok(())
}

/// Handles a command that was refused before it could run or be queued. Inside a transaction, `EXEC` will then run
/// nothing.
pub fn reject(
    session: &mut Session,
    command: Option<&Command>,
    error: CommandError,
) -> CommandError {
    let is_exec = command.is_some_and(|command| command.special == Special::Exec);
    if session.queue.is_none() && !(is_exec && matches!(error, CommandError::ArgumentCount { .. }))
    {
        return error;
    }
    if let Some(queue) = session.queue.as_mut().filter(|_| !is_exec) {
        queue.abort();
        return error;
    }
    session.end_transaction();
    let reason = error.to_string();
    let reason = reason.strip_prefix("ERR ").unwrap_or(&reason);
    CommandError::Text(format!("EXECABORT Transaction discarded because of: {reason}"))
}

/// Ends the transaction once `EXEC` has finished. `EXEC` cannot do so itself, because it may be retried.
pub fn after(session: &mut Session, command: &Command) {
    // Without MULTI, EXEC keeps the watched keys.
    if command.special == Special::Exec && session.queue.is_some() {
        session.end_transaction();
    }
}

impl Session {
    /// Forgets the queued commands and the watched keys.
    pub fn end_transaction(&mut self) {
        (self.queue, self.watched) = (None, Watched::default());
    }
}

/// `MULTI`.
pub fn multi(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    if context.session.queue.is_some() {
        return refuse("MULTI calls can not be nested");
    }
    context.session.queue = Some(Queue::default());
    context.replies.ok();
    Ok(())
}

/// `EXEC`.
pub fn exec(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let Some(queue) = context.session.queue.take() else {
        return refuse("EXEC without MULTI");
    };
    // `EXEC` may be repeated, so a queued `UNWATCH` must not reach the watched keys.
    let watched = std::mem::take(&mut context.session.watched);
    context.session.is_in_exec = true;
    let done = run(context, &queue, &watched);
    context.session.is_in_exec = false;
    (context.session.queue, context.session.watched) = (Some(queue), watched);
    done
}

fn run(context: &mut Context<'_>, queue: &Queue, watched: &Watched) -> Done {
    if queue.is_aborted {
        let reason = "EXECABORT Transaction discarded because of previous errors.";
        return Err(CommandError::text(reason));
    }
    if queue.len() > SHORT_MAX && !may_block() {
        return Err(Error::WouldBlock.into());
    }
    if context.server.keyspace.has_hash_slots() {
        groups::gate::admit_all(context, queue.commands())?;
    }
    context.view.join_transaction(false);
    // A long script reads a snapshot, which must begin before the commands in front of it.
    let is_script = |command: &Command| command.special == Special::Eval;
    let mut commands = queue.commands().filter_map(|it| table::find(it.get(0)));
    if context.runs_long_scripts() && commands.any(is_script) {
        context.view.begin_snapshot()?;
    }
    for ((db, key), seen) in &watched.keys {
        let version = context.view.in_db(*db, |view| view.version(key))?;
        let is_same = match seen {
            Seen::Version(seen) => version == Some(*seen),
            Seen::Absent(absent) => {
                version.is_none() && !absent.was_put(&context.server.keyspace.absent)
            }
        };
        if !is_same {
            context.replies.null_array();
            return Ok(());
        }
        if let Seen::Absent(absent) = seen {
            context.view.expect_absent(absent);
        }
    }
    context.replies.array(queue.len());
    queue.commands().try_for_each(|arguments| dispatch::call(context, arguments))
}

/// `DISCARD`.
pub fn discard(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    if context.session.queue.is_none() {
        return refuse("DISCARD without MULTI");
    }
    context.session.end_transaction();
    context.replies.ok();
    Ok(())
}

/// The state of a key at the time of `WATCH`.
#[derive(Debug)]
enum Seen {
    Version(u64),
    Absent(Arc<AbsentKey>),
}

/// Keys of `WATCH`.
#[derive(Debug, Default)]
pub struct Watched {
    keys: BTreeMap<(u8, Vec<u8>), Seen>,
    /// Bytes in memory.
    pub size: usize,
}

/// `WATCH key ...`.
pub fn watch(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if context.session.queue.is_some() {
        return refuse("WATCH inside MULTI is not allowed");
    }
    let (Watched { keys, size }, view) = (&mut context.session.watched, &mut context.view);
    let keyspace = &context.server.keyspace;
    for key in arguments.from(1) {
        if *size > KEPT && context.server.clients.buffers.is_full() {
            return Err(CommandError::BuffersFull);
        }
        let Entry::Vacant(entry) = keys.entry((view.db(), key.to_vec())) else { continue };
        let slot = view.slot()?;
        let mut version = keyspace.version(slot, key)?;
        if version.is_none() && !view.is_locked() {
            // A commit in progress would not count its put of this key. Outwait it, and read the version again.
            view.lock_keys(arguments.from(1).map(Name::of).collect());
            view.enter_lock()?;
            version = keyspace.version(slot, key)?;
        }
        let absent = || Seen::Absent(keyspace.absent.watch(slot, key).into());
        entry.insert(version.map_or_else(absent, Seen::Version));
        *size += key.len() + size_of::<(Vec<u8>, Seen)>();
    }
    context.replies.ok();
    Ok(())
}

/// `UNWATCH`.
pub fn unwatch(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    context.session.watched = Watched::default();
    context.replies.ok();
    Ok(())
}
