//! Runs commands. A standalone command is evaluated and committed at once. Commands after `MULTI` are queued, and
//! [`call`] later runs them in one transaction, just like the commands of a script.

use crate::commands::command::{Categories, Flags, Special};
use crate::commands::isolation::{self, Isolation, Ladder};
use crate::commands::long::{self, Length};
use crate::commands::modes::Muted;
use crate::commands::{
    Command, CommandError, Context, acl, gate, monitor, refuse, subcommands, table, transaction,
    waiting,
};
use crate::connection::answer_memory;
use crate::groups;
use crate::keyspace::view::Scope;
use crate::lanes::{Lane, may_block};
use crate::stats::calls::{CommandStats, Outcome};
use crate::stats::counters::{Class, Refusal};
use crate::stats::slow_log::Entry;
use crate::stats::spikes::Event;
use slotcask::Error;
use slotcask_resp::Arguments;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The types that earlier releases lack.
const NEW_TYPES: Categories = Categories::HASH
    .union(Categories::SET)
    .union(Categories::SORTEDSET)
    .union(Categories::STREAM)
    .union(Categories::HYPERLOGLOG)
    .union(Categories::GEO);

/// Outcome of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ran {
    /// The answer was written. It may have to wait for a sync.
    Done { awaits_sync: bool },
    /// The command must read the disk or wait for another command, but this thread must not block. The command had no
    /// effect, and must be rerun in this lane.
    MustBlock(Lane),
    /// The command had no effect, and must be rerun when `Session::lock` is granted.
    Locked,
    /// There is no memory for the answer, which needs this number of bytes. The command had no effect.
    NeedsMemory(usize),
    /// A blocking command has found nothing. It has no answer yet, and runs again after its pause.
    Blocked,
}

/// Runs a command in a new view, and writes its answer. If `has_memory` is set, the command may exceed the memory limit for buffers.
pub fn run(
    context: &mut Context<'_>,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
    has_memory: bool,
) -> Ran {
    context.replies.begin();
    if let Some(command) = command {
        context.client.command.store(command.number(arguments), Ordering::Relaxed);
    }
    let was_muted = context.session.muted == Muted::All;
    let mut ran = run_command(context, command, arguments, has_memory);
    // The answer to WAIT comes later.
    if let Ran::Done { awaits_sync } = &mut ran
        && context.session.count.is_none()
    {
        // The error of a script is among its inner calls.
        if let Some(code) = context.replies.error_code().filter(|_| !is_script(command)) {
            context.server.counters.error_codes.count(code);
        }
        // A muted client still gets subscription confirmations, but no errors and no QUEUED.
        let is_confirmation = command
            .is_some_and(|command| command.special == Special::Subscription)
            && !context.replies.is_line();
        if context.session.is_muted() && !is_confirmation {
            context.replies.take_back();
        } else if was_muted && context.server.is_writable {
            // The first answer after `CLIENT REPLY OFF` implies that all earlier writes are durable.
            *awaits_sync = true;
        }
    }
    ran
}

fn is_script(command: Option<&Command>) -> bool {
    command.is_some_and(|command| command.special == Special::Eval)
}

