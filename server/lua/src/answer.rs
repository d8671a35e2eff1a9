//! Converts the answers of commands to Lua values, and the results of scripts to answers.

use crate::Guard;
use crate::limits::{StackBase, check_nth};
use crate::number::{number, shortest};
use mlua::{Lua, LuaString, Table, Value};
use slotcask_resp::Replies;

/// Maximum nesting depth of a result. Each level uses stack space.
const DEPTH_MAX: usize = 500;

/// Converts an answer other than an error to a Lua value.
pub fn read(lua: &Lua, answer: &[u8]) -> mlua::Result<Value> {
    Reader { lua, rest: answer, count: 0 }.value()
}

struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    /// Number of values read so far, at all depths.
    count: usize,
}

impl<'a> Reader<'a> {
    /// Takes `len` bytes, and the end of the line after them.
    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len.min(self.rest.len()));
        self.rest = rest.strip_prefix(b"\r\n").unwrap_or(rest);
        taken
    }

    fn line(&mut self) -> &'a [u8] {
        let end = memchr::memchr(b'\r', self.rest).unwrap_or(self.rest.len());
        self.take(end)
    }

    fn table(&self, name: &str, value: Value) -> mlua::Result<Value> {
        let table = self.lua.create_table()?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    }

    fn string(&self, bytes: &[u8]) -> mlua::Result<Value> {
        Ok(Value::String(self.lua.create_string(bytes)?))
    }

    fn value(&mut self) -> mlua::Result<Value> {
        self.count += 1;
        check_nth(self.lua, self.count)?;
        let line = self.line();
        let (kind, text) = line.split_first().unwrap_or((&b'_', &[]));
        let number = || std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
        let len = || number().unwrap_or(0.0) as usize;
        match kind {
            b'$' | b'*' if text == b"-1" => Ok(Value::Boolean(false)),
            b'$' => {
                let bytes = self.take(len());
                self.string(bytes)
            }
            b':' => Ok(Value::Number(number().unwrap_or(0.0))),
            b'+' => self.table("ok", self.string(text)?),
            b'-' => self.table("err", self.string(text)?),
            b'#' => Ok(Value::Boolean(text == b"t")),
            b',' => self.table("double", Value::Number(number().unwrap_or(0.0))),
            b'(' => self.table("big_number", self.string(text)?),
            b'=' => {
                let bytes = self.take(len());
                let (format, text) = bytes.split_at(bytes.len().min(4));
                let table = self.lua.create_table()?;
                table.raw_set("format", self.string(format.get(..3).unwrap_or_default())?)?;
                table.raw_set("string", self.string(text)?)?;
                self.table("verbatim_string", Value::Table(table))
            }
            b'*' | b'>' => {
                let table = self.lua.create_table()?;
                for at in 1..=len() {
                    table.raw_set(at, self.value()?)?;
                }
                Ok(Value::Table(table))
            }
            b'~' => {
                let table = self.lua.create_table()?;
                for _ in 0..len() {
                    table.raw_set(self.value()?, true)?;
                }
                self.table("set", Value::Table(table))
            }
            b'%' => {
                let table = self.lua.create_table()?;
                for _ in 0..len() {
                    let key = self.value()?;
                    table.raw_set(key, self.value()?)?;
                }
                self.table("map", Value::Table(table))
            }
            _ => Ok(Value::Nil),
        }
    }
}

/// Writes the result of a script. `resp3` is true if the script has selected RESP3. Stops after about `max` bytes, and
/// then returns false.
pub fn write(
    replies: &mut Replies,
    result: &Value,
    resp3: bool,
    max: usize,
    guard: &Guard,
) -> mlua::Result<bool> {
    let end_max = replies.len() + max;
    let mut writer = Writer { replies, resp3, end_max, guard, stack: StackBase::here() };
    writer.value(result, 0)?;
    Ok(!writer.is_full())
}

struct Writer<'a> {
    replies: &'a mut Replies,
    resp3: bool,
    /// Maximum size of `replies`.
    end_max: usize,
    guard: &'a Guard,
    stack: StackBase,
}

