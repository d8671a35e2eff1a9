//! Previous values for a watcher that reads past changes. The watcher remembers the newest value of each key that it
//! has seen.

use crate::change::{Change, What};
use crate::event::Previous;
use crate::scope::Scope;
use slotcask_format::mutants;
use std::collections::HashMap;
use std::sync::Arc;

/// Limit of keys and values kept for a watcher, in bytes.
const SIZE_MAX: usize = 1 << 20;

/// Newest value of each key seen; `None` for deleted keys. For other keys, the previous value is reported as
/// unavailable.
#[derive(Debug, Default)]
pub(crate) struct Remembered {
    values: HashMap<Arc<[u8]>, Option<Arc<[u8]>>>,
    size: usize,
}

impl Remembered {
    pub(crate) fn of(&self, key: &[u8]) -> Previous {
        match self.values.get(key) {
            None => Previous::Unavailable,
            Some(None) => Previous::Absent,
            Some(Some(value)) => Previous::Value(value.clone()),
        }
    }

    /// Records a change that the watcher has read, whether or not it was reported.
    pub(crate) fn pass(&mut self, change: &Change<'_>, scope: &Scope) {
        let value = match &change.what {
            What::Put { .. } | What::Delete | What::Expire
                if !scope.contains(change.record.key) =>
            {
                return;
            }
            What::Put { .. } => change.value().ok(),
            What::Delete | What::Expire => None,
            What::Clear if mutants::active("watch_remembers_cleared") => return,
            What::DeleteRange(_) | What::Expired(_) | What::Clear | What::Drop(_) => {
                *self = Self::default();
                return;
            }
            What::Create | What::Nothing => return,
        };
        self.size += change.record.key.len() + value.as_ref().map_or(0, |value| value.len());
        if self.size > SIZE_MAX {
            *self = Self::default();
            return;
        }
        self.values.insert(change.key(), value);
    }
}
