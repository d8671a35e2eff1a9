//! Tells long commands from short ones before they run, and lists the keys that they declare.
//!
//! Only a command in a lane can be long: one that reads the disk or many elements moves there. A wrong guess costs a
//! repetition or a needless lock, and never a wrong result.

use crate::commands::command::{Flags, Special, columns, counted};
use crate::commands::{Command, Context, find};
use crate::keyspace::locks::Name;
use crate::stats::counters::Class;
use slotcask_resp::Arguments;

/// A command on strings is short below this size in bytes.
const STRINGS_MAX: usize = 1 << 20;

/// A fast command on one key is short below this size in bytes.
const FAST_MAX: usize = 4 << 10;

/// A pop is short if its count has at most this number of digits.
const COUNT_DIGITS_MAX: usize = 3;

/// The expected work of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Length {
    /// Repeating it after a conflict is cheap.
    Short,
    /// It reads a snapshot, so that no writer makes it begin again.
    LongRead,
    /// It locks its keys.
    LongWrite,
}

/// Judges a command that runs in a lane.
pub fn judge(context: &Context<'_>, command: &Command, arguments: Arguments<'_>) -> Length {
    let may_write = |command: &Command| {
        command.is_write() || command.special == Special::Eval && !command.name.ends_with("_ro")
    };
    let (is_long, writes) = match (command.special, &context.session.queue) {
        (Special::Exec, Some(queue)) => {
            (true, queue.commands().filter_map(|it| find(it.get(0))).any(may_write))
        }
        (Special::Eval, _) => (context.runs_long_scripts(), may_write(command)),
        _ if command.is_write() => {
            let len: usize = arguments.from(0).map(<[u8]>::len).sum();
            let pops_many = command.name.contains("pop")
                && arguments.from(2).any(|count| count.len() > COUNT_DIGITS_MAX);
            let is_fast = command.flags & (Flags::FAST | Flags::BLOCKING) == Flags::FAST;
            let is_short = is_fast && command.keys == columns::ONE && len < FAST_MAX && !pops_many
                || command.group == "string" && len < STRINGS_MAX
                || context.may_wait();
            (!is_short, true)
        }
        _ => (command.class == Class::Read && !command.flags.contains(Flags::FAST), false),
    };
    match (is_long, writes && context.server.is_writable) {
        (true, true) => Length::LongWrite,
        (true, false) => Length::LongRead,
        _ => Length::Short,
    }
}

/// The keys that a command names. For `EXEC`, these are the keys of the queued commands: a change of a key that is
/// only watched ends the transaction at the start of its second run.
pub fn declared_keys(
    context: &Context<'_>,
    command: &Command,
    arguments: Arguments<'_>,
) -> Vec<Name> {
    let mut names = Vec::new();
    let mut add = |command: &Command, arguments: Arguments<'_>| match command.special {
        Special::Eval => {
            names.extend(counted::<2>(arguments).into_iter().map(|at| Name::of(arguments.get(at))))
        }
        _ => names.extend(command.keys_of(arguments).map(Name::of)),
    };
    match (command.special, &context.session.queue) {
        (Special::Exec, Some(queue)) => {
            for arguments in queue.commands() {
                find(arguments.get(0)).inspect(|command| add(command, arguments));
            }
        }
        _ => add(command, arguments),
    }
    names
}
