//! `COMMAND`: describes the commands of the tables.

use crate::commands::command::{Categories, Command, Flags, Route, Special, columns, counted};
use crate::commands::options::is;
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done, Pattern, refusal, refuse, table};
use crate::connection::loading;
use crate::rules::names::{self, CATEGORIES, Entry, category};
use slotcask_resp::{Arguments, Replies};

/// Subcommands of `COMMAND`.
pub const COMMAND: &[Subcommand] = subcommands! {
    "COUNT" 2 "COUNT", "Number of commands.";
    "LIST" -2 "LIST [FILTERBY (ACLCAT <category> | PATTERN <pattern> | MODULE <name>)]", "Names of all commands and subcommands, or of selected ones.";
    "INFO" -2 "INFO [<command-name> ...]", "Arguments, flags and categories of the named commands, or of all commands.";
    "GETKEYS" -3 "GETKEYS <full-command>", "The keys among the arguments of a command.";
    "GETKEYSANDFLAGS" -3 "GETKEYSANDFLAGS <full-command>", "As GETKEYS, with the way in which the command uses each key.";
    "DOCS" -2 "DOCS [<command-name> ...]", "Summaries of the named commands, or of all commands.";
};

impl Command {
    /// The flags for clients. `loading` says what this server answers without a store.
    fn reported_flags(&self) -> Flags {
        // Redis keeps `may_replicate` to itself.
        let mut flags = self.flags - Flags::MAY_REPLICATE;
        flags.set(Flags::LOADING, loading::accepts(self));
        // In the tables, `READONLY` means a short read, which a script is not.
        if self.special == Special::Eval && self.route == Route::Leader {
            flags |= Flags::READONLY;
        }
        flags
    }

    /// Returns whether the command is in a category of [`CATEGORIES`].
    pub fn is_in(&self, category: &str) -> bool {
        let has = |flag| self.flags.contains(flag);
        let is_admin = has(Flags::ADMIN) || self.categories.contains(Categories::ADMIN);
        let is_implied = match category {
            "read" => has(Flags::READONLY),
            "write" => has(Flags::WRITE),
            "admin" | "dangerous" => is_admin,
            "fast" => has(Flags::FAST),
            "slow" => !has(Flags::FAST),
            "blocking" => has(Flags::BLOCKING),
            _ => false,
        };
        let is_named = |(name, _): (&str, _)| is(name.replace('_', "").as_bytes(), category);
        is_implied || self.categories.iter_names().any(is_named)
    }
}

/// `COMMAND [COUNT | LIST ... | INFO name ... | GETKEYS[ANDFLAGS] command ... | DOCS name ... | HELP]`. It needs no store.
pub fn answer(replies: &mut Replies, arguments: Arguments<'_>) -> Done {
    let word = match arguments.len() {
        1 => Some("INFO"),
        _ => subcommands::find(replies, "COMMAND", COMMAND, arguments)?,
    };
    let is_all = arguments.len() < 3;
    let named = arguments.from(2).map(table::find);
    match word {
        Some("COUNT") => replies.count(table::COMMANDS.len() as u64),
        Some("LIST") => list(replies, arguments)?,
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
        Some("GETKEYSANDFLAGS") => {
            let (command, keys) = keys_in(arguments.skip(2))?;
            replies.array(keys.len());
            let [first, others] = (command.uses)(arguments.skip(2));
            for (at, key) in keys.iter().enumerate() {
                let flags = if at == 0 { first.flags } else { others.flags }.split(' ');
                replies.array(2);
                replies.bulk(key);
                replies.set(flags.clone().count());
                flags.for_each(|flag| replies.simple(flag));
            }
        }
        Some("GETKEYS") => {
            let (_, keys) = keys_in(arguments.skip(2))?;
            replies.bulks(keys.iter());
        }
        Some(_) if is_all => document(table::COMMANDS.clone(), replies),
        Some(_) => document(named.flatten().collect(), replies),
        None => {}
    }
    Ok(())
}

/// `COMMAND`.
pub fn command(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    answer(context.replies, arguments)
}

fn names(replies: &mut Replies, is_wanted: impl Fn(&Entry) -> bool) {
    let wanted: Vec<_> =
        names::entries().iter().filter(|entry| entry.is_served && is_wanted(entry)).collect();
    replies.bulks(wanted.iter().map(|entry| &entry.name));
}

fn list(replies: &mut Replies, arguments: Arguments<'_>) -> Done {
    let filters =
        |by| arguments.len() == 5 && is(arguments.get(2), "FILTERBY") && is(arguments.get(3), by);
    if arguments.len() == 2 {
        names(replies, |_| true);
    } else if filters("ACLCAT") {
        let category = category(arguments.get(4));
        names(replies, |command| category.is_some_and(|bit| command.categories & bit != 0));
    } else if filters("PATTERN") {
        let pattern = Pattern::new(&arguments.get(4).to_ascii_lowercase());
        names(replies, |command| pattern.matches(command.name.as_bytes()));
    } else if filters("MODULE") {
        replies.array(0);
    } else {
        return Err(CommandError::Syntax);
    }
    Ok(())
}

/// Returns the command and the keys of a call.
fn keys_in<'a>(words: Arguments<'a>) -> Result<(&'static Command, Vec<&'a [u8]>), CommandError> {
    let invalid = |what: &str| refusal(format!("Invalid {what}"));
    let command = table::find(words.get(0)).ok_or_else(|| invalid("command specified"))?;
    let is_script = command.special == Special::Eval;
    if !is_script && command.keys.0 == 0 && command.more_keys.is_none() {
        return refuse("The command has no key arguments");
    }
    if !command.takes(words.len()) {
        return Err(invalid("number of arguments specified for command"));
    }
    if is_script {
        return Ok((command, counted::<2>(words).into_iter().map(|at| words.get(at)).collect()));
    }
    let keys: Vec<_> = command.keys_of(words).collect();
    if keys.is_empty() {
        Err(invalid("arguments specified for command"))
    } else {
        Ok((command, keys))
    }
}

fn describe(command: &Command, replies: &mut Replies) {
    replies.array(10);
    replies.bulk(command.name.as_bytes());
    replies.integer(command.arity.into());
    let flags = command.reported_flags();
    replies.set(flags.iter().count());
    flags.iter_names().for_each(|(flag, _)| replies.simple(&flag.to_ascii_lowercase()));
    // Clients route shard channels like keys. The server does not treat them as keys.
    let (first, last, step) = match command.name {
        "spublish" => columns::ONE,
        "ssubscribe" | "sunsubscribe" => columns::ALL,
        _ => command.keys,
    };
    [first, last, step].into_iter().for_each(|number| replies.integer(number.into()));
    let categories: Vec<_> = CATEGORIES.iter().filter(|category| command.is_in(category)).collect();
    replies.set(categories.len());
    categories.iter().for_each(|category| replies.simple(&format!("@{category}")));
    // Hints, key specifications and subcommands are empty.
    (0..3).for_each(|_| replies.array(0));
}

fn document(commands: Vec<&Command>, replies: &mut Replies) {
    replies.map(commands.len());
    for command in commands {
        replies.bulk(command.name.as_bytes());
        replies.map(2);
        for (name, value) in [("summary", command.summary), ("group", command.group)] {
            replies.field(name).bulk(value.as_bytes());
        }
    }
}
