//! The parts that commands which pop or wait share.

use crate::commands::command::{Command, Flags};
use crate::commands::options::{at_least, integer, is};
use crate::commands::{CommandError, Context, Done, doubles, refuse};
use crate::effects::notice::Ticket;
use crate::keyspace::receipt::{Row, Source};
use crate::receipts::Id;
use crate::types::value::Value;
use crate::waiters::queues::Class;
use crate::waiters::wire::{Asking, Waiting};
use slotcask_collections::{self as collections};
use slotcask_resp::Arguments;
use std::ops::Range;
use std::time::Duration;

/// What a blocking command waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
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

/// One run of a blocking command outside of transactions and scripts.
#[derive(Debug)]
pub struct Attempt {
    pub class: Class,
    /// The waiter's place in the queues of the server that runs the attempt.
    pub ticket: Option<Ticket>,
    /// As in [`Asking`].
    pub is_again: bool,
    pub is_dry: bool,
    pub receipt: Option<Id>,
    /// Set by the run if it has written that receipt.
    pub has_receipt: bool,
    /// Keys with so many items that the attempt need not wait for its turn.
    pub plentiful: Vec<Vec<u8>>,
    /// Set by the run if the client goes on waiting.
    pub waiting: Option<Waiting>,
}

impl Attempt {
    /// An attempt that has not run, and needs no receipt.
    pub const fn new(class: Class, ticket: Option<Ticket>, is_again: bool) -> Self {
        Self {
            class,
            ticket,
            is_again,
            is_dry: false,
            receipt: None,
            has_receipt: false,
            plentiful: Vec::new(),
            waiting: None,
        }
    }

    /// The attempt that a member asks for; `None` if the command cannot block.
    pub fn asked(
        asking: Asking,
        ticket: Option<Ticket>,
        arguments: Arguments<'_>,
    ) -> Option<Box<Self>> {
        let class = class_of(super::find(arguments.get(0))?, arguments)?;
        let Asking { is_again, is_dry, receipt, .. } = asking;
        Some(Box::new(Self { is_dry, receipt, ..Self::new(class, ticket, is_again) }))
    }
}

/// Returns the items that a call may wait for; `None` if it cannot block.
#[inline]
pub fn class_of(command: &Command, arguments: Arguments<'_>) -> Option<Class> {
    if !command.flags.contains(Flags::BLOCKING) || !command.takes(arguments.len()) {
        return None;
    }
    if !command.name.starts_with("xread") {
        return Some(if command.name.starts_with("bz") { Class::SortedSet } else { Class::List });
    }
    let (mut words, mut class, mut blocks) = (arguments.from(1), Class::Reader, false);
    while let Some(word) = words.next().filter(|word| !is(word, "STREAMS")) {
        blocks |= is(word, "BLOCK");
        if is(word, "GROUP") {
            class = Class::Group(words.next()?.to_vec());
            words.next();
        }
    }
    blocks.then_some(class)
}

/// Returns whether a blocking command leaves its elements only in its answer.
pub fn needs_receipt(name: &[u8]) -> bool {
    ["BLPOP", "BRPOP", "BLMPOP", "BZPOPMIN", "BZPOPMAX", "BZMPOP"].iter().any(|pop| is(name, pop))
}

/// Runs a command. For an attempt, sets [`Attempt::waiting`] if the client goes on waiting. It then returns
/// [`CommandError::Blocked`], unless the writes of a first attempt must stay, such as a new consumer.
#[inline]
pub fn run(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) -> Done {
    match context.session.attempt {
        None => (command.run)(context, arguments),
        Some(_) => attempt(context, command, arguments),
    }
}

