//! The scripts that clients have sent, and idle interpreters.

use crate::api::IsCommand;
use crate::interpreter::{Guard, Interpreter, SHORT_TEXT_MAX};
use crate::{Script, Sha};
use parking_lot::Mutex;
use slotcask_io::FreeMemory;
use std::collections::{HashMap, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of scripts cached by `EVAL`, as opposed to `SCRIPT LOAD`. Redis 7.4 has the same limit.
const EVALUATED_MAX: usize = 500;

/// Maximum number of idle interpreters. Each takes about 100 KiB plus its compiled scripts.
const IDLE_MAX: usize = 16;

/// Under a limit on the process's memory, a script gets the free memory divided by this number. The rest is for the
/// buffers of its functions and commands, and for other scripts.
const FREE_SHARE: u64 = 8;

/// Scripts and interpreters of a server.
#[derive(Debug)]
pub struct Library {
    texts: Mutex<Texts>,
    idle: Mutex<Vec<Interpreter>>,
    /// Guards of the scripts that run on blocking threads, for `SCRIPT KILL`.
    running: Mutex<Vec<Arc<Guard>>>,
    /// Maximum time of a script.
    pub time_max: Duration,
    /// Maximum memory of a script.
    pub memory_max: usize,
    /// True if the process has a limit on its memory.
    is_limited: bool,
    is_command: IsCommand,
}

#[derive(Debug, Default)]
struct Texts {
    scripts: HashMap<Sha, Arc<Script>>,
    /// Scripts that were sent only by `EVAL`, oldest first.
    evaluated: VecDeque<Sha>,
}

impl Library {
    /// Creates an empty library. `is_command` returns whether the server has a command of some name.
    pub fn new(time_max: Duration, memory_max: usize, is_command: IsCommand) -> Self {
        Self {
            texts: Mutex::default(),
            idle: Mutex::default(),
            running: Mutex::default(),
            time_max,
            memory_max,
            is_limited: FreeMemory::now().is_some(),
            is_command,
        }
    }

    /// Returns a script by its checksum.
    pub fn find(&self, sha: Sha) -> Option<Arc<Script>> {
        self.texts.lock().scripts.get(&sha).cloned()
    }

    /// Number of scripts.
    pub fn count(&self) -> usize {
        self.texts.lock().scripts.len()
    }

    /// Returns whether [`Library::add`] may take long for this text.
    pub fn is_slow_to_add(&self, text: &[u8]) -> bool {
        text.len() > SHORT_TEXT_MAX && self.find(Sha::of(text)).is_none()
    }

    /// Checks a script and caches it until `SCRIPT FLUSH`. If `is_evaluated` is set, the script is also evicted once
    /// many newer ones have been evaluated.
    ///
    /// # Errors
    /// The error for the client, if the script cannot be compiled.
    pub fn add(&self, text: &[u8], is_evaluated: bool) -> Result<Arc<Script>, String> {
        let sha = Sha::of(text);
        let script = match self.find(sha) {
            Some(known) if is_evaluated => return Ok(known),
            Some(known) => known,
            None => {
                let script = Script::new(text).map_err(|error| format!("ERR {error}"))?;
                self.lend()?.compile(&script)?;
                Arc::new(script)
            }
        };
        let mut texts = self.texts.lock();
        // Another client may have added it in the meantime.
        let is_new = texts.scripts.insert(sha, Arc::clone(&script)).is_none();
        if !is_evaluated {
            texts.evaluated.retain(|evaluated| *evaluated != sha);
        } else if is_new {
            texts.evaluated.push_back(sha);
            if texts.evaluated.len() > EVALUATED_MAX
                && let Some(oldest) = texts.evaluated.pop_front()
            {
                texts.scripts.remove(&oldest);
            }
        }
        Ok(script)
    }

    /// Forgets all scripts.
    pub fn flush(&self) {
        *self.texts.lock() = Texts::default();
        self.idle.lock().clear();
    }

    /// Lends an interpreter.
    ///
    /// # Errors
    /// The error for the client, if there is no memory for a new one.
    pub fn lend(&self) -> Result<Lent<'_>, String> {
        let idle = self.idle.lock().pop();
        let mut interpreter = match idle {
            Some(interpreter) => interpreter,
            None => Interpreter::new(self.memory_max, self.is_command)
                .map_err(|error| format!("ERR {error}"))?,
        };
        interpreter.compile_time = self.time_max;
        // A failed allocation would end the process.
        if let Some(free) = self.is_limited.then(FreeMemory::now).flatten() {
            interpreter.set_memory_max(self.memory_max.min((free.bytes / FREE_SHARE) as usize));
        }
        Ok(Lent { library: self, interpreter: Some(interpreter) })
    }

    /// Registers a running script for [`Library::kill`], until the result is dropped.
    pub fn show(&self, guard: &Arc<Guard>) -> Shown<'_> {
        self.running.lock().push(Arc::clone(guard));
        Shown { library: self, guard: Arc::clone(guard) }
    }

    /// Kills all registered running scripts. Returns false if there are none.
    pub fn kill(&self) -> bool {
        let running = self.running.lock();
        running.iter().for_each(|guard| guard.kill());
        !running.is_empty()
    }
}

/// An interpreter that returns to its library when this is dropped.
pub struct Lent<'a> {
    library: &'a Library,
    /// `None` only while it is dropped.
    interpreter: Option<Interpreter>,
}

impl Deref for Lent<'_> {
    type Target = Interpreter;

    fn deref(&self) -> &Interpreter {
        self.interpreter.as_ref().expect("it is there until the drop")
    }
}

impl DerefMut for Lent<'_> {
    fn deref_mut(&mut self) -> &mut Interpreter {
        self.interpreter.as_mut().expect("it is there until the drop")
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        let interpreter = self.interpreter.take().filter(|interpreter| interpreter.is_usable);
        let mut idle = self.library.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.extend(interpreter);
        }
    }
}

/// Keeps a running script registered for `SCRIPT KILL`.
pub struct Shown<'a> {
    library: &'a Library,
    guard: Arc<Guard>,
}

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        self.library.running.lock().retain(|guard| !Arc::ptr_eq(guard, &self.guard));
    }
}
