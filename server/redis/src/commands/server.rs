//! Commands that describe the server.

use crate::commands::command::{Categories, Special, commands};
use crate::commands::options::{integer, is};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{
    Command, CommandError, Context, Done, config, info, keys, object, slowlog, table,
};
use crate::host::Admin;
use crate::lanes::Lane;
use slotcask_resp::{Arguments, Replies};
use std::time::{SystemTime, UNIX_EPOCH};

/// The group `server`.
pub static COMMANDS: &[Command] = commands! { SERVER:
    "memory" -2 READ_PART THIRD object::memory, "Reports the size of a key and its value",
        subcommands: object::MEMORY;
    "dbsize" 1 READ NONE keys::dbsize, "Returns the number of keys",
        categories: Categories::KEYSPACE;
    "flushdb" -1 TAKE NONE keys::flush, "Removes all keys",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "flushall" -1 TAKE NONE keys::flush, "Removes all keys",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "command" -1 SLOW NONE command, "Describes the supported commands",
        categories: Categories::CONNECTION, subcommands: COMMAND;
    "config" -2 ADMIN NONE config::config, "Reads and changes settings",
        subcommands: config::SUBCOMMANDS;
    "slowlog" -2 ADMIN NONE slowlog::slowlog, "Reads or clears the log of slow commands",
        subcommands: slowlog::SUBCOMMANDS;
    "time" 1 PLAIN NONE time, "Returns the server's time as seconds since 1970 and microseconds";
    "info" -1 SLOW NONE info::info, "Returns information and statistics about the server",
        special: Special::Info, lane: Some(Lane::Statistics), categories: Categories::DANGEROUS;
    "role" 1 OWN NONE by_host, "Returns the replication role: master or replica",
        special: Special::Host(Admin::Role), lane: Some(Lane::Statistics), categories: Categories::ADMIN;
    "replicaof" 3 ADMIN NONE by_host, "Follows a leader; REPLICAOF NO ONE promotes this server",
        special: Special::Host(Admin::ReplicaOf), lane: Some(Lane::Statistics);
    "slaveof" 3 ADMIN NONE by_host, "The former name of REPLICAOF",
        special: Special::Host(Admin::ReplicaOf), lane: Some(Lane::Statistics);
    "bgsave" -1 ADMIN NONE by_host, "Starts a backup in the background",
        special: Special::Host(Admin::BgSave), lane: Some(Lane::Statistics);
    "lastsave" 1 PLAIN NONE by_host, "Returns the start time of the last successful backup",
        special: Special::Host(Admin::LastSave), categories: Categories::ADMIN;
    "slotcask" -2 ALONE NONE by_host, "Manages replication, backups and the cluster",
        special: Special::Host(Admin::Slotcask), lane: Some(Lane::Statistics);
    "shutdown" -1 ALONE NONE by_host, "Stops the server; all acknowledged writes are kept",
        special: Special::Host(Admin::Shutdown);
};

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
        Some(_) if is_all => document(table::COMMANDS.clone(), replies),
        Some(_) => document(named.flatten().collect(), replies),
        None => {}
    }
    Ok(())
}

/// Returns the keys among the words of a command.
fn keys_in<'a>(words: &[&'a [u8]]) -> Result<Vec<&'a [u8]>, CommandError> {
    let invalid = |what: &str| CommandError::Text(format!("ERR Invalid {what}"));
    let command = table::find(words[0]).ok_or_else(|| invalid("command specified"))?;
    let is_script = command.special == Special::Eval;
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
    replies.set(command.flags.iter().count());
    command.flags.iter_names().for_each(|(flag, _)| replies.simple(&flag.to_ascii_lowercase()));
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

/// Passes an administrative command to the host.
pub fn by_host(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    match table::find(arguments.get(0)).map(|command| command.special) {
        Some(Special::Host(admin)) => context.server.host.run(admin, context, arguments),
        _ => Err(crate::error::unknown(arguments)),
    }
}
