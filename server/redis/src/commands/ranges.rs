//! Commands for parts of values.

use crate::commands::options::integer;
use crate::commands::{CommandError, Context, Done};
use slotcask_resp::Arguments;

/// `GETRANGE key start end` and `SUBSTR key start end`. Both ends are inclusive, and negative ones count from the end
/// of the value.
pub fn getrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (start, end) = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    let found = context.view.get_with(arguments.get(1), |value| {
        context.replies.bulk(part(value, start, end));
    })?;
    if found.is_none() {
        context.replies.bulk(b"");
    }
    context.tally.read(found.is_some());
    Ok(())
}

fn part(value: &[u8], start: i64, end: i64) -> &[u8] {
    let len = value.len() as i64;
    // An end before the first byte means the first byte, like in Redis.
    let place = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let (from, to) = (place(start), place(end).min(len - 1));
    let is_reversed = start < 0 && end < 0 && start > end;
    if from > to || is_reversed { &[] } else { &value[from as usize..=to as usize] }
}

/// `SETRANGE key offset value`: overwrites a part of a value. A shorter value is first padded with NUL bytes.
pub fn setrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (offset, part) = (integer(arguments.get(2))?, arguments.get(3));
    let offset =
        usize::try_from(offset).map_err(|_| CommandError::text("ERR offset is out of range"))?;
    let key = arguments.get(1);
    let mut value = context.view.value(key)?.unwrap_or_default();
    if !part.is_empty() {
        let end = offset.checked_add(part.len());
        let end = end.filter(|end| *end <= context.server.settings.request.size);
        let end = end.ok_or_else(|| {
            CommandError::text("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
        })?;
        grow(&mut value, end)?;
        value[offset..end].copy_from_slice(part);
        context.view.replace(key, &value)?;
    }
    context.replies.count(value.len() as u64);
    Ok(())
}

/// Pads a string with zeros to at least `len` bytes.
///
/// # Errors
/// If a limit on the server's memory leaves no room for a long string, and for its copies on the way to the log.
pub fn grow(value: &mut Vec<u8>, len: usize) -> Result<(), slotcask::Error> {
    if len > value.len().max(1 << 20) {
        slotcask_io::check_memory("a long string", 4 * len as u64)?;
    }
    value.resize(value.len().max(len), 0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_cut_as_redis_cuts_them() {
        for (start, end, expected) in [
            (0, 3, "Hell"),
            (0, -1, "Hello"),
            (-4, -1, "ello"),
            (4, 3, ""),
            (2, 5000, "llo"),
            (-5000, 10, "Hello"),
            (i64::MIN, i64::MAX, "Hello"),
            (5, 5, ""),
            (-1, -2, ""),
            (0, -7, "H"),
            (-7, -6, "H"),
            (-6, -7, ""),
        ] {
            assert_eq!(part(b"Hello", start, end), expected.as_bytes(), "{start} {end}");
            assert_eq!(part(b"", start, end), b"");
        }
    }
}
