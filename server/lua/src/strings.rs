//! The functions of `string` that search patterns or change a whole text.

use crate::fault::Fault;
use crate::limits::{check_time, end, holding, is_over, out_of_memory, pace, room};
use crate::patterns::{Capture, Matcher, Pattern, PatternError};
use mlua::{Function, Lua, LuaString, MultiValue, Table, Value};
use parking_lot::Mutex;

/// The time limit is checked before processing a text longer than this.
const LONG: usize = 10_000;

/// Bytes of an element of a Lua array.
const ELEMENT_SIZE: usize = 16;

/// Bytes with a meaning in patterns.
const SPECIAL: &[u8] = b"^$*+?.([%-";

/// Changes a whole text.
type Change = fn(&mut [u8]);

/// Replaces the functions of the library that may take long.
pub fn replace_slow(library: &Table, lua: &Lua) -> mlua::Result<()> {
    let changes: [(&str, Change); 3] = [
        ("lower", <[u8]>::make_ascii_lowercase),
        ("upper", <[u8]>::make_ascii_uppercase),
        ("reverse", <[u8]>::reverse),
    ];
    for (name, change) in changes {
        let change = move |lua: &Lua, given: Value| {
            let mut bytes = text(lua, 1, given)?.as_bytes().to_vec();
            change(&mut bytes);
            lua.create_string(bytes)
        };
        library.raw_set(name, lua.create_function(change)?)?;
    }
    library.raw_set("rep", lua.create_function(rep)?)?;
    library.raw_set("find", lua.create_function(|lua, given| search(lua, given, true))?)?;
    library.raw_set("match", lua.create_function(|lua, given| search(lua, given, false))?)?;
    library.raw_set("gmatch", lua.create_function(gmatch)?)?;
    library.raw_set("gsub", lua.create_function(gsub)?)
}

/// `string.rep(text, count)`.
fn rep(lua: &Lua, (given, count): (Value, f64)) -> mlua::Result<LuaString> {
    let (given, count) = (text(lua, 1, given)?, count as usize);
    let given = given.as_bytes();
    let len = given.len().saturating_mul(count);
    if len > room(lua) {
        return Err(out_of_memory(lua));
    }
    let repeated = lua.create_string(given.repeat(count))?;
    if len > LONG {
        pace(lua)?;
    }
    Ok(repeated)
}

/// An argument that is a string or a number.
pub fn text(lua: &Lua, number: usize, value: Value) -> mlua::Result<LuaString> {
    let kind = if value.is_nil() { "no value" } else { value.type_name() };
    let text = lua.coerce_string(value)?;
    let text =
        text.ok_or_else(|| Fault::argument(lua, number, format!("string expected, got {kind}")))?;
    if text.as_bytes().len() > LONG {
        check_time(lua)?;
    }
    Ok(text)
}

fn fail(lua: &Lua, error: PatternError) -> mlua::Error {
    match error {
        PatternError::Invalid(text) => Fault::here(lua, text),
        PatternError::Ended => end(lua),
    }
}

/// Removes the `^` at the beginning of a pattern, which binds it to the beginning of the search.
fn anchored(pattern: &[u8]) -> (&[u8], bool) {
    pattern.strip_prefix(b"^").map_or((pattern, false), |rest| (rest, true))
}

/// The captures of a match, or the whole match if the pattern has none.
fn captures(
    lua: &Lua,
    text: &[u8],
    found: &[Capture],
    whole: (usize, usize),
) -> mlua::Result<Vec<Value>> {
    let string = |begin: usize, end: usize| lua.create_string(&text[begin..end]).map(Value::String);
    if found.is_empty() {
        return Ok(vec![string(whole.0, whole.1)?]);
    }
    let value = |capture: &Capture| match capture {
        Capture::Text(begin, end) => string(*begin, *end),
        Capture::Position(at) => Ok(Value::Integer(*at as i64 + 1)),
        Capture::Open(_) => Err(Fault::here(lua, "unfinished capture")),
    };
    found.iter().map(value).collect()
}

/// `string.find(text, pattern, [from], [is plain])` and `string.match(text, pattern, [from])`.
fn search(
    lua: &Lua,
    (given, pattern, from, is_plain): (Value, Value, Option<i64>, Option<bool>),
    is_find: bool,
) -> mlua::Result<MultiValue> {
    let (given, pattern) = (text(lua, 1, given)?, text(lua, 2, pattern)?);
    let (given, pattern) = (given.as_bytes(), pattern.as_bytes());
    let from = match from.unwrap_or(1) {
        from @ ..0 => given.len().saturating_sub(from.unsigned_abs() as usize),
        from => (from as usize).saturating_sub(1).min(given.len()),
    };
    let place = |begin: usize, end: usize| {
        vec![Value::Integer(begin as i64 + 1), Value::Integer(end as i64)]
    };
    let none = || MultiValue::from_vec(vec![Value::Nil]);
    // As in Lua 5.1, special bytes after a NUL byte do not make a text a pattern.
    let mut before_nul = pattern.iter().take_while(|byte| **byte != 0);
    if is_find && (is_plain == Some(true) || !before_nul.any(|byte| SPECIAL.contains(byte))) {
        let found = memchr::memmem::find(&given[from..], &pattern).map(|at| from + at);
        let found = found.map(|at| MultiValue::from_vec(place(at, at + pattern.len())));
        return Ok(found.unwrap_or_else(none));
    }
    let (pattern, is_anchored) = anchored(&pattern);
    let pattern = Pattern::new(pattern).map_err(|error| fail(lua, error))?;
    let is_over = || is_over(lua);
    let mut matcher = Matcher::new(&pattern, &given, &is_over);
    for begin in from..=if is_anchored { from } else { given.len() } {
        if let Some(end) = matcher.match_at(begin).map_err(|error| fail(lua, error))? {
            let found = &matcher.captures;
            if !is_find {
                return captures(lua, &given, found, (begin, end)).map(MultiValue::from_vec);
            }
            let mut values = place(begin, end);
            if !found.is_empty() {
                values.extend(captures(lua, &given, found, (begin, end))?);
            }
            return Ok(MultiValue::from_vec(values));
        }
    }
    Ok(none())
}

