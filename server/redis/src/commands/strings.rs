//! Commands that read and write values.

use crate::backend::prefetch;
use crate::commands::command::{Command, Route, commands};
use crate::commands::conditions::{self, Comparison};
use crate::commands::key_use::compares;
use crate::commands::options::{Clock, integer, is};
use crate::commands::{CommandError, Context, Done, counters, expiry, lcs, ranges, refuse};
use crate::keyspace::view::View;
use crate::keyspace::{Keyspace, Until};
use crate::lanes::Lane;
use crate::types::strings::Text;
use slotcask_resp::Arguments;

/// The group `string`.
pub static COMMANDS: &[Command] = commands! { STRING:
    "get" 2 READ ONE get, "Returns the value of a key";
    "set" -3 PUT ONE/SET set, "Sets the value of a key",
        is_newer: |words| compares(words, 3);
    "incr" 2 PUT_FAST ONE counters::incr, "Increments an integer by one";
    "mget" -2 READ ALL mget, "Returns the values of several keys";
    "mset" -3 PUT PAIRS/REPLACES mset, "Sets the values of several keys";
    "setex" 4 PUT ONE/REPLACES set_until[Clock::Seconds, "setex"], "Sets a value with a time to live in seconds";
    "psetex" 4 PUT ONE/REPLACES set_until[Clock::Millis, "psetex"], "Sets a value with a time to live in milliseconds";
    "setnx" 3 PUT_FAST ONE/CREATES setnx, "Sets a value if the key does not exist";
    "getset" 3 PUT_FAST ONE getset, "Sets a new value and returns the old value";
    "msetnx" -3 PUT PAIRS/CREATES msetnx, "Sets several values if none of the keys exists";
    "msetex" -4 PUT_MOVABLE NONE/REPLACES msetex, "Sets several values with one expiry time",
        more_keys: Some(|arguments| (2..end_of_pairs(arguments).unwrap_or(0)).step_by(2).collect()), is_newer: |_| true;
    "delex" -2 TAKE_FAST ONE/DELEX conditions::delex, "Deletes a key if its value meets a condition",
        is_newer: |_| true;
    "delifeq" 3 TAKE_FAST ONE/REMOVES conditions::delifeq, "Deletes a key if it has the given value",
        is_newer: |_| true;
    "digest" 2 READ ONE conditions::digest, "Returns the XXH3 hash of a value",
        is_newer: |_| true;
    "getrange" 4 READ_PART ONE ranges::getrange, "Returns a substring of a value";
    "substr" 4 READ_PART ONE ranges::getrange, "Returns a substring of a value";
    "setrange" 4 PUT ONE/UPDATES ranges::setrange, "Overwrites part of a value";
    "getdel" 2 TAKE_FAST ONE/POPS getdel, "Returns a value and deletes its key";
    "getex" -2 TAKE_FAST ONE getex, "Returns a value and changes its expiry time";
    "lcs" -3 READ_PART TWO lcs::lcs, "Finds the longest common subsequence of two values",
        lane: Some(Lane::Scans), route: Route::Long;
    "strlen" 2 READ ONE/ASKS strlen, "Returns the length of a value in bytes";
    "append" 3 PUT_FAST ONE/INSERTS append, "Appends bytes to a value";
    "decr" 2 PUT_FAST ONE counters::decr, "Decrements an integer by one";
    "incrby" 3 PUT_FAST ONE counters::incrby, "Increments an integer by the given amount";
    "decrby" 3 PUT_FAST ONE counters::decrby, "Decrements an integer by the given amount";
    "incrbyfloat" 3 PUT_FAST ONE counters::incrbyfloat, "Increments a floating-point number";
};

/// `GET key`.
pub fn get(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    one(context, arguments.get(1))
}

fn one(context: &mut Context<'_>, key: &[u8]) -> Done {
    let found = context.view.get_with(key, |value| context.replies.bulk(value))?;
    if found.is_none() {
        context.replies.null();
    }
    context.tally.read(found.is_some());
    Ok(())
}