fn attempt(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) -> Done {
    let Some(attempt) = &mut context.session.attempt else { return Ok(()) };
    attempt.waiting = None;
    let (is_again, is_dry) = (attempt.is_again, attempt.is_dry);
    let outlasts_types = is_again && !matches!(attempt.class, Class::Group(_));
    context.find_plentiful(command, arguments)?;
    let mut ran = (command.run)(context, arguments);
    if outlasts_types && matches!(ran, Err(CommandError::WrongType)) {
        // The error counts only if the waiter could be served otherwise.
        let count = if matches!(command.name, "blmove" | "brpoplpush") { 1 } else { usize::MAX };
        let keys: Vec<_> = command.keys_of(arguments).take(count).map(<[u8]>::to_vec).collect();
        let mut is_due = false;
        for key in &keys {
            is_due |= context.is_turn(key) && context.has_wanted_type(key)? == Some(true);
        }
        if !is_due {
            ran =
                context.wait(Wait { keys, timeout: None, takes: command.is_write(), again: None });
        }
    }
    let Some(attempt) = &mut context.session.attempt else { return ran };
    match ran {
        Err(CommandError::Store(_) | CommandError::Collection(_)) => attempt.waiting = None,
        _ if is_dry => _ = attempt.waiting.get_or_insert_default(),
        _ => {}
    }
    if is_again && attempt.waiting.is_some() { Err(CommandError::Blocked) } else { ran }
}

impl Context<'_> {
    /// Returns whether the running command may block.
    pub(crate) const fn may_wait(&self) -> bool {
        self.session.attempt.is_some()
    }

    /// Writes the receipt of a pop that is about to happen, if the attempt asks for one. `fill` adds the elements.
    pub(crate) fn put_receipt(
        &mut self,
        (source, key): (Source, &[u8]),
        fill: impl FnOnce(&mut Row) -> collections::Result<()>,
    ) -> Done {
        if let Some(attempt) = &mut self.session.attempt
            && let Some(id) = attempt.receipt
        {
            attempt.has_receipt = self.view.put_receipt((id, source, key), fill)?;
        }
        Ok(())
    }

    /// Ends an attempt that has found nothing, and has written the answer for a timeout. In a transaction or script, that
    /// answer stays.
    pub(crate) fn wait(&mut self, wait: Wait) -> Done {
        let Some(attempt) = &self.session.attempt else { return Ok(()) };
        let (is_again, class) = (attempt.is_again, attempt.class.clone());
        let mut is_behind = false;
        for key in &wait.keys {
            match (!self.is_turn(key)).then(|| self.has_wanted_type(key)).transpose()?.flatten() {
                // A stream exists without new entries, too.
                Some(true) if matches!(class, Class::Group(_)) => {
                    is_behind |= self.is_offered(key, &class)
                }
                Some(true) => is_behind = true,
                Some(false) if !is_again => return Err(CommandError::WrongType),
                _ => {}
            }
        }
        if let Some(attempt) = &mut self.session.attempt {
            attempt.waiting = Some(Waiting { since_us: 0, is_behind, wait: Some(wait) });
        }
        Ok(())
    }

    /// Returns whether a key has the type that the attempt wants; `None` if it is missing.
    fn has_wanted_type(&mut self, key: &[u8]) -> Result<Option<bool>, CommandError> {
        let wanted = match self.session.attempt.as_ref().map(|attempt| &attempt.class) {
            Some(Class::List) => "list",
            Some(Class::SortedSet) => "zset",
            _ => "stream",
        };
        Ok(self.view.stored_with(key, |stored| Value::decode(stored).type_name() == wanted)?)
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
            if self.timeout.is_none() || context.is_turn(key) {
                if pop(context, key)? {
                    return Ok(());
                }
            } else if context.has_wanted_type(key)? == Some(false) {
                return Err(CommandError::WrongType);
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

/// `CLIENT UNBLOCK id [TIMEOUT | ERROR]`.
pub fn unblock(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let with_error = match arguments.get(3) {
        _ if arguments.len() > 4 => return Err(CommandError::Syntax),
        word if arguments.len() == 3 || is(word, "TIMEOUT") => false,
        word if is(word, "ERROR") => true,
        _ => {
            return refuse("CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        }
    };
    let waiters = &context.server.clients.waiters;
    let was_waiting = waiters.unblock(integer(arguments.get(2))?.cast_unsigned(), with_error);
    context.session.hold = was_waiting.then(|| waiters.hold()).flatten();
    context.replies.count(was_waiting.into());
    Ok(())
}
