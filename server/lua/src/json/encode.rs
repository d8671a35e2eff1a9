//! `cjson.encode`.

use super::{DEPTH_MAX, Settings, settings};
use crate::fault::Fault;
use crate::limits::{check_nth, check_stack, check_time, out_of_memory, room};
use crate::number::{general, number};
use mlua::{Lua, LuaString, Table, Value, Variadic};

/// Bytes of a string between two checks of the limits. Escapes can make a string six times as long.
const PIECE: usize = 1 << 16;

/// `cjson.encode(value)`.
pub fn encode(lua: &Lua, values: Variadic<Value>) -> mlua::Result<LuaString> {
    let [value] = &values[..] else {
        return Err(Fault::argument(lua, 1, "expected 1 argument"));
    };
    check_time(lua)?;
    let mut encoder = Encoder { lua, settings: settings(lua), text: Vec::new(), max: room(lua) };
    encoder.value(value, 0)?;
    lua.create_string(encoder.text)
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: Settings,
    text: Vec<u8>,
    /// Maximum length of the output. Small tables that reference each other many times can expand to a very long text.
    max: usize,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: u32) -> mlua::Result<()> {
        if self.text.len() > self.max {
            return Err(out_of_memory(self.lua));
        }
        match value {
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(true) => self.text.extend_from_slice(b"true"),
            Value::Boolean(false) => self.text.extend_from_slice(b"false"),
            Value::Table(table) => self.table(table, depth + 1)?,
            value if value.is_nil() || value.is_null() => self.text.extend_from_slice(b"null"),
            other => return Err(self.refuse(other, "type not supported")),
        }
        Ok(())
    }

    fn refuse(&self, value: &Value, why: &str) -> mlua::Error {
        Fault::here(self.lua, format_args!("Cannot serialise {}: {why}", type_name(value)))
    }

    fn table(&mut self, table: &Table, depth: u32) -> mlua::Result<()> {
        check_time(self.lua)?;
        check_stack(self.lua)?;
        if depth > self.settings.encode_depth.min(DEPTH_MAX) {
            let text = format_args!("Cannot serialise, excessive nesting ({depth})").to_string();
            return Err(Fault::here(self.lua, text));
        }
        match self.array_len(table)? {
            Some(len) if len > 0 => {
                for at in 1..=len {
                    check_nth(self.lua, at)?;
                    self.text.push(if at == 1 { b'[' } else { b',' });
                    self.value(&table.raw_get(at)?, depth)?;
                }
                self.text.push(b']');
            }
            _ => self.object(table, depth)?,
        }
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: u32) -> mlua::Result<()> {
        self.text.push(b'{');
        // `for_each` would nest one Lua call per level, and Lua allows only 200.
        for (at, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            check_nth(self.lua, at)?;
            if at > 0 {
                self.text.push(b',');
            }
            match (&key, number(&key)) {
                (Value::String(text), _) => self.string(&text.as_bytes())?,
                (_, Some(number)) => {
                    self.text.push(b'"');
                    self.number(number)?;
                    self.text.push(b'"');
                }
                _ => return Err(self.refuse(&key, "table key must be a number or string")),
            }
            self.text.push(b':');
            self.value(&value, depth)?;
        }
        self.text.push(b'}');
        Ok(())
    }

    /// Length of the table as an array, including holes; `None` if it is an object.
    fn array_len(&self, table: &Table) -> mlua::Result<Option<usize>> {
        let (mut max, mut count, mut is_array) = (0.0, 0_u64, true);
        let walk = table.for_each(|key: Value, _: bool| match number(&key) {
            // As in Redis on x86-64, a key beyond 31 bits, such as a time in milliseconds, makes the table an object.
            Some(key) if (1.0..=f64::from(i32::MAX)).contains(&key) && key.fract() == 0.0 => {
                (max, count) = (key.max(max), count + 1);
                Ok(())
            }
            _ => {
                is_array = false;
                Err(mlua::Error::StackError)
            }
        });
        if !is_array {
            return Ok(None);
        }
        walk?;
        let Settings { sparse_ratio, sparse_safe, sparse_convert, .. } = self.settings;
        if sparse_ratio > 0
            && max > count as f64 * f64::from(sparse_ratio)
            && max > f64::from(sparse_safe)
        {
            if sparse_convert == 0 {
                return Err(self.refuse(&Value::Table(table.clone()), "excessively sparse array"));
            }
            return Ok(None);
        }
        Ok(Some(max as usize))
    }

    fn number(&mut self, number: f64) -> mlua::Result<()> {
        match (number.is_finite(), self.settings.encode_invalid) {
            (true, _) => {}
            (false, 0) => {
                let text = "Cannot serialise number: must not be NaN or Inf";
                return Err(Fault::here(self.lua, text));
            }
            (false, 1) if number.is_nan() => {
                self.text.extend_from_slice(b"nan");
                return Ok(());
            }
            (false, 1) => {}
            (false, _) => {
                self.text.extend_from_slice(b"null");
                return Ok(());
            }
        }
        let text = general(number, self.settings.precision as usize);
        self.text.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn string(&mut self, bytes: &[u8]) -> mlua::Result<()> {
        self.text.push(b'"');
        for (number, piece) in bytes.chunks(PIECE).enumerate() {
            if number > 0 {
                check_time(self.lua)?;
            }
            if self.text.len() > self.max {
                return Err(out_of_memory(self.lua));
            }
            self.escape(piece);
        }
        self.text.push(b'"');
        Ok(())
    }

    fn escape(&mut self, bytes: &[u8]) {
        let mut written = 0;
        for (at, byte) in bytes.iter().enumerate() {
            let escape = match byte {
                b'"' => b'"',
                b'\\' => b'\\',
                b'/' => b'/',
                8 => b'b',
                b'\t' => b't',
                b'\n' => b'n',
                12 => b'f',
                b'\r' => b'r',
                0..32 | 127 => b'u',
                _ => continue,
            };
            self.text.extend_from_slice(&bytes[written..at]);
            self.text.extend_from_slice(&[b'\\', escape]);
            if escape == b'u' {
                self.text.extend_from_slice(format!("{byte:04x}").as_bytes());
            }
            written = at + 1;
        }
        self.text.extend_from_slice(&bytes[written..]);
    }
}

/// The name that Lua gives a type. Integers are also called `number`.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        value => value.type_name(),
    }
}
