//! The table of commands: names, arguments, positions of keys, and functions.

use crate::redis::commands::options::is;
use crate::redis::commands::subcommands::Subcommand;
use crate::redis::commands::{
    Run, bitfield, bits, config, counters, dump, expiry, info, keys, lcs, lists, object, publish,
    ranges, rename, script, server, session, slowlog, strings, subscribe, transaction,
};
use crate::redis::lanes::Lane;
use crate::redis::stats::calls::CommandStats;
use crate::redis::stats::counters::Class;
use crate::serve::admin::replication;
use slotcask_resp::Arguments;

/// An entry in the table of commands.
#[derive(Debug)]
pub struct Command {
    /// Name in lower case.
    pub name: &'static str,
    /// Number of arguments, including the name. A negative number is the minimum.
    pub arity: i8,
    /// Flags for clients.
    pub flags: &'static [&'static str],
    /// Positions of the first and last key, and the step between keys. Negative positions count from the end.
    pub keys: (i8, i8, i8),
    /// Group in the documentation.
    pub group: &'static str,
    /// Description, as shown by `COMMAND DOCS`.
    pub summary: &'static str,
    /// The function that runs the command.
    pub run: Run,
    /// Counters for `INFO commandstats`.
    pub stats: &'static CommandStats,
}

/// Greater than the number of subcommands of any command.
const SUBCOMMANDS_MAX: usize = 32;

type Flags = &'static [&'static str];

const READ: Flags = &["readonly", "fast"];
const READ_PART: Flags = &["readonly"];
const PUT: Flags = &["write", "denyoom"];
const PUT_FAST: Flags = &["write", "denyoom", "fast"];
const TAKE: Flags = &["write"];
const TAKE_FAST: Flags = &["write", "fast"];
const PLAIN: Flags = &["loading", "stale", "fast"];
const SLOW: Flags = &["loading", "stale"];
const OWN: Flags = &["noscript", "loading", "stale", "fast"];
const EVENTS: Flags = &["pubsub", "noscript", "loading", "stale"];
const SEND: Flags = &["pubsub", "loading", "stale", "fast", "may_replicate"];
const SCRIPT: Flags =
    &["noscript", "stale", "skip_monitor", "may_replicate", "no_mandatory_keys", "movablekeys"];
const BLOCKS: Flags = &["write", "blocking"];
const NEVER: Flags = &["noscript"];
const ADMIN: Flags = &["admin", "noscript", "loading", "stale"];
const ALONE: Flags = &["admin", "noscript", "loading", "stale", "no_multi"];
const OPEN: Flags = &["noscript", "loading", "stale", "fast", "no_auth"];

const NONE: (i8, i8, i8) = (0, 0, 0);
const ONE: (i8, i8, i8) = (1, 1, 1);
const ALL: (i8, i8, i8) = (1, -1, 1);
const BUT_LAST: (i8, i8, i8) = (1, -2, 1);
const PAIRS: (i8, i8, i8) = (1, -1, 2);
const TWO: (i8, i8, i8) = (1, 2, 1);
/// The key follows a subcommand or an operator.
const THIRD: (i8, i8, i8) = (2, 2, 1);
const FROM_SECOND: (i8, i8, i8) = (2, -1, 1);

macro_rules! commands {
    ($($name:literal $arity:literal $flags:ident $keys:ident $group:literal $run:path, $summary:literal;)*) => {
        /// All commands. Frequent ones come first, because lookups search in this order.
        pub static COMMANDS: &[Command] = &[$(Command {
            name: $name, arity: $arity, flags: $flags, keys: $keys, group: $group, summary: $summary, run: $run,
            stats: {
                static STATS: CommandStats = CommandStats::new();
                &STATS
            },
        }),*];
    };
}