impl Writer<'_> {
    fn is_full(&self) -> bool {
        self.replies.is_too_long() || self.replies.len() > self.end_max
    }

    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        // Small tables that reference each other many times can expand to a very long answer.
        if self.is_full() {
            return Ok(());
        }
        match value {
            Value::String(text) => self.replies.bulk(&text.as_bytes()),
            Value::Integer(number) => self.replies.integer(*number),
            Value::Number(number) => self.replies.integer(whole(*number)),
            Value::Boolean(value) if self.resp3 => match self.replies.resp3 {
                true => self.raw(if *value { b"#t\r\n" } else { b"#f\r\n" }),
                false => self.replies.integer((*value).into()),
            },
            Value::Boolean(true) => self.replies.integer(1),
            Value::Table(_) if depth >= DEPTH_MAX || self.stack.is_used_up() => {
                self.replies.error("ERR reached lua stack limit")
            }
            Value::Table(table) => return self.table(table, depth + 1),
            _ => self.replies.null(),
        }
        Ok(())
    }

    fn raw(&mut self, bytes: &[u8]) {
        self.replies.buffer().extend_from_slice(bytes);
    }

    /// Writes a line of version 3, or a bulk string in version 2.
    fn line(&mut self, kind: u8, text: &str) {
        if self.replies.resp3 {
            self.raw(&[&[kind], text.as_bytes(), b"\r\n"].concat());
        } else {
            self.replies.bulk(text.as_bytes());
        }
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        if self.guard.is_over() {
            return Err(mlua::Error::runtime("the script was ended"));
        }
        let text = |name: &str| -> mlua::Result<Option<String>> {
            let value: Value = table.raw_get(name)?;
            let text = value.as_string().map(LuaString::to_string_lossy);
            Ok(text.map(|text| text.replace(['\r', '\n'], " ")))
        };
        if let Some(error) = text("err")? {
            self.replies.error(&error);
            return Ok(());
        }
        if let Some(status) = text("ok")? {
            self.replies.simple(&status);
            return Ok(());
        }
        if let Some(double) = number(&table.raw_get("double")?) {
            self.line(b',', &shortest(double));
            return Ok(());
        }
        if let Some(number) = text("big_number")? {
            self.line(b'(', &number);
            return Ok(());
        }
        if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let (Value::String(format), Value::String(text)) =
                (verbatim.raw_get("format")?, verbatim.raw_get("string")?)
        {
            self.verbatim(&format.as_bytes(), &text.as_bytes());
            return Ok(());
        }
        if let Value::Table(map) = table.raw_get("map")? {
            self.replies.map(map.pairs::<Value, Value>().count());
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.value(&key, depth)?;
                self.value(&value, depth)?;
            }
            return Ok(());
        }
        if let Value::Table(set) = table.raw_get("set")? {
            self.replies.set(set.pairs::<Value, Value>().count());
            for pair in set.pairs::<Value, Value>() {
                self.value(&pair?.0, depth)?;
            }
            return Ok(());
        }
        let mut len = 0;
        while !table.raw_get::<Value>(len + 1)?.is_nil() {
            len += 1;
        }
        self.replies.array(len);
        (1..=len).try_for_each(|at| self.value(&table.raw_get(at)?, depth))
    }

    fn verbatim(&mut self, format: &[u8], text: &[u8]) {
        if !self.replies.resp3 {
            return self.replies.bulk(text);
        }
        let mut format = [format, b"   "].concat();
        format.truncate(3);
        self.raw(format!("={}\r\n", text.len() + 4).as_bytes());
        self.raw(&[&format, &b":"[..], text, b"\r\n"].concat());
    }
}

/// Truncates a number to an integer. Out-of-range numbers give the lowest integer, as a C cast does on common
/// processors.
fn whole(number: f64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-LIMIT..LIMIT).contains(&number) { number as i64 } else { i64::MIN }
}
