//! The table `redis`, and the functions of `math` that Redis replaces. `redis.call` and `redis.pcall` are added for each
//! script.

use crate::fault::Fault;
use crate::limits::check_time;
use crate::number::number;
use crate::script::Sha;
use mlua::{Lua, LuaString, MultiValue, Table, Value, Variadic};
use slotcask_resp::Arguments;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Version of Redis as a number: 7.4.6.
const VERSION_NUMBER: u32 = 0x0007_0406;

/// Maximum bytes of a line of `redis.log`. The rest is cut off.
const LOG_LINE_MAX: usize = 16 << 10;

/// Creates the table `redis`. `resp3` becomes true while a script wants answers in version 3 of the protocol.
pub fn redis(lua: &Lua, resp3: &Arc<AtomicBool>) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    let numbers = [
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
        ("REDIS_VERSION_NUM", VERSION_NUMBER),
    ];
    numbers.iter().try_for_each(|(name, number)| redis.raw_set(*name, *number))?;
    redis.raw_set("REDIS_VERSION", slotcask_resp::REDIS_VERSION)?;
    redis.raw_set("log", lua.create_function(log)?)?;
    redis.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
    redis.raw_set("error_reply", lua.create_function(error_reply)?)?;
    redis.raw_set("status_reply", lua.create_function(status_reply)?)?;
    redis.raw_set("set_repl", lua.create_function(set_repl)?)?;
    redis.raw_set("acl_check_cmd", lua.create_function(acl_check_cmd)?)?;
    // Scripts are always replicated by their writes.
    redis.raw_set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    // There is no debugger.
    redis.raw_set("breakpoint", lua.create_function(|_, ()| Ok(false))?)?;
    redis.raw_set("debug", lua.create_function(|_, _: MultiValue| Ok(()))?)?;
    let resp3 = Arc::clone(resp3);
    let setresp = move |lua: &Lua, versions: Variadic<Value>| {
        let [version] = &versions[..] else {
            return Err(Fault::reply("ERR redis.setresp() requires one argument."));
        };
        match lua.coerce_number(version.clone())? {
            Some(version @ (2.0 | 3.0)) => resp3.store(version == 3.0, Ordering::Relaxed),
            _ => return Err(Fault::reply("ERR RESP version must be 2 or 3.")),
        }
        Ok(())
    };
    redis.raw_set("setresp", lua.create_function(setresp)?)?;
    Ok(redis)
}

/// `redis.log(level, text, ..)`.
fn log(lua: &Lua, words: Variadic<Value>) -> mlua::Result<()> {
    let Some((level, words @ [_, ..])) = words.split_first() else {
        return Err(Fault::reply("ERR redis.log() requires two arguments or more."));
    };
    let Some(level) = lua.coerce_number(level.clone())? else {
        return Err(Fault::reply("ERR First argument must be a number (log level)."));
    };
    check_time(lua)?;
    let mut line = Vec::new();
    for word in words {
        let Some(text) = lua.coerce_string(word.clone())? else { continue };
        if line.len() >= LOG_LINE_MAX {
            break;
        }
        line.extend((!line.is_empty()).then_some(b' '));
        line.extend(text.as_bytes().iter().take(LOG_LINE_MAX - line.len()));
    }
    let texts = &*String::from_utf8_lossy(&line);
    match level as i64 {
        0 => tracing::debug!(script = texts),
        1 | 2 => tracing::info!(script = texts),
        3 => tracing::warn!(script = texts),
        _ => return Err(Fault::reply("ERR Invalid debug level.")),
    }
    Ok(())
}

/// `redis.sha1hex(text)`.
fn sha1hex(lua: &Lua, texts: Variadic<Value>) -> mlua::Result<String> {
    let [text] = &texts[..] else {
        return Err(Fault::reply("ERR wrong number of arguments"));
    };
    check_time(lua)?;
    let text = lua.coerce_string(text.clone())?;
    Ok(Sha::of(&text.map(|text| text.as_bytes().to_vec()).unwrap_or_default()).to_string())
}

/// Returns the only argument if it is a string. Otherwise returns the error table for the script.
fn only_string(lua: &Lua, values: &[Value]) -> mlua::Result<Result<LuaString, Table>> {
    match values {
        [Value::String(text)] => Ok(Ok(text.clone())),
        _ => {
            let text = "ERR wrong number or type of arguments";
            Ok(Err(lua.create_table_from([("err", text)])?))
        }
    }
}