commands! {
    "get" 2 READ ONE "string" strings::get, "Returns the value of a key";
    "set" -3 PUT ONE "string" strings::set, "Sets the value of a key";
    "del" -2 TAKE ALL "generic" keys::del, "Removes keys";
    "incr" 2 PUT_FAST ONE "string" counters::incr, "Increments an integer by one";
    "mget" -2 READ ALL "string" strings::mget, "Returns the values of several keys";
    "mset" -3 PUT PAIRS "string" strings::mset, "Sets the values of several keys";
    "exists" -2 READ ALL "generic" keys::exists, "Counts how many of the given keys exist";
    "expire" -3 TAKE_FAST ONE "generic" expiry::expire, "Sets a time to live in seconds";
    "ttl" 2 READ ONE "generic" expiry::ttl, "Returns the time to live in seconds";
    "setex" 4 PUT ONE "string" strings::setex, "Sets a value with a time to live in seconds";
    "psetex" 4 PUT ONE "string" strings::psetex, "Sets a value with a time to live in milliseconds";
    "setnx" 3 PUT_FAST ONE "string" strings::setnx, "Sets a value if the key does not exist";
    "getset" 3 PUT_FAST ONE "string" strings::getset, "Sets a new value and returns the old value";
    "msetnx" -3 PUT PAIRS "string" strings::msetnx, "Sets several values if none of the keys exists";
    "getrange" 4 READ_PART ONE "string" ranges::getrange, "Returns a substring of a value";
    "substr" 4 READ_PART ONE "string" ranges::getrange, "Returns a substring of a value";
    "setrange" 4 PUT ONE "string" ranges::setrange, "Overwrites part of a value";
    "getdel" 2 TAKE_FAST ONE "string" strings::getdel, "Returns a value and deletes its key";
    "getex" -2 TAKE_FAST ONE "string" strings::getex, "Returns a value and changes its expiry time";
    "getbit" 3 READ ONE "bitmap" bits::getbit, "Returns one bit of a value";
    "setbit" 4 PUT ONE "bitmap" bits::setbit, "Changes a bit of a value";
    "bitcount" -2 READ_PART ONE "bitmap" bits::bitcount, "Counts the set bits of a value";
    "bitpos" -3 READ_PART ONE "bitmap" bits::bitpos, "Finds the first set or clear bit of a value";
    "bitop" -4 PUT FROM_SECOND "bitmap" bits::bitop, "Combines the bits of values, and stores the result";
    "bitfield" -2 PUT ONE "bitmap" bitfield::bitfield, "Reads and changes integers of any width within a value";
    "bitfield_ro" -2 READ ONE "bitmap" bitfield::bitfield_ro, "Reads integers of any width within a value";
    "lcs" -3 READ_PART TWO "string" lcs::lcs, "Finds the longest common subsequence of two values";
    "strlen" 2 READ ONE "string" strings::strlen, "Returns the length of a value in bytes";
    "append" 3 PUT_FAST ONE "string" strings::append, "Appends bytes to a value";
    "decr" 2 PUT_FAST ONE "string" counters::decr, "Decrements an integer by one";
    "incrby" 3 PUT_FAST ONE "string" counters::incrby, "Increments an integer by the given amount";
    "decrby" 3 PUT_FAST ONE "string" counters::decrby, "Decrements an integer by the given amount";
    "incrbyfloat" 3 PUT_FAST ONE "string" counters::incrbyfloat, "Increments a floating-point number";
    "unlink" -2 TAKE_FAST ALL "generic" keys::del, "Removes keys";
    "pexpire" -3 TAKE_FAST ONE "generic" expiry::pexpire, "Sets a time to live in milliseconds";
    "expireat" -3 TAKE_FAST ONE "generic" expiry::expireat, "Sets an expiry time in seconds since 1970";
    "pexpireat" -3 TAKE_FAST ONE "generic" expiry::pexpireat, "Sets an expiry time in milliseconds since 1970";
    "pttl" 2 READ ONE "generic" expiry::pttl, "Returns the time to live in milliseconds";
    "persist" 2 TAKE_FAST ONE "generic" expiry::persist, "Removes the expiry time of a key";
    "expiretime" 2 READ ONE "generic" expiry::expiretime, "Returns the expiry time in seconds since 1970";
    "pexpiretime" 2 READ ONE "generic" expiry::pexpiretime, "Returns the expiry time in milliseconds since 1970";
    "type" 2 READ ONE "generic" keys::kind, "Returns the type of a value: string, list or none";
    "scan" -2 READ_PART NONE "generic" keys::scan, "Returns a page of keys and the next cursor";
    "keys" 2 READ_PART NONE "generic" keys::keys, "Returns all keys that match a pattern";
    "rename" 3 TAKE TWO "generic" rename::rename, "Renames a key";
    "renamenx" 3 TAKE_FAST TWO "generic" rename::renamenx, "Renames a key if the new name does not exist";
    "copy" -3 PUT TWO "generic" rename::copy, "Copies a value to another key";
    "dump" 2 READ_PART ONE "generic" dump::dump, "Serializes a value for RESTORE";
    "restore" -4 PUT ONE "generic" dump::restore, "Creates a key from the output of DUMP";
    "object" -2 READ_PART THIRD "generic" object::object, "Reports how a value is stored";
    "memory" -2 READ_PART THIRD "server" object::memory, "Reports the size of a key and its value";
    "touch" -2 READ ALL "generic" keys::exists, "Counts how many of the given keys exist";
    "randomkey" 1 READ_PART NONE "generic" keys::randomkey, "Returns a random key";
    "dbsize" 1 READ NONE "server" keys::dbsize, "Returns the number of keys";
    "flushdb" -1 TAKE NONE "server" keys::flush, "Removes all keys";
    "flushall" -1 TAKE NONE "server" keys::flush, "Removes all keys";
    "lpush" -3 PUT_FAST ONE "list" lists::lpush, "Adds items at the head of a list";
    "rpush" -3 PUT_FAST ONE "list" lists::rpush, "Adds items at the tail of a list";
    "lpushx" -3 PUT_FAST ONE "list" lists::lpush, "Adds items at the head of an existing list";
    "rpushx" -3 PUT_FAST ONE "list" lists::rpush, "Adds items at the tail of an existing list";
    "lpop" -2 TAKE_FAST ONE "list" lists::lpop, "Removes and returns the first items of a list";
    "rpop" -2 TAKE_FAST ONE "list" lists::rpop, "Removes and returns the last items of a list";
    "blpop" -3 BLOCKS BUT_LAST "list" lists::blpop, "Waits for an item, and pops it from the head of a list";
    "brpop" -3 BLOCKS BUT_LAST "list" lists::brpop, "Waits for an item, and pops it from the tail of a list";
    "llen" 2 READ ONE "list" lists::llen, "Returns the length of a list";
    "lindex" 3 READ_PART ONE "list" lists::lindex, "Returns the list item at an index";
    "lrange" 4 READ_PART ONE "list" lists::lrange, "Returns the list items between two indexes";
    "ltrim" 4 TAKE ONE "list" lists::ltrim, "Keeps only the items between two indexes";
    "lset" 4 PUT ONE "list" lists::lset, "Replaces the item at an index";
    "lrem" 4 TAKE ONE "list" lists::lrem, "Removes items that equal the argument";
    "ping" -1 PLAIN NONE "connection" session::ping, "Returns PONG, or the argument";
    "echo" 2 PLAIN NONE "connection" session::echo, "Returns the argument";
    "hello" -1 OPEN NONE "connection" session::hello, "Selects the protocol version, and optionally authenticates";
    "auth" -2 OPEN NONE "connection" session::auth, "Authenticates the connection";
    "quit" -1 OPEN NONE "connection" session::quit, "Closes the connection";
    "select" 2 PLAIN NONE "connection" session::select, "Selects a database; only 0 exists";
    "reset" 1 OPEN NONE "connection" session::reset, "Resets the connection to its initial state";
    "client" -2 OWN NONE "connection" session::client, "Inspects and manages connections";
    "multi" 1 OWN NONE "transactions" transaction::multi, "Begins a transaction: the next commands are queued";
    "exec" 1 OWN NONE "transactions" transaction::exec, "Runs the queued commands atomically";
    "discard" 1 OWN NONE "transactions" transaction::discard, "Discards the queued commands";
    "watch" -2 OWN ALL "transactions" transaction::watch, "Makes EXEC abort if one of the given keys changes";
    "unwatch" 1 OWN NONE "transactions" transaction::unwatch, "Stops watching all keys";
    "readonly" 1 OWN NONE "cluster" session::readonly, "Runs later reads on this cluster member, which may lag";
    "readwrite" 1 OWN NONE "cluster" session::readonly, "Runs later reads on the cluster's leader again";
    "command" -1 SLOW NONE "server" server::command, "Describes the supported commands";
    "subscribe" -2 EVENTS NONE "pubsub" subscribe::subscribe, "Subscribes to channels";
    "psubscribe" -2 EVENTS NONE "pubsub" subscribe::psubscribe, "Subscribes to all channels that match patterns";
    "unsubscribe" -1 EVENTS NONE "pubsub" subscribe::unsubscribe, "Unsubscribes from channels";
    "punsubscribe" -1 EVENTS NONE "pubsub" subscribe::punsubscribe, "Unsubscribes from patterns";
    "ssubscribe" -2 EVENTS NONE "pubsub" subscribe::ssubscribe, "Subscribes to shard channels";
    "sunsubscribe" -1 EVENTS NONE "pubsub" subscribe::sunsubscribe, "Unsubscribes from shard channels";
    "publish" 3 SEND NONE "pubsub" publish::publish, "Sends a message to the subscribers of a channel";
    "spublish" 3 SEND NONE "pubsub" publish::spublish, "Sends a message to the subscribers of a shard channel";
    "pubsub" -2 SLOW NONE "pubsub" publish::pubsub, "Lists active channels and counts their subscribers";
    "eval" -3 SCRIPT NONE "scripting" script::eval, "Runs a script";
    "evalsha" -3 SCRIPT NONE "scripting" script::evalsha, "Runs a script by its SHA-1 digest";
    "eval_ro" -3 SCRIPT NONE "scripting" script::eval_ro, "Runs a read-only script";
    "evalsha_ro" -3 SCRIPT NONE "scripting" script::evalsha_ro, "Runs a read-only script by its SHA-1 digest";
    "script" -2 NEVER NONE "scripting" script::script, "Manages the script cache";
    "slotcask.watch" -2 EVENTS NONE "pubsub" subscribe::watch, "Streams the events of a table from a given position";
    "config" -2 ADMIN NONE "server" config::config, "Reads and changes settings";
    "function" -2 ADMIN NONE "scripting" server::function, "Accepts only FLUSH, because functions are not supported";
    "slowlog" -2 ADMIN NONE "server" slowlog::slowlog, "Reads or clears the log of slow commands";
    "time" 1 PLAIN NONE "server" server::time, "Returns the server's time as seconds since 1970 and microseconds";
    "info" -1 SLOW NONE "server" info::info, "Returns information and statistics about the server";
    "wait" 3 PLAIN NONE "generic" replication::wait, "Waits until replicas have all earlier writes, and counts them";
    "role" 1 OWN NONE "server" replication::role, "Returns the replication role: master or replica";
    "replicaof" 3 ADMIN NONE "server" replication::replicaof, "Follows a leader; REPLICAOF NO ONE promotes this server";
    "slaveof" 3 ADMIN NONE "server" replication::replicaof, "The former name of REPLICAOF";
    "bgsave" -1 ADMIN NONE "server" replication::bgsave, "Starts a backup in the background";
    "lastsave" 1 PLAIN NONE "server" replication::lastsave, "Returns the start time of the last successful backup";
    "slotcask" -2 ALONE NONE "server" replication::slotcask, "Manages replication, backups and the cluster";
    "shutdown" -1 ALONE NONE "server" server::shutdown, "Stops the server; all acknowledged writes are kept";
}

