//! Reads that must not see a part of a batch.

use crate::shard::Shard;
use slotcask_log::changes::Changes;

/// A reader waits this many spins for a change to end. They take a few microseconds in total.
pub(crate) const SPINS: u32 = 100;
/// A reader takes the locks once this many of its reads have overlapped a change.
const ATTEMPTS: u32 = 3;

/// Returns the result of a call of `read` during which none of the shards has changed. Takes their locks only if writers
/// leave no such gap.
///
/// `shards` must ascend. `read` may run several times, and must not take a shard lock.
#[inline]
pub fn between_writes<'a, T>(
    shards: impl Iterator<Item = &'a Shard> + Clone,
    read: impl FnMut() -> T,
) -> T {
    between_writes_trying(ATTEMPTS, shards, read)
}

/// As [`between_writes`], but takes the locks once `attempts_max` reads have overlapped a change. For costly reads.
#[inline]
pub(crate) fn between_writes_trying<'a, T>(
    attempts_max: u32,
    shards: impl Iterator<Item = &'a Shard> + Clone,
    mut read: impl FnMut() -> T,
) -> T {
    let all = || shards.clone().map(|shard| shard.log.changes());
    let (mut spins, mut attempts) = (0, 0);
    while spins < SPINS && attempts < attempts_max {
        let Some(stamp) = Changes::stamp(all()) else {
            spins += 1;
            std::hint::spin_loop();
            continue;
        };
        let result = read();
        if Changes::are_at(all(), stamp) {
            return result;
        }
        attempts += 1;
    }
    // No deadlock: other threads hold at most one of these locks, or take them in this order. The log's guard begins no
    // change, so it sends no other reader here.
    let _guards: Vec<_> = shards.map(|shard| shard.log.lock()).collect();
    read()
}