/// `redis.error_reply(text)`. A text of one word gets the code `ERR`.
fn error_reply(lua: &Lua, values: Variadic<Value>) -> mlua::Result<Table> {
    let text = match only_string(lua, &values)? {
        Ok(text) => text.to_string_lossy(),
        Err(table) => return Ok(table),
    };
    let text = text.strip_prefix('-').unwrap_or(&text);
    let (code, message) = text.split_once(' ').unwrap_or(("ERR", text));
    let message = message.trim_matches(['\r', '\n']);
    lua.create_table_from([("err", format!("{code} {message}"))])
}

/// `redis.status_reply(text)`.
fn status_reply(lua: &Lua, values: Variadic<Value>) -> mlua::Result<Table> {
    match only_string(lua, &values)? {
        Ok(text) => lua.create_table_from([("ok", text)]),
        Err(table) => Ok(table),
    }
}

/// `redis.set_repl(flags)`. Followers get all writes, so valid flags have no effect.
fn set_repl(_: &Lua, values: Variadic<Value>) -> mlua::Result<()> {
    let [flags] = &values[..] else {
        return Err(Fault::reply("ERR redis.set_repl() requires two arguments."));
    };
    if !matches!(number(flags).unwrap_or(0.0) as i64, 0..=3) {
        return Err(Fault::reply(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ));
    }
    Ok(())
}

/// Returns whether the server has a command of this name.
pub type IsCommand = fn(&[u8]) -> bool;

/// Returns whether the user of a script may make a call.
pub type Permissions = Box<dyn Fn(Arguments<'_>) -> bool + Send + Sync>;

/// `redis.acl_check_cmd(command, argument, ..)`.
fn acl_check_cmd(lua: &Lua, words: Variadic<Value>) -> mlua::Result<bool> {
    let name = words.first().cloned().unwrap_or(Value::Nil);
    let name = lua.coerce_string(name)?;
    let is_command = lua.app_data_ref::<IsCommand>();
    if !name.zip(is_command).is_some_and(|(name, is_command)| is_command(&name.as_bytes())) {
        return Err(Fault::reply("ERR Invalid command passed to redis.acl_check_cmd()"));
    }
    let crate::interpreter::Words { bytes, places } = crate::interpreter::collect(lua, &words)?;
    let permissions = lua.app_data_ref::<Permissions>();
    Ok(permissions.is_none_or(|allow| allow(Arguments::new(&bytes, &places))))
}

/// The generator behind `math.random`. The same seed gives the same numbers as in Redis.
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator with an unpredictable seed.
    pub fn new() -> Self {
        Self(RandomState::new().hash_one(0) & ((1 << 48) - 1))
    }

    fn seed(&mut self, seed: i32) {
        self.0 = u64::from(seed.cast_unsigned()) << 16 | 0x330e;
    }

    /// A number from 0 to below 1.
    fn next(&mut self) -> f64 {
        self.0 = (self.0.wrapping_mul(0x5_deec_e66d) + 0xb) & ((1 << 48) - 1);
        let max = f64::from(i32::MAX);
        ((self.0 >> 17) as f64 % max) / max
    }
}

/// Replaces `math.random` and `math.randomseed`.
pub fn replace_random(math: &Table, lua: &Lua) -> mlua::Result<()> {
    let random = |lua: &Lua, bounds: Variadic<f64>| {
        let next = lua.app_data_mut::<Random>().map_or(0.0, |mut random| random.next());
        let (low, high, last) = match bounds[..] {
            [] => return Ok(next),
            [high] => (1.0, high.trunc(), 1),
            [low, high] => (low.trunc(), high.trunc(), 2),
            _ => return Err(Fault::here(lua, "wrong number of arguments")),
        };
        if low > high {
            return Err(Fault::argument(lua, last, "interval is empty"));
        }
        Ok((next * (high - low + 1.0)).floor() + low)
    };
    math.raw_set("random", lua.create_function(random)?)?;
    let seed = |lua: &Lua, seed: f64| {
        if let Some(mut random) = lua.app_data_mut::<Random>() {
            random.seed(seed as i64 as i32);
        }
        Ok(())
    };
    math.raw_set("randomseed", lua.create_function(seed)?)
}
