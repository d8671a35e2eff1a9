//! An interpreter, which runs one script after another.

use crate::api::{self, IsCommand, Permissions, Random};
use crate::fault::{Fault, SANDBOX, check_error, place, show};
pub use crate::limits::{Guard, Stop};
use crate::limits::{
    INSTRUCTIONS, MemoryMax, StackBase, check_nth, check_time, end, out_of_memory, pace, room,
    switch, watch,
};
use crate::number::shortest;
use crate::{Script, Sha, answer, bits, json, msgpack, packing, strings};
use bytes::BytesMut;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, StdLib, Table, Value, Variadic};
use slotcask_resp::{Arguments, Replies};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A longer text may take more than a few milliseconds to compile, so the time limit applies to its compilation.
pub const SHORT_TEXT_MAX: usize = 16 << 10;

/// Time limit for a compilation, unless the owner of the interpreter sets another one.
const COMPILE_TIME: Duration = Duration::from_secs(5);

/// After a command's answer of this length, the hook's interval is fitted to the script's memory at once.
const LONG_ANSWER: usize = 1 << 20;

/// Strings that Lua creates where it cannot report an error. They stay allocated, because a failed allocation there
/// would end the process. Likewise, the parser does not protect the name of a chunk from the garbage collector.
const PINNED: [&str; 3] = ["C stack overflow", "error in error handling", SCRIPT];

/// Maximum number of compiled scripts.
const COMPILED_MAX: usize = 500;

/// Garbage is collected after a script that leaves more than this number of bytes allocated.
const MEMORY_KEPT: usize = 4 << 20;

/// Name of the chunk of a script in errors.
const SCRIPT: &str = "@user_script";

