//! Commands that run scripts, and `SCRIPT`.

use crate::commands::command::{Command, Flags, Route, Special, commands};
use crate::commands::options::{integer, is};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{self, CommandError, Context, Done, dispatch, gate, monitor, refuse, server};
use crate::groups;
use crate::lanes::{Lane, may_block};
use crate::stats::calls::Outcome;
use bytes::BytesMut;
use slotcask::Error;
use slotcask_groups::hash_slot;
use slotcask_lua::{Guard, Library, Script, Sha, Stop};
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The group `scripting`.
pub static COMMANDS: &[Command] = commands! { SCRIPTING:
    "eval" -3 SCRIPT NONE/EXCHANGES evaluate[false], "Runs a script",
        special: Special::Eval, lane: Some(Lane::Writes);
    "evalsha" -3 SCRIPT NONE/EXCHANGES evaluate_sha[false], "Runs a script by its SHA-1 digest",
        special: Special::Eval, lane: Some(Lane::Writes);
    "eval_ro" -3 SCRIPT NONE evaluate[true], "Runs a read-only script",
        special: Special::Eval, route: Route::Leader;
    "evalsha_ro" -3 SCRIPT NONE evaluate_sha[true], "Runs a read-only script by its SHA-1 digest",
        special: Special::Eval, route: Route::Leader;
    "script" -2 NEVER NONE script, "Manages the script cache",
        special: Special::Script;
    "function" -2 ADMIN NONE server::function, "Accepts only FLUSH and LIST, because functions are not supported",
        subcommands: server::FUNCTION;
};

/// Time limit for the first run of a script. A slower script is restarted on a blocking thread.
const MOMENT: Duration = Duration::from_millis(1);

/// `EVAL` and `EVAL_RO script numkeys key .. argument ..`.
fn evaluate(context: &mut Context<'_>, arguments: Arguments<'_>, is_read_only: bool) -> Done {
    monitor::script_begins(context, arguments);
    let keys = key_count(arguments)?;
    let script = add(&context.server.clients.scripts, arguments.get(1), true)?;
    run(context, arguments, keys, &script, is_read_only)
}

/// Compiles and caches a script. A long text is compiled on a blocking thread.
fn add(scripts: &Library, text: &[u8], is_evaluated: bool) -> Result<Arc<Script>, CommandError> {
    if !may_block() && scripts.is_slow_to_add(text) {
        return Err(Error::WouldBlock.into());
    }
    scripts.add(text, is_evaluated).map_err(CommandError::Text)
}

/// `EVALSHA` and `EVALSHA_RO sha1 numkeys key .. argument ..`.
fn evaluate_sha(context: &mut Context<'_>, arguments: Arguments<'_>, is_read_only: bool) -> Done {
    monitor::script_begins(context, arguments);
    let script =
        Sha::parse(arguments.get(1)).and_then(|sha| context.server.clients.scripts.find(sha));
    let missing = || CommandError::text("NOSCRIPT No matching script. Please use EVAL.");
    let script = script.ok_or_else(missing)?;
    run(context, arguments, key_count(arguments)?, &script, is_read_only)
}

fn key_count(arguments: Arguments<'_>) -> Result<usize, CommandError> {
    let count = integer(arguments.get(2))?;
    let wrong = |text: &str| CommandError::text(format!("ERR Number of keys can't be {text}"));
    let count = usize::try_from(count).map_err(|_| wrong("negative"))?;
    if count > arguments.len() - 3 {
        return Err(wrong("greater than number of args"));
    }
    Ok(count)
}

