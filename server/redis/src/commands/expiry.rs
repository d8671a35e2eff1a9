//! Commands that read or change expiry times.

use crate::commands::options::{Clock, integer, is, text};
use crate::commands::{CommandError, Context, Done, refuse};
use crate::keyspace::Until;
use slotcask::Expiry;
use slotcask_resp::Arguments;

/// Conditions for replacing an expiry time.
#[derive(Debug, Default)]
struct Conditions {
    none: bool,
    any: bool,
    later: bool,
    earlier: bool,
}

impl Conditions {
    fn parse(arguments: Arguments<'_>) -> Result<Self, CommandError> {
        let mut conditions = Self::default();
        for word in arguments.from(3) {
            let flag = match word {
                _ if is(word, "NX") => &mut conditions.none,
                _ if is(word, "XX") => &mut conditions.any,
                _ if is(word, "GT") => &mut conditions.later,
                _ if is(word, "LT") => &mut conditions.earlier,
                _ => {
                    return refuse(&format!("Unsupported option {}", text(word)));
                }
            };
            *flag = true;
        }
        if conditions.none && (conditions.any || conditions.later || conditions.earlier) {
            return refuse("NX and XX, GT or LT options at the same time are not compatible");
        }
        if conditions.later && conditions.earlier {
            return refuse("GT and LT options at the same time are not compatible");
        }
        Ok(conditions)
    }

    fn allow(&self, until: Until, old: Expiry) -> bool {
        let had_none = old == Expiry::Never;
        !(self.none && !had_none
            || self.any && had_none
            || self.later && !until.is_after(old)
            || self.earlier && !until.is_before(old))
    }
}

/// `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT key time [NX | XX | GT | LT]`.
pub fn set(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    clock: Clock,
    name: &'static str,
) -> Done {
    let conditions = Conditions::parse(arguments)?;
    let until = context.server.keyspace.dated(clock.deadline(integer(arguments.get(2))?, name)?);
    let key = arguments.get(1);
    let may = context.view.expiry(key)?.is_some_and(|old| conditions.allow(until, old));
    if may {
        context.view.expire(key, until)?;
    }
    context.replies.integer(i64::from(may));
    Ok(())
}

/// `PERSIST key`.
pub fn persist(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let had_one = remove(context, arguments.get(1))?;
    context.replies.integer(i64::from(had_one));
    Ok(())
}

/// Removes the expiry time of a key. Returns false, and writes nothing, if it has none.
pub fn remove(context: &mut Context<'_>, key: &[u8]) -> Result<bool, CommandError> {
    let had_one = context.view.expiry(key)?.is_some_and(|expiry| expiry != Expiry::Never);
    if had_one {
        context.view.expire(key, Until::Forever)?;
    }
    Ok(had_one)
}

/// `TTL key`, rounded to seconds.
pub fn ttl(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    show(context, arguments, |_, left_ms| (left_ms + 500) / 1000)
}

/// `PTTL key`, in milliseconds.
pub fn pttl(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    show(context, arguments, |_, left_ms| left_ms)
}

/// `EXPIRETIME key`, in seconds since 1970.
pub fn expiretime(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let lead = context.server.keyspace.lead();
    show(context, arguments, |deadline_ms, _| (lead.to_date(deadline_ms) + 500) / 1000)
}

/// `PEXPIRETIME key`, in milliseconds since 1970.
pub fn pexpiretime(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let lead = context.server.keyspace.lead();
    show(context, arguments, |deadline_ms, _| lead.to_date(deadline_ms))
}

fn show(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    number: impl Fn(u64, u64) -> u64,
) -> Done {
    match context.view.expiry(arguments.get(1))? {
        None => context.replies.integer(-2),
        Some(Expiry::Never) => context.replies.integer(-1),
        Some(Expiry::At { deadline_ms, left }) => {
            context.replies.count(number(deadline_ms, left.as_millis() as u64));
        }
    }
    Ok(())
}