impl Command {
    /// Returns whether the command accepts `len` arguments, including its name.
    pub fn takes(&self, len: usize) -> bool {
        takes(self.arity, len)
    }

    /// Returns whether clients may send the command before they authenticate.
    pub fn is_for_strangers(&self) -> bool {
        self.flags.contains(&"no_auth")
    }

    /// Returns whether clients of version 2 may send the command while they have subscriptions.
    pub fn is_for_subscribers(&self) -> bool {
        self.name.ends_with("subscribe")
            || matches!(self.name, "ping" | "quit" | "reset" | "slotcask.watch")
    }

    /// Returns whether the command may write.
    pub fn is_write(&self) -> bool {
        self.flags.first() == Some(&"write")
    }

    /// Returns whether the command may need memory for keys and values.
    pub fn needs_memory(&self) -> bool {
        self.flags.contains(&"denyoom")
    }

    /// Returns whether the command writes or publishes. Script commands return false, and check this when they run.
    pub fn has_effects(&self) -> bool {
        self.is_write() || self.flags.contains(&"may_replicate") && self.group != "scripting"
    }

    /// Returns whether the command administers the server or the client's own connection.
    pub fn is_for_administration(&self) -> bool {
        self.is_for_strangers()
            || self.flags.contains(&"admin")
            || matches!(self.name, "client" | "info")
    }

