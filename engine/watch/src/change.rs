//! Log records as watchers see them.

use crate::event::{EventKind, Previous};
use crate::queue::Told;
use crate::scope::{KeyRange, Scope};
use slotcask_cask::KeyHash;
use slotcask_format::Reason;
use slotcask_format::range_delete::RangeDelete;
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_LAST, FLAG_LZ4, Record, RecordKind, deadline_of, is_evicted, take_apart,
};
use slotcask_format::schema::{Ddl, DdlAction};
use std::cell::OnceCell;
use std::sync::Arc;

/// A log record with its key and value, copied at most once for all watchers.
#[derive(Debug)]
pub(crate) struct Change<'a> {
    pub record: Record<'a>,
    /// Table that the record changes.
    pub table: u32,
    pub what: What<'a>,
    key: OnceCell<Arc<[u8]>>,
    value: OnceCell<Arc<[u8]>>,
    /// The event shared by all watchers that did not ask for previous values.
    told: OnceCell<Arc<Told>>,
}

#[derive(Debug)]
pub(crate) enum What<'a> {
    Put {
        deadline_ms: Option<u64>,
    },
    Delete,
    Expire,
    /// Hashes of the expired keys; none if any key may have expired.
    Expired(Vec<KeyHash>),
    /// End of the range, exclusive.
    DeleteRange(Option<&'a [u8]>),
    Clear,
    Create,
    /// A drop, or a rename of the tables with these ids.
    Drop(Vec<u32>),
    Nothing,
}

/// Selects the changes that a watcher receives.
#[derive(Debug, Clone)]
pub(crate) struct Filter {
    pub scope: Scope,
    /// Hash of the key, for watches of a single key.
    pub hash: Option<KeyHash>,
    pub puts: bool,
    pub deletes: bool,
    /// Reports the creation of the table as a clear, because it may replace a table whose rows the receiver has seen.
    pub creation: bool,
}

