//! The names that rules can allow or deny: commands and subcommands, with their categories.

use crate::commands::command::Command;
use crate::commands::describe::CATEGORIES;
use crate::commands::options::is;
use crate::commands::subcommands::Subcommand;
use crate::commands::{publish, script, table};
use slotcask_resp::Arguments;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

/// Commands of Redis 7.2 that this server lacks, and that of the port for Sentinel clients. Rules may name them, so that
/// the users of a Redis server can be taken over.
const ABSENT: &str = "bgrewriteaof debug failover fcall fcall_ro lolwut migrate pfselftest psync replconf restore-asking sentinel sync";

/// As [`ABSENT`], for subcommands.
const ABSENT_SUBCOMMANDS: [(&str, &str); 4] = [
    ("function", "delete dump kill load restore stats"),
    ("memory", "doctor malloc-stats purge"),
    ("module", "load loadex unload"),
    ("script", "debug"),
];

/// Commands and categories of Redis 8, its modules, and Valkey 9.1 that this server lacks.
const NEWER: &str = "@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk \
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop \
    arring arscan arseek arset client|capa client|import-source clusterscan commandlog himport hotkeys increx \
    script|show trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim \
    xcfgset xidmprecord";

/// The starts of further names: the commands of these modules, and subcommands of commands that never run here.
const FAMILIES: &str =
    "bf. cf. cms. ft. json. tdigest. topk. ts. cluster| commandlog| himport| hotkeys|";

const ADMIN: &str = "admin slow dangerous";

/// A command, or a subcommand such as `client|list`.
#[derive(Debug)]
pub struct Entry {
    pub name: String,
    /// The numbers of this entry and of its subcommands.
    pub numbers: Range<usize>,
    /// A bit for each of [`CATEGORIES`].
    pub categories: u32,
    /// The server has the command.
    pub is_served: bool,
}

/// All entries. The subcommands of a command follow it.
pub static ENTRIES: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let mut entries = Vec::new();
    table::COMMANDS.iter().for_each(|command| add(&mut entries, command));
    for name in ABSENT.split(' ') {
        push(&mut entries, name.to_owned(), bits(ADMIN), false);
    }
    entries
});

static BY_NAME: LazyLock<HashMap<&[u8], &Entry>> =
    LazyLock::new(|| ENTRIES.iter().map(|entry| (entry.name.as_bytes(), entry)).collect());

/// The bit of a category.
pub fn category(name: &[u8]) -> Option<u32> {
    CATEGORIES.iter().position(|category| is(name, category)).map(|at| 1 << at)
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

/// Finds an entry by its name in lower case.
pub fn find(name: &[u8]) -> Option<&'static Entry> {
    BY_NAME.get(name).copied()
}

/// Returns whether a name in lower case has a meaning only on other servers. A rule with it has no effect. Other unknown
/// names are refused, because a mistyped `-flushall` would leave that command allowed.
pub fn is_foreign(name: &[u8]) -> bool {
    NEWER.split(' ').any(|newer| name == newer.as_bytes())
        || FAMILIES
            .split(' ')
            .any(|start| name.len() > start.len() && name.starts_with(start.as_bytes()))
}

impl Entry {
    /// Returns whether this is a command with subcommands.
    pub fn has_subcommands(&self) -> bool {
        self.numbers.len() > 1
    }

    /// The entry that decides about a call of the command `name`: that of its subcommand, if there is one.
    pub fn of(name: &str, arguments: Arguments<'_>) -> &'static Self {
        let entry = find(name.as_bytes()).expect("each command has an entry");
        let mut subcommands = ENTRIES[entry.numbers.clone()].iter().skip(1);
        subcommands.find(|it| is(arguments.get(1), &it.name[name.len() + 1..])).unwrap_or(entry)
    }
}
