//! Finds the problems of a store's shards, disks and clock.

use super::{Entry, MERGED, Store, StoreInner};
use crate::health::Health;
use crate::health::Verdict::{Degraded, Failing};
use slotcask_directory::swap::ASIDE;
use slotcask_format::guards::GuardKind;
use slotcask_io::Env;
use slotcask_shard::{Error, ShardStats};
use std::path::Path;

/// Any store needs this much free space, for its log and a merge.
const FREE_MIN: u64 = 512 << 20;
/// The free share of a disk below which merges may lack room.
const FREE_PERCENT_MIN: u64 = 15;

pub(super) const SUPERBLOCK_DAMAGED: &str = "one copy of the superblock is damaged";
const MAKE_ROOM: &str = "enlarge the disk, or delete rows or other files";

impl Store {
    /// Returns a verdict, and each problem with its next step: a failed, full or low disk, damage that the store has
    /// met, failing checkpoints or merges, rows that a migration has merged, a clock that was set, too few followers,
    /// records that were set aside, and a copy without a leader. A store with [`leader_addr`](crate::Options) also
    /// reports its lag, and why it waits for its leader.
    ///
    /// Reads no file, and takes the lock of each shard briefly. A closed store is failing.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// let store = slotcask::Store::open(directory.path().join("db"))?;
    /// for problem in store.health().problems {
    ///     eprintln!("{}: {}; {}", problem.code, problem.what, problem.next);
    /// }
    /// store.close()?;
    /// assert_eq!(store.health().verdict(), slotcask::Verdict::Failing);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub fn health(&self) -> Health {
        if let Some(proxy) = &self.inner.proxy {
            let copy =
                proxy.gate.try_pass(Entry::Admitted, |copy| Ok(Self { inner: copy.store.clone() }));
            return match copy {
                Some(Ok(promoted)) if !promoted.is_copy() => promoted.health(),
                Some(Err(error)) => unusable(&error),
                _ => proxy.follower.health(),
            };
        }
        self.examine().unwrap_or_else(|error| unusable(&error))
    }

    /// As [`Store::health`], for a store that is no proxy.
    pub(crate) fn examine(&self) -> Result<Health, Error> {
        let (store, mut health) = (&*self.inner, Health::default());
        judge_shards(&self.quick_stats()?, self.is_copy(), &mut health);
        // A failed or full disk also makes the upkeep fail.
        if health.verdict() != Failing {
            if let Some(error) = store.shards.iter().find_map(|shard| shard.upkeep_failure()) {
                let what = format!("a checkpoint, merge or scrub has failed: {error}");
                health.add(Degraded, "upkeep", what, "remove the cause; the store tries again");
            }
            store.judge_space(&mut health);
        }
        store.judge_headers(&mut health);
        store.judge_replication(&mut health);
        judge_aside(&store.env, &store.root, &mut health);
        self.judge_migrations(&mut health);
        self.judge_clock(&mut health);
        Ok(health)
    }

    fn judge_migrations(&self, health: &mut Health) {
        let prefix = GuardKind::Migrated.name_for("");
        let names = self.inner.names.read();
        let guards = names.range(prefix.clone()..).map(|(name, _)| name.clone());
        let guards = Vec::from_iter(guards.take_while(|name| name.starts_with(&prefix)));
        drop(names);
        // Unlike `contains`, this reads no file.
        let has_merged =
            |it: &&String| self.open_cask(it).is_ok_and(|it| it.size_on_disk(MERGED) > 0);
        let tables = Vec::from_iter(guards.iter().filter(has_merged).map(|it| &it[prefix.len()..]));
        if !tables.is_empty() {
            let what = format!(
                "a migration may have merged, evicted or mixed up rows, whose originals only {tables:?} still holds"
            );
            health.add(
                Degraded,
                "migration_merged",
                what,
                "check the new map, recover the rows that you need, then drop the named tables",
            );
        }
    }
}

/// Reports the records that a follower has set aside in `root`. They outlast its promotion.
pub(crate) fn judge_aside(env: &Env, root: &Path, health: &mut Health) {
    let names = env.disk.list(root).into_iter().flatten().map(|entry| entry.name);
    let time = |name: &str| name.strip_prefix(ASIDE)?.parse::<u64>().ok();
    if let Some((_, name)) = names.filter_map(|name| Some((time(&name)?, name))).max() {
        let what = format!("{} has records that the leader lacks", root.join(name).display());
        let next = "save what you need with `slotcask aside`, then remove that directory";
        health.add(Degraded, "aside", what, next);
    }
}