fn run_command(
    context: &mut Context<'_>,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
    has_memory: bool,
) -> Ran {
    let (tally, resp3) = (*context.tally, context.replies.resp3);
    let (mut is_rejected, mut awaits_sync) = (false, false);
    let result = match check(context, command, arguments) {
        Err(CommandError::Store(Error::WouldBlock)) => {
            return Ran::MustBlock(command.map_or(Lane::Reads, Command::lane_for_waits));
        }
        Err(mut error) => {
            is_rejected = true;
            gate::report((&context.server.clients, context.client, context.session), &mut error);
            Err(transaction::reject(context.session, command, error))
        }
        Ok(command) if context.server.clients.pause.stops(command) => {
            return Ran::MustBlock(Lane::Pause);
        }
        Ok(command) if transaction::queues(context.session, command) => {
            let queued = transaction::queue(context, command, arguments);
            if queued.is_ok() {
                // A queued command is counted when it runs.
                return Ran::Done { awaits_sync };
            }
            queued
        }
        Ok(command) => {
            let ran = evaluate(context, command, arguments, has_memory);
            let stop = match ran {
                Err(CommandError::Store(Error::WouldBlock)) => {
                    context.session.lock = context.view.take_lock();
                    let waits = context.session.lock.as_mut().is_some_and(|it| !it.is_granted());
                    Some(if waits { Ran::Locked } else { Ran::MustBlock(command.lane_for_waits()) })
                }
                Err(CommandError::AnswerMemory(size)) => Some(Ran::NeedsMemory(size)),
                Err(CommandError::Paused) => Some(Ran::MustBlock(Lane::Pause)),
                Err(CommandError::Blocked) => Some(Ran::Blocked),
                Ok(_) if context.session.goes_on_waiting() => Some(Ran::Blocked),
                _ => None,
            };
            if let Some(stop) = stop {
                context.replies.take_back();
                context.session.inner_calls.clear();
                (*context.tally, context.replies.resp3) = (tally, resp3);
                return stop;
            }
            transaction::after(context.session, command);
            ran.map(|awaits| awaits_sync = awaits).map_err(|error| context.server.explain(error))
        }
    };
    context.tally.commands += 1;
    let call = finish(context, command, arguments, tally.began(), &result, is_rejected);
    if let Err(error) = &result
        && is_script(command)
    {
        context.session.inner_calls.add_error(error.to_string().as_bytes());
    }
    let server = context.server;
    context.session.inner_calls.count(&server.clients.slow_log, &server.counters.error_codes);
    if let Some(call) = call {
        call.stats.count(call.outcome, call.took);
        call.slow.into_iter().for_each(|entry| context.server.clients.slow_log.add(entry));
    }
    if let Err(error) = result {
        context.replies.take_back();
        context.replies.error(&error.to_string());
    }
    Ran::Done { awaits_sync }
}

/// The result of one evaluation.
enum Attempt {
    /// The answer may have to wait for a sync.
    Done { awaits_sync: bool },
    /// Another writer has interfered.
    Conflict,
}

/// Evaluates a command and commits its writes. Retries if another writer has changed a key that the command read.
/// Returns whether the answer must wait for a sync.
fn evaluate(
    context: &mut Context<'_>,
    command: &Command,
    arguments: Arguments<'_>,
    has_memory: bool,
) -> Result<bool, CommandError> {
    let (server, mut conflicts) = (context.server, 0);
    // Saved for retries: HELLO in a transaction changes the protocol version of the answers after it.
    let (tally, resp3) = (*context.tally, context.replies.resp3);
    server.check_local(command)?;
    if let Some(lock) = context.session.lock.take() {
        context.view.resume(lock);
    }
    let length = if may_block() { long::judge(context, command, arguments) } else { Length::Short };
    if length == Length::LongWrite && !context.view.is_locked() {
        let names = long::declared_keys(context, command, arguments);
        if !names.is_empty() {
            context.view.lock_keys(names);
        }
    }
    let ladder = Ladder::of(command, length);
    loop {
        let isolation = Isolation::choose(ladder, context.view.enter_lock()?, conflicts);
        match attempt(context, command, arguments, isolation, has_memory) {
            Ok(Attempt::Done { awaits_sync }) => return Ok(awaits_sync),
            Ok(Attempt::Conflict) | Err(CommandError::Collection(_)) => {
                conflicts += 1;
                if isolation::locks_keys_after(conflicts) || context.view.needs_lock() {
                    let names = long::declared_keys(context, command, arguments);
                    context.view.lock_keys(names);
                }
            }
            Err(CommandError::Store(Error::Conflict)) => context.view.lock_all(),
            Err(error) => return Err(error),
        }
        context.view.restart();
        context.replies.take_back();
        context.replies.begin();
        context.session.inner_calls.clear();
        (*context.tally, context.replies.resp3) = (tally, resp3);
    }
}

