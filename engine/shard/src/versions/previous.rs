//! The values that recent changes have replaced, for watchers that request previous values.

use slotcask_cask::Location;
use slotcask_large::Layers;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::Weak;

/// Maximum memory per shard for previous values and their locations, in bytes.
const SIZE_MAX: usize = 1 << 20;

/// The previous values of the most recent changes to watched tables.
#[derive(Debug, Default)]
pub struct PreviousValues {
    /// For each table, the first sequence whose previous value is known.
    pub(crate) since: BTreeMap<u32, u64>,
    /// The previous values, by ascending sequence. If a change is not listed, its key had no previous value.
    changes: VecDeque<(u64, Old)>,
    size: usize,
}

/// A replaced value.
#[derive(Debug, Clone)]
pub(crate) struct Old {
    pub value: OldValue,
    /// Time of the change. A previous value that had expired by then is treated as absent. 0 if the
    /// change is the expiry itself.
    pub now_ms: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum OldValue {
    /// Copy of a slot's value, and its expiry time; 0 for no expiry.
    Copied(Arc<[u8]>, u64),
    /// Location of the record in the log or in a data file. The file may have been deleted since.
    At(Location),
    /// The layers of a large table have the answer, unless a spill or a merge has replaced them since.
    Below(Weak<Layers>),
}

/// The result of looking up the previous value of a change.
#[derive(Debug)]
pub(crate) enum Known {
    Unknown,
    Nothing,
    Old(Old),
}

impl PreviousValues {
    pub(crate) fn add(&mut self, sequence: u64, old: Old) {
        self.size += size_of(&old);
        self.changes.push_back((sequence, old));
        while self.size > SIZE_MAX
            && let Some((forgotten, old)) = self.changes.pop_front()
        {
            self.size -= size_of(&old);
            self.since.values_mut().for_each(|since| *since = (*since).max(forgotten + 1));
        }
    }

    pub(crate) fn find(&self, table: u32, sequence: u64) -> Known {
        if self.since.get(&table).is_none_or(|since| sequence < *since) {
            return Known::Unknown;
        }
        match self.changes.binary_search_by_key(&sequence, |(at, _)| *at) {
            Ok(at) => Known::Old(self.changes[at].1.clone()),
            Err(_) => Known::Nothing,
        }
    }
}

fn size_of(old: &Old) -> usize {
    let copied = match &old.value {
        OldValue::Copied(value, _) => value.len(),
        OldValue::At(_) | OldValue::Below(_) => 0,
    };
    copied + std::mem::size_of::<(u64, Old)>()
}
