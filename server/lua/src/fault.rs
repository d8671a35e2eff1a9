//! Errors that a script can catch.

use crate::limits::{count_error, out_of_memory};
use mlua::{Lua, Value};
use std::fmt::Display;
use thiserror::Error;

/// Name of the chunk that prepares the environment. Scripts do not see its lines in errors.
pub const SANDBOX: &str = "=sandbox";

/// Lua's error for a failed allocation.
const NO_MEMORY: &[u8] = b"not enough memory";

/// Number of stack levels that are searched for a line of the script. Each tail call counts as a level, so there may be
/// billions.
const LEVELS_MAX: usize = 256;

/// An error of a library function or a command.
#[derive(Debug, Clone, Error)]
#[error("{text}")]
pub struct Fault {
    pub text: String,
    /// True if scripts see the error as a table with the field `err`, as `redis.pcall` returns it. Otherwise they see a
    /// string.
    pub is_reply: bool,
}

impl Fault {
    /// The error answer of a command.
    pub fn reply(text: impl Into<String>) -> mlua::Error {
        mlua::Error::external(Self { text: text.into(), is_reply: true })
    }

    /// Creates an error of the running library function. Like Lua's own errors, it begins with the caller's source
    /// location.
    pub fn here(lua: &Lua, text: impl Display) -> mlua::Error {
        let by_sandbox =
            lua.inspect_stack(1, |frame| frame.source().source.as_deref() == Some(SANDBOX));
        let level = if by_sandbox == Some(true) { 2 } else { 1 };
        let place = lua.inspect_stack(level, |frame| {
            let line = frame.current_line()?;
            Some(format!("{}:{line}: ", frame.source().short_src?))
        });
        let text = format!("{}{text}", place.flatten().unwrap_or_default());
        mlua::Error::external(Self { text, is_reply: false })
    }

    /// An error of an argument of the running library function.
    pub fn argument(lua: &Lua, number: usize, text: impl Display) -> mlua::Error {
        let name = lua.inspect_stack(0, |frame| frame.names().name.map(|name| name.into_owned()));
        let name = name.flatten().unwrap_or_else(|| "?".to_owned());
        Self::here(lua, format_args!("bad argument #{number} to '{name}' ({text})"))
    }
}

/// Aborts the script if an error that it has caught reports a lack of memory. For Lua, that is an ordinary error.
pub fn check_error(lua: &Lua, error: &Value) -> mlua::Result<()> {
    let mut error = match error {
        Value::String(text) if text.as_bytes() == NO_MEMORY => return Err(out_of_memory(lua)),
        Value::Error(error) => &**error,
        _ => return Ok(()),
    };
    let mut size = 0;
    while let mlua::Error::CallbackError { cause, traceback } = error {
        (error, size) = (cause, size + traceback.len());
    }
    size += match error {
        mlua::Error::MemoryError(_) => return Err(out_of_memory(lua)),
        mlua::Error::BadArgument { cause, .. }
            if matches!(**cause, mlua::Error::MemoryError(_)) =>
        {
            return Err(out_of_memory(lua));
        }
        mlua::Error::RuntimeError(text) => text.len(),
        error => error.downcast_ref::<Fault>().map_or(0, |fault| fault.text.len()),
    };
    count_error(lua, size)
}

/// Converts an error to the value that a script sees. Rust errors become strings or tables. Errors that the sandbox
/// raised for a script get the script's source location. `function` names the function that raised the error, if known.
pub fn show(lua: &Lua, error: Value, function: Option<&str>) -> mlua::Result<Value> {
    check_error(lua, &error)?;
    let text = match &error {
        Value::Error(error) => match error.downcast_ref::<Fault>() {
            Some(Fault { text, is_reply: true }) => {
                let table = lua.create_table()?;
                table.raw_set("err", text.as_str())?;
                return Ok(Value::Table(table));
            }
            Some(fault) => return lua.create_string(&fault.text).map(Value::String),
            None => message(error, function.unwrap_or("?")),
        },
        Value::String(text) if text.as_bytes().starts_with(b"sandbox:") => {
            let text = text.to_string_lossy();
            text.split_once(": ").map(|(_, text)| text.to_owned()).unwrap_or_default()
        }
        _ => return Ok(error),
    };
    // In the sandbox, only `table.sort` compares values, and Lua's own library gives no location for this error.
    let place = if text.starts_with("attempt to compare") { None } else { place(lua) };
    let place = place.map(|place| format!("{}:{}: ", place.name, place.line));
    lua.create_string(place.unwrap_or_default() + &text).map(Value::String)
}

/// The text of an error, without its stack traceback.
fn message(error: &mlua::Error, function: &str) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } | mlua::Error::WithContext { cause, .. } => {
            message(cause, function)
        }
        mlua::Error::BadArgument { pos, cause, .. } => match &**cause {
            mlua::Error::FromLuaConversionError { from, to, .. } => {
                let expected = if to.contains("tring") { "string" } else { "number" };
                let given = if *from == "nil" { "no value" } else { from };
                format!("bad argument #{pos} to '{function}' ({expected} expected, got {given})")
            }
            cause => message(cause, function),
        },
        mlua::Error::RuntimeError(text) => {
            text.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        error => error.to_string().lines().next().unwrap_or_default().to_owned(),
    }
}

/// A line of a script.
#[derive(Debug)]
pub struct Place {
    /// Name of the chunk, such as `@user_script`.
    pub source: String,
    /// Name of the chunk as it appears in messages, such as `user_script`.
    pub name: String,
    pub line: usize,
}

/// Location in the script where an error occurred: the innermost line that is not in the sandbox or in a library.
pub fn place(lua: &Lua) -> Option<Place> {
    (1..LEVELS_MAX).find_map(|level| {
        let frame = lua.inspect_stack(level, |frame| {
            let line = frame.current_line().filter(|line| *line > 0)?;
            let source = frame.source();
            let (source, name) = (source.source?.into_owned(), source.short_src?.into_owned());
            (source != SANDBOX).then_some(Place { source, name, line })
        });
        // `None` from here ends the search: there are no more frames.
        match frame {
            None => Some(None),
            Some(found) => found.map(Some),
        }
    })?
}
