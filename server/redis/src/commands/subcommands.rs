//! Subcommands: names, numbers of arguments, and `HELP`.

use crate::commands::CommandError;
use crate::commands::command::takes;
use crate::commands::options::{is, text};
use slotcask_resp::{Arguments, Replies};

/// An entry in a command's table of subcommands.
#[derive(Debug)]
pub struct Subcommand {
    /// Name in upper case.
    pub name: &'static str,
    /// Number of arguments, including both names. A negative number is the minimum.
    pub arity: i8,
    /// Syntax, as shown by `HELP`.
    pub usage: &'static str,
    /// Description, as shown by `HELP`.
    pub summary: &'static str,
}

/// Returns the name of the requested subcommand, or `HELP`.
pub fn check(
    command: &'static str,
    subcommands: &[Subcommand],
    arguments: Arguments<'_>,
) -> Result<&'static str, CommandError> {
    let word = arguments.get(1);
    let known = subcommands.iter().map(|known| (known.name, known.arity)).chain([("HELP", 2)]);
    let Some((name, arity)) = known.into_iter().find(|(name, _)| is(word, name)) else {
        let command = command.to_ascii_uppercase();
        return Err(CommandError::Subcommand { command, name: text(word) });
    };
    if !takes(arity, arguments.len()) {
        let command = format!("{command}|{name}").to_ascii_lowercase();
        return Err(CommandError::ArgumentCount { command });
    }
    Ok(name)
}

/// The error for a subcommand with more arguments than it takes.
pub fn too_many(command: &str, arguments: Arguments<'_>) -> CommandError {
    CommandError::Text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {command} HELP.",
        text(arguments.get(1))
    ))
}

/// Returns the name of the requested subcommand. Answers `HELP` itself, and then returns `None`.
pub fn find(
    replies: &mut Replies,
    command: &'static str,
    subcommands: &[Subcommand],
    arguments: Arguments<'_>,
) -> Result<Option<&'static str>, CommandError> {
    let name = check(command, subcommands, arguments)?;
    if name != "HELP" {
        return Ok(Some(name));
    }
    replies.array(3 + 2 * subcommands.len());
    let title = format!("{command} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    replies.simple(&title);
    let lines = subcommands.iter().map(|known| (known.usage, known.summary));
    for (usage, summary) in lines.chain([("HELP", "Prints this help.")]) {
        replies.simple(usage);
        replies.simple(&format!("    {summary}"));
    }
    Ok(None)
}

macro_rules! subcommands {
    ($($name:literal $arity:literal $usage:literal, $summary:literal;)*) => {
        &[$($crate::commands::subcommands::Subcommand {
            name: $name, arity: $arity, usage: $usage, summary: $summary,
        }),*]
    };
}
pub(crate) use subcommands;
