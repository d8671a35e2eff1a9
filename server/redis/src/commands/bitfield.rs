//! `BITFIELD`: integers of any width at any bit of a value.

use crate::commands::bits::offset;
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use slotcask_resp::Arguments;

/// An integer within a value.
#[derive(Debug, Clone, Copy)]
struct Field {
    is_signed: bool,
    width: usize,
    offset: usize,
}

/// Handling of a number that does not fit into its field.
#[derive(Debug, Clone, Copy)]
enum Overflow {
    /// Keeps the lowest bits.
    Wrap,
    /// Uses the nearest number that fits.
    Saturate,
    /// Leaves the field unchanged.
    Fail,
}

#[derive(Debug, Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl Field {
    /// Parses a type such as `u8`, and an offset. The offset is in bits, or in field widths if it begins with `#`.
    fn parse(kind: &[u8], place: &[u8]) -> Result<Self, CommandError> {
        let width = |text| integer(text).ok().and_then(|width| usize::try_from(width).ok());
        let (is_signed, width) = match kind {
            [b'i', text @ ..] => (true, width(text).filter(|width| (1..=64).contains(width))),
            [b'u', text @ ..] => (false, width(text).filter(|width| (1..=63).contains(width))),
            _ => (false, None),
        };
        let width = width.ok_or_else(|| {
            refusal("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
        })?;
        let offset = match place {
            [b'#', number @ ..] => offset(number, width)?,
            place => offset(place, 1)?,
        };
        Ok(Self { is_signed, width, offset })
    }

    /// Reads the field. Bits past the end of the value are 0.
    fn get(self, value: &[u8]) -> i64 {
        let first = self.offset / 8;
        let bytes = (first..first + 9).map(|at| value.get(at).copied().unwrap_or(0));
        let window = bytes.fold(0_u128, |window, byte| window << 8 | u128::from(byte));
        self.number((window >> (72 - self.offset % 8 - self.width)) as u64)
    }

    /// Interprets the lowest `width` bits as a signed or unsigned number.
    fn number(self, bits: u64) -> i64 {
        let unused = 64 - self.width;
        if self.is_signed {
            (bits << unused) as i64 >> unused
        } else {
            (bits << unused >> unused) as i64
        }
    }

    /// Overwrites the number. The value must be long enough.
    fn set(self, value: &mut [u8], number: i64) {
        for at in 0..self.width {
            let (place, bit) = (self.offset + at, number >> (self.width - 1 - at) & 1);
            let shift = 7 - place % 8;
            value[place / 8] = value[place / 8] & !(1 << shift) | (bit as u8) << shift;
        }
    }

    /// Fits a number into the field; `None` if it must not change.
    fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let (low, high) = match self.is_signed {
            true => (-(1_i128 << (self.width - 1)), (1_i128 << (self.width - 1)) - 1),
            false => (0, (1_i128 << self.width) - 1),
        };
        match overflow {
            _ if (low..=high).contains(&number) => Some(number as i64),
            Overflow::Wrap => Some(self.number(number as u64)),
            Overflow::Saturate => Some(number.clamp(low, high) as i64),
            Overflow::Fail => None,
        }
    }
}

fn parse(arguments: Arguments<'_>) -> Result<Vec<(Field, Operation)>, CommandError> {
    let (mut operations, mut overflow, mut at) = (Vec::new(), Overflow::Wrap, 2);
    while at < arguments.len() {
        let (word, left) = (arguments.get(at), arguments.len() - at - 1);
        if is(word, "OVERFLOW") && left >= 1 {
            let kind = arguments.get(at + 1);
            overflow = match kind {
                _ if is(kind, "WRAP") => Overflow::Wrap,
                _ if is(kind, "SAT") => Overflow::Saturate,
                _ if is(kind, "FAIL") => Overflow::Fail,
                _ => return refuse("Invalid OVERFLOW type specified"),
            };
            at += 2;
            continue;
        }
        let is_get = is(word, "GET") && left >= 2;
        if !is_get && !((is(word, "SET") || is(word, "INCRBY")) && left >= 3) {
            return Err(CommandError::Syntax);
        }
        let field = Field::parse(arguments.get(at + 1), arguments.get(at + 2))?;
        let operation = match is_get {
            true => Operation::Get,
            false if is(word, "SET") => Operation::Set(integer(arguments.get(at + 3))?, overflow),
            false => Operation::Add(integer(arguments.get(at + 3))?, overflow),
        };
        operations.push((field, operation));
        at += if is_get { 3 } else { 4 };
    }
    Ok(operations)
}

