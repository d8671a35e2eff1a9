//! Commands that describe the server, and `SHUTDOWN`.

use crate::redis::commands::options::{integer, is};
use crate::redis::commands::subcommands::{self, Subcommand, subcommands};
use crate::redis::commands::table::{self, Command};
use crate::redis::commands::{CommandError, Context};
use crate::serve::role::NextRole;
use slotcask_resp::Arguments;
use slotcask_resp::Replies;
use std::time::{SystemTime, UNIX_EPOCH};

type Done = Result<(), CommandError>;

/// Subcommands of `COMMAND`.
pub const COMMAND: &[Subcommand] = subcommands! {
    "COUNT" 2 "COUNT", "Number of commands.";
    "LIST" 2 "LIST", "Names of all commands.";
    "INFO" -2 "INFO [<command-name> ...]", "Arguments and flags of the named commands, or of all commands.";
    "GETKEYS" -3 "GETKEYS <full-command>", "The keys among the arguments of a command.";
    "DOCS" -2 "DOCS [<command-name> ...]", "Summaries of the named commands, or of all commands.";
};

/// `COMMAND [COUNT | LIST | INFO name ... | GETKEYS command ... | DOCS name ... | HELP]`.
pub fn command(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let word = match arguments.len() {
        1 => Some("INFO"),
        _ => subcommands::find(context, "COMMAND", COMMAND, arguments)?,
    };
    let replies = &mut *context.replies;
    let is_all = arguments.len() < 3;
    let named = arguments.from(2).map(table::find);
    match word {
        Some("COUNT") => replies.count(table::COMMANDS.len() as u64),
        Some("LIST") => {
            replies.array(table::COMMANDS.len());
            table::COMMANDS.iter().for_each(|command| replies.bulk(command.name.as_bytes()));
        }
        Some("INFO") if is_all => {
            replies.array(table::COMMANDS.len());
            table::COMMANDS.iter().for_each(|command| describe(command, replies));
        }
        Some("INFO") => {
            replies.array(named.len());
            for command in named {
                match command {
                    Some(command) => describe(command, replies),
                    None => replies.null(),
                }
            }
        }
        Some("GETKEYS") => {
            let keys = keys_in(&arguments.from(2).collect::<Vec<_>>())?;
            replies.array(keys.len());
            keys.iter().for_each(|key| replies.bulk(key));
        }
        Some(_) if is_all => document(table::COMMANDS.iter().collect(), replies),
        Some(_) => document(named.flatten().collect(), replies),
        None => {}
    }
    Ok(())
}

/// Returns the keys among the words of a command.
fn keys_in<'a>(words: &[&'a [u8]]) -> Result<Vec<&'a [u8]>, CommandError> {
    let invalid = |what: &str| CommandError::Text(format!("ERR Invalid {what}"));
    let command = table::find(words[0]).ok_or_else(|| invalid("command specified"))?;
    let is_script = command.name.starts_with("eval");
    if !is_script && command.keys.0 == 0 {
        return Err(CommandError::text("ERR The command has no key arguments"));
    }
    if !command.takes(words.len()) {
        return Err(invalid("number of arguments specified for command"));
    }
    if !is_script {
        return Ok(command.key_places(words.len()).map(|at| words[at]).collect());
    }
    let count = integer(words[2]).ok().and_then(|count| usize::try_from(count).ok());
    Ok(count.and_then(|count| words[3..].get(..count)).unwrap_or_default().to_vec())
}

fn describe(command: &Command, replies: &mut Replies) {
    replies.array(10);
    replies.bulk(command.name.as_bytes());
    replies.integer(command.arity.into());
    replies.set(command.flags.len());
    command.flags.iter().for_each(|flag| replies.simple(flag));
    let (first, last, step) = command.keys;
    [first, last, step].into_iter().for_each(|number| replies.integer(number.into()));
    // Categories of access lists, hints, key specifications and subcommands are empty.
    replies.set(0);
    (0..3).for_each(|_| replies.array(0));
}

fn document(commands: Vec<&Command>, replies: &mut Replies) {
    replies.map(commands.len());
    for command in commands {
        replies.bulk(command.name.as_bytes());
        replies.map(2);
        for (name, value) in [("summary", command.summary), ("group", command.group)] {
            replies.bulk(name.as_bytes());
            replies.bulk(value.as_bytes());
        }
    }
}

/// Subcommands of `FUNCTION`.
pub const FUNCTION: &[Subcommand] = subcommands! {
    "FLUSH" -2 "FLUSH [ASYNC|SYNC]", "Answers OK: there are no functions.";
};

/// `FUNCTION FLUSH [ASYNC | SYNC]`: tools send it before they load data.
pub fn function(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if subcommands::find(context, "FUNCTION", FUNCTION, arguments)?.is_none() {
        return Ok(());
    }
    match arguments.len() {
        2 => {}
        3 if is(arguments.get(2), "ASYNC") || is(arguments.get(2), "SYNC") => {}
        3 => return Err(CommandError::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        _ => {
            return Err(subcommands::too_many("FUNCTION", arguments));
        }
    }
    context.replies.ok();
    Ok(())
}

/// `TIME`.
pub fn time(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    context.replies.array(2);
    context.replies.bulk(now.as_secs().to_string().as_bytes());
    context.replies.bulk(now.subsec_micros().to_string().as_bytes());
    Ok(())
}

/// Checks the options of `SHUTDOWN` when no shutdown is in progress. Returns whether `NOW` is among them.
pub fn shuts_down_now(arguments: Arguments<'_>) -> Result<bool, CommandError> {
    if arguments.len() == 2 && is(arguments.get(1), "ABORT") {
        return Err(CommandError::text("ERR No shutdown in progress."));
    }
    let words = ["NOSAVE", "SAVE", "NOW", "FORCE"];
    let is_known = |given: &[u8]| words.iter().any(|word| is(given, word));
    let has = |word: &str| arguments.from(1).any(|given| is(given, word));
    if !arguments.from(1).all(is_known) || has("SAVE") && has("NOSAVE") {
        return Err(CommandError::Syntax);
    }
    Ok(has("NOW"))
}

/// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE]` stops the server like a signal does. All writes are durable. Unless `NOW`
/// is given, the server waits for followers that lack records. The connection closes without an answer.
pub fn shutdown(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let is_now = shuts_down_now(arguments)?;
    context.session.closing = true;
    match is_now {
        true => context.server.end_with(NextRole::EndNow),
        false => context.server.shut_down(),
    }
    Ok(())
}
