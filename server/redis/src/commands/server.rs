//! Commands that describe the server.

use crate::acl::needs;
use crate::commands::command::{Categories, Special, commands};
use crate::commands::options::{is, text};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{
    Command, Context, Done, config, databases, describe, info, keys, latency, monitor, object,
    refuse, slowlog, table,
};
use crate::host::Admin;
use crate::lanes::Lane;
use slotcask_resp::{Arguments, Replies};
use std::time::{SystemTime, UNIX_EPOCH};

/// The group `server`.
pub static COMMANDS: &[Command] = commands! { SERVER:
    "memory" -2 READ_PART THIRD/ASKS object::memory, "Reports the size of a key, or the memory of the server",
        subcommands: object::MEMORY;
    "dbsize" 1 READ NONE keys::dbsize, "Returns the number of keys",
        categories: Categories::KEYSPACE;
    "flushdb" -1 TAKE NONE databases::flush[false], "Removes all keys of the selected database",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "flushall" -1 TAKE NONE databases::flush[true], "Removes all keys of all databases",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "swapdb" 3 TAKE_FAST NONE databases::swapdb, "Exchanges the keys of two databases",
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS);
    "command" -1 SLOW NONE describe::command, "Describes the supported commands",
        special: Special::Command, categories: Categories::CONNECTION, subcommands: describe::COMMAND;
    "acl" -2 LOCAL NONE super::acl::acl, "Manages users and their permissions",
        special: Special::Acl, lane: Some(Lane::Statistics), subcommands: super::acl::SUBCOMMANDS;
    "module" -2 ADMIN NONE module, "Lists the modules: there are none",
        subcommands: MODULE;
    "monitor" 1 ALONE NONE monitor::monitor, "Streams the commands of all clients";
    "latency" -2 ADMIN NONE latency::latency, "Reports spikes of latency, and the durations of commands",
        subcommands: latency::SUBCOMMANDS;
    "config" -2 ADMIN NONE config::config, "Reads and changes settings",
        special: Special::Config, subcommands: config::SUBCOMMANDS;
    "slowlog" -2 ADMIN NONE slowlog::slowlog, "Reads or clears the log of slow commands",
        subcommands: slowlog::SUBCOMMANDS;
    "time" 1 PLAIN NONE time, "Returns the server's time as seconds since 1970 and microseconds",
        special: Special::Time;
    "info" -1 SLOW NONE info::info, "Returns information and statistics about the server",
        special: Special::Info, lane: Some(Lane::Reports), categories: Categories::DANGEROUS;
    "role" 1 OWN NONE by_host, "Returns the replication role: master or replica",
        special: Special::Host(Admin::Role), lane: Some(Lane::Reports), categories: Categories::ADMIN;
    "waitaof" 4 NEVER NONE by_host, "Waits until earlier writes are on the disks of this server and its followers",
        special: Special::Host(Admin::Wait), categories: Categories::CONNECTION;
    "replicaof" 3 ADMIN NONE by_host, "Follows a leader; REPLICAOF NO ONE promotes this server",
        special: Special::Host(Admin::ReplicaOf), lane: Some(Lane::Statistics);
    "slaveof" 3 ADMIN NONE by_host, "The former name of REPLICAOF",
        special: Special::Host(Admin::ReplicaOf), lane: Some(Lane::Statistics);
    "save" 1 ALONE NONE save, "Answers when the writes of all clients are on disk";
    "bgsave" -1 ADMIN NONE by_host, "Starts a backup in the background",
        special: Special::Host(Admin::BgSave), lane: Some(Lane::Statistics);
    "lastsave" 1 PLAIN NONE by_host, "Returns the start time of the last successful backup",
        special: Special::Host(Admin::LastSave), categories: Categories::ADMIN;
    "slotcask" -2 ALONE NONE by_host, "Manages replication, backups and the cluster",
        special: Special::Host(Admin::Slotcask), lane: Some(Lane::Statistics);
    "slotcask.export" 2 ALONE NONE super::export::export, "Returns the next bytes of a dump of all keys",
        lane: Some(Lane::Reads), needs: Some(needs::ALL_KEYS);
    "shutdown" -1 ALONE NONE by_host, "Stops the server; all acknowledged writes are kept",
        special: Special::Host(Admin::Shutdown);
};

/// Subcommands of `FUNCTION`.
pub const FUNCTION: &[Subcommand] = subcommands! {
    "FLUSH" -2 "FLUSH [ASYNC|SYNC]", "Answers OK: there are no functions.";
    "LIST" -2 "LIST [LIBRARYNAME <pattern>] [WITHCODE]", "An empty list: there are no functions.";
};

/// `FUNCTION FLUSH [ASYNC | SYNC]` and `FUNCTION LIST`: tools send them before they copy data.
pub fn function(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(word) = subcommands::find(context.replies, "FUNCTION", FUNCTION, arguments)? else {
        return Ok(());
    };
    if word == "LIST" {
        let mut words = arguments.from(2);
        while let Some(word) = words.next() {
            if !(is(word, "WITHCODE") || is(word, "LIBRARYNAME") && words.next().is_some()) {
                return refuse(&format!("Unknown argument {}", text(word)));
            }
        }
        context.replies.array(0);
        return Ok(());
    }
    match arguments.len() {
        2 => {}
        3 if is(arguments.get(2), "ASYNC") || is(arguments.get(2), "SYNC") => {}
        3 => return refuse("FUNCTION FLUSH only supports SYNC|ASYNC option"),
        _ => {
            return Err(subcommands::too_many("FUNCTION", arguments));
        }
    }
    context.replies.ok();
    Ok(())
}

const MODULE: &[Subcommand] = subcommands! {
    "LIST" 2 "LIST", "An empty list: there are no modules.";
};

/// `MODULE LIST`: clients send it to detect JSON and search.
fn module(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if subcommands::find(context.replies, "MODULE", MODULE, arguments)?.is_some() {
        context.replies.array(0);
    }
    Ok(())
}

/// `SAVE`. It makes no backup, because hooks that run it before each stop would fill the disk.
fn save(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    context.view.await_sync();
    context.replies.ok();
    Ok(())
}

/// `TIME`.
pub fn time(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    write_time(context.replies);
    Ok(())
}

/// Writes the answer to `TIME`.
pub fn write_time(replies: &mut Replies) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    replies.bulks([now.as_secs().to_string(), now.subsec_micros().to_string()].iter());
}

/// Passes an administrative command to the host.
pub fn by_host(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    match table::find(arguments.get(0)).map(|command| command.special) {
        Some(Special::Host(admin)) => context.server.host.run(admin, context, arguments),
        _ => Err(crate::error::unknown(arguments)),
    }
}
