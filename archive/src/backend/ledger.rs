//! A back end that counts and repeats the deletes of a bucket. For a dry run, it keeps all changes in memory.

use crate::backend::{Backend, Entry};
use crate::bucket::Bucket;
use crate::error::Result;
use crate::names::{LOG, RETIRED};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Ledger {
    bucket: Bucket,
    is_dry: bool,
    /// The changes of a dry run, by directory and name. `None` is a delete.
    changes: Mutex<BTreeMap<String, Changes>>,
    /// The last chunk that a dry run has deleted in each group. A sweep deletes all before it too.
    last_chunks: Mutex<BTreeMap<String, String>>,
    deleted: Mutex<(u64, u64)>,
}

type Changes = BTreeMap<String, Option<Vec<u8>>>;

fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or(("", name))
}

impl Ledger {
    pub(crate) fn new(bucket: Bucket, is_dry: bool) -> Arc<Self> {
        let (changes, last_chunks, deleted) = Default::default();
        Arc::new(Self { bucket, is_dry, changes, last_chunks, deleted })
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
        self.bucket.backend.url()
    }

    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>> {
        if !self.is_dry {
            // The probe waits for the end of an outage. A full archive must not be waited for.
            let put = |object| self.bucket.backend.put(&[object]).remove(0);
            let again = |object| self.bucket.probe().and_then(|()| put(object));
            return objects.iter().map(|it| put(*it).or_else(|_| again(*it))).collect();
        }
        objects.iter().for_each(|(name, bytes)| self.note(name, Some(bytes.to_vec())));
        vec![Ok(()); objects.len()]
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        let (stored, changes) = (self.bucket.backend.get(names), self.changes.lock());
        let changed = |(dir, last): (&str, &str)| changes.get(dir)?.get(last).cloned();
        names.iter().zip(stored).map(|(name, it)| changed(split(name)).map_or(it, Ok)).collect()
    }

    fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let mut entries = self.bucket.backend.list(dir)?;
        if let Some(last) = self.last_chunks.lock().get(dir) {
            entries.retain(|entry| entry.name > *last);
        }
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
            let entries = self.bucket.repeat(|| self.list(dir))?.into_iter();
            sizes.extend(
                entries.filter(|it| doomed.contains(&(dir, &it.name))).filter_map(|it| it.size),
            );
        }
        if self.is_dry {
            for (dir, last) in doomed {
                if dir.starts_with(LOG) {
                    self.last_chunks.lock().insert(dir.to_owned(), last.to_owned());
                } else {
                    self.note(&format!("{dir}/{last}"), None);
                }
            }
        } else {
            let bucket = self.bucket.first_look(self.deleted().0 == 0);
            bucket.repeat(|| bucket.backend.delete(names))?;
        }
        let (objects, bytes) = &mut *self.deleted.lock();
        *objects += sizes.len() as u64;
        *bytes += sizes.iter().sum::<u64>();
        Ok(())
    }

    fn tidy(&self, dir: &str) {
        if !self.is_dry {
            self.bucket.backend.tidy(dir);
        }
    }

    fn pause(&self, time: Duration) {
        self.bucket.backend.pause(time);
    }
}
