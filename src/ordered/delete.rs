//! Range deletes. Each shard logs one record, which lists the removed keys, or several if one cannot list them.

use crate::options::WriteOptions;
use crate::ordered::tables::OrderedTable;
use crate::write::WriteTable;
use slotcask_shard::{Error, KeyRange, RangeRemoval, Result, TableRef, WaitPolicy};

/// Removes a range from all shards of a table. Returns the number of keys whose values had not expired.
pub(crate) fn delete_range<T: OrderedTable + WriteTable>(
    table: &T,
    shared: TableRef<'_>,
    range: &KeyRange,
    options: &WriteOptions,
) -> Result<u64> {
    let (sources, store) = (table.sources()?, table.store());
    store.check_writable("delete a range")?;
    let deadline = store.deadline(options);
    let (mut removed, mut last) = (0, vec![None; store.shards.len()]);
    for shard in sources.shards() {
        let policy = WaitPolicy::Until(deadline);
        let mut note = |done: RangeRemoval| {
            last[shard] = Some(done.sequence);
            removed += done.count;
        };
        match store.accept(shard, policy, |guard| guard.delete_range(shared, range)) {
            Err(Error::RangeTooLarge { .. }) if !store.options.atomic_range_deletes => {
                let (mut rest, mut is_done) = (range.clone(), false);
                while !is_done {
                    let done;
                    (done, is_done) = store
                        .accept(shard, policy, |it| it.delete_range_part(shared, &mut rest))?;
                    note(done);
                }
            }
            done => note(done?),
        }
    }
    store.finish_all(&last, options, deadline)?;
    Ok(removed)
}
