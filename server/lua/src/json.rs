//! The library `cjson`: its results, limits and errors are those of Redis.
//!
//! This is a custom implementation, because JSON crates support neither arbitrary bytes in strings nor sparse arrays,
//! and format numbers differently.

mod decode;
mod encode;

use super::fault::Fault;
use mlua::{Lua, Table, Value};
use std::ops::RangeInclusive;

/// Maximum nesting depth, regardless of the settings. Each level uses stack space.
const DEPTH_MAX: u32 = 1000;

/// Settings of a script.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    encode_depth: u32,
    decode_depth: u32,
    /// Encode sparse arrays as objects instead of refusing them.
    sparse_convert: u32,
    /// An array is sparse if its highest index exceeds its number of elements times this ratio.
    sparse_ratio: u32,
    /// An array whose highest index is at most this number is never sparse.
    sparse_safe: u32,
    /// Encode infinite numbers and NaN: 0 refuses, 1 writes their names, 2 writes `null`.
    encode_invalid: u32,
    decode_invalid: u32,
    precision: u32,
    /// Accepted for compatibility; has no effect.
    keep_buffer: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            encode_depth: DEPTH_MAX,
            decode_depth: DEPTH_MAX,
            sparse_convert: 0,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_invalid: 0,
            decode_invalid: 1,
            precision: 14,
            keep_buffer: 1,
        }
    }
}

fn settings(lua: &Lua) -> Settings {
    lua.app_data_ref::<Settings>().map(|settings| *settings).unwrap_or_default()
}

/// A setting, and its values.
struct Choice {
    place: fn(&mut Settings) -> &mut u32,
    values: Values,
}

enum Values {
    Number(RangeInclusive<u32>),
    /// `true` and `false`, or these names.
    Names(&'static [&'static str]),
}

const NUMBERS: Values = Values::Number(1..=i32::MAX as u32);
const SWITCH: Values = Values::Names(&["off", "on"]);

impl Choice {
    /// Changes the setting unless `value` is nil, and returns its value.
    fn set(&self, lua: &Lua, number: usize, value: &Value) -> mlua::Result<Value> {
        let mut all = settings(lua);
        let setting = (self.place)(&mut all);
        match (&self.values, value) {
            (_, Value::Nil) => {}
            (Values::Number(range), value) => {
                let kind = value.type_name();
                let wrong = || Fault::argument(lua, number, format!("number expected, got {kind}"));
                let given = lua.coerce_integer(value.clone())?.ok_or_else(wrong)?;
                let given = u32::try_from(given).ok();
                *setting = given.filter(|given| range.contains(given)).ok_or_else(|| {
                    let (from, to) = (range.start(), range.end());
                    let text = format_args!("expected integer between {from} and {to}").to_string();
                    Fault::argument(lua, number, text)
                })?;
            }
            (Values::Names(_), Value::Boolean(is_on)) => *setting = u32::from(*is_on),
            (Values::Names(names), value) => {
                let given =
                    value.as_string().map(|name| name.to_string_lossy()).unwrap_or_default();
                let found = names.iter().position(|name| *name == given);
                let wrong =
                    || Fault::argument(lua, number, format_args!("invalid option '{given}'"));
                *setting = found.ok_or_else(wrong)? as u32;
            }
        }
        let value = match (&self.values, *setting) {
            (Values::Number(_), value) => Value::Integer(value.into()),
            (Values::Names(_), value @ 0..=1) => Value::Boolean(value == 1),
            (Values::Names(names), value) => {
                Value::String(lua.create_string(names[value as usize])?)
            }
        };
        lua.set_app_data(all);
        Ok(value)
    }
}

/// Creates the library.
pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.raw_set("encode", lua.create_function(encode::encode)?)?;
    library.raw_set("decode", lua.create_function(decode::decode)?)?;
    library.raw_set("null", Value::NULL)?;
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    let choices: [(&str, Choice); 6] = [
        ("encode_max_depth", Choice { place: |all| &mut all.encode_depth, values: NUMBERS }),
        ("decode_max_depth", Choice { place: |all| &mut all.decode_depth, values: NUMBERS }),
        (
            "encode_number_precision",
            Choice { place: |all| &mut all.precision, values: Values::Number(1..=14) },
        ),
        ("encode_keep_buffer", Choice { place: |all| &mut all.keep_buffer, values: SWITCH }),
        (
            "encode_invalid_numbers",
            Choice {
                place: |all| &mut all.encode_invalid,
                values: Values::Names(&["off", "on", "null"]),
            },
        ),
        ("decode_invalid_numbers", Choice { place: |all| &mut all.decode_invalid, values: SWITCH }),
    ];
    for (name, choice) in choices {
        let set = lua.create_function(move |lua, value: Value| choice.set(lua, 1, &value))?;
        library.raw_set(name, set)?;
    }
    let any = || Values::Number(0..=i32::MAX as u32);
    let sparse: [Choice; 3] = [
        Choice { place: |all| &mut all.sparse_convert, values: SWITCH },
        Choice { place: |all| &mut all.sparse_ratio, values: any() },
        Choice { place: |all| &mut all.sparse_safe, values: any() },
    ];
    let set = lua.create_function(move |lua, values: (Value, Value, Value)| {
        let [convert, ratio, safe] = &sparse;
        Ok((
            convert.set(lua, 1, &values.0)?,
            ratio.set(lua, 2, &values.1)?,
            safe.set(lua, 3, &values.2)?,
        ))
    })?;
    library.raw_set("encode_sparse_array", set)?;
    Ok(library)
}
