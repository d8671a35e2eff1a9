//! Queues, snapshots and leases.

use super::done;
use crate::Outcome;
use crate::meter::Meter;
use crate::scale::{Axis, Scale};
use slotcask::{Queue, Retry, Store, WriteOptions};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

fn queue(store: &Store) -> slotcask::Result<Queue<u64>> {
    store.queue("queue", Retry::attempts(1))
}

/// The queue gets dead letters, taken jobs, delayed jobs and due jobs.
pub fn fill(store: &Store, scale: &Scale) -> Outcome<()> {
    let (queue, rows) = (queue(store)?, scale.of(Axis::Rows) / 10);
    for number in 0..scale.of(Axis::Dead) + rows {
        queue.push(&number)?;
        for job in queue.take(1, DAY, Duration::ZERO)? {
            if number >= rows {
                queue.retry(&job)?;
            }
        }
    }
    (0..rows).try_for_each(|number| done(queue.push_after(&number, DAY).and(queue.push(&number))))
}

pub fn measure(meter: &mut Meter<'_>, store: &Store, scale: &Scale) -> Outcome<()> {
    let queue = queue(store)?;
    meter.calls("queue: push take and ack", &mut |number| {
        queue.push(&number)?;
        done(queue.ack(queue.take(1, DAY, Duration::ZERO)?.first().ok_or("no job")?))
    })?;

    let (table, mut snapshots) = (store.cask("unordered")?, Vec::new());
    for number in 0..scale.of(Axis::Waiters) {
        snapshots.push(store.snapshot()?);
        table.put("changed", number.to_le_bytes())?;
    }
    meter.calls("snapshot: open", &mut |_| done(store.snapshot()))?;
    meter.calls("snapshot: write beside it", &mut |number| {
        done(table.put(number.to_le_bytes(), "value"))
    })?;
    drop(snapshots);

    let leases = store.leases();
    let attached = |key: u64| {
        let lease = leases.grant(DAY)?;
        table
            .put_with(format!("leased {key}"), "value", &WriteOptions::new().lease(lease))
            .map(|()| lease)
    };
    let others = (0..scale.of(Axis::Waiters)).map(attached).collect::<Result<Vec<_>, _>>()?;
    meter.calls("lease: keep_alive", &mut |_| done(leases.keep_alive(others[0])))?;
    meter.calls("lease: grant attach and revoke", &mut |_| done(leases.revoke(attached(u64::MAX)?)))
}