    /// Returns whether the command reads one key and writes nothing.
    pub fn reads_one_key(&self) -> bool {
        self.flags.first() == Some(&"readonly") && self.keys == ONE
    }

    /// Returns whether the command has no effect before its commit, so that it can stop and run again.
    pub fn runs_again(&self) -> bool {
        self.class() != Class::Other || self.name == "exec" || self.name.starts_with("eval")
    }

    /// The command's subcommands. A transaction uses them to refuse unknown ones when they are queued.
    pub fn subcommands(&self) -> &'static [Subcommand] {
        match self.name {
            "client" => session::CLIENT,
            "command" => server::COMMAND,
            "config" => config::SUBCOMMANDS,
            "function" => server::FUNCTION,
            "memory" => object::MEMORY,
            "object" => object::OBJECT,
            "slowlog" => slowlog::SUBCOMMANDS,
            _ => &[],
        }
    }

    /// Number of the command and its subcommand, for [`last_command`].
    pub fn number(&self, arguments: Arguments<'_>) -> usize {
        let place = std::ptr::from_ref(self).addr() - COMMANDS.as_ptr().addr();
        let is_it = |known: &Subcommand| is(arguments.get(1), known.name);
        // Fast path: only commands of arity -2 have subcommands, which excludes the frequent ones.
        let subcommands = if self.arity == -2 { self.subcommands() } else { &[] };
        let subcommand = subcommands.iter().position(is_it).map_or(0, |at| at + 1);
        (place / size_of::<Self>() + 1) * SUBCOMMANDS_MAX + subcommand
    }

    /// The keys among the arguments of a call.
    pub fn keys_of<'a>(&self, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> {
        self.key_places(arguments.len()).map(move |at| arguments.get(at))
    }

    /// Positions of the keys in a call with `len` words.
    pub fn key_places(&self, len: usize) -> impl Iterator<Item = usize> {
        let (first, last, step) = self.keys;
        let begin = first.unsigned_abs().into();
        let last = if last < 0 { len - usize::from(last.unsigned_abs()) } else { last as usize };
        let places = if begin > 0 { begin..len.min(last + 1) } else { 0..0 };
        places.step_by(step.unsigned_abs().max(1).into())
    }

    /// Returns whether the command reads keys that it names, and writes nothing.
    pub fn reads_keys(&self) -> bool {
        self.flags.first() == Some(&"readonly") && self.keys != NONE && self.keys != ONE
    }

    /// The latency histogram that records this command.
    pub fn class(&self) -> Class {
        match self.flags {
            ["readonly"] if self.keys == NONE => Class::Scan,
            ["readonly", ..] => Class::Read,
            ["write", ..] => Class::Write,
            _ => Class::Other,
        }
    }

    /// Returns the lane of the command, if it may block its thread. `has_backpressure` returns whether writes may have to
    /// wait for room in the log.
    pub fn lane(&self, has_backpressure: impl Fn() -> bool) -> Option<Lane> {
        match (self.flags, self.name) {
            // These commands read or remove all keys.
            (["readonly"] | ["write"], _) if self.keys == NONE => Some(Lane::Scans),
            (["write", ..], _) | (_, "exec" | "eval" | "evalsha") => {
                has_backpressure().then_some(Lane::Writes)
            }
            (_, "lcs") => Some(Lane::Scans),
            (_, "info" | "role" | "replicaof" | "slaveof" | "slotcask" | "bgsave") => {
                Some(Lane::Statistics)
            }
            _ => None,
        }
    }

    /// Returns the lane in which the command may wait for the disk or for other commands.
    pub fn lane_for_waits(&self) -> Lane {
        if self.group == "scripting" { Lane::Scripts } else { Lane::Reads }
    }
}