/// Runs a command for a script, and returns its answer, or `None` to abort the script. The flag selects RESP3.
pub type Call<'a> = &'a mut dyn FnMut(Arguments<'_>, bool) -> Option<BytesMut>;

/// Result of a script.
#[derive(Debug)]
pub struct Outcome {
    /// The value that the script returned, or its error.
    result: Result<Value, String>,
    /// The script has chosen version 3 of the protocol for its commands.
    resp3: bool,
}

impl Outcome {
    /// Writes the answer. Returns false, leaving it incomplete, if it exceeds `max` bytes.
    ///
    /// # Errors
    /// If the script was ended before the answer was complete.
    pub fn write(&self, replies: &mut Replies, max: usize, guard: &Guard) -> Result<bool, Stop> {
        match &self.result {
            Ok(value) => answer::write(replies, value, self.resp3, max, guard)
                .map_err(|_| guard.stop().unwrap_or(Stop::Memory)),
            Err(error) => {
                replies.error(error);
                Ok(true)
            }
        }
    }
}

/// An interpreter with its environment and the scripts that it has compiled.
#[derive(Debug)]
pub struct Interpreter {
    lua: Lua,
    /// A Lua function that gives a script its keys, arguments and commands, and runs it.
    enter: Function,
    /// The `loadstring` of scripts, which checks the clock.
    load: Function,
    /// A Lua function that returns whether scripts have left the environment unchanged.
    is_clean: Function,
    /// Compiled scripts by their number in `known`. They are kept in a Lua table, because Rust can hold only a limited
    /// number of references into Lua.
    compiled: Table,
    known: HashMap<Sha, usize>,
    resp3: Arc<AtomicBool>,
    /// True if the hook that checks the clock every [`INSTRUCTIONS`] instructions is installed.
    has_hook: bool,
    /// Time limit for the compilation of a script.
    pub compile_time: Duration,
    /// Whether another script may run.
    pub is_usable: bool,
}

impl Interpreter {
    /// Creates an interpreter. `memory_max` applies to each script.
    pub(crate) fn new(memory_max: usize, is_command: IsCommand) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        lua.set_app_data(MemoryMax(memory_max));
        lua.set_app_data(is_command);
        let resp3 = Arc::<AtomicBool>::default();
        let libraries = lua.create_table()?;
        libraries.raw_set("redis", api::redis(&lua, &resp3)?)?;
        libraries.raw_set("cjson", json::library(&lua)?)?;
        libraries.raw_set("cmsgpack", msgpack::library(&lua)?)?;
        libraries.raw_set("struct", packing::library(&lua)?)?;
        libraries.raw_set("bit", bits::library(&lua)?)?;
        let outside = lua.globals();
        api::replace_random(&outside.raw_get("math")?, &lua)?;
        strings::replace_slow(&outside.raw_get("string")?, &lua)?;
        let native = lua.create_table()?;
        let show = |lua: &Lua, error: Value| show(lua, error, None);
        native.raw_set("show", lua.create_function(show)?)?;
        native.raw_set("explain", lua.create_function(explain)?)?;
        native.raw_set("check_time", lua.create_function(|lua, ()| check_time(lua))?)?;
        native.raw_set("switch", lua.create_function(|lua, ()| switch(lua))?)?;
        let check = |lua: &Lua, error: Value| check_error(lua, &error);
        native.raw_set("check_error", lua.create_function(check)?)?;
        let is_native = |_: &Lua, value: Value| {
            Ok(value.as_function().is_some_and(|function| function.info().what == "C"))
        };
        native.raw_set("is_native", lua.create_function(is_native)?)?;
        let empty = lua.create_table()?;
        let part =
            |text: &'static str| lua.load(text).set_name(SANDBOX).set_environment(empty.clone());
        part(include_str!("tables.lua")).call::<()>((&native, &outside))?;
        part(include_str!("chunks.lua")).call::<()>((&native, &outside))?;
        let load = outside.raw_get("loadstring")?;
        let (environment, enter, is_clean): (Table, Function, Function) =
            part(include_str!("sandbox.lua")).call((native, outside, libraries))?;
        lua.set_globals(environment)?;
        lua.set_named_registry_value("pinned", PINNED)?;
        let compiled = lua.create_table()?;
        let (known, has_hook, is_usable) = (HashMap::new(), false, true);
        Ok(Self {
            lua,
            enter,
            load,
            is_clean,
            compiled,
            known,
            resp3,
            has_hook,
            compile_time: COMPILE_TIME,
            is_usable,
        })
    }

    /// Maximum memory of a script.
    pub fn memory_max(&self) -> usize {
        room(&self.lua)
    }

    /// Changes the maximum memory for later scripts.
    pub fn set_memory_max(&mut self, memory_max: usize) {
        self.lua.set_app_data(MemoryMax(memory_max));
    }

    /// Sets the answers of `redis.acl_check_cmd` for later scripts. With `None`, every command is allowed.
    pub fn set_permissions(&mut self, permissions: Option<Permissions>) {
        match permissions {
            Some(permissions) => drop(self.lua.set_app_data(permissions)),
            None => drop(self.lua.remove_app_data::<Permissions>()),
        }
    }

    /// Returns whether [`Interpreter::compile`] may take long for this script.
    pub fn is_slow_to_compile(&self, script: &Script) -> bool {
        script.text.len() > SHORT_TEXT_MAX && !self.known.contains_key(&script.sha)
    }

    /// Compiles a script, unless it is already compiled.
    ///
    /// # Errors
    /// The error for the client.
    pub fn compile(&mut self, script: &Script) -> Result<(), String> {
        if self.known.contains_key(&script.sha) {
            return Ok(());
        }
        let message = |error: mlua::Error| match error {
            mlua::Error::SyntaxError { message, .. } | mlua::Error::RuntimeError(message) => {
                message
            }
            mlua::Error::MemoryError(_) => "it needs more memory than --script-memory".to_owned(),
            error => error.to_string(),
        };
        let compiled = self.parse(script).and_then(|function| {
            if self.known.len() >= COMPILED_MAX {
                self.known.clear();
                self.compiled.clear()?;
            }
            self.compiled.raw_set(self.known.len() + 1, function)
        });
        compiled.map_err(|error| {
            self.is_usable &= !matches!(error, mlua::Error::MemoryError(_));
            format!("ERR Error compiling script (new function): {}", message(error))
        })?;
        self.known.insert(script.sha, self.known.len() + 1);
        Ok(())
    }

    /// Compiles a text within the limits of a script.
    fn parse(&mut self, script: &Script) -> mlua::Result<Function> {
        if script.text.len() <= SHORT_TEXT_MAX {
            self.limit_memory()?;
            let chunk = self.lua.load(&script.text[..]).set_name(SCRIPT);
            return chunk.set_mode(ChunkMode::Text).into_function();
        }
        let guard = Guard::new(Instant::now() + self.compile_time);
        self.limit(&guard)?;
        let loaded = self
            .load
            .call::<(Option<Function>, Value)>((mlua::BString::from(&script.text[..]), SCRIPT));
        let stop = self.release(&guard);
        self.is_usable &= stop.is_none() && self.tidy();
        match stop {
            Some(Stop::Memory) => Err(mlua::Error::MemoryError(String::new())),
            Some(_) => Err(mlua::Error::runtime(format_args!(
                "it takes more than {:?} (--script-time)",
                self.compile_time
            ))),
            None => match loaded? {
                (Some(function), _) => Ok(function),
                (None, error) => {
                    let text = error.as_string().map(|text| text.to_string_lossy());
                    Err(mlua::Error::RuntimeError(text.unwrap_or_default()))
                }
            },
        }
    }

    /// Runs a script that is compiled.
    ///
    /// # Errors
    /// If the script was aborted before it had a result.
    pub fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[&[u8]],
        guard: &Arc<Guard>,
        call: Call<'_>,
    ) -> Result<Outcome, Stop> {
        let stop = RefCell::new(None);
        let ready = self.prepare(keys, arguments, guard);
        let result = ready.and_then(|words| self.enter(script, words, call, &stop));
        let resp3 = self.resp3.swap(false, Ordering::Relaxed);
        let stopped = self.release(guard);
        if let Some(stop) = stop.into_inner().or(stopped) {
            self.unhook();
            self.is_usable = !matches!(stop, Stop::Memory) && self.tidy();
            return Err(stop);
        }
        let (is_ok, value) = result.map_err(|error| {
            self.is_usable = false;
            match error {
                mlua::Error::MemoryError(_) => Stop::Memory,
                error => Stop::Failed(format!("ERR {error}")),
            }
        })?;
        self.is_usable = self.tidy();
        let result = match value {
            value if is_ok => Ok(value),
            Value::Table(error) => Err(describe(&error, script)),
            // Lua has no memory for another error.
            _ => {
                self.is_usable = false;
                return Err(Stop::Memory);
            }
        };
        Ok(Outcome { result, resp3 })
    }

    /// Sets the limits of a script, and returns its tables `KEYS` and `ARGV`.
    fn prepare(
        &mut self,
        keys: &[&[u8]],
        arguments: &[&[u8]],
        guard: &Arc<Guard>,
    ) -> mlua::Result<(Table, Table)> {
        self.limit(guard)?;
        let lua = &self.lua;
        lua.set_app_data(json::Settings::default());
        lua.set_app_data(Random::new());
        let table = |words: &[&[u8]]| {
            lua.create_sequence_from(words.iter().enumerate().map(|(at, word)| Word(at + 1, word)))
        };
        let tables = (table(keys)?, table(arguments)?);
        if lua.used_memory() > MEMORY_KEPT {
            pace(lua)?;
        }
        Ok(tables)
    }

    fn limit_memory(&self) -> mlua::Result<()> {
        self.lua.set_memory_limit(self.lua.used_memory() + room(&self.lua)).map(drop)
    }

    /// Applies the limits of a script until [`Interpreter::release`].
    fn limit(&mut self, guard: &Arc<Guard>) -> mlua::Result<()> {
        self.limit_memory()?;
        self.lua.set_app_data(Arc::clone(guard));
        self.lua.set_app_data(StackBase::here());
        if !self.has_hook {
            watch(&self.lua, INSTRUCTIONS)?;
            self.has_hook = true;
        }
        Ok(())
    }

    /// Lifts the time limit, and removes a hook that the script has changed. Returns the reason if the script was
    /// aborted.
    fn release(&mut self, guard: &Guard) -> Option<Stop> {
        self.lua.remove_app_data::<Arc<Guard>>();
        let stop = guard.stop();
        if stop.is_some() || guard.was_paced() {
            self.unhook();
        }
        stop
    }

    fn unhook(&mut self) {
        self.lua.remove_global_hook();
        self.has_hook = false;
    }

    fn enter(
        &self,
        script: &Script,
        (keys, arguments): (Table, Table),
        call: Call<'_>,
        stop: &RefCell<Option<Stop>>,
    ) -> mlua::Result<(bool, Value)> {
        let function: Function = self.compiled.raw_get(self.known.get(&script.sha).copied())?;
        let call = RefCell::new(call);
        let command = |lua: &Lua, words: &[Value]| -> mlua::Result<BytesMut> {
            if stop.borrow().is_some() {
                return Err(end(lua));
            }
            check_time(lua)?;
            let Words { bytes, places } = collect(lua, words)?;
            let resp3 = self.resp3.load(Ordering::Relaxed);
            let answer = (call.borrow_mut())(Arguments::new(&bytes, &places), resp3);
            answer.ok_or_else(|| {
                *stop.borrow_mut() = Some(Stop::Command);
                end(lua)
            })
        };
        let read = |lua: &Lua, answer: &[u8]| {
            let value = answer::read(lua, answer)?;
            if answer.len() > LONG_ANSWER {
                pace(lua)?;
            }
            Ok(value)
        };
        self.lua.scope(|scope| {
            let call = scope.create_function(|lua, words: Variadic<Value>| {
                let answer = command(lua, &words)?;
                match answer.strip_prefix(b"-") {
                    Some(error) => Err(Fault::reply(String::from_utf8_lossy(error).trim_end())),
                    None => read(lua, &answer),
                }
            })?;
            let pcall = scope.create_function(|lua, words: Variadic<Value>| {
                match command(lua, &words) {
                    Ok(answer) => read(lua, &answer),
                    Err(error) if error.downcast_ref::<Fault>().is_some() => {
                        show(lua, Value::Error(Box::new(error)), None)
                    }
                    Err(error) => Err(error),
                }
            })?;
            self.enter.call((function, keys, arguments, call, pcall))
        })
    }

    /// Collects garbage if memory use is high. Returns false if it stays high, or if the script has changed the
    /// environment.
    fn tidy(&self) -> bool {
        let is_small = || self.lua.used_memory() <= MEMORY_KEPT;
        self.is_clean.call(()).unwrap_or(false)
            && (is_small() || self.lua.gc_collect().is_ok() && is_small())
    }
}

