//! An object store in memory, whose requests are lost, delayed, repeated, denied and cut.

use crate::random::Random;
use slotcask::archive::parts::backend::{Backend, Entry};
use slotcask::archive::{Error, Result};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A function that runs before the put of an object with this name.
type Hook = Box<dyn FnMut(&str) + Send>;

/// The kinds of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Stores an object.
    Put,
    /// Reads an object.
    Get,
    /// Lists a directory.
    List,
    /// Removes an object.
    Delete,
}

/// A simulated object store.
#[derive(Default)]
pub struct Memory {
    state: Mutex<State>,
    hook: Mutex<Option<Hook>>,
}

/// The content and the faults of a [`Memory`].
pub struct State {
    /// The objects by name.
    pub objects: BTreeMap<String, Vec<u8>>,
    /// Requests in a hundred that have a fault.
    pub faults: u64,
    /// All requests fail without an effect.
    pub is_down: bool,
    /// Puts of names that begin with this text take effect, but their answers are lost.
    pub loses_answers: Option<&'static str>,
    /// Puts and deletes of the names that match fail without an effect.
    pub refuses: fn(&str) -> bool,
    /// All requests of this kind fail without an effect.
    pub denies: Option<Operation>,
    /// Gets of these objects fail. If there are any, gets of missing objects fail too.
    pub unreadable: Vec<String>,
    /// Puts fail if the objects would then have more bytes.
    pub capacity: Option<usize>,
    /// The listing with this number lacks its last entries.
    pub cut_listing: u64,
    /// The next request of this kind gets no answer, and fails when the function returns.
    pub silence: Option<(Operation, Box<dyn FnOnce() + Send>)>,
    /// The next request gets its answer when the function returns.
    pub delay: Option<Box<dyn FnOnce() + Send>>,
    /// Number of listings so far.
    pub listings: u64,
    /// The source of faults.
    pub random: Random,
    /// Number of requests so far.
    pub requests: u64,
    /// Number of requests that had a fault.
    pub faulty: u64,
    /// Number of objects that were deleted.
    pub deleted: u64,
    /// A name that has got two contents.
    pub rewritten: Option<String>,
    /// The content of each name that was ever put.
    ever: BTreeMap<String, Vec<u8>>,
    /// Puts and deletes that take effect at a later request.
    delayed: Vec<(u64, String, Option<Vec<u8>>)>,
}

impl Default for State {
    fn default() -> Self {
        let (objects, ever, delayed) = Default::default();
        let (faults, requests, faulty, deleted) = Default::default();
        let (is_down, loses_answers, rewritten) = Default::default();
        Self {
            objects,
            faults,
            is_down,
            loses_answers,
            refuses: |_| false,
            denies: None,
            unreadable: Vec::new(),
            capacity: None,
            cut_listing: 0,
            silence: None,
            delay: None,
            listings: 0,
            random: Random(1),
            requests,
            faulty,
            deleted,
            rewritten,
            ever,
            delayed,
        }
    }
}

fn failure() -> Error {
    let (url, reason) = ("memory".to_owned(), "a simulated fault".to_owned());
    Error::Unavailable { action: "reach", url, reason, advice: "wait" }
}

impl State {
    /// The bytes of all objects.
    pub fn size(&self) -> usize {
        self.objects.values().map(Vec::len).sum()
    }

    fn apply(&mut self, name: String, content: Option<Vec<u8>>) {
        match content {
            Some(content) => drop(self.objects.insert(name, content)),
            None => self.deleted += u64::from(self.objects.remove(&name).is_some()),
        }
    }

    /// Begins a request. Returns whether it has a fault.
    fn begin(&mut self, operation: Operation) -> Result<bool> {
        self.requests += 1;
        self.delay.take().into_iter().for_each(|wait| wait());
        if let Some((_, wait)) = self.silence.take_if(|(silent, _)| *silent == operation) {
            wait();
            return Err(failure());
        }
        if self.is_down || self.denies == Some(operation) {
            return Err(failure());
        }
        while let Some(at) = self.delayed.iter().position(|(due, ..)| *due <= self.requests) {
            let (_, name, content) = self.delayed.remove(at);
            self.apply(name, content);
        }
        let is_faulty = self.random.below(100) < self.faults;
        self.faulty += u64::from(is_faulty);
        Ok(is_faulty)
    }