/// Returns the name for a command number, such as `client|list`. The number 0 gives `NULL`.
pub fn last_command(number: usize) -> String {
    let (command, subcommand) = (number / SUBCOMMANDS_MAX, number % SUBCOMMANDS_MAX);
    let Some(command) = command.checked_sub(1).and_then(|at| COMMANDS.get(at)) else {
        return "NULL".to_owned();
    };
    match subcommand.checked_sub(1).and_then(|at| command.subcommands().get(at)) {
        Some(subcommand) => format!("{}|{}", command.name, subcommand.name.to_ascii_lowercase()),
        None => command.name.to_owned(),
    }
}

/// Returns whether an arity allows `len` arguments, including the name of the command.
pub fn takes(arity: i8, len: usize) -> bool {
    let least = usize::from(arity.unsigned_abs());
    if arity < 0 { len >= least } else { len == least }
}

/// Finds a command by name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pages for users must name every command and every option.
    #[test]
    fn the_page_has_all_commands_and_options() {
        let page = concat!(
            include_str!("../../../../docs/operating/SERVING.md"),
            include_str!("../../../../docs/operating/REPLICATION.md"),
            include_str!("../../../../docs/operating/CLUSTER.md"),
            include_str!("../../../../docs/operating/ETCD.md")
        );
        for command in COMMANDS {
            let name = command.name.to_ascii_uppercase();
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
        let cli = <crate::args::Cli as clap::CommandFactory>::command();
        let serve = cli.find_subcommand("serve").expect("it is a verb");
        for option in serve.get_arguments().filter_map(clap::Arg::get_long) {
            let is_there =
                [' ', '`'].iter().any(|end| page.contains(&format!("| `--{option}{end}")));
            assert!(is_there, "{option}");
        }
    }

    #[test]
    fn keys_are_told_from_other_arguments() {
        for (line, expected) in [
            ("getrange a 0 5", "a"),
            ("mget a b c", "a b c"),
            ("mset a 1 b 2", "a b"),
            ("lcs a b len", "a b"),
            ("blpop a b 0", "a b"),
            ("bitop and a b c", "a b c"),
            ("object encoding a", "a"),
            ("object help", ""),
            ("dbsize", ""),
            ("eval x 1 a", ""),
        ] {
            let (mut places, mut at) = (Vec::new(), 0);
            for word in line.split(' ') {
                places.push((at, at + word.len()));
                at += word.len() + 1;
            }
            let arguments = Arguments::new(line.as_bytes(), &places);
            let command = find(arguments.get(0)).unwrap();
            let keys: Vec<&[u8]> = command.keys_of(arguments).collect();
            assert_eq!(keys.join(&b' '), expected.as_bytes(), "{line}");
        }
    }

    #[test]
    fn names_are_small_and_stand_once() {
        for (at, command) in COMMANDS.iter().enumerate() {
            assert_eq!(command.name, command.name.to_ascii_lowercase());
            assert!(
                COMMANDS[..at].iter().all(|other| other.name != command.name),
                "{}",
                command.name
            );
            assert!(find(command.name.to_ascii_uppercase().as_bytes()).is_some());
        }
    }
}
