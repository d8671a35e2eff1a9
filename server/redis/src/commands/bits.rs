//! Commands for the bits of a value. Bit 0 is the most significant bit of the first byte.

use crate::commands::command::{Command, commands};
use crate::commands::elements::expect_work;
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, bitfield, refusal, refuse};
use crate::keyspace::Until;
use slotcask_resp::Arguments;

/// The group `bitmap`.
pub static COMMANDS: &[Command] = commands! { BITMAP:
    "getbit" 3 READ ONE getbit, "Returns one bit of a value";
    "setbit" 4 PUT ONE setbit, "Changes a bit of a value";
    "bitcount" -2 READ_PART ONE bitcount, "Counts the set bits of a value";
    "bitpos" -3 READ_PART ONE bitpos, "Finds the first set or clear bit of a value";
    "bitop" -4 PUT FROM_SECOND/STORES bitop, "Combines the bits of values, and stores the result",
        is_newer: |words| !["AND", "OR", "XOR", "NOT"].iter().any(|name| is(words.get(1), name));
    "bitfield" -2 PUT ONE/BITFIELD bitfield::bitfield, "Reads and changes integers of any width within a value";
    "bitfield_ro" -2 READ ONE bitfield::bitfield_ro, "Reads integers of any width within a value";
};

/// Maximum length of a value in Redis. It limits the offsets that commands accept.
const REDIS_VALUE_MAX: i64 = 512 << 20;

/// This many bits of a string cost as much as one element.
const BITS_PER_ELEMENT: usize = 256;

/// Returns the bit at `offset`. Bits past the end are 0.
fn bit(value: &[u8], offset: usize) -> bool {
    value.get(offset / 8).is_some_and(|byte| byte >> (7 - offset % 8) & 1 == 1)
}

/// Parses a bit offset that is given in units of `width` bits.
pub fn offset(text: &[u8], width: usize) -> Result<usize, CommandError> {
    let offset = integer(text).ok().and_then(|fields| fields.checked_mul(width as i64));
    let offset = offset.filter(|offset| (0..REDIS_VALUE_MAX * 8).contains(offset));
    let wrong = || refusal("bit offset is not an integer or out of range");
    offset.map(|offset| offset as usize).ok_or_else(wrong)
}

/// `GETBIT key offset`.
pub fn getbit(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let offset = offset(arguments.get(2), 1)?;
    let found = context.view.text(arguments.get(1))?;
    context.tally.read(found.is_some());
    let is_set = bit(&found.unwrap_or_default().read(offset / 8..offset / 8 + 1)?, offset % 8);
    context.replies.integer(is_set.into());
    Ok(())
}

/// `SETBIT key offset 0|1`.
pub fn setbit(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, offset) = (arguments.get(1), offset(arguments.get(2), 1)?);
    let new = match arguments.get(3) {
        b"0" => false,
        b"1" => true,
        _ => return refuse("bit is not an integer or out of range"),
    };
    let mut text = context.view.text(key)?.unwrap_or_default();
    let byte = text.read(offset / 8..offset / 8 + 1)?.first().copied();
    let old = bit(byte.as_slice(), offset % 8);
    if old != new || byte.is_none() {
        let changed = byte.unwrap_or(0) ^ u8::from(old != new) << (7 - offset % 8);
        text.write(&context.view, offset / 8, &[changed])?;
        context.view.save_text(key, text, "setbit")?;
    }
    context.replies.integer(old.into());
    Ok(())
}

/// A range of bits; `None` if it is empty.
type Bits = Option<(usize, usize)>;

/// Converts a range with inclusive ends, in bytes or bits, to bits. Negative ends count from the end of the value.
fn range(len: usize, start: i64, end: i64, unit: usize) -> Bits {
    let total = (len * 8 / unit) as i64;
    let place = |at: i64| if at < 0 { at.saturating_add(total).max(0) } else { at };
    let (start, end) = (place(start), place(end).min(total - 1));
    (start <= end).then(|| (start as usize * unit, (end as usize + 1) * unit))
}

/// Parses `BYTE` or `BIT` to the number of bits.
fn unit(word: &[u8]) -> Result<usize, CommandError> {
    match word {
        _ if is(word, "BIT") => Ok(1),
        _ if is(word, "BYTE") => Ok(8),
        _ => Err(CommandError::Syntax),
    }
}

/// Returns the position of the first bit in a range that equals `wanted`.
fn find(value: &[u8], (start, end): (usize, usize), wanted: bool) -> Option<usize> {
    let skipped = if wanted { 0 } else { u8::MAX };
    let mut at = start;
    while at < end {
        if at % 8 == 0 && at + 8 <= end && value[at / 8] == skipped {
            at += 8;
        } else if bit(value, at) == wanted {
            return Some(at);
        } else {
            at += 1;
        }
    }
    None
}

/// `BITCOUNT key [start end [BYTE | BIT]]`.
pub fn bitcount(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (start, end) = match arguments.len() {
        2 => (0, -1),
        4 | 5 => (integer(arguments.get(2))?, integer(arguments.get(3))?),
        _ => return Err(CommandError::Syntax),
    };
    let unit = if arguments.len() == 5 { unit(arguments.get(4))? } else { 8 };
    let text = context.view.text(arguments.get(1))?;
    context.tally.read(text.is_some());
    let mut counted = 0;
    if let Some(text) = text {
        let is_reversed = start < 0 && end < 0 && start > end;
        let bits = range(text.len(), start, end, unit).filter(|_| !is_reversed);
        for (first, bits) in pieces(bits.unwrap_or_default()) {
            expect_work(bits.1 / BITS_PER_ELEMENT)?;
            counted += count(&text.read(first..first + bits.1.div_ceil(8))?, bits);
        }
    }
    context.replies.count(counted);
    Ok(())
}

