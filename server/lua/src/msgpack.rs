//! The library `cmsgpack`: its results and errors are those of Redis.

use crate::fault::Fault;
use crate::limits::{RESULTS_MAX, check_nth, check_stack, check_time, out_of_memory, room};
use mlua::{Lua, LuaString, MultiValue, Table, Value};
use rmp::Marker;
use rmp::encode::{self, ByteBuf};

/// Maximum nesting depth for encoding. Deeper tables are written as nil, which makes cyclic tables safe.
const ENCODE_DEPTH_MAX: usize = 16;

/// Maximum nesting depth for decoding. Each level uses stack space.
const DECODE_DEPTH_MAX: usize = 1000;

/// Creates the library.
pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.raw_set("pack", lua.create_function(pack)?)?;
    let unpack = lua.create_function(|lua, text| unpack(lua, &text, None, 0))?;
    library.raw_set("unpack", unpack)?;
    let one =
        |lua: &Lua, (text, offset): (LuaString, Option<i64>)| unpack_from(lua, &text, 1, offset);
    library.raw_set("unpack_one", lua.create_function(one)?)?;
    let limit = |lua: &Lua, (text, limit, offset): (LuaString, i64, Option<i64>)| {
        unpack_from(lua, &text, limit, offset)
    };
    library.raw_set("unpack_limit", lua.create_function(limit)?)?;
    library.raw_set("_NAME", "cmsgpack")?;
    library.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    Ok(library)
}

/// `cmsgpack.pack(value, ..)`.
fn pack(lua: &Lua, values: MultiValue) -> mlua::Result<LuaString> {
    if values.is_empty() {
        return Err(Fault::argument(lua, 0, "MessagePack pack needs input."));
    }
    check_time(lua)?;
    let (mut bytes, max) = (ByteBuf::new(), room(lua));
    values.iter().try_for_each(|value| write(lua, &mut bytes, value, 0, max))?;
    lua.create_string(bytes.into_vec())
}

fn write(
    lua: &Lua,
    bytes: &mut ByteBuf,
    value: &Value,
    depth: usize,
    max: usize,
) -> mlua::Result<()> {
    if bytes.as_slice().len() > max {
        return Err(out_of_memory(lua));
    }
    // Writing to memory cannot fail.
    match value {
        Value::String(text) => {
            let text = text.as_bytes();
            let _ = encode::write_str_len(bytes, text.len() as u32);
            bytes.as_mut_vec().extend_from_slice(&text);
        }
        Value::Boolean(value) => _ = encode::write_bool(bytes, *value),
        Value::Integer(number) => _ = encode::write_sint(bytes, *number),
        Value::Number(number) if *number == 0.0 => _ = encode::write_sint(bytes, 0),
        Value::Number(number) if f64::from(*number as f32) == *number => {
            _ = encode::write_f32(bytes, *number as f32)
        }
        Value::Number(number) => _ = encode::write_f64(bytes, *number),
        Value::Table(table) if depth < ENCODE_DEPTH_MAX => {
            check_time(lua)?;
            let (len, is_array) = measure(table)?;
            if is_array {
                let _ = encode::write_array_len(bytes, len);
                for at in 1..=len {
                    check_nth(lua, at as usize)?;
                    write(lua, bytes, &table.raw_get(at)?, depth + 1, max)?;
                }
            } else {
                let _ = encode::write_map_len(bytes, len);
                let mut at = 0;
                table.for_each(|key: Value, value: Value| {
                    at += 1;
                    check_nth(lua, at)?;
                    write(lua, bytes, &key, depth + 1, max)?;
                    write(lua, bytes, &value, depth + 1, max)
                })?;
            }
        }
        _ => _ = encode::write_nil(bytes),
    }
    Ok(())
}

/// Returns the number of keys, and whether they are those of an array without holes.
fn measure(table: &Table) -> mlua::Result<(u32, bool)> {
    let (mut max, mut count, mut is_array) = (0, 0, true);
    table.for_each(|key: Value, _: bool| {
        match key {
            Value::Integer(key) if key > 0 => max = max.max(key),
            _ => is_array = false,
        }
        count += 1;
        Ok(())
    })?;
    Ok((count, is_array && max == i64::from(count)))
}

fn unpack_from(
    lua: &Lua,
    text: &LuaString,
    limit: i64,
    offset: Option<i64>,
) -> mlua::Result<MultiValue> {
    let (offset, len) = (offset.unwrap_or(0), text.as_bytes().len());
    let (Ok(limit), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        let text = format!("Invalid request to unpack with offset of {offset} and limit of {len}.");
        return Err(Fault::here(lua, text));
    };
    if start > len {
        let text = format!("Start offset {offset} greater than input length {len}.");
        return Err(Fault::here(lua, text));
    }
    unpack(lua, text, Some(limit).filter(|limit| *limit > 0 || start > 0), start)
}

