//! The library `struct`: numbers and strings as bytes, in the formats of C.

use crate::fault::Fault;
use crate::limits::{RESULTS_MAX, check_nth, out_of_memory, room};
use mlua::{Lua, LuaString, MultiValue, Table, Value};

/// Maximum size of an integer. Bytes beyond the eighth are zero.
const INTEGER_MAX: usize = 32;

/// Alignment for `!` without a number.
const ALIGNMENT: usize = 8;

/// Creates the library.
pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.raw_set("pack", lua.create_function(pack)?)?;
    library.raw_set("unpack", lua.create_function(unpack)?)?;
    library.raw_set("size", lua.create_function(size)?)?;
    Ok(library)
}

/// An element of a format.
#[derive(Debug, Clone, Copy)]
struct Item {
    option: u8,
    /// Bytes of the value; zero for strings with a length of their own.
    size: usize,
    is_big_endian: bool,
}

/// Reads the elements of a format.
struct Format<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
    /// Number of options read so far.
    count: usize,
}

impl<'a> Format<'a> {
    const fn new(lua: &'a Lua, text: &'a [u8]) -> Self {
        Self { lua, rest: text, is_big_endian: false, alignment: 1, count: 0 }
    }

    /// Reads a number, if there is one.
    fn number(&mut self) -> mlua::Result<Option<usize>> {
        let len = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.rest.split_at(len);
        self.rest = rest;
        let digits = std::str::from_utf8(digits).unwrap_or_default();
        match digits.parse::<i32>() {
            _ if len == 0 => Ok(None),
            Ok(number) => Ok(Some(number as usize)),
            Err(_) => Err(Fault::here(self.lua, "integral size overflow")),
        }
    }

    /// Returns the next element, and the padding before it if it begins at `at`.
    fn next(&mut self, at: usize) -> mlua::Result<Option<(Item, usize)>> {
        while let Some((&option, rest)) = self.rest.split_first() {
            self.rest = rest;
            self.count += 1;
            check_nth(self.lua, self.count)?;
            let size = match option {
                0 => return Ok(None),
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b's' => 0,
                b'c' => self.number()?.unwrap_or(1),
                b'i' | b'I' => self.number()?.unwrap_or(4),
                _ => {
                    self.control(option)?;
                    continue;
                }
            };
            if matches!(option, b'i' | b'I') && size > INTEGER_MAX {
                let text = format!("integral size {size} is larger than limit of {INTEGER_MAX}");
                return Err(Fault::here(self.lua, text));
            }
            let aligned = if option == b'c' { 0 } else { size.min(self.alignment) };
            let padding = match aligned {
                0 => 0,
                // This formula matches Redis even for sizes that are not a power of two.
                aligned => aligned.wrapping_sub(at & (aligned - 1)) & (aligned - 1),
            };
            let item = Item { option, size, is_big_endian: self.is_big_endian };
            return Ok(Some((item, padding)));
        }
        Ok(None)
    }

    fn control(&mut self, option: u8) -> mlua::Result<()> {
        match option {
            b' ' => {}
            b'>' => self.is_big_endian = true,
            b'<' => self.is_big_endian = false,
            b'!' => {
                let alignment = self.number()?.unwrap_or(ALIGNMENT);
                if !alignment.is_power_of_two() {
                    let text = format!("alignment {alignment} is not a power of 2");
                    return Err(Fault::here(self.lua, text));
                }
                self.alignment = alignment;
            }
            other => {
                let text = format!("invalid format option '{}'", char::from(other));
                return Err(Fault::argument(self.lua, 1, text));
            }
        }
        Ok(())
    }
}

/// Writes bytes in little-endian order, or reversed.
fn write(bytes: &mut Vec<u8>, item: Item, little_endian: &[u8]) {
    let begin = bytes.len();
    bytes.extend_from_slice(&little_endian[..item.size.min(little_endian.len())]);
    bytes.resize(begin + item.size, 0);
    if item.is_big_endian {
        bytes[begin..].reverse();
    }
}

