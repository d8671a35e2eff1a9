//! The table of commands: names, arguments, positions of keys, and functions.

use crate::serve::commands::options::is;
use crate::serve::commands::stats::CommandStats;
use crate::serve::commands::subcommands::Subcommand;
use crate::serve::commands::{
    Run, bitfield, bits, config, counters, dump, expiry, info, keys, lcs, lists, object, publish,
    ranges, rename, replication, script, server, session, slowlog, strings, subscribe, transaction,
};
use crate::serve::figures::Class;
use crate::serve::lanes::Lane;
use crate::serve::request::Arguments;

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
    "get" 2 READ ONE "string" strings::get, "The value of a key";
    "set" -3 PUT ONE "string" strings::set, "Gives a key a value";
    "del" -2 TAKE ALL "generic" keys::del, "Removes keys";
    "incr" 2 PUT_FAST ONE "string" counters::incr, "Adds one to a number";
    "mget" -2 READ ALL "string" strings::mget, "The values of several keys";
    "mset" -3 PUT PAIRS "string" strings::mset, "Gives several keys their values";
    "exists" -2 READ ALL "generic" keys::exists, "How many of these keys have a value";
    "expire" -3 TAKE_FAST ONE "generic" expiry::expire, "Has a value expire after some seconds";
    "ttl" 2 READ ONE "generic" expiry::ttl, "Seconds until a value expires";
    "setex" 4 PUT ONE "string" strings::setex, "Gives a key a value that expires after some seconds";
    "psetex" 4 PUT ONE "string" strings::psetex, "Gives a key a value that expires after some milliseconds";
    "setnx" 3 PUT_FAST ONE "string" strings::setnx, "Gives a key a value if it has none";
    "getset" 3 PUT_FAST ONE "string" strings::getset, "The value of a key, which gets another one";
    "msetnx" -3 PUT PAIRS "string" strings::msetnx, "Gives several keys their values if none of them has one";
    "getrange" 4 READ_PART ONE "string" ranges::getrange, "A part of a value";
    "substr" 4 READ_PART ONE "string" ranges::getrange, "A part of a value";
    "setrange" 4 PUT ONE "string" ranges::setrange, "Writes over a part of a value";
    "getdel" 2 TAKE_FAST ONE "string" strings::getdel, "The value of a key, which is removed";
    "getex" -2 TAKE_FAST ONE "string" strings::getex, "The value of a key, and changes when it expires";
    "getbit" 3 READ ONE "bitmap" bits::getbit, "A bit of a value";
    "setbit" 4 PUT ONE "bitmap" bits::setbit, "Changes a bit of a value";
    "bitcount" -2 READ_PART ONE "bitmap" bits::bitcount, "Counts the ones in the bits of a value";
    "bitpos" -3 READ_PART ONE "bitmap" bits::bitpos, "The first one or zero in the bits of a value";
    "bitop" -4 PUT FROM_SECOND "bitmap" bits::bitop, "Combines the bits of values, and stores the result";
    "bitfield" -2 PUT ONE "bitmap" bitfield::bitfield, "Reads and changes integers of any width within a value";
    "bitfield_ro" -2 READ ONE "bitmap" bitfield::bitfield_ro, "Reads integers of any width within a value";
    "lcs" -3 READ_PART TWO "string" lcs::lcs, "The longest common subsequence of two values";
    "strlen" 2 READ ONE "string" strings::strlen, "Bytes of a value";
    "append" 3 PUT_FAST ONE "string" strings::append, "Adds bytes to a value";
    "decr" 2 PUT_FAST ONE "string" counters::decr, "Takes one from a number";
    "incrby" 3 PUT_FAST ONE "string" counters::incrby, "Adds to a number";
    "decrby" 3 PUT_FAST ONE "string" counters::decrby, "Takes from a number";
    "incrbyfloat" 3 PUT_FAST ONE "string" counters::incrbyfloat, "Adds to a number with decimals";
    "unlink" -2 TAKE_FAST ALL "generic" keys::del, "Removes keys";
    "pexpire" -3 TAKE_FAST ONE "generic" expiry::pexpire, "Has a value expire after some milliseconds";
    "expireat" -3 TAKE_FAST ONE "generic" expiry::expireat, "Has a value expire at a time in seconds since 1970";
    "pexpireat" -3 TAKE_FAST ONE "generic" expiry::pexpireat, "Has a value expire at a time in milliseconds since 1970";
    "pttl" 2 READ ONE "generic" expiry::pttl, "Milliseconds until a value expires";
    "persist" 2 TAKE_FAST ONE "generic" expiry::persist, "Has a value not expire";
    "expiretime" 2 READ ONE "generic" expiry::expiretime, "When a value expires, in seconds since 1970";
    "pexpiretime" 2 READ ONE "generic" expiry::pexpiretime, "When a value expires, in milliseconds since 1970";
    "type" 2 READ ONE "generic" keys::kind, "The type of a value: string, list or none";
    "scan" -2 READ_PART NONE "generic" keys::scan, "Some keys, and where to go on";
    "keys" 2 READ_PART NONE "generic" keys::keys, "All keys that match a pattern";
    "rename" 3 TAKE TWO "generic" rename::rename, "Gives a key another name";
    "renamenx" 3 TAKE_FAST TWO "generic" rename::renamenx, "Gives a key another name if that is free";
    "copy" -3 PUT TWO "generic" rename::copy, "Copies a value to another key";
    "dump" 2 READ_PART ONE "generic" dump::dump, "A value in the format of RESTORE";
    "restore" -4 PUT ONE "generic" dump::restore, "Gives a key a value from DUMP";
    "object" -2 READ_PART THIRD "generic" object::object, "How a value is stored";
    "memory" -2 READ_PART THIRD "server" object::memory, "Size of a key and its value";
    "touch" -2 READ ALL "generic" keys::exists, "How many of these keys have a value";
    "randomkey" 1 READ_PART NONE "generic" keys::randomkey, "Any key";
    "dbsize" 1 READ NONE "server" keys::dbsize, "Number of keys";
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
    "llen" 2 READ ONE "list" lists::llen, "Number of items in a list";
    "lindex" 3 READ_PART ONE "list" lists::lindex, "The item at an index";
    "lrange" 4 READ_PART ONE "list" lists::lrange, "The items between two indexes";
    "ltrim" 4 TAKE ONE "list" lists::ltrim, "Keeps only the items between two indexes";
    "lset" 4 PUT ONE "list" lists::lset, "Replaces the item at an index";
    "lrem" 4 TAKE ONE "list" lists::lrem, "Removes items that equal the argument";
    "ping" -1 PLAIN NONE "connection" session::ping, "Answers PONG, or the argument";
    "echo" 2 PLAIN NONE "connection" session::echo, "Answers the argument";
    "hello" -1 OPEN NONE "connection" session::hello, "Chooses the version of the protocol, and logs in";
    "auth" -2 OPEN NONE "connection" session::auth, "Logs in";
    "quit" -1 OPEN NONE "connection" session::quit, "Closes the connection";
    "select" 2 PLAIN NONE "connection" session::select, "Takes 0, the one database";
    "reset" 1 OPEN NONE "connection" session::reset, "Has the connection be as a new one";
    "client" -2 OWN NONE "connection" session::client, "The connection, its name, all connections";
    "multi" 1 OWN NONE "transactions" transaction::multi, "Begins a transaction: the next commands are queued";
    "exec" 1 OWN NONE "transactions" transaction::exec, "Runs the queued commands as one";
    "discard" 1 OWN NONE "transactions" transaction::discard, "Forgets the queued commands";
    "watch" -2 OWN ALL "transactions" transaction::watch, "EXEC runs nothing if one of these keys has changed";
    "unwatch" 1 OWN NONE "transactions" transaction::unwatch, "Forgets the watched keys";
    "readonly" 1 OWN NONE "cluster" session::readonly, "Has reads run on this member of a cluster, which may lag";
    "readwrite" 1 OWN NONE "cluster" session::readonly, "Has reads run on the leader of the cluster again";
    "command" -1 SLOW NONE "server" server::command, "The commands";
    "subscribe" -2 EVENTS NONE "pubsub" subscribe::subscribe, "Listens to channels: those of keys and events";
    "psubscribe" -2 EVENTS NONE "pubsub" subscribe::psubscribe, "Listens to all channels that match patterns";
    "unsubscribe" -1 EVENTS NONE "pubsub" subscribe::unsubscribe, "Stops to listen to channels";
    "punsubscribe" -1 EVENTS NONE "pubsub" subscribe::punsubscribe, "Stops to listen to patterns";
    "ssubscribe" -2 EVENTS NONE "pubsub" subscribe::ssubscribe, "Listens to shard channels";
    "sunsubscribe" -1 EVENTS NONE "pubsub" subscribe::sunsubscribe, "Stops to listen to shard channels";
    "publish" 3 SEND NONE "pubsub" publish::publish, "Sends a message to the subscribers of a channel";
    "spublish" 3 SEND NONE "pubsub" publish::spublish, "Sends a message to the subscribers of a shard channel";
    "pubsub" -2 SLOW NONE "pubsub" publish::pubsub, "Channels that have subscribers, and their number";
    "eval" -3 SCRIPT NONE "scripting" script::eval, "Runs a script";
    "evalsha" -3 SCRIPT NONE "scripting" script::evalsha, "Runs a script by its checksum";
    "eval_ro" -3 SCRIPT NONE "scripting" script::eval_ro, "Runs a script that writes nothing";
    "evalsha_ro" -3 SCRIPT NONE "scripting" script::evalsha_ro, "Runs a script that writes nothing, by its checksum";
    "script" -2 NEVER NONE "scripting" script::script, "The scripts that the server knows";
    "slotcask.watch" -2 EVENTS NONE "pubsub" subscribe::watch, "Sends the events of a table, from any position on";
    "config" -2 ADMIN NONE "server" config::config, "Shows settings";
    "function" -2 ADMIN NONE "scripting" server::function, "FLUSH answers OK: there are no functions";
    "slowlog" -2 ADMIN NONE "server" slowlog::slowlog, "Commands that took long";
    "time" 1 PLAIN NONE "server" server::time, "The time in seconds since 1970, and microseconds";
    "info" -1 SLOW NONE "server" info::info, "Figures of the server";
    "wait" 3 PLAIN NONE "generic" replication::wait, "Waits until replicas have what was written, and gives their number";
    "role" 1 OWN NONE "server" replication::role, "Whether this is a master or a replica";
    "replicaof" 3 ADMIN NONE "server" replication::replicaof, "Follows a leader, or none: REPLICAOF NO ONE";
    "slaveof" 3 ADMIN NONE "server" replication::replicaof, "The former name of REPLICAOF";
    "bgsave" -1 ADMIN NONE "server" replication::bgsave, "Makes a backup while the server goes on";
    "lastsave" 1 PLAIN NONE "server" replication::lastsave, "When the last backup ended";
    "slotcask" -2 ALONE NONE "server" replication::slotcask, "Where the store stands in replication, and backups by name";
    "shutdown" -1 ALONE NONE "server" server::shutdown, "Ends the server; what it acknowledged is kept";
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
                Some(Lane::Figures)
            }
            _ => None,
        }
    }

    /// Returns the lane in which the command may wait for the disk or for other commands.
    pub fn lane_for_waits(&self) -> Lane {
        if self.group == "scripting" { Lane::Scripts } else { Lane::Reads }
    }
}

/// Returns the name for the number of a command, such as `client|list`; 0 for none.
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
            include_str!("../../../../docs/SERVING.md"),
            include_str!("../../../../docs/REPLICATION.md"),
            include_str!("../../../../docs/CLUSTER.md"),
            include_str!("../../../../docs/ETCD.md")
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
