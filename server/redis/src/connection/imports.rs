//! Remembers that an import has ended unfinished, because keys may then be missing, or may not expire.
//!
//! An import tells of itself by the name of its connection. An empty file exists from its start to its end, so that the
//! server's own crash counts too.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The start of an import's name, and its name once it has replaced all keys. Any other name only ends it.
const RUNNING: &str = "slotcask-import:";
const FINISHED: &str = "slotcask-imported";

/// The name sorts after `history`, so that all releases still recognize a store that has lost its superblock.
const FILE: &str = "was-imported-in-part";

/// The imports through this server.
#[derive(Debug, Default)]
pub struct Imports(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    file: Option<PathBuf>,
    has_file: bool,
    is_unfinished: bool,
    /// The connections of imports, and whether each has begun after the last unfinished one.
    running: BTreeMap<u64, bool>,
}

impl State {
    /// If the disk refuses the file, only this process knows.
    fn save(&mut self) {
        let is_needed = self.is_unfinished || !self.running.is_empty();
        if let Some(file) = self.file.as_ref().filter(|_| is_needed != self.has_file) {
            self.has_file = match is_needed {
                true => std::fs::File::create(file).is_ok(),
                false => std::fs::remove_file(file).is_err() && file.exists(),
            };
        }
    }
}

impl Imports {
    /// Keeps the file in the server's directory.
    pub fn keep_in(&self, dir: &Path) {
        let (file, state) = (dir.join(FILE), &mut *self.0.lock());
        state.has_file = file.exists();
        (state.is_unfinished, state.file) = (state.has_file, Some(file));
    }

    /// Notes that a connection changes its name.
    pub(crate) fn rename(&self, id: u64, name: &str) {
        let state = &mut *self.0.lock();
        state.is_unfinished &= !(state.running.remove(&id) == Some(true) && name == FINISHED);
        state.running.extend(name.starts_with(RUNNING).then_some((id, true)));
        state.save();
    }

    /// Notes that a connection has ended.
    pub(crate) fn end(&self, id: u64) {
        let state = &mut *self.0.lock();
        if state.running.remove(&id).is_some() {
            state.is_unfinished = true;
            state.running.values_mut().for_each(|is_later| *is_later = false);
            tracing::warn!(
                "an import has ended unfinished, so keys may be missing or may not expire: repeat it before clients use this server; `slotcask health` has the steps"
            );
        }
    }

    /// Returns whether an import has ended unfinished. That is over once a later one has replaced all keys, the server `is_empty`, or
    /// the operator has removed the file.
    pub fn is_unfinished(&self, is_empty: bool) -> bool {
        let state = &mut *self.0.lock();
        if state.is_unfinished {
            let is_removed = state.has_file && state.file.as_ref().is_some_and(|it| !it.exists());
            state.has_file &= !is_removed;
            state.is_unfinished = !is_empty && !is_removed;
            state.save();
        }
        state.is_unfinished
    }
}