/// A key or argument of a script, and its number. It converts to a Lua string.
struct Word<'a>(usize, &'a [u8]);

impl mlua::IntoLua for Word<'_> {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        check_nth(lua, self.0)?;
        lua.create_string(self.1).map(Value::String)
    }
}

/// The arguments of a command.
pub struct Words {
    pub bytes: Vec<u8>,
    pub places: Vec<(usize, usize)>,
}

/// Converts the arguments of a command.
pub fn collect(lua: &Lua, words: &[Value]) -> mlua::Result<Words> {
    if words.is_empty() {
        return Err(Fault::reply(
            "ERR Please specify at least one argument for this redis lib call",
        ));
    }
    let (mut bytes, mut places) = (Vec::new(), Vec::with_capacity(words.len()));
    for word in words {
        let begin = bytes.len();
        match word {
            Value::String(text) => bytes.extend_from_slice(&text.as_bytes()),
            Value::Integer(number) => bytes.extend_from_slice(shortest(*number as f64).as_bytes()),
            Value::Number(number) => bytes.extend_from_slice(shortest(*number).as_bytes()),
            _ => {
                return Err(Fault::reply(
                    "ERR Lua redis lib command arguments must be strings or integers",
                ));
            }
        }
        places.push((begin, bytes.len()));
        if bytes.len() > room(lua) {
            return Err(out_of_memory(lua));
        }
    }
    Ok(Words { bytes, places })
}

/// Error handler that adds the script's source location. Lua calls it where the error occurred.
fn explain(lua: &Lua, error: Value) -> mlua::Result<Table> {
    let function = lua.inspect_stack(1, |frame| frame.names().name.map(|name| name.into_owned()));
    let error = show(lua, error, function.flatten().as_deref())?;
    let shown = lua.create_table()?;
    let text = match &error {
        Value::Table(table) => match table.raw_get("err")? {
            Value::Nil => "ERR unknown error".to_owned(),
            text => text.to_string()?,
        },
        error => format!("ERR {}", error.to_string()?),
    };
    shown.raw_set("text", text)?;
    if let Some(place) = place(lua) {
        shown.raw_set("source", place.source)?;
        shown.raw_set("line", place.line)?;
    }
    Ok(shown)
}

/// The text of an error for the client.
fn describe(error: &Table, script: &Script) -> String {
    let text = |name: &str| error.raw_get::<Option<String>>(name).ok().flatten();
    let message = text("text").unwrap_or_default();
    match (text("source"), text("line")) {
        (Some(source), Some(line)) => {
            format!("{message} script: {}, on {source}:{line}.", script.sha)
        }
        _ => message,
    }
}