/// Runs a script inside the open transaction. If the script raises an error, its earlier writes are kept, as in Redis.
/// If it is aborted, they are discarded.
fn run(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    keys: usize,
    script: &Script,
    is_read_only: bool,
) -> Done {
    let server = context.server;
    if script.refuses_hash_slots && server.keyspace.has_hash_slots() {
        return refuse("Can not run script on cluster, 'no-cluster' flag is set.");
    }
    let (scripts, is_long) = (&server.clients.scripts, context.runs_long_scripts());
    let guard = Guard::new(Instant::now() + if is_long { scripts.time_max } else { MOMENT });
    let _shown = is_long.then(|| scripts.show(&guard));
    let mut interpreter = scripts.lend().map_err(CommandError::Text)?;
    if !is_long && interpreter.is_slow_to_compile(script) {
        context.session.expects_short_scripts = false;
        return Err(Error::WouldBlock.into());
    }
    interpreter.compile(script).map_err(CommandError::Text)?;
    let words: Vec<&[u8]> = arguments.from(3).collect();
    let (keys, words) = words.split_at(keys);
    let is_read_only = is_read_only || script.is_read_only;
    // A script that finds its work done reports a success too, so followers must have what it has read.
    context.view.join_transaction(!is_read_only && server.replicas.is_some());
    let mut is_full = script.allows_oom != Some(true) && server.is_out_of_memory();
    if is_full && !is_read_only && script.allows_oom.is_some() {
        return Err(CommandError::text(
            "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
        ));
    }
    if !is_read_only && context.server.clients.pause.is_on() {
        return Err(CommandError::Paused);
    }
    if is_long {
        context.view.begin_snapshot()?;
    }
    let (mut failed, mut last_error, db) = (None, None, context.view.db());
    context.session.is_in_script = true;
    let limited = (!context.client.is_unlimited.load(Ordering::Relaxed)).then(|| {
        let client = Arc::clone(context.client);
        Box::new(move |words: Arguments<'_>| {
            gate::admit(&client, commands::find(words.get(0)), words).is_ok()
        }) as _
    });
    interpreter.set_permissions(limited);
    let has_one_slot = !script.may_cross_slots && server.keyspace.has_hash_slots();
    let mut slot = keys.first().filter(|_| has_one_slot).map(|key| hash_slot::of(key));
    let outcome = interpreter.run(script, keys, words, &guard, &mut |arguments, resp3| {
        if has_one_slot {
            slot = keep_hash_slot(slot, arguments).map_err(|error| failed = Some(error)).ok()?;
        }
        let answer = call(context, arguments, resp3, (is_read_only, &mut is_full));
        let answer = answer.map_err(|error| failed = Some(error)).ok()?;
        if let Some(text) = answer.strip_prefix(b"-") {
            last_error = Some(text.trim_ascii_end().to_vec());
        }
        Some(answer)
    });
    context.session.is_in_script = false;
    // `SELECT` holds only within the script.
    context.view.select(db);
    let (max, memory_max) = (server.settings.answer_max, interpreter.memory_max());
    let begin = context.replies.len();
    let is_whole = outcome.and_then(|outcome| outcome.write(context.replies, max, &guard));
    let is_whole = is_whole.map_err(|stop| match stop {
        Stop::Time if !is_long => Error::WouldBlock.into(),
        Stop::Command => failed.expect("a command has failed"),
        Stop::Failed(error) => CommandError::Text(error),
        Stop::Time => CommandError::ScriptEnded(format!(
            "ERR the script ran for more than {:?} (--script-time) and was ended. Nothing was written",
            scripts.time_max
        )),
        Stop::Killed => CommandError::ScriptEnded(
            "ERR Error running script: Script killed by user with SCRIPT KILL... Nothing was written".to_owned(),
        ),
        Stop::Memory if memory_max < scripts.memory_max => CommandError::ScriptEnded(format!(
            "OOM the script needs more than {memory_max} bytes, its share of the server's memory, and was ended. Nothing was written. Raise the server's limit (ulimit -d or -v)"
        )),
        Stop::Memory => CommandError::ScriptEnded(format!(
            "ERR the script needs more than {} bytes of memory (--script-memory) and was ended. Nothing was written",
            scripts.memory_max
        )),
    });
    if !is_long && matches!(is_whole, Err(CommandError::Store(Error::WouldBlock))) {
        context.session.expects_short_scripts = false;
    }
    if !is_whole? {
        return Err(CommandError::AnswerTooLong { max });
    }
    if let Some(error) = context.replies.error_at(begin) {
        context.session.inner_calls.has_script_failed = true;
        // The error of a command counts once, even if the script passes it on.
        if !last_error.is_some_and(|last| error.starts_with(&last)) {
            context.session.inner_calls.add_error(error);
            context.tally.errors += 1;
        }
    }
    Ok(())
}

