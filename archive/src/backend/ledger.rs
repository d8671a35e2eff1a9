//! A back end that counts the deletes of another one. For a dry run, it keeps all changes in memory.

use crate::backend::{Backend, Entry};
use crate::error::Result;
use crate::names::RETIRED;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Ledger {
    inner: Arc<dyn Backend>,
    is_dry: bool,
    /// The changes of a dry run, by directory and name. `None` is a delete.
    changes: Mutex<BTreeMap<String, Changes>>,
    deleted: Mutex<(u64, u64)>,
}

type Changes = BTreeMap<String, Option<Vec<u8>>>;

fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or(("", name))
}

impl Ledger {
    pub(crate) fn new(inner: Arc<dyn Backend>, is_dry: bool) -> Arc<Self> {
        Arc::new(Self { inner, is_dry, changes: Mutex::default(), deleted: Mutex::default() })
    }

    /// The number and the bytes of the deleted objects, apart from the marks of retention.
    pub(crate) fn deleted(&self) -> (u64, u64) {
        *self.deleted.lock()
    }

    fn note(&self, name: &str, content: Option<Vec<u8>>) {
        let (dir, last) = split(name);
        self.changes.lock().entry(dir.to_owned()).or_default().insert(last.to_owned(), content);
    }
}

impl Backend for Ledger {
    fn url(&self) -> &str {
        self.inner.url()
    }

    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>> {
        if !self.is_dry {
            return self.inner.put(objects);
        }
        objects.iter().for_each(|(name, bytes)| self.note(name, Some(bytes.to_vec())));
        vec![Ok(()); objects.len()]
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        let (stored, changes) = (self.inner.get(names), self.changes.lock());
        let changed = |(dir, last): (&str, &str)| changes.get(dir)?.get(last).cloned();
        names.iter().zip(stored).map(|(name, it)| changed(split(name)).map_or(it, Ok)).collect()
    }

    fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let mut entries = self.inner.list(dir)?;
        if let Some(changes) = self.changes.lock().get(dir) {
            entries.retain(|entry| !changes.contains_key(&entry.name));
            entries.extend(changes.iter().filter_map(|(name, content)| {
                Some(Entry { size: Some(content.as_ref()?.len() as u64), name: name.clone() })
            }));
        }
        Ok(entries)
    }

    fn delete(&self, names: &[&str]) -> Result<()> {
        let (doomed, mut sizes) = (BTreeSet::from_iter(names.iter().map(|it| split(it))), vec![]);
        for dir in BTreeSet::from_iter(doomed.iter().map(|it| it.0).filter(|dir| *dir != RETIRED)) {
            let entries = self.list(dir)?.into_iter();
            sizes.extend(
                entries.filter(|it| doomed.contains(&(dir, &it.name))).filter_map(|it| it.size),
            );
        }
        if self.is_dry {
            names.iter().for_each(|name| self.note(name, None));
        } else {
            self.inner.delete(names)?;
        }
        let (objects, bytes) = &mut *self.deleted.lock();
        *objects += sizes.len() as u64;
        *bytes += sizes.iter().sum::<u64>();
        Ok(())
    }

    fn tidy(&self, dir: &str) {
        if !self.is_dry {
            self.inner.tidy(dir);
        }
    }

    fn pause(&self, time: Duration) {
        self.inner.pause(time);
    }
}
