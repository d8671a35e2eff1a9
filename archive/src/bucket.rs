//! Reads and writes the objects of an archive: a back end, and the keys of its envelopes.

use crate::backend::{Backend, Entry, lies_inside};
use crate::envelope::{self, Fault};
use crate::error::{Error, Result};
use slotcask_crypt::EncryptionKeys;
use slotcask_format::Reason;
use slotcask_io::Env;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause between two attempts of a reader.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// How long a denied request of a first look is repeated. Its cause is nearly always a missing permission.
const DENIAL_PATIENCE: Duration = Duration::from_millis(500);

/// Objects to request at once, and their bytes.
const BATCH_COUNT: usize = 32;
const BATCH_SIZE: u64 = 32 << 20;

/// The objects of an archive.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) env: Env,
    pub(crate) keys: Option<EncryptionKeys>,
    /// How long reads and listings are repeated.
    patience: Duration,
    /// Identifies the machine and the volume of a writer.
    pub(crate) place: u64,
    /// Neither a writer nor a successor may begin a new archive.
    pub(crate) is_required: bool,
    lists_twice: bool,
    skips_unreadable: bool,
    is_first_look: bool,
}

/// An object that is ready for its put.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub name: String,
    pub bytes: Vec<u8>,
}

impl Bucket {
    /// Uses `backend`. `env` gives the time and random numbers.
    #[must_use]
    pub const fn new(backend: Arc<dyn Backend>, keys: Option<EncryptionKeys>, env: Env) -> Self {
        Self {
            backend,
            env,
            keys,
            patience: Duration::ZERO,
            place: 0,
            is_required: false,
            lists_twice: false,
            skips_unreadable: false,
            is_first_look: false,
        }
    }

    /// Sets the hash of the machine and the volume from which an archiver writes. It tells a clone from its original.
    #[must_use]
    pub const fn written_from(mut self, place: u64) -> Self {
        self.place = place;
        self
    }

    /// Sets whether an empty place counts as a missing archive, instead of a new one.
    #[must_use]
    pub const fn required(mut self, yes: bool) -> Self {
        self.is_required = yes;
        self
    }

    /// Returns a bucket that joins two listings of each directory. Use it where no other object would prove that one
    /// listing was cut.
    pub(crate) fn listing_twice(&self) -> Self {
        Self { lists_twice: true, ..self.clone() }
    }

    /// Returns a bucket that does not wait for an object that it can list but not read, and reports it as damaged.
    pub(crate) fn skipping_unreadable(&self) -> Self {
        Self { skips_unreadable: true, ..self.clone() }
    }

    /// Sets whether the requests are the first look of a command, which soon gives up if it is denied. Later requests
    /// outlast a change of permissions like any outage. A [`Survey`](crate::Survey) ends the first look.
    #[must_use]
    pub fn first_look(&self, yes: bool) -> Self {
        Self { is_first_look: yes, ..self.clone() }
    }

    /// Returns a bucket that repeats failed reads and listings, until its pauses add up to `patience`.
    #[must_use]
    pub fn patient(&self, patience: Duration) -> Self {
        Self { patience, ..self.clone() }
    }