/// `BITFIELD key [GET type offset | [OVERFLOW WRAP|SAT|FAIL] SET type offset value | INCRBY type offset number ...]`.
pub fn bitfield(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    run(context, arguments.get(1), &parse(arguments)?)
}

/// `BITFIELD_RO key [GET type offset ...]`.
pub fn bitfield_ro(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let operations = parse(arguments)?;
    if operations.iter().any(|(_, operation)| !matches!(operation, Operation::Get)) {
        return refuse("BITFIELD_RO only supports the GET subcommand");
    }
    run(context, arguments.get(1), &operations)
}

fn run(context: &mut Context<'_>, key: &[u8], operations: &[(Field, Operation)]) -> Done {
    let mut text = context.view.text(key)?.unwrap_or_default();
    let old_len = text.len();
    let written = operations.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    if let Some(last) = written.map(|(field, _)| field.offset + field.width - 1).max() {
        text.write(&context.view, last / 8 + 1, &[])?;
    }
    let mut is_changed = text.len() != old_len;
    context.replies.array(operations.len());
    for (field, operation) in operations {
        let (first, field) = (field.offset / 8, Field { offset: field.offset % 8, ..*field });
        let mut value =
            text.read(first..first + (field.offset + field.width).div_ceil(8))?.into_owned();
        let before = field.get(&value);
        let (new, answer) = match operation {
            Operation::Get => (None, Some(before)),
            Operation::Set(number, overflow) => {
                // For an unsigned field, a negative number is reinterpreted as unsigned.
                let bits = i128::from(number.cast_unsigned());
                let number = if field.is_signed { i128::from(*number) } else { bits };
                let new = field.fit(number, *overflow);
                (new, new.map(|_| before))
            }
            Operation::Add(number, overflow) => {
                let new = field.fit(i128::from(before) + i128::from(*number), *overflow);
                (new, new)
            }
        };
        if let Some(new) = new.filter(|new| *new != before) {
            field.set(&mut value, new);
            text.write(&context.view, first, &value)?;
            is_changed = true;
        }
        match answer {
            Some(number) => context.replies.integer(number),
            None => context.replies.null(),
        }
    }
    if is_changed {
        context.view.save_text(key, text, "setbit")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_all_widths_keep_their_numbers_and_their_neighbours() {
        for width in 1..=64 {
            for offset in 0..16 {
                let field = Field { is_signed: true, width, offset };
                for number in [0, -1, i64::MAX >> (64 - width), i64::MIN >> (64 - width)] {
                    for filler in [0, u8::MAX] {
                        let mut value = [filler; 11];
                        field.set(&mut value, number);
                        assert_eq!(field.get(&value), number, "i{width} at {offset}");
                        field.set(&mut value, if filler == 0 { 0 } else { -1 });
                        assert_eq!(value, [filler; 11]);
                    }
                }
            }
        }
    }

    #[test]
    fn numbers_that_do_not_fit() {
        let field = |is_signed, width| Field { is_signed, width, offset: 0 };
        let cases = [
            (field(false, 8), 256, 0, 255),
            (field(false, 8), -1, 255, 0),
            (field(true, 8), 128, -128, 127),
            (field(true, 8), -129, 127, -128),
            (field(true, 64), i128::from(i64::MAX) + 1, i64::MIN, i64::MAX),
        ];
        for (field, number, wrapped, saturated) in cases {
            assert_eq!(field.fit(number, Overflow::Wrap), Some(wrapped));
            assert_eq!(field.fit(number, Overflow::Saturate), Some(saturated));
            assert_eq!(field.fit(number, Overflow::Fail), None);
        }
    }
}