/// `string.gmatch(text, pattern)`. The returned function gets the text at each call. The returned table is as large as
/// the parsed pattern, so that Lua counts this memory.
fn gmatch(lua: &Lua, (given, pattern): (Value, Value)) -> mlua::Result<(Function, Table)> {
    text(lua, 1, given)?;
    let pattern = text(lua, 2, pattern)?;
    let pattern = Pattern::new(&pattern.as_bytes()).map_err(|error| fail(lua, error))?;
    let weight = lua.create_table_with_capacity(pattern.size() / ELEMENT_SIZE, 0)?;
    let next = Mutex::new(0);
    let step = lua.create_function(move |lua, given: LuaString| {
        let (given, is_over) = (given.as_bytes(), || is_over(lua));
        let (mut next, mut matcher) = (next.lock(), Matcher::new(&pattern, &given, &is_over));
        for begin in *next..=given.len() {
            if let Some(end) = matcher.match_at(begin).map_err(|error| fail(lua, error))? {
                // After an empty match, continue one byte further.
                *next = end.max(begin + 1);
                let found = captures(lua, &given, &matcher.captures, (begin, end));
                return found.map(MultiValue::from_vec);
            }
        }
        *next = given.len() + 1;
        Ok(MultiValue::new())
    })?;
    Ok((step, weight))
}

/// `string.gsub(text, pattern, replacement, [maximum])`.
fn gsub(
    lua: &Lua,
    (given, pattern, replacement, max): (Value, Value, Value, Option<i64>),
) -> mlua::Result<(LuaString, usize)> {
    let (given, pattern) = (text(lua, 1, given)?, text(lua, 2, pattern)?);
    let (given, pattern) = (given.as_bytes(), pattern.as_bytes());
    let replacement = match replacement {
        Value::Integer(_) | Value::Number(_) => Value::String(text(lua, 3, replacement)?),
        Value::String(_) | Value::Function(_) | Value::Table(_) => replacement,
        _ => return Err(Fault::argument(lua, 3, "string/function/table expected")),
    };
    let (pattern, is_anchored) = anchored(&pattern);
    let pattern = Pattern::new(pattern).map_err(|error| fail(lua, error))?;
    let is_over = || is_over(lua);
    let mut matcher = Matcher::new(&pattern, &given, &is_over);
    let max = max.map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(0));
    let (mut result, mut count, mut at, room) = (Vec::new(), 0, 0, room(lua));
    while count < max {
        let end = matcher.match_at(at).map_err(|error| fail(lua, error))?;
        if let Some(end) = end {
            count += 1;
            let size = result.len() + pattern.size();
            let mut add =
                || replace(lua, &given, &matcher.captures, (at, end), &replacement, &mut result);
            if replacement.is_string() { add() } else { holding(lua, size, add) }?;
            if result.len() > room {
                return Err(out_of_memory(lua));
            }
        }
        match end {
            Some(end) if end > at => at = end,
            _ if at < given.len() => {
                result.push(given[at]);
                at += 1;
            }
            _ => break,
        }
        if is_anchored {
            break;
        }
    }
    result.extend_from_slice(&given[at..]);
    Ok((lua.create_string(result)?, count))
}

/// Adds the replacement of a match to `result`.
fn replace(
    lua: &Lua,
    given: &[u8],
    found: &[Capture],
    (begin, end): (usize, usize),
    replacement: &Value,
    result: &mut Vec<u8>,
) -> mlua::Result<()> {
    let values = || captures(lua, given, found, (begin, end));
    let value: Value = match replacement {
        Value::Function(function) => function.call(MultiValue::from_vec(values()?))?,
        Value::Table(table) => table.get(values()?.swap_remove(0))?,
        Value::String(text) => {
            let text = text.as_bytes();
            let mut bytes = text.iter();
            while let Some(byte) = bytes.next() {
                if *byte != b'%' {
                    result.push(*byte);
                    continue;
                }
                // Each `%0` may add the whole text.
                check_time(lua)?;
                if result.len() > room(lua) {
                    return Err(out_of_memory(lua));
                }
                match bytes.next() {
                    Some(b'0') => result.extend_from_slice(&given[begin..end]),
                    Some(digit @ b'1'..=b'9') => {
                        let mut values = values()?;
                        let number = (digit - b'1') as usize;
                        if number >= values.len() {
                            return Err(Fault::here(lua, "invalid capture index"));
                        }
                        if let Some(value) = lua.coerce_string(values.swap_remove(number))? {
                            result.extend_from_slice(&value.as_bytes());
                        }
                    }
                    other => result.extend(other),
                }
            }
            return Ok(());
        }
        _ => Value::Nil,
    };
    match value {
        Value::Nil | Value::Boolean(false) => result.extend_from_slice(&given[begin..end]),
        value => {
            let kind = value.type_name();
            let wrong = || Fault::here(lua, format!("invalid replacement value (a {kind})"));
            result.extend_from_slice(&lua.coerce_string(value)?.ok_or_else(wrong)?.as_bytes());
        }
    }
    Ok(())
}