/// Evaluates a command once, and commits its writes.
fn attempt(
    context: &mut Context<'_>,
    command: &Command,
    arguments: Arguments<'_>,
    isolation: Isolation,
    has_memory: bool,
) -> Result<Attempt, CommandError> {
    let (server, keyspace) = (context.server, &context.server.keyspace);
    let before = if isolation == Isolation::SameSequence { keyspace.sequence() } else { None };
    // Without a commit, nothing validates the reads. They must then not overlap a batch, whose middle they could see.
    let batch_mark = || keyspace.store().batch_mark(keyspace.shard_of(arguments.get(1)));
    let has_key = command.keys.0 == 1 && command.runs_again();
    let mark = (has_key && isolation.doubts_errors()).then(batch_mark);
    let is_torn = || mark.is_some_and(|mark| mark % 2 == 1 || mark != batch_mark());
    // A follower has no accepted sequence, so a commit validates its reads.
    let reads_directly = isolation == Isolation::BetweenBatches || before.is_some();
    let scope = if reads_directly { Scope::Read } else { Scope::Command };
    context.view.begin(context.session.db, scope, isolation == Isolation::LockedAll);
    context.view.set_writer(context.client.id);
    if matches!(isolation, Isolation::Snapshot | Isolation::LockedKeys) {
        context.view.begin_snapshot()?;
    }
    let reading = if has_memory { None } else { answer_memory::take(context, command, arguments)? };
    let ran = waiting::run(context, command, arguments).and_then(|()| context.view.fit());
    match ran.map_err(|error| context.view.explain(error)) {
        Err(error @ CommandError::ScriptEnded(_)) => return Err(error),
        _ if context.view.overlaps_flush() => return Ok(Attempt::Conflict),
        _ if isolation == Isolation::BetweenBatches && is_torn() => return Ok(Attempt::Conflict),
        Err(CommandError::WrongType | CommandError::NotAnInteger | CommandError::Text(_))
            if is_torn() =>
        {
            return Ok(Attempt::Conflict);
        }
        ran => ran?,
    }
    if context.replies.is_too_long() {
        return Err(CommandError::AnswerTooLong { max: server.settings.answer_max });
    }
    if let Some(needed) = context.replies.needed() {
        context.replies.free();
        return Err(CommandError::AnswerMemory(needed + reading.map_or(0, |reading| reading.size)));
    }
    if command.flags.contains(Flags::READONLY)
        && keyspace.has_stored_ownership()
        && keyspace.has_hash_slots()
    {
        // Without a snapshot, the rows may have left after the first check.
        groups::gate::admit(context, command, arguments)?;
    }
    if reads_directly {
        let holds = (before.is_none() || keyspace.sequence() == before)
            && context.view.has_same_tables()?;
        return Ok(if holds { Attempt::Done { awaits_sync: false } } else { Attempt::Conflict });
    }
    let hold = &mut context.session.hold;
    let committed =
        context.view.commit(command.is_write(), |it| server.clients.deliver(&it, hold))?;
    let Some(mut awaits_sync) = committed else { return Ok(Attempt::Conflict) };
    // A write that finds no table, or no key to look at, may still owe its answer to a write that followers lack.
    awaits_sync |=
        server.replicas.is_some() && (command.is_write() || context.view.has_write_commands());
    context.session.select(context.client, context.view.db());
    Ok(Attempt::Done { awaits_sync })
}

