//! candystore 1.2: a log with a hashed index in a mapped file. It has no synced puts.

use crate::engine::{Engine, Outcome, Setup};
use candystore::{CandyStore, Config};
use std::path::Path;

/// One store.
pub struct Candystore(CandyStore);

impl Engine for Candystore {
    const NAME: &'static str = "candystore";
    type Reader<'a> = &'a Self;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let mut config = Config::default();
        if !setup.has_defaults {
            // By default it also syncs after each 128 KiB or 5 s. The other peers do not sync during buffered rows.
            (config.checkpoint_delta_bytes, config.checkpoint_interval) = (None, None);
        }
        Ok(Self(CandyStore::open(dir, config)?))
    }

    fn reader(&self) -> Outcome<&Self> {
        Ok(self)
    }

    #[inline]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.0.get(key)?.map(|found| f(&found)))
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.0.set(key, value)?;
        Ok(())
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.0.flush()?)
    }

    fn settle(&self) -> Outcome<()> {
        Ok(self.0.checkpoint()?)
    }
}