/// Returns the hash slot of a script's keys after a call. Aborts the script if the call has a key of another one.
fn keep_hash_slot(
    slot: Option<u16>,
    arguments: Arguments<'_>,
) -> Result<Option<u16>, CommandError> {
    let command = commands::find(arguments.get(0)).filter(|it| it.takes(arguments.len()));
    command.map_or(Ok(slot), |it| groups::gate::common(slot, it, arguments)).map_err(|_| {
        CommandError::ScriptEnded("ERR Script attempted to access keys that do not hash to the same slot. Nothing was written: give the keys one hash tag, or the script the flag allow-cross-slot-keys".to_owned())
    })
}

/// Runs a command for a script. A command error is returned as an answer. If the script began above `maxmemory`
/// (`is_full`), its first write must not need memory. Later writes may, so that the script can finish its work.
fn call(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    resp3: bool,
    (is_read_only, is_full): (bool, &mut bool),
) -> Result<BytesMut, CommandError> {
    let mut replies = Replies::new(context.server.settings.answer_max);
    replies.resp3 = resp3;
    let command = commands::find(arguments.get(0));
    let subcommand = command
        .filter(|command| !command.subcommands.is_empty() && arguments.len() > 1)
        .map(|command| subcommands::check(command.name, command.subcommands, arguments));
    let is_known = !matches!(subcommand, Some(Err(CommandError::Subcommand { .. })));
    let command = command.filter(|_| is_known);
    let refusal = match command {
        None => Some("ERR Unknown Redis command called from script"),
        Some(command) if !command.takes(arguments.len()) || matches!(subcommand, Some(Err(_))) => {
            Some("ERR Wrong number of args calling Redis command from script")
        }
        Some(command) if command.flags.contains(Flags::NOSCRIPT) => {
            Some("ERR This Redis command is not allowed from script")
        }
        Some(command) if is_read_only && command.has_effects() => {
            Some("ERR Write commands are not allowed from read-only scripts.")
        }
        Some(command) if *is_full && command.needs_memory() => {
            Some("OOM command not allowed when used memory > 'maxmemory'.")
        }
        // Such a command takes long, and no clock check interrupts it.
        Some(command) if command.lane(|| false).is_some() && !context.runs_long_scripts() => {
            return Err(Error::WouldBlock.into());
        }
        Some(command) => {
            *is_full &= !command.is_write();
            None
        }
    };
    if let Some(refusal) = refusal {
        replies.error(refusal);
        context.tally.errors += 1;
        let calls = &mut context.session.inner_calls;
        calls.add_error(refusal.as_bytes());
        command.inspect(|command| calls.add(command.stats, Outcome::Rejected, Duration::ZERO));
    } else {
        dispatch::call(&mut context.with_replies(&mut replies), arguments)?;
    }
    Ok(replies.take(BytesMut::new()))
}

/// Subcommands of `SCRIPT`.
pub const SCRIPT: &[Subcommand] = subcommands! {
    "EXISTS" -3 "EXISTS <sha1> [<sha1> ...]", "Whether the server knows these scripts.";
    "FLUSH" -2 "FLUSH [ASYNC|SYNC]", "Empties the script cache.";
    "KILL" 2 "KILL", "Aborts long-running scripts. They write nothing.";
    "LOAD" 3 "LOAD <script>", "Caches a script for EVALSHA.";
};

/// `SCRIPT` and one of its subcommands.
pub fn script(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(word) = subcommands::find(context.replies, "SCRIPT", SCRIPT, arguments)? else {
        return Ok(());
    };
    let (scripts, replies) = (&context.server.clients.scripts, &mut *context.replies);
    match word {
        "EXISTS" => {
            replies.array(arguments.from(2).len());
            for sha in arguments.from(2) {
                let script = Sha::parse(sha).and_then(|sha| scripts.find(sha));
                replies.integer(script.is_some().into());
            }
        }
        "FLUSH" => {
            let mode = arguments.from(2).next();
            let is_known = mode.is_none_or(|mode| is(mode, "SYNC") || is(mode, "ASYNC"));
            if arguments.len() > 3 || !is_known {
                return refuse("SCRIPT FLUSH only support SYNC|ASYNC option");
            }
            scripts.flush();
            replies.ok();
        }
        "KILL" => {
            if !scripts.kill() {
                let text = "NOTBUSY No scripts in execution right now.";
                return Err(CommandError::text(text));
            }
            replies.ok();
        }
        _ => {
            let script = add(scripts, arguments.get(2), false)?;
            replies.bulk(script.sha.to_string().as_bytes());
        }
    }
    Ok(())
}