/// Runs a command of a transaction or script. It reads and writes through `context.view`, and nothing is written before
/// the whole transaction is committed. Its answer, which may be an error, is added to `context.replies`.
///
/// # Errors
/// Errors after which the transaction cannot continue. The caller must return them.
pub fn call(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<(), CommandError> {
    let (begin, began) = (context.replies.len(), context.tally.began());
    let mark = context.view.mark();
    let command = table::find(arguments.get(0));
    let mut checked = gate::admit(context.client, command, arguments);
    if let (Ok(command), true) = (&checked, context.server.keyspace.has_hash_slots()) {
        let command = *command;
        checked = groups::gate::admit(context, command, arguments).map(|()| command);
    }
    checked = checked.and_then(|command| check_role(context, command).map(|()| command));
    checked = checked.and_then(|command| check_followers(context, command).map(|()| command));
    if let Err(error) = &mut checked {
        gate::report((&context.server.clients, context.client, context.session), error);
    }
    let is_rejected = checked.is_err();
    let result = checked.and_then(|command| {
        groups::gate::admit_to_copy(&context.server.keyspace, command, arguments)?;
        context.view.join_transaction(command.is_write());
        if !may_block() && command.lane(|| false).is_some() {
            return Err(Error::WouldBlock.into());
        }
        if context.server.clients.pause.stops(command) {
            return Err(CommandError::Paused);
        }
        context.track_inner(command, arguments);
        waiting::run(context, command, arguments).map_err(|error| context.view.explain(error))?;
        // Each command of a script has its own answer. The answers of a transaction are refused together.
        if context.replies.is_too_long() && context.session.is_in_script {
            return Err(CommandError::AnswerTooLong { max: context.server.settings.answer_max });
        }
        Ok(())
    });
    let ends_transaction = matches!(
        result,
        Err(CommandError::ScriptEnded(_)
            | CommandError::NotUpgraded(_)
            | CommandError::NoReplicas(_)
            | CommandError::Paused
            | CommandError::Held
            | CommandError::Collection(_)
            | CommandError::Store(Error::WouldBlock | Error::Conflict))
    );
    if ends_transaction {
        context.view.release(mark);
        return result;
    }
    // An attempt after which the client goes on waiting counts as no call.
    if context.session.goes_on_waiting() {
        if result.is_err() {
            context.view.undo(mark);
            context.view.effects().messages.clear();
        }
        context.replies.truncate(begin);
        context.view.release(mark);
        return Ok(());
    }
    context.view.check_memory()?;
    context.tally.commands += 1;
    if let Some(call) = finish(context, command, arguments, began, &result, is_rejected) {
        call.defer(context);
    }
    if let Err(error) = result {
        let text = error.to_string();
        context.view.undo(mark);
        context.replies.truncate(begin);
        context.replies.error(&text);
        context.session.inner_calls.add_error(text.as_bytes());
    }
    context.view.release(mark);
    Ok(())
}

/// Runs a command of a round, whose writes may have `size_max` bytes. The caller counts it after the commit.
///
/// # Errors
/// Any error of the command. It then has no answer and no effect on the view, and must run alone.
pub fn call_in_round(
    context: &mut Context<'_>,
    command: &'static Command,
    arguments: Arguments<'_>,
    size_max: usize,
) -> Result<(), CommandError> {
    check(context, Some(command), arguments)?;
    context.client.command.store(command.number(arguments), Ordering::Relaxed);
    context.replies.begin();
    context.replies.limit();
    let (tally, mark) = (*context.tally, context.view.begin_in_round(context.session.db));
    let ran = (command.run)(context, arguments);
    let is_too_large = context.replies.is_too_long()
        || context.replies.needed().is_some()
        || context.view.size_of_round() > size_max;
    if ran.is_err() || is_too_large {
        context.view.undo_in_round(mark);
        context.replies.take_back();
        *context.tally = tally;
        return ran.and(Err(Error::Conflict.into()));
    }
    context.tally.commands += 1;
    if let Some(call) = finish(context, Some(command), arguments, tally.began(), &Ok(()), false) {
        call.defer(context);
    }
    Ok(())
}

/// A command that has run.
struct Call {
    stats: &'static CommandStats,
    outcome: Outcome,
    took: Duration,
    /// The `SLOWLOG` entry, if the command was slow.
    slow: Option<Entry>,
}

impl Call {
    /// Adds the call to those that are counted after the commit.
    fn defer(self, context: &mut Context<'_>) {
        let (calls, slow_log) =
            (&mut context.session.inner_calls, &context.server.clients.slow_log);
        calls.add(self.stats, self.outcome, self.took);
        self.slow.into_iter().for_each(|entry| calls.add_slow(entry, slow_log.len_max()));
    }
}

/// Records the end of a command that began at `began`. The caller has to count the returned call.
fn finish(
    context: &mut Context<'_>,
    command: Option<&Command>,
    arguments: Arguments<'_>,
    began: Instant,
    result: &Result<(), CommandError>,
    is_rejected: bool,
) -> Option<Call> {
    let (counters, class) = (&context.server.counters, command.map_or(Class::Other, |it| it.class));
    let took = context.tally.ran(began, class, counters);
    if let (Class::Write, Err(CommandError::Store(error))) = (class, result) {
        counters.refuse(error);
    } else if matches!(result, Err(CommandError::NoReplicas(_))) {
        counters.refuse_for(Refusal::Replicas);
    }
    context.tally.errors += u64::from(result.is_err());
    let command = command?;
    let outcome = match result {
        Ok(()) if std::mem::take(&mut context.session.inner_calls.has_script_failed) => {
            Outcome::Failed
        }
        Ok(()) => Outcome::Done,
        Err(_) if is_rejected => Outcome::Rejected,
        Err(_) => Outcome::Failed,
    };
    if !is_rejected {
        let is_fast = command.flags.contains(Flags::FAST);
        counters.spikes.observe(if is_fast { Event::FastCommand } else { Event::Command }, took);
        monitor::ran(context, command, arguments);
    }
    // The commands of a transaction have entries of their own.
    let is_slow = !is_rejected
        && command.special != Special::Exec
        && context.server.clients.slow_log.is_slow(took);
    let slow = is_slow.then(|| {
        Entry::new(arguments, took, context.client.address, context.client.name.lock().clone())
    });
    Some(Call { stats: command.stats, outcome, took, slow })
}

/// Returns the command if it may run with these arguments and in this state of the connection.
fn check(
    context: &mut Context<'_>,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) -> Result<&'static Command, CommandError> {
    let command = gate::admit(context.client, command, arguments)?;
    if context.session.feed.is_some() && !context.replies.resp3 && !command.is_for_subscribers() {
        // Clients of version 2 cannot distinguish events from answers.
        return refuse(&format!(
            "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
            command.name
        ));
    }
    if context.server.keyspace.has_hash_slots() {
        match groups::gate::admit(context, command, arguments) {
            // The move may have ended before `EXEC`.
            Err(CommandError::Held) if transaction::queues(context.session, command) => {}
            admitted => admitted?,
        }
    }
    if transaction::queues(context.session, command) {
        // A transaction may run twice, and the users do not change with its commit.
        let changes_users = acl::is_change(command, arguments);
        if changes_users || command.flags.contains(Flags::NO_MULTI) {
            return refuse("Command not allowed inside a transaction");
        }
        context.server.check_queued(command)?;
        if !command.subcommands.is_empty() && arguments.len() > 1 {
            subcommands::check(command.name, command.subcommands, arguments)?;
        }
        check_role(context, command)?;
        // A leader of an earlier release would run the other commands of the transaction.
        if command.is_write() && command.categories.intersects(NEW_TYPES) {
            context.server.keyspace.expect_extension()?;
        }
    }
    if command.flags.contains(Flags::BLOCKING) {
        // A worker on a follower would otherwise wait as for an empty queue.
        check_role(context, command)?;
    }
    check_followers(context, command)?;
    groups::gate::admit_to_copy(&context.server.keyspace, command, arguments)?;
    if transaction::needs_memory(context.session, command) {
        if context.server.stays_out_of_memory()? {
            return Err(CommandError::OutOfMemory);
        }
    } else if command.special == Special::Eval {
        // A script waits too, but is refused only at its first write.
        context.server.stays_out_of_memory()?;
    }
    Ok(command)
}

/// Refuses a write command that followers would not confirm.
#[inline]
fn check_followers(context: &Context<'_>, command: &Command) -> Result<(), CommandError> {
    let Some(replicas) = context.server.replicas.as_ref().filter(|_| command.is_write()) else {
        return Ok(());
    };
    // A queued command is judged at `EXEC`.
    if transaction::queues(context.session, command) { Ok(()) } else { replicas.admit() }
}

/// Refuses a write command on a follower, before the transaction starts writing.
fn check_role(context: &Context<'_>, command: &Command) -> Result<(), CommandError> {
    if !command.is_write() || context.server.is_writable {
        return Ok(());
    }
    Ok(context.server.keyspace.store().accepted(0).map(drop)?)
}
