//! The description of a command. Connections, transactions and backends decide by its fields how to run it.

use crate::acl::needs::Needs;
use crate::commands::Run;
use crate::commands::key_use::{self, Uses};
use crate::commands::options::integer;
use crate::commands::subcommands::Subcommand;
use crate::host::Admin;
use crate::lanes::Lane;
use crate::stats::calls::CommandStats;
use crate::stats::counters::Class;
use slotcask_resp::Arguments;

bitflags::bitflags! {
    /// The flags of Redis, with the names and in the order of `COMMAND INFO`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Flags: u16 {
        const WRITE = 1 << 0;
        const READONLY = 1 << 1;
        const DENYOOM = 1 << 2;
        const ADMIN = 1 << 3;
        const PUBSUB = 1 << 4;
        const NOSCRIPT = 1 << 5;
        const BLOCKING = 1 << 6;
        /// Not set in the tables: `connection::loading` decides.
        const LOADING = 1 << 7;
        const STALE = 1 << 8;
        const SKIP_MONITOR = 1 << 9;
        const FAST = 1 << 10;
        const NO_AUTH = 1 << 11;
        const MAY_REPLICATE = 1 << 12;
        const NO_MANDATORY_KEYS = 1 << 13;
        const NO_MULTI = 1 << 14;
        const MOVABLEKEYS = 1 << 15;
    }

    /// The categories of Redis's access lists, other than those that a flag implies, such as `@write`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Categories: u32 {
        const KEYSPACE = 1 << 0;
        const STRING = 1 << 1;
        const BITMAP = 1 << 2;
        const LIST = 1 << 3;
        const PUBSUB = 1 << 4;
        const CONNECTION = 1 << 5;
        const TRANSACTION = 1 << 6;
        const SCRIPTING = 1 << 7;
        const ADMIN = 1 << 8;
        const DANGEROUS = 1 << 9;
        const HASH = 1 << 10;
        const SET = 1 << 11;
        const SORTEDSET = 1 << 12;
        const STREAM = 1 << 13;
        const HYPERLOGLOG = 1 << 14;
        const GEO = 1 << 15;
    }
}

/// A group of commands: its name in `COMMAND DOCS`, and the default categories of its commands.
pub type Group = (&'static str, Categories);

/// Positions of the first and last key, and the step between keys. Negative positions count from the end.
pub type Keys = (i8, i8, i8);

/// The names that tables use for groups, sets of flags and positions of keys.
pub mod columns {
    use super::{Categories as C, Flags as F, Group, Keys};

    pub const STRING: Group = ("string", C::STRING);
    pub const BITMAP: Group = ("bitmap", C::BITMAP);
    pub const GENERIC: Group = ("generic", C::KEYSPACE);
    pub const LIST: Group = ("list", C::LIST);
    pub const HASH: Group = ("hash", C::HASH);
    pub const SET: Group = ("set", C::SET);
    pub const SORTED_SET: Group = ("sorted-set", C::SORTEDSET);
    pub const STREAM: Group = ("stream", C::STREAM);
    pub const HYPERLOGLOG: Group = ("hyperloglog", C::HYPERLOGLOG);
    pub const GEO: Group = ("geo", C::GEO);
    pub const CONNECTION: Group = ("connection", C::CONNECTION);
    pub const CLUSTER: Group = ("cluster", C::CONNECTION);
    pub const TRANSACTIONS: Group = ("transactions", C::TRANSACTION);
    pub const PUBSUB: Group = ("pubsub", C::PUBSUB);
    pub const SCRIPTING: Group = ("scripting", C::SCRIPTING);
    pub const SERVER: Group = ("server", C::empty());

    pub const READ_PART: F = F::READONLY;
    pub const READ: F = READ_PART.union(F::FAST);
    pub const TAKE: F = F::WRITE;
    pub const TAKE_FAST: F = TAKE.union(F::FAST);
    pub const PUT: F = TAKE.union(F::DENYOOM);
    pub const PUT_FAST: F = PUT.union(F::FAST);
    pub const BLOCKS: F = TAKE.union(F::BLOCKING);
    pub const BLOCKS_FAST: F = BLOCKS.union(F::FAST);
    pub const PUT_BLOCKS: F = PUT.union(F::BLOCKING);
    pub const READ_MOVABLE: F = READ_PART.union(F::MOVABLEKEYS);
    pub const READ_BLOCKS: F = READ_MOVABLE.union(F::BLOCKING);
    pub const TAKE_MOVABLE: F = TAKE.union(F::MOVABLEKEYS);
    pub const PUT_MOVABLE: F = PUT.union(F::MOVABLEKEYS);
    pub const BLOCKS_MOVABLE: F = BLOCKS.union(F::MOVABLEKEYS);
    pub const SLOW: F = F::STALE;
    pub const PLAIN: F = SLOW.union(F::FAST);
    pub const NEVER: F = F::NOSCRIPT;
    pub const LOCAL: F = SLOW.union(NEVER);
    pub const OWN: F = PLAIN.union(NEVER);
    pub const OPEN: F = OWN.union(F::NO_AUTH);
    pub const EVENTS: F = SLOW.union(NEVER).union(F::PUBSUB);
    pub const SEND: F = PLAIN.union(F::PUBSUB).union(F::MAY_REPLICATE);
    pub const ADMIN: F = SLOW.union(NEVER).union(F::ADMIN);
    pub const ALONE: F = ADMIN.union(F::NO_MULTI);
    const MOVABLE: F = F::NO_MANDATORY_KEYS.union(F::MOVABLEKEYS);
    pub const SCRIPT: F =
        NEVER.union(F::STALE).union(F::SKIP_MONITOR).union(F::MAY_REPLICATE).union(MOVABLE);

    pub const NONE: Keys = (0, 0, 0);
    pub const ONE: Keys = (1, 1, 1);
    pub const ALL: Keys = (1, -1, 1);
    pub const BUT_LAST: Keys = (1, -2, 1);
    pub const PAIRS: Keys = (1, -1, 2);
    pub const TWO: Keys = (1, 2, 1);
    /// The key follows a subcommand or an operator.
    pub const THIRD: Keys = (2, 2, 1);
    pub const FROM_SECOND: Keys = (2, -1, 1);
}

/// Identifies the commands that a connection, a transaction or a cluster treats in a way of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Special {
    No,
    Ping,
    Echo,
    Time,
    Command,
    Hello,
    Auth,
    Quit,
    Reset,
    Select,
    Client,
    Info,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    ReadOnly,
    ReadWrite,
    Script,
    Acl,
    Config,
    /// `CLUSTER`.
    Groups,
    /// The commands that run a script.
    Eval,
    /// The commands that begin and end subscriptions.
    Subscription,
    /// `SLOTCASK.WATCH`.
    Events,
    /// The host runs the command.
    Host(Admin),
}

