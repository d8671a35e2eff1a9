//! The names that rules can allow or deny: commands and subcommands, with their categories.

use crate::words::is;
use slotcask_resp::Arguments;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};

/// Redis's categories, in its order.
pub const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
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

static ENTRIES: OnceLock<Vec<Entry>> = OnceLock::new();

static BY_NAME: LazyLock<HashMap<&[u8], &Entry>> =
    LazyLock::new(|| entries().iter().map(|entry| (entry.name.as_bytes(), entry)).collect());

/// Sets the entries, which must precede the use of any rule. Only the first call has an effect.
pub fn install(list: fn() -> Vec<Entry>) {
    ENTRIES.get_or_init(list);
}

/// All entries. The subcommands of a command follow it.
pub fn entries() -> &'static [Entry] {
    ENTRIES.get().expect("`Users::new` has installed the catalogue")
}

/// The bit of a category.
pub fn category(name: &[u8]) -> Option<u32> {
    CATEGORIES.iter().position(|category| is(name, category)).map(|at| 1 << at)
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
        let mut subcommands = entries()[entry.numbers.clone()].iter().skip(1);
        subcommands.find(|it| is(arguments.get(1), &it.name[name.len() + 1..])).unwrap_or(entry)
    }
}