/// `MGET key ...`.
pub fn mget(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let keys = arguments.from(1);
    context.replies.array(keys.len());
    for (at, key) in keys.enumerate() {
        if at % prefetch::COUNT == 0 {
            prefetch::keys(
                context.server,
                context.view.db(),
                arguments.from(1 + at).map(|key| (key, true)),
            );
        }
        match one(context, key) {
            Err(CommandError::WrongType | CommandError::Unreadable(_)) => context.replies.null(),
            result => result?,
        }
        if context.replies.is_too_long() {
            break;
        }
    }
    Ok(())
}

/// `STRLEN key`.
pub fn strlen(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let len = context.view.text(arguments.get(1))?.map(|text| text.len());
    context.tally.read(len.is_some());
    context.replies.count(len.unwrap_or(0) as u64);
    Ok(())
}

/// Expiry options of a command.
#[derive(Debug, Clone, Copy)]
enum Time<'a> {
    /// `KEEPTTL` or `PERSIST`.
    Word,
    /// `EX seconds`, `PX milliseconds`, `EXAT seconds` or `PXAT milliseconds`.
    At(Clock, &'a [u8]),
}

impl<'a> Time<'a> {
    /// Parses an option and its number. If an option is repeated, its last value counts. Different options cannot be
    /// combined.
    fn add(
        time: &mut Option<Self>,
        word: &[u8],
        other: &str,
        words: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), CommandError> {
        let new = match Clock::of_option(word) {
            Some(clock) => Self::At(clock, words.next().ok_or(CommandError::Syntax)?),
            None if is(word, other) => Self::Word,
            None => return Err(CommandError::Syntax),
        };
        match (*time, new) {
            (None, _) | (Some(Self::Word), Self::Word) => {}
            (Some(Self::At(before, _)), Self::At(clock, _)) if before == clock => {}
            _ => return Err(CommandError::Syntax),
        }
        *time = Some(new);
        Ok(())
    }
}

/// Options of `SET` and `MSETEX`.
#[derive(Debug, Default)]
struct SetOptions<'a> {
    /// `Some(true)`: write only if the key exists. `Some(false)`: write only if it does not.
    exists: Option<bool>,
    condition: Option<(Comparison, &'a [u8])>,
    get: bool,
    keep: bool,
    until: Option<Until>,
}

