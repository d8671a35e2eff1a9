//! Derives the names that rules can allow or deny from the tables of commands.

use crate::commands::command::Command;
use crate::commands::subcommands::Subcommand;
use crate::commands::{publish, script, table};
use crate::groups;
use crate::rules::names::{self, CATEGORIES, Entry, category};

/// Commands of Redis 7.2 that this server lacks, and that of the port for Sentinel clients. Rules may name them, so that
/// the users of a Redis server can be taken over.
const ABSENT: &str = "bgrewriteaof debug failover fcall fcall_ro lolwut migrate pfselftest psync replconf restore-asking sentinel sync";

/// As [`ABSENT`], for subcommands.
const ABSENT_SUBCOMMANDS: [(&str, &str); 5] = [
    ("cluster", groups::command::REFUSED),
    ("function", "delete dump kill load restore stats"),
    ("memory", "doctor malloc-stats purge"),
    ("module", "load loadex unload"),
    ("script", "debug"),
];

const ADMIN: &str = "admin slow dangerous";

/// Makes the commands known to the rules.
pub fn install() {
    names::install(list);
}

fn list() -> Vec<Entry> {
    let mut entries = Vec::new();
    table::COMMANDS.iter().for_each(|command| add(&mut entries, command));
    for name in ABSENT.split(' ') {
        push(&mut entries, name.to_owned(), bits(ADMIN), false);
    }
    entries
}

fn bits(names: &str) -> u32 {
    names.split(' ').filter_map(|name| category(name.as_bytes())).sum()
}

fn push(entries: &mut Vec<Entry>, name: String, categories: u32, is_served: bool) {
    let numbers = entries.len()..entries.len() + 1;
    entries.push(Entry { name, numbers, categories, is_served });
}

/// The subcommands that the server has for a command.
pub fn subcommands(command: &Command) -> &'static [Subcommand] {
    match command.name {
        "script" => script::SCRIPT,
        "pubsub" => publish::PUBSUB,
        "cluster" => groups::command::SUBCOMMANDS,
        _ => command.subcommands,
    }
}

/// The categories of a subcommand, or of the command if `word` is empty, where they differ from those in its table.
fn categories(command: &str, word: &str) -> Option<&'static str> {
    Some(match (command, word) {
        // It shows values, so `+@pubsub` must not allow it.
        ("slotcask.watch", _) => "keyspace read slow",
        ("command", _) => "slow connection",
        ("client", "kill" | "list" | "no-evict" | "pause" | "unblock" | "unpause") => {
            "admin slow dangerous connection"
        }
        (
            "cluster",
            "cancelslotmigrations" | "forget" | "getslotmigrations" | "meet" | "migrateslots",
        ) => ADMIN,
        // They show keys, and read all of them.
        ("cluster", "countkeysinslot" | "getkeysinslot") => "keyspace read slow dangerous",
        ("client", _) => "slow connection",
        ("function", "flush") => "write slow scripting",
        ("function" | "script", _) => "slow scripting",
        ("memory", "stats") => "slow",
        ("object", "help") => "keyspace slow",
        ("xgroup" | "xinfo", "help") => "stream slow",
        (_, "help") | ("acl", "cat" | "genpass" | "whoami") | ("cluster", _) => "slow",
        ("acl", _) => ADMIN,
        _ => return None,
    })
}

fn add(entries: &mut Vec<Entry>, command: &Command) {
    let (name, first) = (command.name, entries.len());
    let in_table = CATEGORIES.iter().filter(|category| command.is_in(category));
    let in_table: u32 = in_table.copied().map(bits).sum();
    let of = |word: &str| categories(name, word).map_or(in_table, bits);
    let words = subcommands(command).iter().map(|known| known.name.to_ascii_lowercase());
    if words.len() == 0 {
        return push(entries, name.to_owned(), of(""), true);
    }
    // Only `COMMAND` runs without a subcommand.
    push(entries, name.to_owned(), if name == "command" { of("") } else { bits("slow") }, true);
    for word in words.chain(["help".to_owned()]) {
        push(entries, format!("{name}|{word}"), of(&word), true);
    }
    let absent = ABSENT_SUBCOMMANDS.iter().filter(|(command, _)| *command == name);
    for word in absent.flat_map(|(_, words)| words.split(' ')) {
        push(entries, format!("{name}|{word}"), bits("slow"), false);
    }
    entries[first].numbers.end = entries.len();
}