    /// Checks that the back end answers.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn probe(&self) -> Result<()> {
        self.list("").map(drop)
    }

    /// Returns whether the archive is a directory, and `path` lies inside it.
    #[must_use]
    pub fn contains(&self, path: &std::path::Path) -> bool {
        self.backend.directory().is_some_and(|archive| lies_inside(&self.env, path, archive))
    }

    /// The URL of the archive.
    #[must_use]
    pub fn url(&self) -> &str {
        self.backend.url()
    }

    pub(crate) fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.url().trim_end_matches('/'))
    }

    pub(crate) fn missing(&self, name: &str) -> Error {
        Error::Missing { object: self.url_of(name), before: None }
    }

    /// The error for an object with invalid content.
    #[must_use]
    pub fn damaged(&self, name: &str, reason: impl ToString) -> Error {
        Error::Damaged { object: self.url_of(name), reason: reason.to_string(), before: None }
    }

    pub(crate) fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        self.env.entropy.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    pub(crate) fn seal(&self, name: String, content: &[u8]) -> Sealed {
        let bytes = envelope::seal(&name, content, self.keys.as_ref(), &*self.env.entropy);
        Sealed { name, bytes }
    }

    /// Puts objects at once. Returns one result for each.
    pub(crate) fn put_all(&self, objects: &[&Sealed]) -> Vec<Result<()>> {
        let objects: Vec<_> = objects.iter().map(|it| (it.name.as_str(), &it.bytes[..])).collect();
        self.backend.put(&objects)
    }

    pub(crate) fn put(&self, object: &Sealed) -> Result<()> {
        self.put_all(&[object]).remove(0)
    }

    pub(crate) fn delete(&self, names: &[String]) -> Result<()> {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        if names.is_empty() { Ok(()) } else { self.backend.delete(&names) }
    }

    /// Repeats `request` while the back end is unavailable, within the bucket's patience.
    pub(crate) fn repeat<T>(&self, mut request: impl FnMut() -> Result<T>) -> Result<T> {
        let (mut pause, mut paused) = (Duration::from_millis(100), Duration::ZERO);
        let began = self.env.clock.monotonic();
        loop {
            let waited =
                |paused: Duration| paused.max(self.env.clock.monotonic().saturating_sub(began));
            match request() {
                Err(error)
                    if error.is_denial() && self.is_first_look && paused >= DENIAL_PATIENCE =>
                {
                    return Err(error);
                }
                Err(error @ Error::Unavailable { .. }) if waited(paused) < self.patience => {
                    if pause == PAUSE_MAX {
                        tracing::warn!(%error, "a request to the archive is repeated");
                    }
                    self.backend.pause(pause);
                    (paused, pause) = (paused + pause, (pause * 2).min(PAUSE_MAX));
                }
                result => return result,
            }
        }
    }

    pub(crate) fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let list = || self.repeat(|| self.backend.list(dir));
        let mut entries = list()?;
        if self.lists_twice {
            entries.extend(list()?);
            entries.sort_unstable_by(|a, b| (&a.name, a.size).cmp(&(&b.name, b.size)));
            entries.dedup();
        }
        Ok(entries)
    }

    /// Returns the sorted entries of `dir` whose names `parse` accepts.
    pub(crate) fn list_of<T: Ord>(
        &self,
        dir: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Vec<T>> {
        let mut found: Vec<T> = self.list(dir)?.iter().filter_map(|it| parse(&it.name)).collect();
        found.sort_unstable();
        Ok(found)
    }

    fn open(&self, name: &str, object: Option<Vec<u8>>) -> Result<Vec<u8>> {
        let object = object.ok_or_else(|| self.missing(name))?;
        envelope::open(name, object, self.keys.as_ref()).map_err(|fault| {
            let object = self.url_of(name);
            match fault {
                Fault::Damaged(reason) => self.damaged(name, reason),
                Fault::Newer => Error::NewerFormat { object },
                Fault::KeyNeeded => Error::KeyNeeded { object },
                Fault::WrongKey => Error::WrongKey { object },
                Fault::NotEncrypted => Error::NotEncrypted { object },
                Fault::Memory(error) => error.into(),
            }
        })
    }

    pub(crate) fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.backend.get(&[name]).remove(0)
    }

    /// Returns the content of an object, given the answer to its first get.
    fn content(&self, name: &str, answer: Result<Option<Vec<u8>>>) -> Result<Vec<u8>> {
        let object = match answer {
            // Some services refuse the get of a missing object.
            Err(Error::Unavailable { .. }) if !self.is_listed(name)? => None,
            Err(Error::Unavailable { .. }) if self.skips_unreadable => {
                self.get(name).map_err(|error| self.damaged(name, error))?
            }
            Err(_) if !self.patience.is_zero() => self.repeat(|| self.get(name))?,
            answer => answer?,
        };
        self.open(name, object)
    }

    fn is_listed(&self, name: &str) -> Result<bool> {
        let (dir, last) = name.rsplit_once('/').unwrap_or(("", name));
        Ok(self.listing_twice().list(dir)?.iter().any(|entry| entry.name == last))
    }

    /// Reads and decodes one object.
    pub(crate) fn read<T>(
        &self,
        name: &str,
        decode: impl FnOnce(&[u8]) -> std::result::Result<T, Reason>,
    ) -> Result<T> {
        decode(&self.content(name, self.get(name))?).map_err(|reason| self.damaged(name, reason))
    }

    /// Reads objects in batches, and passes each to `visit` in order, with its content or its own error. `name_of`
    /// returns the name and the expected size of an item.
    pub(crate) fn read_each<T>(
        &self,
        items: &[T],
        name_of: impl Fn(&T) -> (String, u64),
        mut visit: impl FnMut(&T, &str, Result<Vec<u8>>) -> Result<()>,
    ) -> Result<()> {
        let mut rest = items;
        while !rest.is_empty() {
            let (mut names, mut size) = (Vec::new(), 0);
            while names.len() < rest.len().min(BATCH_COUNT) && size < BATCH_SIZE {
                let (name, len) = name_of(&rest[names.len()]);
                names.push(name);
                size = size.saturating_add(len);
            }
            let objects = self.backend.get(&names.iter().map(String::as_str).collect::<Vec<_>>());
            for ((item, name), object) in rest.iter().zip(&names).zip(objects) {
                match self.content(name, object) {
                    Err(error @ (Error::Unavailable { .. } | Error::Store(_))) => {
                        return Err(error);
                    }
                    content => visit(item, name, content)?,
                }
            }
            rest = &rest[names.len()..];
        }
        Ok(())
    }
}