/// Divides a range of bits into pieces, each with its first byte and its bits from that byte on. The pieces double in
/// size, so that the parts of a long string are read together.
fn pieces((start, end): (usize, usize)) -> impl Iterator<Item = (usize, (usize, usize))> {
    const PIECE_MIN: usize = 8 << 16;
    const PIECE_MAX: usize = 8 << 22;
    let next = |(first, len): &(usize, usize)| Some((first + len, (2 * len).min(PIECE_MAX)));
    let pieces = std::iter::successors(Some((start / 8 * 8, PIECE_MIN)), next);
    let pieces = pieces.take_while(move |(first, _)| *first < end);
    pieces
        .map(move |(first, len)| (first / 8, (start.saturating_sub(first), (end - first).min(len))))
}

/// Counts the set bits of a range.
fn count(value: &[u8], (start, end): (usize, usize)) -> u64 {
    let (first, last) = (start.next_multiple_of(8).min(end), (end / 8 * 8).max(start));
    let ones = |from: usize, to: usize| (from..to).filter(|at| bit(value, *at)).count() as u64;
    if first >= last {
        return ones(start, end);
    }
    let whole = value[first / 8..last / 8].iter().map(|byte| u64::from(byte.count_ones()));
    ones(start, first) + whole.sum::<u64>() + ones(last, end)
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`.
pub fn bitpos(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let wanted = match integer(arguments.get(2))? {
        0 => false,
        1 => true,
        _ => return refuse("The bit argument must be 1 or 0."),
    };
    let count = arguments.len();
    if count > 6 {
        return Err(CommandError::Syntax);
    }
    let start = if count > 3 { integer(arguments.get(3))? } else { 0 };
    let unit = if count > 5 { unit(arguments.get(5))? } else { 8 };
    let end = if count > 4 { integer(arguments.get(4))? } else { -1 };
    let text = context.view.text(arguments.get(1))?;
    context.tally.read(text.is_some());
    let found = text.map(|text| -> Result<i64, CommandError> {
        let Some(bits) = range(text.len(), start, end, unit) else { return Ok(-1) };
        for (first, bits) in pieces(bits) {
            expect_work(bits.1 / BITS_PER_ELEMENT)?;
            if let Some(at) = find(&text.read(first..first + bits.1.div_ceil(8))?, bits, wanted) {
                return Ok((first * 8 + at) as i64);
            }
        }
        // If no end was given, the value counts as padded with zeros.
        Ok(if !wanted && count < 5 { bits.1 as i64 } else { -1 })
    });
    context.replies.integer(found.transpose()?.unwrap_or(if wanted { -1 } else { 0 }));
    Ok(())
}

/// Joins each byte of `result` with that of `value`. The shorter one is padded with zeros.
fn join(result: &mut Vec<u8>, value: &[u8], f: impl Fn(u8, u8) -> u8) {
    result.resize(result.len().max(value.len()), 0);
    let others = value.iter().chain(std::iter::repeat(&0));
    result.iter_mut().zip(others).for_each(|(byte, other)| *byte = f(*byte, *other));
}

/// `BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key ...`.
pub fn bitop(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let names = ["AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"];
    let name = names.into_iter().find(|it| is(arguments.get(1), it)).ok_or(CommandError::Syntax)?;
    let needs = |keys| refuse(&format!("BITOP {name} must be called with {keys}."));
    match (name, arguments.len()) {
        ("NOT", 5..) => return needs("a single source key"),
        ("DIFF" | "DIFF1" | "ANDOR", 4) => return needs("at least two source keys"),
        _ => {}
    }
    // `mask` has the bits of the later values; for `ONE`, the bits that several values have.
    let (destination, mut result, mut mask) = (arguments.get(2), Vec::new(), Vec::new());
    for (index, key) in arguments.from(3).enumerate() {
        let mut value = context.view.value(key)?.unwrap_or_default();
        expect_work(value.len().max(result.len()) / 256 * arguments.len())?;
        match name {
            _ if index == 0 => result = value,
            "AND" => join(&mut result, &value, |a, b| a & b),
            "OR" => join(&mut result, &value, |a, b| a | b),
            "XOR" => join(&mut result, &value, |a, b| a ^ b),
            "ONE" => {
                join(&mut result, &value, |a, b| a ^ b);
                join(&mut value, &result, |a, b| a & !b);
                join(&mut mask, &value, |a, b| a | b);
            }
            _ => join(&mut mask, &value, |a, b| a | b),
        }
    }
    match name {
        "NOT" => result.iter_mut().for_each(|byte| *byte = !*byte),
        "DIFF" | "ONE" => join(&mut result, &mask, |a, b| a & !b),
        "DIFF1" => join(&mut result, &mask, |a, b| !a & b),
        "ANDOR" => join(&mut result, &mask, |a, b| a & b),
        _ => {}
    }
    if !result.is_empty() {
        context.view.put_any(destination, &result, Until::Forever)?;
        context.view.notify(b'$', "set", destination);
    } else {
        context.view.discard(destination)?;
    }
    context.replies.count(result.len() as u64);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_bits_are_counted_and_searched_bit_by_bit() {
        let value = [0xff, 0xf0, 0x00, 0x81];
        for start in 0..32 {
            for end in start + 1..=32 {
                let ones = (start..end).filter(|at| bit(&value, *at));
                assert_eq!(count(&value, (start, end)), ones.clone().count() as u64);
                assert_eq!(find(&value, (start, end), true), ones.min());
                let zeros = (start..end).filter(|at| !bit(&value, *at));
                assert_eq!(find(&value, (start, end), false), zeros.min());
            }
        }
    }
}