impl<'a> Change<'a> {
    pub(crate) fn of(record: Record<'a>) -> Result<Self, Reason> {
        let mut table = record.table;
        let what = match record.kind {
            RecordKind::Put => What::Put { deadline_ms: deadline_of(record.extension)? },
            RecordKind::Delete => What::Delete,
            RecordKind::Expire => What::Expire,
            RecordKind::RangeDelete => {
                let range = RangeDelete::decode(record.value)?;
                match range.is_expiry(record.key).then(|| KeyHash::removed_by(&record)) {
                    Some(hashes) => What::Expired(hashes?.into_iter().flatten().collect()),
                    None => What::DeleteRange(range.end),
                }
            }
            RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
                let ddl = Ddl::decode(record.value)?;
                table = ddl.table;
                match ddl.action {
                    DdlAction::Create(_) => What::Create,
                    DdlAction::Drop => What::Drop(Vec::new()),
                    DdlAction::Rename(names) => What::Drop(names.iter().map(|it| it.0).collect()),
                    DdlAction::Clear => What::Clear,
                }
            }
            RecordKind::Skip if table != 0 => What::Expired(Vec::new()),
            RecordKind::Grow | RecordKind::Reset | RecordKind::Skip | RecordKind::Load => {
                What::Nothing
            }
        };
        let (key, value, told) = (OnceCell::new(), OnceCell::new(), OnceCell::new());
        Ok(Self { record, table, what, key, value, told })
    }

    /// True if the record changes a single key and contains that key.
    pub(crate) const fn names_key(&self) -> bool {
        matches!(self.what, What::Put { .. } | What::Delete | What::Expire)
    }

    /// Returns the shared event of a single-key change, without the previous value, or `None` if `filter` excludes this
    /// kind of change. The first call builds the event with `told`; later watchers reuse it.
    pub(crate) fn shared_for(
        &self,
        filter: &Filter,
        told: impl FnOnce(EventKind) -> Told,
    ) -> Result<Option<Arc<Told>>, Reason> {
        if !self.is_asked_by(filter) {
            return Ok(None);
        }
        if let Some(told) = self.told.get() {
            return Ok(Some(told.clone()));
        }
        let Some(kind) = self.kind_of_key(Previous::NotAsked)? else { return Ok(None) };
        Ok(Some(self.told.get_or_init(|| Arc::new(told(kind))).clone()))
    }

    fn is_asked_by(&self, filter: &Filter) -> bool {
        match self.what {
            What::Nothing | What::Drop(_) => false,
            What::Create => filter.creation,
            What::Put { .. } => filter.puts,
            _ => filter.deletes,
        }
    }

    /// Returns the event kind of a single-key change, or `None` for any other change.
    fn kind_of_key(&self, previous: Previous) -> Result<Option<EventKind>, Reason> {
        Ok(Some(match self.what {
            What::Put { deadline_ms } => {
                EventKind::Put { key: self.key(), value: self.value()?, deadline_ms, previous }
            }
            What::Delete if is_evicted(self.record.extension) => {
                EventKind::Evict { key: self.key(), previous }
            }
            What::Delete => EventKind::Delete { key: self.key(), previous },
            What::Expire => EventKind::Expire { key: self.key(), previous },
            _ => return Ok(None),
        }))
    }

    /// Event for a watcher with `filter`; `None` if the filter excludes the change.
    pub(crate) fn kind_for(
        &self,
        filter: &Filter,
        previous: impl FnOnce() -> Previous,
    ) -> Result<Option<EventKind>, Reason> {
        if !self.is_asked_by(filter) {
            return Ok(None);
        }
        if self.names_key() {
            let is_in = filter.scope.contains(self.record.key);
            return if is_in { self.kind_of_key(previous()) } else { Ok(None) };
        }
        Ok(Some(match &self.what {
            What::Expired(hashes) => match (&filter.scope, filter.hash) {
                (Scope::Key(key), Some(hash)) if hashes.contains(&hash) => {
                    let (key, previous) = (key.clone(), previous());
                    match is_evicted(self.record.extension) {
                        true => EventKind::Evict { key, previous },
                        false => EventKind::Expire { key, previous },
                    }
                }
                (Scope::Key(_), _) if !hashes.is_empty() => return Ok(None),
                _ => EventKind::ExpireUnnamed { count: hashes.len() },
            },
            What::DeleteRange(end) if filter.scope.overlaps(self.record.key, *end) => {
                let (start, end) = (self.key(), end.map(Arc::from));
                EventKind::DeleteRange { range: KeyRange { start, end } }
            }
            What::Clear | What::Create => EventKind::Clear,
            _ => return Ok(None),
        }))
    }

    pub(crate) fn key(&self) -> Arc<[u8]> {
        self.key.get_or_init(|| self.record.key.into()).clone()
    }

    /// The value, decompressed.
    pub(crate) fn value(&self) -> Result<Arc<[u8]>, Reason> {
        if let Some(value) = self.value.get() {
            return Ok(value.clone());
        }
        let value: Arc<[u8]> = if self.record.flags & FLAG_LZ4 == 0 {
            self.record.value.into()
        } else {
            let mut value = Vec::new();
            slotcask_cask::decompress(self.record.value, &mut value)?;
            value.into()
        };
        Ok(self.value.get_or_init(|| value).clone())
    }
}

/// Moves the next batch, or the next record outside a batch, from the front of `bytes` to `unit`. Returns false at the
/// end. The log reader has verified the checksums.
pub(crate) fn next_unit<'a>(
    bytes: &mut &'a [u8],
    unit: &mut Vec<Change<'a>>,
) -> Result<bool, Reason> {
    unit.clear();
    while !bytes.is_empty() {
        let (record, size) = take_apart(bytes)?;
        *bytes = &bytes[size..];
        let is_open = record.flags & FLAG_BATCH != 0 && record.flags & FLAG_BATCH_LAST == 0;
        unit.push(Change::of(record)?);
        if !is_open {
            break;
        }
    }
    Ok(!unit.is_empty())
}