impl<'a> SetOptions<'a> {
    fn parse(
        mut words: impl Iterator<Item = &'a [u8]>,
        command: &'static str,
        keyspace: &Keyspace,
    ) -> Result<Self, CommandError> {
        let (mut options, mut time) = (Self::default(), None);
        let is_set = command == "set";
        while let Some(word) = words.next() {
            if is_set && is(word, "GET") {
                options.get = true;
            } else if is(word, "NX") && options.exists != Some(true) {
                options.exists = Some(false);
            } else if is(word, "XX") && options.exists != Some(false) {
                options.exists = Some(true);
            } else if let Some(new) = Comparison::of_option(word).filter(|_| is_set) {
                let is_free =
                    options.exists.is_none() && options.condition.is_none_or(|(old, _)| old == new);
                options.condition =
                    Some((new, words.next().filter(|_| is_free).ok_or(CommandError::Syntax)?));
            } else {
                Time::add(&mut time, word, "KEEPTTL", &mut words)?;
            }
        }
        match time {
            Some(Time::At(clock, number)) => {
                options.until = Some(keyspace.dated(clock.positive_deadline(number, command)?));
            }
            Some(Time::Word) => options.keep = true,
            None => {}
        }
        Ok(options)
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]`.
pub fn set(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, value) = (arguments.get(1), arguments.get(2));
    if arguments.len() == 3 {
        put_last(&mut context.view, key, value, Until::Forever)?;
        context.replies.ok();
        return Ok(());
    }
    let options = SetOptions::parse(arguments.from(3), "set", &context.server.keyspace)?;
    let view = &mut context.view;
    let old = if options.get { view.value(key)? } else { None };
    let mut may = match options.exists {
        None => true,
        Some(expected) => expected == if options.get { old.is_some() } else { view.exists(key)? },
    };
    if may && let Some((comparison, operand)) = options.condition {
        may = comparison.holds(view, key, operand)?.unwrap_or(!comparison.wants_equal);
    }
    if may && options.keep {
        replace(view, key, value)?;
    } else if may {
        put_last(view, key, value, options.until.unwrap_or(Until::Forever))?;
    }
    if options.get {
        context.tally.read(old.is_some());
        context.replies.bulk_or_null(old.as_deref());
    } else if may {
        context.replies.ok();
    } else {
        context.replies.null();
    }
    Ok(())
}

/// Writes a string as the last step of a command, and records the keyspace events.
#[inline]
fn put_last(view: &mut View<'_>, key: &[u8], value: &[u8], until: Until) -> Done {
    if matches!(until, Until::At(at) if at <= view.now_ms()?) {
        return view.expire(key, until);
    }
    if view.exceeds_row(key, value) {
        view.put_any(key, value, until)?
    } else {
        view.put_last(key, value, until)?
    }
    view.notify(b'$', "set", key);
    if until != Until::Forever {
        view.notify(b'g', "expire", key);
    }
    Ok(())
}

/// Writes a string, and records the keyspace events.
fn put(view: &mut View<'_>, key: &[u8], value: &[u8], until: Until) -> Done {
    put_with_events(view, (key, value, until), [(b'$', "set"), (b'g', "expire")])
}

/// As [`put`], with the order of the events for a key that expires.
fn put_with_events(
    view: &mut View<'_>,
    (key, value, until): (&[u8], &[u8], Until),
    events: [(u8, &'static str); 2],
) -> Done {
    if matches!(until, Until::At(at) if at <= view.now_ms()?) {
        return view.expire(key, until);
    }
    let mut events = events.into_iter().filter(|it| it.1 == "set" || until != Until::Forever);
    // The write adds the event `new` before the last one.
    events.next().inspect(|(class, name)| view.notify(*class, name, key));
    match view.exceeds_row(key, value) {
        true => view.put_any(key, value, until)?,
        false => view.put(key, value, until)?,
    }
    events.for_each(|(class, name)| view.notify(class, name, key));
    Ok(())
}

/// As [`put`], but keeps the expiry time.
fn replace(view: &mut View<'_>, key: &[u8], value: &[u8]) -> Done {
    // The new value must not keep the expiry time of a hash whose fields have all expired.
    view.is_spent(key)?;
    if view.exceeds_row(key, value) {
        let mut text = Text::default();
        text.write(view, 0, value)?;
        return view.save_text(key, text, "set");
    }
    view.replace(key, value)?;
    view.notify(b'$', "set", key);
    Ok(())
}

/// `SETNX key value`.
pub fn setnx(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let free = !context.view.exists(key)?;
    if free {
        put(&mut context.view, key, arguments.get(2), Until::Forever)?;
    }
    context.replies.integer(i64::from(free));
    Ok(())
}

/// `SETEX key seconds value`, and `PSETEX` with milliseconds.
fn set_until(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    clock: Clock,
    name: &'static str,
) -> Done {
    let until = clock.positive_deadline(arguments.get(2), name)?;
    put_last(&mut context.view, arguments.get(1), arguments.get(3), until)?;
    context.replies.ok();
    Ok(())
}

/// `MSET key value ...`.
pub fn mset(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let pairs = pairs(arguments, 1, "mset")?;
    // The commit finds the entries of a short command in the processor's cache.
    prefetch::keys(context.server, context.view.db(), pairs.clone().map(|(key, _)| (key, false)));
    for (key, value) in pairs {
        put(&mut context.view, key, value, Until::Forever)?;
    }
    context.replies.ok();
    Ok(())
}

/// `MSETNX key value ...`: writes all keys, or none if any of them exists.
pub fn msetnx(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let pairs = pairs(arguments, 1, "msetnx")?;
    let mut free = true;
    for (key, _) in pairs.clone() {
        free = free && !context.view.exists(key)?;
    }
    for (key, value) in pairs.filter(|_| free) {
        put(&mut context.view, key, value, Until::Forever)?;
    }
    context.replies.integer(i64::from(free));
    Ok(())
}

/// The position after the keys and values of `MSETEX`.
fn end_of_pairs(arguments: Arguments<'_>) -> Result<usize, CommandError> {
    match integer(arguments.get(1)).map(i32::try_from) {
        Ok(Ok(count @ 1..)) if count as usize <= (arguments.len() - 2) / 2 => {
            Ok(2 + 2 * count as usize)
        }
        Ok(Ok(1..)) => refuse("wrong number of key-value pairs"),
        _ => refuse("invalid numkeys value"),
    }
}

/// `MSETEX count key value ... [NX | XX]`, with the expiry options of `SET`: writes all keys or none.
fn msetex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (end, view) = (end_of_pairs(arguments)?, &mut context.view);
    let options = SetOptions::parse(arguments.from(end), "msetex", &context.server.keyspace)?;
    let pairs = (2..end).step_by(2).map(|at| (arguments.get(at), arguments.get(at + 1)));
    let mut may = true;
    if let Some(expected) = options.exists {
        for (key, _) in pairs.clone() {
            may = may && view.exists(key)? == expected;
        }
    }
    let (until, events) =
        (options.until.unwrap_or(Until::Forever), [(b'g', "expire"), (b'$', "set")]);
    for (key, value) in pairs.filter(|_| may) {
        match options.keep {
            true => replace(view, key, value)?,
            false => put_with_events(view, (key, value, until), events)?,
        }
    }
    context.replies.count(may.into());
    Ok(())
}

/// The pairs of arguments from `first` on.
pub fn pairs<'a>(
    arguments: Arguments<'a>,
    first: usize,
    command: &str,
) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone, CommandError> {
    if !(arguments.len() - first).is_multiple_of(2) {
        return Err(CommandError::ArgumentCount { command: command.to_owned() });
    }
    Ok(arguments.from(first).step_by(2).zip(arguments.from(first + 1).step_by(2)))
}

/// `GETSET key value`.
pub fn getset(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let value = context.view.value(key)?;
    put(&mut context.view, key, arguments.get(2), Until::Forever)?;
    context.tally.read(value.is_some());
    context.replies.bulk_or_null(value.as_deref());
    Ok(())
}

/// `GETDEL key`.
pub fn getdel(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let value = context.view.value(key)?;
    if value.is_some() {
        context.view.delete(key)?;
        context.view.notify(b'g', "del", key);
    }
    context.tally.read(value.is_some());
    context.replies.bulk_or_null(value.as_deref());
    Ok(())
}

/// `GETEX key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST]`.
pub fn getex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut time, mut words) = (None, arguments.from(2));
    while let Some(word) = words.next() {
        Time::add(&mut time, word, "PERSIST", &mut words)?;
    }
    let Some(time) = time else { return one(context, arguments.get(1)) };
    let key = arguments.get(1);
    let value = context.view.value(key)?;
    // Redis checks the time only if the key exists.
    match (&value, time) {
        (None, _) => {}
        (Some(_), Time::Word) => drop(expiry::remove(context, key)?),
        (Some(_), Time::At(clock, number)) => {
            let until = clock.positive_deadline(number, "getex")?;
            context.view.expire(key, context.server.keyspace.dated(until))?;
        }
    }
    context.tally.read(value.is_some());
    context.replies.bulk_or_null(value.as_deref());
    Ok(())
}

/// `APPEND key value`.
pub fn append(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let mut text = context.view.text(key)?.unwrap_or_default();
    text.write(&context.view, text.len(), arguments.get(2))?;
    context.replies.count(text.len() as u64);
    context.view.save_text(key, text, "append")
}