/// Where a command runs in a cluster. A request runs where its highest command does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// A short read: on the client's member, or in the batch of the writes around it.
    #[default]
    Short,
    /// A long read: on the client's member.
    Long,
    /// A read on the leader, beside its batches.
    Leader,
    /// In a batch of the leader.
    Batch,
}

/// An entry in the table of a group.
#[derive(Debug)]
pub struct Command {
    /// Name in lower case.
    pub name: &'static str,
    /// Number of arguments, including the name. A negative number is the minimum.
    pub arity: i8,
    pub flags: Flags,
    pub keys: Keys,
    /// Returns the positions of the keys that `keys` cannot describe.
    pub more_keys: Option<fn(Arguments<'_>) -> Vec<usize>>,
    pub uses: Uses,
    /// Set if a call needs permissions for channels or prefixes.
    pub needs: Option<Needs>,
    /// Returns whether release 0.2.0 lacks the command, or an option of a call.
    pub is_newer: fn(Arguments<'_>) -> bool,
    /// Group in the documentation.
    pub group: &'static str,
    pub categories: Categories,
    /// Description, as shown by `COMMAND DOCS`.
    pub summary: &'static str,
    pub run: Run,
    pub special: Special,
    /// The latency histogram that records this command.
    pub class: Class,
    /// Set if the command may block its thread. [`Lane::Writes`] applies only while writes may have to wait.
    pub lane: Option<Lane>,
    pub route: Route,
    /// A transaction uses these to refuse unknown subcommands when they are queued.
    pub subcommands: &'static [Subcommand],
    /// Counters for `INFO commandstats`.
    pub stats: &'static CommandStats,
}

/// The table of a group. A row has name, arity, flags, keys with their [use](key_use) after a slash, function with any
/// further arguments in brackets, and summary. Then follow the fields that differ from the defaults of [`Command::new`].
macro_rules! commands {
    ($group:ident: $($name:literal $arity:literal $flags:ident $keys:ident $(/ $uses:ident)? $run:path $([$($more:expr),*])?, $summary:literal
        $(, $field:ident: $value:expr)*;)*) => {{
        use crate::commands::command::columns;
        use crate::stats::calls::CommandStats;
        &[$(Command {
            $(uses: crate::commands::key_use::$uses,)?
            $($field: $value,)*
            ..{
                static STATS: CommandStats = CommandStats::new();
                let run: crate::commands::Run = |context, arguments| $run(context, arguments $($(, $more)*)?);
                Command::new(($name, $summary), $arity, (columns::$flags, columns::$keys), columns::$group, run, &STATS)
            }
        }),*]
    }};
}
pub(crate) use commands;

impl Command {
    /// Derives class, lane, route and the use of keys from the flags and keys.
    pub const fn new(
        (name, summary): (&'static str, &'static str),
        arity: i8,
        (flags, keys): (Flags, Keys),
        (group, categories): Group,
        run: Run,
        stats: &'static CommandStats,
    ) -> Self {
        let is_for_all_keys =
            keys.0 == 0 && !flags.intersects(Flags::FAST.union(Flags::MOVABLEKEYS));
        let (class, lane, route) =
            match (flags.contains(Flags::WRITE), flags.contains(Flags::READONLY)) {
                (true, _) if is_for_all_keys => (Class::Write, Some(Lane::Scans), Route::Batch),
                (true, _) => (Class::Write, Some(Lane::Writes), Route::Batch),
                (_, true) if is_for_all_keys => (Class::Scan, Some(Lane::Scans), Route::Long),
                (_, true) => (Class::Read, None, Route::Short),
                _ => (Class::Other, None, Route::Batch),
            };
        let (special, subcommands) = (Special::No, &[]);
        Self {
            name,
            arity,
            flags,
            keys,
            more_keys: None,
            uses: if flags.contains(Flags::WRITE) { key_use::EXCHANGES } else { key_use::READS },
            needs: None,
            is_newer: |_| false,
            group,
            categories,
            summary,
            run,
            special,
            class,
            lane,
            route,
            subcommands,
            stats,
        }
    }

    /// Returns whether the command accepts `len` arguments, including its name.
    pub fn takes(&self, len: usize) -> bool {
        takes(self.arity, len)
    }

    /// Returns whether clients of version 2 may send the command while they have subscriptions.
    pub const fn is_for_subscribers(&self) -> bool {
        use Special::{Events, Ping, Quit, Reset, Subscription};
        matches!(self.special, Subscription | Events | Ping | Quit | Reset)
    }

    /// Returns whether the command may write.
    pub const fn is_write(&self) -> bool {
        self.flags.contains(Flags::WRITE)
    }

    /// Returns whether the command may need memory for keys and values.
    pub const fn needs_memory(&self) -> bool {
        self.flags.contains(Flags::DENYOOM)
    }

    /// Returns whether the command writes or publishes. Script commands return false, and check this when they run.
    pub fn has_effects(&self) -> bool {
        self.is_write()
            || self.flags.contains(Flags::MAY_REPLICATE) && self.special != Special::Eval
    }

    /// Returns whether the command administers the server or the client's own connection.
    pub fn is_for_administration(&self) -> bool {
        self.flags.intersects(Flags::NO_AUTH | Flags::ADMIN)
            || matches!(self.special, Special::Client | Special::Info)
    }

    /// Returns whether the command reads one key and writes nothing.
    pub fn reads_one_key(&self) -> bool {
        self.class == Class::Read && self.keys == columns::ONE && self.more_keys.is_none()
    }

    /// Returns whether the command reads several keys that it names, and writes nothing.
    pub fn reads_keys(&self) -> bool {
        let has_several = self.keys != columns::NONE && self.keys != columns::ONE;
        self.class == Class::Read && (has_several || self.more_keys.is_some())
    }

    /// Returns whether the command has no effect before its commit, so that it can stop and run again.
    pub fn runs_again(&self) -> bool {
        self.class != Class::Other || matches!(self.special, Special::Exec | Special::Eval)
    }

    /// The keys among the arguments of a call.
    pub fn keys_of<'a>(&self, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> {
        let more = self.more_keys.map(|more| more(arguments)).unwrap_or_default();
        self.key_places(arguments.len()).chain(more).map(move |at| arguments.get(at))
    }

    /// Positions of the keys in a call with `len` words.
    pub fn key_places(&self, len: usize) -> impl Iterator<Item = usize> {
        let (first, last, step) = self.keys;
        let begin = first.unsigned_abs().into();
        let last = if last < 0 { len - usize::from(last.unsigned_abs()) } else { last as usize };
        let places = if begin > 0 { begin..len.min(last + 1) } else { 0..0 };
        places.step_by(step.unsigned_abs().max(1).into())
    }

    /// Returns the lane of the command, if it may block its thread. `has_backpressure` returns whether writes may have to
    /// wait for room in the log.
    pub fn lane(&self, has_backpressure: impl Fn() -> bool) -> Option<Lane> {
        self.lane.filter(|lane| *lane != Lane::Writes || has_backpressure())
    }

    /// Returns whether this is `SLOTCASK HEALTH`, which needs no lane: it takes no lock, and must pass the commands that
    /// wait for a store that hangs.
    pub fn is_health(&self, arguments: Arguments<'_>) -> bool {
        self.special == Special::Host(Admin::Slotcask)
            && arguments.get(1).eq_ignore_ascii_case(b"HEALTH")
    }

    /// Returns the lane in which the command may wait for the disk or for other commands.
    pub const fn lane_for_waits(&self) -> Lane {
        if self.categories.contains(Categories::SCRIPTING) { Lane::Scripts } else { Lane::Reads }
    }
}

/// The positions of the keys that follow their number, which is the argument `AT`.
pub fn counted<const AT: usize>(arguments: Arguments<'_>) -> Vec<usize> {
    let count = integer(arguments.get(AT)).ok().and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|count| *count < arguments.len().saturating_sub(AT));
    (AT + 1..=AT + count.unwrap_or(0)).collect()
}

/// Returns whether an arity allows `len` arguments, including the name of the command.
pub fn takes(arity: i8, len: usize) -> bool {
    let least = usize::from(arity.unsigned_abs());
    if arity < 0 { len >= least } else { len == least }
}