/// `struct.pack(format, value, ..)`.
fn pack(lua: &Lua, (format, values): (LuaString, MultiValue)) -> mlua::Result<LuaString> {
    let (format, max) = (format.as_bytes(), room(lua));
    let (mut format, mut bytes) = (Format::new(lua, &format), Vec::new());
    let (mut values, mut number) = (values.into_iter(), 1);
    while let Some((item, padding)) = format.next(bytes.len())? {
        bytes.resize(bytes.len() + padding, 0);
        if item.option == b'x' {
            bytes.push(0);
            continue;
        }
        number += 1;
        let value = values.next().unwrap_or(Value::Nil);
        if matches!(item.option, b'c' | b's') {
            let kind = value.type_name();
            let text = lua.coerce_string(value)?;
            let wrong = || Fault::argument(lua, number, format!("string expected, got {kind}"));
            let text = text.ok_or_else(wrong)?;
            let text = text.as_bytes();
            let len = if item.size == 0 { text.len() } else { item.size };
            if text.len() < len {
                return Err(Fault::argument(lua, number + 1, "string too short"));
            }
            if bytes.len() + len > max {
                return Err(out_of_memory(lua));
            }
            bytes.extend_from_slice(&text[..len]);
            if item.option == b's' {
                bytes.push(0);
            }
            continue;
        }
        let kind = value.type_name();
        let value = lua.coerce_number(value)?;
        let wrong = || Fault::argument(lua, number, format!("number expected, got {kind}"));
        let value = value.ok_or_else(wrong)?;
        match item.option {
            b'f' => write(&mut bytes, item, &(value as f32).to_bits().to_le_bytes()),
            b'd' => write(&mut bytes, item, &value.to_bits().to_le_bytes()),
            _ if value < 0.0 => write(&mut bytes, item, &(value as i64).to_le_bytes()),
            _ => write(&mut bytes, item, &(value as u64).to_le_bytes()),
        }
    }
    lua.create_string(bytes)
}

/// `struct.unpack(format, bytes, [position])`. The last result is the position after the values.
fn unpack(
    lua: &Lua,
    (format, data, position): (LuaString, LuaString, Option<i64>),
) -> mlua::Result<MultiValue> {
    let (format, data) = (format.as_bytes(), data.as_bytes());
    let (mut format, mut values) = (Format::new(lua, &format), Vec::new());
    let mut at = match position.unwrap_or(1) {
        ..=0 => return Err(Fault::argument(lua, 3, "offset must be 1 or greater")),
        position => position as usize - 1,
    };
    let short = || Fault::argument(lua, 2, "data string too short");
    while let Some((item, padding)) = format.next(at)? {
        at += padding;
        let rest = data.get(at..).ok_or_else(short)?;
        let mut bytes = rest.get(..item.size).ok_or_else(short)?;
        at += item.size;
        let value = match item.option {
            b'x' => continue,
            b'c' => {
                if item.size == 0 {
                    let len = match lua.coerce_number(values.pop().unwrap_or(Value::Nil))? {
                        Some(..=-1.0) => return Err(short()),
                        Some(len) => len as usize,
                        None => return Err(Fault::here(lua, "format 'c0' needs a previous size")),
                    };
                    bytes = rest.get(..len).ok_or_else(short)?;
                    at += len;
                }
                Value::String(lua.create_string(bytes)?)
            }
            b's' => {
                let end = rest.iter().position(|byte| *byte == 0);
                let end = end.ok_or_else(|| Fault::here(lua, "unfinished string in data"))?;
                at += end + 1;
                Value::String(lua.create_string(&rest[..end])?)
            }
            _ => Value::Number(number(item, bytes)),
        };
        if values.len() >= RESULTS_MAX {
            return Err(Fault::here(lua, "stack overflow (too many results)"));
        }
        values.push(value);
    }
    values.push(Value::Integer(at as i64 + 1));
    Ok(MultiValue::from_vec(values))
}

fn number(item: Item, bytes: &[u8]) -> f64 {
    let join = |all: u64, byte: &u8| all << 8 | u64::from(*byte);
    let bits = match item.is_big_endian {
        true => bytes.iter().fold(0, join),
        false => bytes.iter().rev().fold(0, join),
    };
    match item.option {
        b'f' => f32::from_bits(bits as u32).into(),
        b'd' => f64::from_bits(bits),
        b'b' | b'h' | b'l' | b'i' => {
            let unused = 64_usize.saturating_sub(8 * bytes.len()).min(63);
            ((bits << unused).cast_signed() >> unused) as f64
        }
        _ => bits as f64,
    }
}

/// `struct.size(format)`.
fn size(lua: &Lua, format: LuaString) -> mlua::Result<usize> {
    let format = format.as_bytes();
    let (mut format, mut at) = (Format::new(lua, &format), 0);
    while let Some((item, padding)) = format.next(at)? {
        match (item.option, item.size) {
            (b's', _) => return Err(Fault::argument(lua, 1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(Fault::argument(lua, 1, "option 'c0' has no fixed size")),
            _ => at += padding + item.size,
        }
    }
    Ok(at)
}
