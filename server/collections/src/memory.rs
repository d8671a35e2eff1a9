//! A source in memory, for tests and fuzzing.

use crate::collection::{Collection, Finished};
use crate::error::Result;
use crate::parts::Source;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The parts of one collection, in memory.
#[derive(Debug, Default)]
pub struct Memory {
    /// The parts by number.
    pub parts: RefCell<BTreeMap<u32, Vec<u8>>>,
    /// Number of parts that were read.
    pub reads: Cell<usize>,
    /// Bytes of the heads and parts that were stored.
    pub written: Cell<usize>,
    secrets: Cell<u64>,
}

impl Memory {
    /// Stores the parts of a collection, and returns its head.
    pub fn store(&self, collection: impl Collection) -> Vec<u8> {
        let (mut head, mut stored) = (Vec::new(), self.parts.borrow_mut());
        let Finished { summary, before, parts } = collection.finish(&mut head);
        if before.is_none() || summary.id == 0 {
            stored.clear();
        }
        let size: usize = parts.values().flatten().map(Vec::len).sum();
        self.written.set(self.written.get() + size + head.len());
        for (number, part) in parts {
            match part {
                Some(part) => stored.insert(number, part),
                None => stored.remove(&number),
            };
        }
        head
    }
}

impl Source for Memory {
    fn read(&self, _: u64, number: u32) -> Result<Option<Vec<u8>>> {
        self.reads.set(self.reads.get() + 1);
        Ok(self.parts.borrow().get(&number).cloned())
    }

    fn may_split(&self) -> bool {
        true
    }

    fn secret(&self) -> u64 {
        self.secrets.replace(self.secrets.get() + 1)
    }
}
