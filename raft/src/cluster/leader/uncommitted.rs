//! The writes of batches that the leader has proposed, and on which it runs the next batch.

use crate::cluster::wire::request::Put;
use crate::store::{Write, Writes};
use bytes::Bytes;
use slotcask::Store;
use slotcask::backing::GuardKind;
use slotcask_typed::Overlay;
use std::ops::Bound;
use std::sync::Arc;

/// The bounds of a range, and whether it descends.
type Range<'a> = ((Bound<&'a [u8]>, Bound<&'a [u8]>), bool);

/// Receives a key and its value, and returns whether the scan continues.
type Visit<'a, E> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, E>;

/// The puts and deletes of earlier batches that the store may still lack. The store may get them at any moment, so look up
/// each key here first. None of the values has expired, and all their tables exist. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Uncommitted(pub(super) Vec<Arc<Layer>>);

/// The writes of one batch.
#[derive(Debug)]
pub(super) struct Layer {
    rows: Overlay<Arc<str>, Bytes, Put<Option<u64>>>,
    /// The earliest expiry time of a value.
    pub expires_ms: u64,
}

impl Layer {
    /// Indexes a command. `None` if it creates or clears a table, or changes a guard: only the store can show that.
    pub(super) fn of(store: &Store, command: &Bytes) -> Option<Self> {
        let mut layer = Self { rows: Overlay::new(|_| 0), expires_ms: u64::MAX };
        let mut table = Arc::from("");
        for write in Writes::decode(command).ok()?.writes {
            let (key, put) = match write {
                Write::Table(name) | Write::Ordered(name) => {
                    store.open_cask(name).ok().filter(|_| GuardKind::of_name(name).is_none())?;
                    table = name.into();
                    continue;
                }
                Write::Put { key, value, expires_ms } => {
                    layer.expires_ms = layer.expires_ms.min(expires_ms.unwrap_or(u64::MAX));
                    (key, Some(Put { bytes: command.slice_ref(value), expiry: expires_ms }))
                }
                Write::Delete { key } | Write::Expire { key } => (key, None),
                Write::Clear | Write::Digest => return None,
            };
            layer.rows.push(Arc::clone(&table), command.slice_ref(key), put);
        }
        Some(layer)
    }
}

impl Uncommitted {
    /// Returns the newest write to a key: its value with its expiry time in milliseconds since 1970, `Some(None)` for a
    /// delete, or `None` if the store has the key's state.
    #[must_use]
    pub fn get(&self, table: &str, key: &[u8]) -> Option<Option<(&Bytes, Option<u64>)>> {
        let put = self.0.iter().rev().find_map(|layer| layer.rows.get(table, key))?;
        Some(put.map(|put| (&put.bytes, put.expiry)))
    }

    /// Visits the rows of an ordered table as they will be after the commits. `range` has the bounds, and whether the scan
    /// descends. `stored` must pass the store's rows of that range to its argument, until that returns false.
    ///
    /// # Errors
    /// Errors of `stored` and of `visit`.
    pub fn scan<E>(
        &self,
        table: &str,
        range: Range<'_>,
        stored: &dyn Fn(Visit<'_, E>) -> Result<(), E>,
        visit: Visit<'_, E>,
    ) -> Result<(), E> {
        scan(&self.0, (table, range), stored, visit)
    }
}

fn scan<E>(
    layers: &[Arc<Layer>],
    (table, range): (&str, Range<'_>),
    stored: &dyn Fn(Visit<'_, E>) -> Result<(), E>,
    visit: Visit<'_, E>,
) -> Result<(), E> {
    let Some((newest, older)) = layers.split_last() else { return stored(visit) };
    newest.rows.scan(table, range, |visit| scan(older, (table, range), stored, visit), visit)
}
