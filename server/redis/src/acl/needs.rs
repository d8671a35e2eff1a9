//! The permissions that a call needs: for its command, and for each key and channel that it names.

use crate::commands::command::{Command, Special, counted};
use crate::rules::call::{Call, Need};
use crate::rules::names::Entry;
use crate::words::is;
use slotcask_resp::Arguments;

impl<'a> Call<'a> {
    /// Describes a call with a valid number of arguments.
    pub fn new(command: &Command, arguments: Arguments<'a>) -> Self {
        let (entry, first) = (Entry::of(command.name, arguments), arguments.get(1));
        let needs = command.needs.map_or_else(|| keys(command, arguments), |of| of(arguments));
        Self { entry, first, needs }
    }
}

fn keys<'a>(command: &Command, arguments: Arguments<'a>) -> Vec<Need<'a>> {
    let [first, others] = (command.uses)(arguments).map(|key| key.access);
    let need = |(at, key)| Need::Key(key, if at == 0 { first } else { others });
    if command.special == Special::Eval {
        let declared = counted::<2>(arguments).into_iter().map(|at| arguments.get(at));
        return declared.enumerate().map(need).collect();
    }
    command.keys_of(arguments).enumerate().map(need).collect()
}

/// Returns the channels or prefixes of a call.
pub type Needs = fn(Arguments<'_>) -> Vec<Need<'_>>;

pub const CHANNEL: Needs = |arguments| vec![Need::Channel(arguments.get(1))];
pub const CHANNELS: Needs = |arguments| arguments.from(1).map(Need::Channel).collect();
pub const PATTERNS: Needs = |arguments| arguments.from(1).map(Need::Channels).collect();
pub const TRACKED: Needs = |arguments| tracked(arguments).into_iter().map(Need::Prefix).collect();
pub const WATCHED: Needs = |arguments| vec![Need::Prefix(watched(arguments))];
pub const ALL_KEYS: Needs = |_| vec![Need::Prefix(b"")];

/// The prefixes of `CLIENT TRACKING ON BCAST`.
fn tracked(arguments: Arguments<'_>) -> Vec<&[u8]> {
    let (mut words, mut prefixes, mut is_broadcast) = (arguments.from(3), Vec::new(), false);
    while let Some(word) = words.next() {
        is_broadcast |= is(word, "BCAST");
        if is(word, "PREFIX") {
            prefixes.extend(words.next());
        }
    }
    match is_broadcast && is(arguments.get(1), "TRACKING") && is(arguments.get(2), "ON") {
        true if prefixes.is_empty() => vec![b""],
        true => prefixes,
        false => Vec::new(),
    }
}

/// The prefix of `SLOTCASK.WATCH`.
fn watched(arguments: Arguments<'_>) -> &[u8] {
    let (mut words, mut prefix) = (arguments.from(2), &b""[..]);
    while let Some(word) = words.next() {
        if is(word, "PREFIX") {
            prefix = words.next().unwrap_or_default();
        } else if is(word, "FROM") {
            words.next();
        }
    }
    prefix
}