    fn change(&mut self, name: &str, content: Option<&[u8]>) -> Result<()> {
        if content.is_some_and(|new| {
            self.ever.entry(name.to_owned()).or_insert_with(|| new.to_vec()) != new
        }) {
            self.rewritten = Some(name.to_owned());
        }
        let is_full =
            content.zip(self.capacity).is_some_and(|(new, max)| self.size() + new.len() > max);
        if is_full || (self.refuses)(name) {
            return Err(failure());
        }
        let operation = if content.is_some() { Operation::Put } else { Operation::Delete };
        // The request is lost; its answer is lost; it is late; it is repeated later.
        let fates =
            [(false, false, false), (true, false, false), (false, true, false), (true, true, true)];
        let (now, later, is_answered) = match self.begin(operation)? {
            true => fates[self.random.below(4) as usize],
            false => (true, false, self.loses_answers.is_none_or(|start| !name.starts_with(start))),
        };
        if now {
            self.apply(name.to_owned(), content.map(<[u8]>::to_vec));
        }
        if later {
            let due = self.requests + (1 << self.random.below(9));
            self.delayed.push((due, name.to_owned(), content.map(<[u8]>::to_vec)));
        }
        if is_answered { Ok(()) } else { Err(failure()) }
    }
}

impl Memory {
    /// Locks the content and the faults.
    ///
    /// # Panics
    /// After a panic in a request.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no request panics")
    }

    /// The names that begin with `start`, in order.
    pub fn names(&self, start: &str) -> Vec<String> {
        self.state().objects.keys().filter(|name| name.starts_with(start)).cloned().collect()
    }

    /// Calls `hook` before each put, except for the puts of the hook itself.
    ///
    /// # Panics
    /// After a panic in a hook.
    pub fn before_puts(&self, hook: impl FnMut(&str) + Send + 'static) {
        *self.hook.lock().expect("no hook panics") = Some(Box::new(hook));
    }
}

impl Backend for Memory {
    fn url(&self) -> &str {
        "memory"
    }

    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>> {
        let put = |(name, bytes): &(&str, &[u8])| {
            if let Ok(Some(hook)) = self.hook.try_lock().as_deref_mut() {
                hook(name);
            }
            self.state().change(name, Some(bytes))
        };
        objects.iter().map(put).collect()
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        let state = &mut *self.state();
        let get = |name: &&str| {
            let (is_faulty, object) = (state.begin(Operation::Get)?, state.objects.get(*name));
            let is_unreadable = state.unreadable.iter().any(|it| it == name || object.is_none());
            if is_faulty || is_unreadable { Err(failure()) } else { Ok(object.cloned()) }
        };
        names.iter().map(get).collect()
    }

    fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let state = &mut *self.state();
        state.listings += 1;
        if state.begin(Operation::List)? {
            return Err(failure());
        }
        let start = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let below = state
            .objects
            .range(start.clone()..)
            .map_while(|(name, it)| Some((name.strip_prefix(&start)?, it)));
        let mut entries = Vec::from_iter(below.map(|(name, bytes)| match name.split_once('/') {
            Some((dir, _)) => Entry { name: dir.to_owned(), size: None },
            None => Entry { name: name.to_owned(), size: Some(bytes.len() as u64) },
        }));
        entries.dedup();
        if state.listings == state.cut_listing {
            entries.truncate(state.random.below(entries.len() as u64) as usize);
        }
        for at in 1..entries.len() {
            entries.swap(at, state.random.below(at as u64 + 1) as usize);
        }
        Ok(entries)
    }

    fn delete(&self, names: &[&str]) -> Result<()> {
        // The deletes of one call take effect in any order, and an error does not stop the others.
        names.iter().rev().map(|name| self.state().change(name, None)).fold(Ok(()), Result::and)
    }

    fn pause(&self, _: Duration) {}
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Memory")
    }
}