pub(super) fn unusable(error: &Error) -> Health {
    let mut health = Health::default();
    let next = match error {
        Error::Closed | Error::Forked => "open the store again",
        _ => "ask from outside of the update",
    };
    health.add(Failing, "closed", error.to_string(), next);
    health
}

fn judge_shards(shards: &[ShardStats], is_copy: bool, health: &mut Health) {
    for stats in shards {
        let shard = stats.shard;
        if let Some(cause) = &stats.poisoned {
            let what = format!("shard {shard} refuses writes after a failure: {cause}");
            health.add(
                Failing,
                "poisoned",
                what,
                "check the disk and the kernel's log, then restart",
            );
        }
        // A copy that only lacks its reserve still keeps up.
        if let Some(cause) = stats.refused.as_ref().filter(|_| !is_copy) {
            health.add(Failing, "disk_full", format!("writes are refused: {cause}"), MAKE_ROOM);
        }
        if stats.merge_refused || stats.large_merge_failed {
            let what = format!("the merges of shard {shard} fail, so they free no space");
            health.add(
                Degraded,
                "merges",
                what,
                "make room on the disk, or read the cause in the log",
            );
        }
    }
    let sum = |of: fn(&ShardStats) -> u64| shards.iter().map(of).sum::<u64>();
    let (records, files) = (sum(|it| it.damaged_records), sum(|it| it.unreadable_files));
    if records + files > 0 {
        let what =
            format!("stored data is damaged (records: {records}, unreadable files: {files})");
        let next = "replace this store from another server or a backup; `slotcask check DIR` lists the damage of a closed store";
        health.add(Degraded, "damaged", what, next);
    }
    if let pages @ 1.. = sum(|it| it.scrub_damaged) {
        let what =
            format!("the scrub has mended damaged pages ({pages}), so the disk may be failing");
        health.add(
            Degraded,
            "disk_errors",
            what,
            "check or replace the disk; a restart clears this",
        );
    }
}

impl StoreInner {
    fn judge_headers(&self, health: &mut Health) {
        let of_shards = self.recovery.shards.iter().map(|it| it.headers_damaged).sum::<u64>();
        let of_store = self.recovery.warnings.iter().any(|it| it.starts_with(SUPERBLOCK_DAMAGED));
        if let copies @ 1.. = of_shards + u64::from(of_store) {
            let what = format!("the opening found damaged copies of file headers ({copies})");
            let next = "check the disk; a backup or a new copy has whole headers";
            health.add(Degraded, "disk_errors", what, next);
        }
    }

    fn judge_replication(&self, health: &mut Health) {
        if self.role.follows() && !self.options.follow && !self.read_only {
            let what = "the store is a copy that follows no leader, and takes no writes".to_owned();
            let next = "open it with `leader_addr`. Only if no other store leads, use `promote_copy(true)`";
            health.add(Failing, "not_following", what, next);
        }
        if let Some((have, wanted)) = self.missing_followers() {
            let what = format!("too few followers can confirm writes: {have} of {wanted}");
            let next = "start the missing followers, or lower `sync_replicas`";
            health.add(Failing, "too_few_followers", what, next);
        }
    }

    fn judge_space(&self, health: &mut Health) {
        // This disk does not count the files of readers as free.
        let disk = &self.outside.disk;
        // A shard may be a link to another disk.
        let dirs = self.shards.iter().map(|shard| &shard.log.ident().dir);
        let Some((free, dir)) = dirs.filter_map(|dir| Some((disk.free_bytes(dir)?, dir))).min()
        else {
            return;
        };
        let stored = || {
            let bytes = |it: ShardStats| {
                it.log_bytes + it.cask_live_bytes + it.cask_dead_bytes + it.large_bytes
            };
            self.shards.iter().map(|shard| bytes(shard.stats())).sum()
        };
        if is_low(free, disk.size_bytes(dir), stored) {
            let what = format!("the disk has only {} MiB free", free >> 20);
            health.add(Degraded, "disk_low", what, MAKE_ROOM);
        }
    }
}

/// A disk that other files fill is not low while the store could double.
fn is_low(free: u64, size: Option<u64>, stored: impl FnOnce() -> u64) -> bool {
    free < FREE_MIN
        || size.is_some_and(|size| free < size / 100 * FREE_PERCENT_MIN) && free < stored()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_disk_is_low_in_relation_to_its_store() {
        let is_low =
            |free: u64, stored: u64| super::is_low(free << 30, Some(1000 << 30), || stored << 30);
        assert_eq!(
            [is_low(140, 860), is_low(160, 840), is_low(10, 1), is_low(0, 0)],
            [true, false, false, true]
        );
    }
}
