//! Commands for values that are numbers.

use crate::commands::long_double::LongDouble;
use crate::commands::options::integer;
use crate::commands::{CommandError, Context, Done};
use slotcask_resp::Arguments;

/// `INCR key`.
pub fn incr(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    add(context, arguments.get(1), 1)
}

/// `DECR key`.
pub fn decr(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    add(context, arguments.get(1), -1)
}

/// `INCRBY key number`.
pub fn incrby(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    add(context, arguments.get(1), integer(arguments.get(2))?)
}

/// `DECRBY key number`.
pub fn decrby(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let number = integer(arguments.get(2))?.checked_neg();
    add(context, arguments.get(1), number.ok_or(CommandError::DecrementOverflow)?)
}

/// `INCRBYFLOAT key number`.
pub fn incrbyfloat(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let parse = |text: &[u8]| {
        LongDouble::parse(text).map_err(|()| CommandError::text("ERR value is not a valid float"))
    };
    let key = arguments.get(1);
    let old = context.view.value(key)?;
    let old = parse(old.as_deref().unwrap_or(b"0"))?;
    let number = parse(arguments.get(2))?;
    let new = old
        .zip(number)
        .and_then(|(old, number)| old.add(&number))
        .ok_or_else(|| CommandError::text("ERR increment would produce NaN or Infinity"))?;
    let new = new.to_string();
    context.view.replace(key, new.as_bytes())?;
    context.view.notify(b'$', "incrbyfloat", key);
    context.replies.bulk(new.as_bytes());
    Ok(())
}

fn add(context: &mut Context<'_>, key: &[u8], number: i64) -> Done {
    let old = context.view.value(key)?.map_or(Ok(0), |value| integer(&value))?;
    let new = old.checked_add(number).ok_or(CommandError::Overflow)?;
    context.view.replace(key, new.to_string().as_bytes())?;
    context.view.notify(b'$', "incrby", key);
    context.replies.integer(new);
    Ok(())
}
