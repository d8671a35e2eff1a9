//! A selector: a set of commands, with the keys and channels that they may use.

use crate::error::denial::Reason;
use crate::glob::Pattern;
use crate::rules::call::{Access, Call, Need};
use crate::rules::names;
use crate::rules::user::{Fault, Parsing, has_spaces};

/// Maximum bytes of a pattern.
const PATTERN_MAX: usize = 512;

const AFTER_ALL_KEYS: &str = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const AFTER_ALL_CHANNELS: &str = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";
const UNKNOWN: &str = "Unknown command or category name in ACL";
const DATABASES: &str =
    "a user cannot be limited to databases: remove this rule, and limit its keys with ~pattern";
const SYNTAX: &str = "Syntax error";

/// A pattern with its text.
#[derive(Debug, Clone)]
struct Glob {
    text: Vec<u8>,
    pattern: Pattern,
    /// Only for keys.
    access: Access,
}

impl Glob {
    fn new(text: &[u8], access: Access) -> Result<Self, Fault> {
        if has_spaces(text) {
            return Err(SYNTAX);
        } else if text.len() > PATTERN_MAX {
            return Err("a pattern has at most 512 bytes");
        }
        Ok(Self { text: text.to_vec(), pattern: Pattern::new(text), access })
    }

    fn is_all(&self) -> bool {
        self.text == b"*" && self.access.is_all()
    }
}

/// The reason for a refusal, and the number of the refused [`Need`]. The highest of a user's selectors is reported.
pub type Refusal = (Reason, usize);

/// Permissions.
#[derive(Debug, Clone, Default)]
pub struct Selector {
    /// The rules begin with `+@all`, and not with `-@all`.
    begins_with_all: bool,
    /// The later rules for commands in lower case, with their signs. Each name occurs once.
    rules: Vec<Vec<u8>>,
    keys: Vec<Glob>,
    channels: Vec<Glob>,
    /// The result of the rules for each entry of the catalogue.
    allowed: Vec<bool>,
    /// Commands that are allowed only with these first arguments.
    first_arguments: Vec<(usize, Vec<u8>)>,
    /// The selector allows every call.
    pub is_unlimited: bool,
}

/// Splits a name such as `client|list` at its last bar.
fn split(name: &[u8]) -> Option<(&[u8], &[u8])> {
    name.iter().rposition(|byte| *byte == b'|').map(|at| (&name[..at], &name[at + 1..]))
}

/// Adds a pattern, or its access to an equal one.
fn add(globs: &mut Vec<Glob>, glob: Glob) {
    match globs.iter_mut().find(|known| known.text == glob.text) {
        Some(known) => known.access |= glob.access,
        None => globs.push(glob),
    }
    if globs.iter().any(Glob::is_all) {
        globs.retain(Glob::is_all);
    }
}

impl Selector {
    /// A selector that allows no command.
    pub fn new(parsing: Parsing) -> Self {
        let all = Glob::new(b"*", Access::all()).ok().filter(|_| parsing.has_all_channels);
        Self { channels: all.into_iter().collect(), ..Self::default() }
    }

