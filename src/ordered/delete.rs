//! Range deletes. Each shard logs one record, which lists the removed keys.

use crate::options::WriteOptions;
use crate::ordered::tables::OrderedTable;
use crate::write::WriteTable;
use slotcask_shard::{KeyRange, Result, TableRef, WaitPolicy};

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
    for (shard, _) in sources {
        let policy = WaitPolicy::Until(deadline);
        let done = store.accept(shard, policy, |guard| guard.delete_range(shared, range))?;
        last[shard] = Some(done.sequence);
        removed += done.count;
    }
    store.finish_all(&last, options, deadline)?;
    Ok(removed)
}