/// Unpacks the values from `start` on. With a `limit`, the first result is the offset of the next value, or -1 at the
/// end.
fn unpack(
    lua: &Lua,
    text: &LuaString,
    limit: Option<usize>,
    start: usize,
) -> mlua::Result<MultiValue> {
    let text = text.as_bytes();
    let mut reader = Reader { lua, rest: &text[start..], count: 0 };
    let mut values = Vec::new();
    while !reader.rest.is_empty() && limit.is_none_or(|limit| values.len() < limit) {
        if values.len() >= RESULTS_MAX {
            let text = "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)";
            return Err(Fault::here(lua, text));
        }
        values.push(reader.value(0)?);
    }
    if limit.is_some() {
        let left = reader.rest.len();
        values.insert(0, Value::Integer(if left == 0 { -1 } else { (text.len() - left) as i64 }));
    }
    Ok(MultiValue::from_vec(values))
}

struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    /// Number of values read so far, at all depths.
    count: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> mlua::Result<&'a [u8]> {
        let missing = || Fault::here(self.lua, "Missing bytes in input.");
        let (taken, rest) = self.rest.split_at_checked(len).ok_or_else(missing)?;
        self.rest = rest;
        Ok(taken)
    }

    /// An unsigned number of `len` bytes.
    fn uint(&mut self, len: usize) -> mlua::Result<u64> {
        Ok(self.take(len)?.iter().fold(0, |all, byte| all << 8 | u64::from(*byte)))
    }

    /// A signed number of `len` bytes.
    fn int(&mut self, len: usize) -> mlua::Result<Value> {
        let unused = 64 - 8 * len as u32;
        Ok(Value::Integer((self.uint(len)? << unused).cast_signed() >> unused))
    }

    fn value(&mut self, depth: usize) -> mlua::Result<Value> {
        self.count += 1;
        check_nth(self.lua, self.count)?;
        if depth > DECODE_DEPTH_MAX {
            return Err(Fault::here(self.lua, "Too many nested data structures in input."));
        }
        let number = |number: u64| Ok(Value::Integer(number.cast_signed()));
        match Marker::from_u8(self.take(1)?[0]) {
            Marker::FixPos(value) => number(value.into()),
            Marker::FixNeg(value) => Ok(Value::Integer(value.into())),
            Marker::U8 => number(self.uint(1)?),
            Marker::U16 => number(self.uint(2)?),
            Marker::U32 => number(self.uint(4)?),
            Marker::U64 => number(self.uint(8)?),
            Marker::I8 => self.int(1),
            Marker::I16 => self.int(2),
            Marker::I32 => self.int(4),
            Marker::I64 => self.int(8),
            Marker::F32 => Ok(Value::Number(f32::from_bits(self.uint(4)? as u32).into())),
            Marker::F64 => Ok(Value::Number(f64::from_bits(self.uint(8)?))),
            Marker::Null => Ok(Value::Nil),
            Marker::True => Ok(Value::Boolean(true)),
            Marker::False => Ok(Value::Boolean(false)),
            Marker::FixStr(len) => self.string(len.into()),
            Marker::Str8 => self.uint(1).and_then(|len| self.string(len)),
            Marker::Str16 => self.uint(2).and_then(|len| self.string(len)),
            Marker::Str32 => self.uint(4).and_then(|len| self.string(len)),
            Marker::FixArray(len) => self.array(len.into(), depth),
            Marker::Array16 => self.uint(2).and_then(|len| self.array(len, depth)),
            Marker::Array32 => self.uint(4).and_then(|len| self.array(len, depth)),
            Marker::FixMap(len) => self.map(len.into(), depth),
            Marker::Map16 => self.uint(2).and_then(|len| self.map(len, depth)),
            Marker::Map32 => self.uint(4).and_then(|len| self.map(len, depth)),
            _ => Err(Fault::here(self.lua, "Bad data format in input.")),
        }
    }

    fn string(&mut self, len: u64) -> mlua::Result<Value> {
        Ok(Value::String(self.lua.create_string(self.take(len as usize)?)?))
    }

    fn array(&mut self, len: u64, depth: usize) -> mlua::Result<Value> {
        check_stack(self.lua)?;
        let table = self.lua.create_table()?;
        for at in 1..=len {
            table.raw_set(at, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(table))
    }

    fn map(&mut self, len: u64, depth: usize) -> mlua::Result<Value> {
        check_stack(self.lua)?;
        let table = self.lua.create_table()?;
        for _ in 0..len {
            let key = self.value(depth + 1)?;
            table.raw_set(key, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(table))
    }
}
