//! Commands for parts of values.

use crate::commands::options::integer;
use crate::commands::{CommandError, Context, Done};
use slotcask_resp::Arguments;
use std::ops::Range;

/// `GETRANGE key start end` and `SUBSTR key start end`. Both ends are inclusive, and negative ones count from the end
/// of the value.
pub fn getrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (start, end) = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    let text = context.view.text(arguments.get(1))?;
    context.tally.read(text.is_some());
    let text = text.unwrap_or_default();
    context.replies.bulk(&text.read(part(text.len(), start, end))?);
    Ok(())
}

fn part(len: usize, start: i64, end: i64) -> Range<usize> {
    let len = len as i64;
    // An end before the first byte means the first byte, like in Redis.
    let place = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let (from, to) = (place(start), place(end).min(len - 1));
    let is_reversed = start < 0 && end < 0 && start > end;
    if from > to || is_reversed { 0..0 } else { from as usize..to as usize + 1 }
}

/// `SETRANGE key offset value`: overwrites a part of a value. A shorter value is first padded with NUL bytes.
pub fn setrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (offset, part) = (integer(arguments.get(2))?, arguments.get(3));
    let offset =
        usize::try_from(offset).map_err(|_| CommandError::text("ERR offset is out of range"))?;
    let key = arguments.get(1);
    let mut text = context.view.text(key)?.unwrap_or_default();
    if part.is_empty() {
        context.replies.count(text.len() as u64);
        return Ok(());
    }
    text.write(&context.view, offset, part)?;
    context.replies.count(text.len() as u64);
    context.view.save_text(key, text, "setrange")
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
            assert_eq!(&b"Hello"[part(5, start, end)], expected.as_bytes(), "{start} {end}");
            assert_eq!(part(0, start, end), 0..0);
        }
    }
}
