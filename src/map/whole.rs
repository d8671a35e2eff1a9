//! Iterates over all pairs of an ordered table as they were when the iteration began.

use crate::error_fuse::ErrorFuse;
use crate::map::{Scan, range};
use crate::ordered::{OrderedTable, Pair, Range};
use crate::reentry::check_in_update;
use crate::snapshot::Snapshot;
use crate::view::TableView;
use slotcask_format::mutants;
use slotcask_shard::{Error, Result};
use std::ops::Bound::{Excluded, Unbounded};

/// Returns an iterator over a whole ordered table. `snapshot` is the result of opening the iterator's own snapshot.
pub(crate) fn whole<T>(table: &T, snapshot: Result<Snapshot>, descending: bool) -> Result<Scan>
where
    T: OrderedTable + Send + Sync + 'static,
    TableView<T>: OrderedTable,
{
    let snapshot = match snapshot {
        Err(Error::Reentered) => {
            let mut pairs = range(table, (Unbounded, Unbounded), descending)?;
            let mut ended = ErrorFuse::default();
            let next =
                move || ended.item(check_in_update().and_then(|()| pairs.next().transpose()));
            return Ok(Scan::of(std::iter::from_fn(next)));
        }
        snapshot => snapshot?,
    };
    let view = TableView { table: table.clone(), snapshot };
    let pairs = range(&view, (Unbounded, Unbounded), descending)?;
    if mutants::active("snapshot_keys_turn_live") {
        return Ok(turning_live(pairs, view.table, descending));
    }
    let snapshot = view.snapshot;
    Ok(Scan::of(pairs.inspect(move |pair: &Result<Pair>| {
        if let (Ok((key, _)), Some(open)) = (pair, snapshot.state()) {
            open.pass_key(key, descending);
        }
    })))
}

/// The planted bug: continues with the current pairs when the snapshot has ended.
fn turning_live<T>(pairs: Range<TableView<T>>, table: T, descending: bool) -> Scan
where
    T: OrderedTable + Send + Sync + 'static,
    TableView<T>: OrderedTable,
{
    let (mut pairs, mut last): (Scan, _) = (Scan::of_range(pairs), Unbounded);
    Scan::of(std::iter::from_fn(move || {
        let mut pair = pairs.next()?;
        if let Err(Error::SnapshotOver { .. }) = pair {
            let rest =
                if descending { (Unbounded, last.clone()) } else { (last.clone(), Unbounded) };
            pairs = Scan::of_range(range(&table, rest, descending).ok()?);
            pair = pairs.next()?;
        }
        Some(pair.inspect(|(key, _)| last = Excluded(key.clone())))
    }))
}
