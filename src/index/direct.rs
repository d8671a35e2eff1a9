//! The usual put of a store, without the bookkeeping of a transaction: all indexes are built, neither the old nor the new
//! value expires, the row lies on the shard of the indexes, and no other row has had the new unique keys. Any other put is left to `table`.

use super::stored::{LIST, State};
use super::table::{IndexedTable, Known};
use crate::backing::Backing;
use crate::cask::CaskTable;
use crate::options::WriteOptions;
use crate::write::WriteTable;
use slotcask_cask::Location;
use slotcask_format::record::RecordKind;
use slotcask_shard::{Absent, Bar, Change, HashedKey, Result, WaitPolicy, unguarded};

impl<R: Backing> IndexedTable<R> {
    /// Returns false, without an effect, if the put needs a transaction.
    pub(super) fn put_directly(
        &self,
        row: &[u8],
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<bool> {
        let known = self.last_known();
        let (Some(rows), Some(guard), Ok(indexes)) =
            (self.rows().as_cask(), known.guard.as_ref().and_then(R::as_cask), &known.maintained)
        else {
            return Ok(false);
        };
        let (store, bar) = (&rows.store, Bar::Indexed(guard.shared.id));
        if options.vanish.is_some()
            || rows.bar() != bar
            || indexes.stored.iter().any(|index| index.state != State::Built)
            || store
                .check_writable("put")
                .and_then(|()| rows.check_lengths(row, Some(value)))
                .is_err()
        {
            return Ok(false);
        }
        let (route, deadline) = (rows.route(row), store.deadline(options));
        if route.shard != guard.route(LIST).shard {
            return Ok(false);
        }
        let (Some(list_at), found) = (list_place(&known, guard)?, rows.find(route, row)?) else {
            return Ok(false);
        };
        let entries_of = |value| indexes.entries(&self.0.declared, row, value).ok();
        let old = match &found {
            Some(found) if found.record.deadline_ms().is_some() => None,
            Some(found) => entries_of(found.record.value()),
            None => Some(Default::default()),
        };
        let Some((old, new)) = old.zip(entries_of(value)) else { return Ok(false) };

        let (packed, mut steps) =
            (rows.pack(value), Vec::with_capacity(1 + 2 * indexes.stored.len()));
        let step =
            |key, change| (Some(HashedKey::Cask(&guard.shared, guard.route(key).hash)), change);
        steps.push((
            Some(HashedKey::Cask(&rows.shared, route.hash)),
            Change::put(row, value, packed.as_deref(), None),
        ));
        let gone = old.iter().filter(|(entry, _)| !new.contains(entry));
        steps.extend(gone.map(|(entry, _)| step(entry, Change::remove(entry, RecordKind::Delete))));
        let first_added = steps.len();
        for (entry, _) in new.iter().filter(|(entry, _)| !old.contains(entry)) {
            if guard.check_lengths(entry, Some(row)).is_err() {
                return Ok(false);
            }
            steps.push(step(entry, Change::put(entry, row, None, None)));
        }
        if steps.iter().map(|(_, change)| change.size()).sum::<usize>() > store.batch_len_max {
            return Ok(false);
        }

        let entries = guard.keydir(route.shard);
        let is_free = |(key, _): &(_, _)| matches!(key, Some(HashedKey::Cask(_, hash)) if entries.get(*hash).is_none());
        let sequence = store.accept(route.shard, WaitPolicy::Until(deadline), |locked| {
            let holds = rows.bar() == bar
                && entries.get(guard.route(LIST).hash) == Some(list_at)
                && rows.keydir(route.shard).get(route.hash) == found.as_ref().map(|found| found.at)
                && steps[first_added..].iter().all(is_free);
            if !holds {
                return Ok(None);
            }
            let sequence = unguarded(|| locked.write_batch(&steps, Absent::Omitted))?;
            locked.state().count_batch();
            Ok(Some(sequence))
        })?;
        let Some(sequence) = sequence else {
            *known.list_at.lock() = None;
            return Ok(false);
        };
        store.finish(route.shard, sequence, options, deadline).map(|()| true)
    }
}

/// The location of a record with the known list, which may be outdated. A location is never used for another record.
fn list_place<R>(known: &Known<R>, guard: &CaskTable) -> Result<Option<Location>> {
    if let Some(at) = *known.list_at.lock() {
        return Ok(Some(at));
    }
    let found = guard.find(guard.route(LIST), LIST)?;
    let at = found.filter(|it| Some(it.record.value()) == known.bytes.as_deref()).map(|it| it.at);
    *known.list_at.lock() = at;
    Ok(at)
}