    /// Applies a rule. It takes effect at [`Selector::compile`].
    pub fn apply(&mut self, rule: &[u8], parsing: Parsing) -> Result<(), Fault> {
        let (lower, both) = (rule.to_ascii_lowercase(), Access::all());
        match &lower[..] {
            b"allkeys" | b"~*" => add(&mut self.keys, Glob::new(b"*", both)?),
            b"allchannels" | b"&*" => add(&mut self.channels, Glob::new(b"*", both)?),
            // Valkey writes this for each selector without a limit on databases.
            b"alldbs" => {}
            b"resetdbs" | [b'd', b'b', b'=', ..] => return Err(DATABASES),
            b"resetkeys" => self.keys.clear(),
            b"resetchannels" => self.channels.clear(),
            b"allcommands" | b"+@all" => (self.begins_with_all, self.rules) = (true, Vec::new()),
            b"nocommands" | b"-@all" => (self.begins_with_all, self.rules) = (false, Vec::new()),
            [b'~' | b'%', ..] if self.keys.iter().any(Glob::is_all) => return Err(AFTER_ALL_KEYS),
            [b'~', ..] => add(&mut self.keys, Glob::new(&rule[1..], both)?),
            [b'%', ..] => {
                let end = rule.iter().position(|byte| *byte == b'~').ok_or(SYNTAX)?;
                let access = match &lower[1..end] {
                    b"r" => Access::READ,
                    b"w" => Access::WRITE,
                    b"rw" | b"wr" => both,
                    _ => return Err(SYNTAX),
                };
                add(&mut self.keys, Glob::new(&rule[end + 1..], access)?);
            }
            [b'&', ..] if self.channels.iter().any(Glob::is_all) => return Err(AFTER_ALL_CHANNELS),
            [b'&', ..] => add(&mut self.channels, Glob::new(&rule[1..], both)?),
            [sign @ (b'+' | b'-'), name @ ..] => {
                // A later release may have stored a command that this one lacks.
                if !parsing.is_stored || has_spaces(name) {
                    check_name(*sign == b'+', name)?;
                }
                let is_replaced =
                    |old: &[u8]| old == name || split(old).is_some_and(|it| it.0 == name);
                self.rules.retain(|old| !is_replaced(&old[1..]));
                self.rules.push(lower.clone());
            }
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    /// Derives the allowed commands from the rules.
    pub fn compile(&mut self) {
        let (mut allowed, mut firsts) =
            (vec![self.begins_with_all; names::entries().len()], Vec::new());
        for rule in &self.rules {
            let (allows, name) = (rule[0] == b'+', &rule[1..]);
            if let Some(bit) = name.strip_prefix(b"@").and_then(names::category) {
                let is_in = |at: usize| names::entries()[at].categories & bit != 0;
                (0..names::entries().len())
                    .filter(|at| is_in(*at))
                    .for_each(|at| allowed[at] = allows);
                firsts.retain(|(at, _)| !is_in(*at));
            } else if let Some(entry) = names::find(name) {
                allowed[entry.numbers.clone()].fill(allows);
            } else if let Some((command, first)) = split(name).filter(|_| allows)
                && let Some(entry) = names::find(command).filter(|it| !it.has_subcommands())
            {
                firsts.push((entry.numbers.start, first.to_vec()));
            }
        }
        self.is_unlimited = !allowed.contains(&false)
            && [&self.keys, &self.channels].iter().all(|globs| globs.iter().any(Glob::is_all));
        (self.allowed, self.first_arguments) = (allowed, firsts);
    }

    fn meets(&self, need: Need<'_>) -> bool {
        let keys = |access| self.keys.iter().filter(move |glob| glob.access.contains(access));
        let mut channels = self.channels.iter();
        match need {
            Need::Key(key, access) => keys(access).any(|glob| glob.pattern.matches(key)),
            Need::Prefix(prefix) => keys(Access::READ).any(|glob| glob.pattern.covers(prefix)),
            Need::Channel(name) => channels.any(|glob| glob.pattern.matches(name)),
            Need::Channels(text) => channels.any(|glob| glob.is_all() || glob.text == text),
        }
    }

    /// Checks a call.
    pub fn check(&self, call: &Call<'_>) -> Result<(), Refusal> {
        let number = call.entry.numbers.start;
        let is_first =
            |(at, word): &(usize, Vec<u8>)| *at == number && word.eq_ignore_ascii_case(call.first);
        if self.allowed.get(number) != Some(&true) && !self.first_arguments.iter().any(is_first) {
            return Err((Reason::Command, 0));
        }
        match call.needs.iter().enumerate().find(|(_, need)| !self.meets(**need)) {
            None => Ok(()),
            Some((at, Need::Key(..) | Need::Prefix(_))) => Err((Reason::Key, at)),
            Some((at, Need::Channel(_) | Need::Channels(_))) => Err((Reason::Channel, at)),
        }
    }

    /// The rules for commands.
    pub fn commands(&self) -> Vec<Vec<u8>> {
        let first = if self.begins_with_all { b"+@all" } else { b"-@all" };
        std::iter::once(first.to_vec()).chain(self.rules.iter().cloned()).collect()
    }

    /// The rules for keys.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        let rule = |glob: &Glob| {
            let start = match glob.access {
                Access::READ => "%R~",
                Access::WRITE => "%W~",
                _ => "~",
            };
            [start.as_bytes(), &glob.text].concat()
        };
        self.keys.iter().map(rule).collect()
    }

    /// The rules for channels.
    pub fn channels(&self) -> Vec<Vec<u8>> {
        self.channels.iter().map(|glob| [b"&", &glob.text[..]].concat()).collect()
    }

    /// Rules that give an equal selector.
    pub fn describe(&self) -> Vec<Vec<u8>> {
        let mut rules = self.keys();
        if !self.channels.iter().any(Glob::is_all) {
            rules.push(b"resetchannels".to_vec());
        }
        [rules, self.channels(), self.commands()].concat()
    }
}

/// Checks the name in a rule for commands.
fn check_name(allows: bool, name: &[u8]) -> Result<(), Fault> {
    if name.strip_prefix(b"@").and_then(names::category).is_some()
        || names::find(name).is_some()
        || names::is_foreign(name) && !has_spaces(name)
    {
        return Ok(());
    }
    let (command, first) = split(name).filter(|_| allows).ok_or(UNKNOWN)?;
    let entry = names::find(command).ok_or(UNKNOWN)?;
    if entry.name.contains('|') {
        Err("Allowing first-arg of a subcommand is not supported")
    } else if first.is_empty() || has_spaces(first) {
        Err(SYNTAX)
    } else if entry.has_subcommands() && entry.name != "cluster" {
        // The stored rules of 0.2.0 may name any subcommand of `CLUSTER`.
        Err(UNKNOWN)
    } else {
        Ok(())
    }
}
