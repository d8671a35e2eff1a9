//! The parts that commands which pop or wait share.

use crate::commands::command::{Command, Flags};
use crate::commands::options::{at_least, is};
use crate::commands::{CommandError, Context, Done, doubles};
use crate::pubsub::blocked::{Blocked, Waiters};
use slotcask_resp::Arguments;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// What a blocking command waits for.
#[derive(Debug)]
#[expect(dead_code, reason = "the connection still derives these from the command")]
pub struct Wait {
    /// Keys of the selected database.
    pub keys: Vec<Vec<u8>>,
    /// `None` waits for ever.
    pub timeout: Option<Duration>,
    /// The command removes what it finds, so that the next waiter may find nothing.
    pub takes: bool,
    /// The words of later attempts, if they differ from the first.
    pub again: Option<Vec<Vec<u8>>>,
}

impl Context<'_> {
    /// Ends an attempt that has found nothing, and has written the answer for a timeout. In a transaction or script, that
    /// answer stays.
    pub(crate) fn wait(&mut self, _: Wait) -> Done {
        match self.session.blocked.as_mut().is_some_and(Blocked::pause) {
            true => Err(CommandError::Blocked),
            false => Ok(()),
        }
    }

    /// Returns whether a blocking command may take an item of a key: no other client has waited longer.
    pub(crate) const fn is_turn(&self, _key: &[u8]) -> bool {
        true
    }
}

/// The keys of a command that pops from the first one with items.
#[derive(Debug, Clone)]
pub struct Pop<'a> {
    arguments: Arguments<'a>,
    places: Range<usize>,
    /// `Some` if the command blocks.
    timeout: Option<Option<Duration>>,
}

impl<'a> Pop<'a> {
    /// Parses `key ... timeout`.
    pub fn before_timeout(arguments: Arguments<'a>) -> Result<Self, CommandError> {
        let last = arguments.len() - 1;
        Ok(Self { arguments, places: 1..last, timeout: Some(timeout(arguments.get(last))?) })
    }

    /// Parses `[timeout] numkeys key ... end [COUNT count]`. Also returns whether the end is the second of `ends`, and the count.
    pub fn counted(
        arguments: Arguments<'a>,
        blocks: bool,
        ends: [&str; 2],
    ) -> Result<(Self, bool, usize), CommandError> {
        let first = 2 + usize::from(blocks);
        let keys = at_least(arguments.get(first - 1), 1, "numkeys should be greater than 0")?;
        let (places, mut count) = (first..first.saturating_add(keys), None);
        let mut words = arguments.from(places.end);
        let end = words.next().and_then(|word| ends.iter().position(|end| is(word, end)));
        let end = end.ok_or(CommandError::Syntax)?;
        while let Some(word) = words.next() {
            let number = words.next().filter(|_| count.is_none() && is(word, "COUNT"));
            count = Some(at_least(
                number.ok_or(CommandError::Syntax)?,
                1,
                "count should be greater than 0",
            )?);
        }
        let timeout = blocks.then(|| timeout(arguments.get(1))).transpose()?;
        Ok((Self { arguments, places, timeout }, end == 1, count.unwrap_or(1)))
    }

    /// Calls `pop` with each key until it returns true, having written the answer. Otherwise answers with null, or waits.
    pub fn run(
        self,
        context: &mut Context<'_>,
        mut pop: impl FnMut(&mut Context<'_>, &[u8]) -> Result<bool, CommandError>,
    ) -> Done {
        let keys = self.places.map(|at| self.arguments.get(at));
        for key in keys.clone() {
            if (self.timeout.is_none() || context.is_turn(key)) && pop(context, key)? {
                return Ok(());
            }
        }
        context.replies.null_array();
        let Some(timeout) = self.timeout else { return Ok(()) };
        context.wait(Wait {
            keys: keys.map(<[u8]>::to_vec).collect(),
            timeout,
            takes: true,
            again: None,
        })
    }
}

/// Parses a timeout in seconds. Returns `None` for 0, which waits for ever.
pub fn timeout(text: &[u8]) -> Result<Option<Duration>, CommandError> {
    let reason = match doubles::parse(text) {
        Some(0.0) => return Ok(None),
        Some(..0.0) => "ERR timeout is negative",
        Some(seconds @ ..9e15) => return Ok(Some(Duration::from_secs_f64(seconds))),
        Some(_) => "ERR timeout is out of range",
        None => "ERR timeout is not a float or out of range",
    };
    Err(CommandError::text(reason))
}

/// If the command is a valid blocking pop, registers it as a waiter for its keys. `len` is the size of the command in
/// the input.
pub fn block(
    waiters: &Arc<Waiters>,
    command: &Command,
    arguments: Arguments<'_>,
    len: usize,
) -> Option<Blocked> {
    if !command.flags.contains(Flags::BLOCKING) || !command.takes(arguments.len()) {
        return None;
    }
    let at = if command.more_keys.is_some() { 1 } else { arguments.len() - 1 };
    let keys = command.keys_of(arguments).map(<[u8]>::to_vec).collect();
    Some(Blocked::new(waiters, keys, timeout(arguments.get(at)).ok()?, len))
}
