//! Guarantees of leases for their holders, for writers and for readers. `docs/library/LEASES.md` has the rules. Most tests
//! describe a mistake that other implementations of time to live make.

use crate::common::{ROOT, assert_says, b, crash, files_named, seal, tiny};
use crate::planted;
use slotcask::changes::{Action, Next};
use slotcask::{
    CaskOptions, CaskTable, Error, Expiry, LeaseId, Options, Store, Table, TableOptions,
    WriteOptions,
};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Clock, Env, SimDisk, SimOptions};
use slotcask_lease::{Cause, Lessor};
use std::sync::Arc;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn lease(id: u64) -> LeaseId {
    LeaseId::new(id).unwrap()
}

fn with(id: LeaseId) -> WriteOptions {
    WriteOptions::new().lease(id)
}

/// A store with a simulated clock.
struct World {
    clock: Arc<SimClock>,
    disk: SimDisk,
    store: Store,
    cask: CaskTable,
    fixed: Table,
}

impl World {
    fn new() -> Self {
        let disk = SimDisk::new(SimOptions::default());
        // Keep old log segments, so that changes can be read from the beginning.
        let (clock, store) = open(&disk, tiny(2).history_size(1 << 20));
        let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
        let fixed = store.create_table("f", TableOptions::fixed(8, 8).deadlines(true)).unwrap();
        Self { clock, disk, store, cask, fixed }
    }

    /// Opens the store on a machine that has just started.
    fn reopened(disk: SimDisk, options: Options) -> Self {
        let (clock, store) = open(&disk, options);
        let (cask, fixed) = (store.open_cask("c").unwrap(), store.open_table("f").unwrap());
        Self { clock, disk, store, cask, fixed }
    }

    /// Grants a lease, and attaches a key in each table to it.
    fn granted(&self, id: u64) -> LeaseId {
        let id = lease(id);
        self.store.leases().grant_as(id, TTL).unwrap();
        self.cask.put_with(b(id.get()), "1", &with(id)).unwrap();
        self.fixed.put_with(b(id.get()), b(1), &with(id)).unwrap();
        id
    }

    /// Advances the clock, and lets the store do its upkeep.
    fn wait(&self, time: Duration) {
        self.clock.advance(time);
        self.store.poll().unwrap();
    }

    /// True if the keys of a lease exist.
    fn are_there(&self, id: LeaseId) -> bool {
        let (cask, fixed) = (self.cask.contains(b(id.get())), self.fixed.contains(b(id.get())));
        let (cask, fixed) = (cask.unwrap(), fixed.unwrap());
        assert_eq!(cask, fixed, "one key of {id} is there, and one is not");
        cask
    }
}

fn open(disk: &SimDisk, options: Options) -> (Arc<SimClock>, Store) {
    let clock = Arc::new(SimClock::new());
    let env = Env { clock: clock.clone(), ..env_of(7, disk) };
    (clock, options.open_in(env, ROOT).unwrap())
}

/// Deletes in the changes of all shards: table, key, and whether the key had expired.
fn deletes(store: &Store) -> Vec<(u32, Vec<u8>, bool)> {
    let mut found = Vec::new();
    for shard in 0..store.shard_count() {
        let mut changes = store.changes(shard, 1).unwrap();
        while let Next::Run(run) = changes.read().unwrap() {
            for change in run {
                if let Action::Delete { key, expired } = change.action {
                    found.push((change.table, key, expired));
                }
            }
        }
    }
    found.sort();
    found
}

#[test]
fn a_lease_lives_as_long_as_it_is_renewed_and_takes_its_keys_with_it() {
    let world = World::new();
    let (held, left) = (world.granted(1), world.granted(2));
    for _ in 0..5 {
        world.wait(secs(6));
        assert_eq!(world.store.leases().keep_alive(held).unwrap(), TTL);
    }
    assert!(world.are_there(held) && !world.are_there(left));
    let leases = world.store.leases().list().unwrap();
    assert_eq!(leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [held]);
    assert!(leases[0].ttl == TTL && leases[0].left <= TTL && leases[0].left > secs(9));
    let gone = world.store.leases().keep_alive(left).unwrap_err();
    assert!(matches!(gone, Error::NoSuchLease { id } if id == left), "{gone}");
    assert_says(&gone, &["no lease 2", "grant"]);
    world.wait(secs(11));
    assert!(!world.are_there(held) && world.store.leases().list().unwrap().is_empty());
}

/// Mistake: replicas remove expired keys by their own clocks, without a record for readers of the log.
#[test]
fn every_key_that_goes_with_its_lease_is_a_record_that_others_read() {
    let world = World::new();
    let (expired, revoked) = (world.granted(1), world.granted(2));
    world.store.leases().revoke(revoked).unwrap();
    world.wait(secs(11));
    assert!(!world.are_there(expired) && !world.are_there(revoked));
    let tables = [world.cask.info().id, world.fixed.info().id];
    let of_users = deletes(&world.store).into_iter().filter(|found| tables.contains(&found.0));
    let mut expected: Vec<_> = tables
        .iter()
        .flat_map(|id| [(*id, b(1).to_vec(), true), (*id, b(2).to_vec(), false)])
        .collect();
    expected.sort();
    assert_eq!(of_users.collect::<Vec<_>>(), expected);
}

/// Mistake: a restart keeps some keys forever, or does not renew the leases.
#[test]
fn a_restart_gives_a_lease_its_whole_time_and_no_key_outlives_it() {
    for killed in [false, true] {
        let world = World::new();
        let id = world.granted(1);
        world.wait(secs(9));
        let disk = if killed {
            crash(&world.disk)
        } else {
            world.store.close().unwrap();
            world.disk.clone()
        };
        drop(world);
        let world = World::reopened(disk, tiny(2));
        world.wait(secs(9));
        assert!(world.are_there(id), "killed: {killed}");
        world.wait(secs(2));
        assert!(!world.are_there(id), "killed: {killed}");
        let World { store, disk, .. } = world;
        store.close().unwrap();
        drop(store);
        let world = World::reopened(disk, tiny(2));
        assert_eq!(world.store.leases().list().unwrap(), []);
        assert!(!world.are_there(id));
    }
}

/// Mistake: a plain put keeps the old time to live.
#[test]
fn a_put_without_the_lease_detaches_and_so_does_every_other_write() {
    let world = World::new();
    let leases = world.store.leases();
    let id = lease(1);
    leases.grant_as(id, TTL).unwrap();
    for key in 0..6 {
        world.cask.put_with(b(key), "1", &with(id)).unwrap();
        world.fixed.put_with(b(key), b(1), &with(id)).unwrap();
    }
    world.cask.put(b(0), "2").unwrap();
    world.fixed.put(b(0), b(2)).unwrap();
    world.cask.compare_and_swap(b(1), Some(b"1"), Some(b"2")).unwrap().unwrap();
    world.fixed.compare_and_swap(b(1), Some(&b(1)), Some(&b(2))).unwrap().unwrap();
    world.cask.persist(b(2)).unwrap().unwrap();
    world.fixed.persist(b(2)).unwrap().unwrap();
    world.cask.expire_in(b(3), secs(1000)).unwrap().unwrap();
    world.fixed.expire_in(b(3), secs(1000)).unwrap().unwrap();
    let keep = WriteOptions::new().keep_ttl();
    world.cask.put_with(b(4), "2", &keep).unwrap();
    world.fixed.put_with(b(4), b(2), &keep).unwrap();
    let keys = leases.keys(id).unwrap();
    let keys: Vec<_> = keys.iter().map(|key| (key.table.as_str(), key.key[0])).collect();
    assert_eq!(keys, [("c", 4), ("c", 5), ("f", 4), ("f", 5)]);
    world.wait(secs(11));
    for key in 0..6 {
        let there = (world.cask.contains(b(key)).unwrap(), world.fixed.contains(b(key)).unwrap());
        assert_eq!(there, (key < 4, key < 4), "key {key}");
    }
}

/// Mistake: the removal of an expired key deletes a value that was put after the check.
#[test]
fn a_key_that_is_put_again_while_its_lease_ends_stays() {
    let world = World::new();
    let id = world.granted(1);
    world.store.close().unwrap();
    let world = World::reopened(world.disk.clone(), tiny(2).value_cache(0));
    world.clock.advance(secs(11));
    // The first disk call of the removal reads the record of the key.
    let cask = world.cask.clone();
    world.disk.pause_at(world.disk.calls(), move || cask.put(b(1), "new").unwrap());
    assert_eq!(world.store.leases().expire(1).unwrap(), 1);
    assert!(!world.disk.unpause(), "nothing was read");
    assert_eq!(world.cask.get(b(1)).unwrap().unwrap(), b"new");
    assert!(!world.fixed.contains(b(1)).unwrap());
    assert!(world.store.leases().get(id).unwrap().is_none());
}

/// Mistake: the removal checks only the first ten leases, and stops if these are alive.
#[test]
fn leases_that_live_long_do_not_hide_one_that_does_not() {
    let world = World::new();
    let leases = world.store.leases();
    for id in 10..200 {
        leases.grant_as(lease(id), secs(10_000 + id)).unwrap();
    }
    let id = world.granted(1);
    world.wait(secs(11));
    assert!(!world.are_there(id));
    assert_eq!(leases.list().unwrap().len(), 190);
}

/// Mistake: expiry follows the wall clock.
#[test]
fn a_clock_that_is_set_ends_no_lease_and_keeps_none_alive() {
    let world = World::new();
    let id = world.granted(1);
    let wall = world.clock.wall_ms();
    world.clock.set_wall_ms(wall + 3_600_000);
    world.wait(secs(9));
    assert!(world.are_there(id));
    world.clock.set_wall_ms(wall - 3_600_000);
    world.wait(secs(2));
    assert!(!world.are_there(id));
}

/// Mistake: a time to live that overflows is accepted, and crashes every process that applies it.
#[test]
fn a_time_to_live_that_does_not_fit_is_refused_and_any_other_works() {
    let world = World::new();
    let leases = world.store.leases();
    for ttl in [Duration::ZERO, Duration::from_micros(999), Duration::MAX] {
        let error = leases.grant(ttl).unwrap_err();
        assert!(matches!(error, Error::Deadline { .. }), "{error}");
    }
    let longest = leases.grant(Duration::from_millis(u64::MAX)).unwrap();
    let short = leases.grant(Duration::from_millis(1)).unwrap();
    world.cask.put_with("k", "1", &with(longest)).unwrap();
    world.wait(secs(1 << 30));
    assert!(leases.get(longest).unwrap().is_some() && leases.get(short).unwrap().is_none());
    assert!(world.cask.contains("k").unwrap());
    assert_eq!(LeaseId::new(0), None);
    assert_eq!(LeaseId::new(u64::MAX), None);
}

/// Mistake: damaged leases are taken for an empty list.
#[test]
fn leases_that_cannot_be_read_are_an_error_and_nothing_goes() {
    let world = World::new();
    let id = world.granted(1);
    // Move the record out of the log, which an opening reads.
    seal(&world.store);
    world.store.close().unwrap();
    // Find the row of the lease by its key and its time to live.
    let row = [&id.get().to_le_bytes()[..], &10_000_u64.to_le_bytes()].concat();
    let mut damaged = 0;
    for shard in 0..2 {
        for path in files_named(&world.disk, shard, "") {
            let bytes = world.disk.read_all(&path).unwrap();
            for at in (0..bytes.len().saturating_sub(row.len())).step_by(8) {
                if bytes[at..].starts_with(&row) {
                    world.disk.flip_bit(&path, (at as u64 + 9) * 8);
                    damaged += 1;
                }
            }
        }
    }
    assert!(damaged > 0);
    let world = World::reopened(world.disk.clone(), tiny(2));
    let error = world.store.leases().list().unwrap_err();
    assert!(error.is_corruption(), "{error}");
    assert!(world.store.leases().keep_alive(id).unwrap_err().is_corruption());
    assert!(world.store.leases().grant(TTL).unwrap_err().is_corruption());
    world.wait(secs(100));
    assert!(world.are_there(id));
    world.cask.put("other", "1").unwrap();
}

/// Mistake: the limit of a removal is ignored.
#[test]
fn a_clean_up_may_be_limited_and_goes_on_where_it_ended() {
    let world = World::new();
    let ids: Vec<LeaseId> = (1..=7).map(|id| world.granted(id)).collect();
    world.clock.advance(secs(11));
    let leases = world.store.leases();
    assert_eq!([3, 3, 3, 3].map(|count| leases.expire(count).unwrap()), [3, 3, 1, 0]);
    assert!(ids.iter().all(|id| !world.are_there(*id)));
}

#[test]
fn a_lease_whose_time_has_passed_is_over_before_anybody_looks() {
    let world = World::new();
    let id = world.granted(1);
    world.clock.advance(secs(11));
    let refused = |result: slotcask::Result<()>| {
        let error = result.unwrap_err();
        assert!(matches!(error, Error::NoSuchLease { .. }), "{error}");
    };
    refused(world.cask.put_with("late", "1", &with(id)));
    refused(world.fixed.put_with(b(9), b(9), &with(id)));
    refused(world.cask.put_many_with(&[("late", "1")], &with(id)));
    refused(world.cask.put_if_absent_with("late", "1", &with(id)).map(drop));
    refused(world.store.leases().keep_alive(id).map(drop));
    let mut batch = world.store.batch();
    batch.put(&world.cask, "late", "1").unwrap();
    refused(batch.commit_with(&with(id)));
    assert_eq!(world.store.leases().get(id).unwrap(), None);
    assert!(!world.cask.contains("late").unwrap());
    // The id can be used again only after all keys are removed.
    let taken = world.store.leases().grant_as(id, TTL).unwrap_err();
    assert!(matches!(taken, Error::LeaseExists { .. }), "{taken}");
    world.store.poll().unwrap();
    world.store.leases().grant_as(id, TTL).unwrap();
    assert!(!world.are_there(id));
}

#[test]
fn a_lease_is_not_taken_while_a_value_is_being_attached_to_it() {
    let (mut lessor, id) = (Lessor::default(), lease(1));
    lessor.start(id, TTL, secs(0));
    assert!(lessor.pin(id, secs(1)) && lessor.pin(id, secs(1)));
    assert!(lessor.end(id, secs(2)));
    assert_eq!((lessor.take(9), lessor.take_one(id), lessor.look_at()), (vec![], None, None));
    assert!(!lessor.pin(id, secs(2)) && !lessor.unpin(id) && lessor.unpin(id));
    let ended = lessor.take(9);
    assert_eq!((ended[0].id, ended[0].cause, ended.len()), (id, Cause::Revoked, 1));
}

#[test]
fn a_value_that_had_a_time_to_live_goes_with_the_lease_that_it_has_now() {
    let world = World::new();
    let id = lease(1);
    world.store.leases().grant_as(id, TTL).unwrap();
    let ttl = WriteOptions::new().ttl(secs(100));
    world.fixed.put_with(b(1), b(1), &ttl).unwrap();
    world.cask.put_with(b(1), "1", &ttl).unwrap();
    world.fixed.put_with(b(1), b(1), &with(id)).unwrap();
    world.cask.put_with(b(1), "1", &with(id)).unwrap();
    assert_eq!(world.cask.expiry(b(1)).unwrap(), Some(Expiry::Never));
    assert_eq!(world.fixed.expiry(b(1)).unwrap(), Some(Expiry::Never));
    world.wait(secs(11));
    assert!(!world.are_there(id));
}

#[test]
fn all_keys_of_a_shard_go_in_one_batch_and_survive_merges_and_checkpoints_until_then() {
    let world = World::new();
    let id = lease(1);
    world.store.leases().grant_as(id, TTL).unwrap();
    for key in 0..100 {
        world.cask.put_with(b(key), [key as u8; 500], &with(id)).unwrap();
        world.cask.put(b(1000 + key), [0; 500]).unwrap();
        world.cask.delete(b(1000 + key)).unwrap();
    }
    world.store.checkpoint().unwrap();
    world.store.merge().unwrap();
    assert_eq!(world.store.leases().keys(id).unwrap().len(), 100);
    let before = world.store.stats().unwrap();
    world.wait(secs(11));
    assert_eq!(world.cask.iter().count(), 0);
    let after = world.store.stats().unwrap();
    let expired =
        |stats: &slotcask::Stats| stats.shards.iter().map(|shard| shard.expired).sum::<u64>();
    // The lease itself has at most two rows.
    assert!((100..=102).contains(&(expired(&after) - expired(&before))));
}

#[test]
fn tables_of_the_engine_are_neither_seen_nor_touched() {
    let world = World::new();
    world.granted(1);
    let names: Vec<String> =
        world.store.tables().unwrap().into_iter().map(|table| table.name).collect();
    assert_eq!(names, ["c", "f"]);
    assert_eq!(world.store.stats().unwrap().tables.len(), 2);
    let name = slotcask_format::lease::lease_table(0);
    let unknown = [
        world.store.open_cask(&name).map(drop),
        world.store.open_table(&name).map(drop),
        world.store.drop_table(&name),
        world.store.clear_table(&name),
    ];
    assert!(unknown.iter().all(|answer| matches!(answer, Err(Error::NoSuchTable { .. }))));
    let refused = [
        world.store.create_cask("\0leases-7", &CaskOptions::new()).map(drop),
        world.store.create_table("\0leases-7", TableOptions::fixed(1, 1)).map(drop),
    ];
    for answer in refused {
        assert_says(&answer.unwrap_err(), &["NUL", "choose another"]);
    }
}

#[test]
fn what_cannot_be_attached_says_what_to_do() {
    let world = World::new();
    let id = lease(1);
    world.store.leases().grant_as(id, TTL).unwrap();
    let plain = world.store.create_table("plain", TableOptions::fixed(8, 8)).unwrap();
    let error = plain.put_with(b(1), b(1), &with(id)).unwrap_err();
    assert_says(&error, &["option lease", "TableOptions::deadlines"]);
    let error = world.cask.put_with("k", "1", &with(lease(2))).unwrap_err();
    assert_says(&error, &["no lease 2"]);
    world.store.close().unwrap();
    let (_, store) = open(&world.disk, tiny(2).read_only(true));
    let listed = store.leases().list().unwrap();
    assert_eq!((listed.len(), listed[0].id, listed[0].left), (1, id, TTL));
    for error in [
        store.leases().grant(TTL).unwrap_err(),
        store.leases().keep_alive(id).unwrap_err(),
        store.leases().revoke(id).unwrap_err(),
        store.leases().keys(id).unwrap_err(),
    ] {
        assert!(matches!(error, Error::ReadOnly { .. }), "{error}");
    }
}

#[test]
fn a_store_without_leases_has_nothing_of_them() {
    let world = World::new();
    world.store.leases().list().unwrap();
    assert!(matches!(world.store.leases().revoke(lease(1)), Err(Error::NoSuchLease { .. })));
    world.store.close().unwrap();
    let found = slotcask::tools::check(&env_of(3, &world.disk), ROOT.as_ref(), &mut |_, _| {});
    assert!(found.unwrap().is_sound());
    let names = files_named(&world.disk, 0, "");
    let holds = |path| {
        let bytes = world.disk.read_all(path).unwrap();
        bytes.windows(7).any(|window| window == b"\0leases")
    };
    assert!(!names.iter().any(|path| holds(path)));
}

#[test]
fn a_deadline_that_would_name_a_lease_stays_a_deadline() {
    let world = World::new();
    let id = world.granted(1);
    let options = WriteOptions::new().deadline_ms(id.deadline_ms());
    world.cask.put_with(b(1), "1", &options).unwrap();
    world.fixed.put_with(b(1), b(1), &options).unwrap();
    assert!(world.cask.expiry(b(1)).unwrap().unwrap().deadline_ms() > Some(id.deadline_ms()));
    world.wait(secs(11));
    assert!(world.are_there(id));
}

planted::searches! {
    a_lease_lives_as_long_as_it_is_renewed_and_takes_its_keys_with_it {
        "lease_renewal_forgotten" => "there is no lease 1",
    }
    a_restart_gives_a_lease_its_whole_time_and_no_key_outlives_it {
        "lease_row_stays" => "left: [Lease {",
        "lease_loses_time" => "assert!(world.are_there(id)",
    }
    a_key_that_is_put_again_while_its_lease_ends_stays {
        "lease_removes_blindly" => "world.cask.get(b(1))",
    }
    a_clock_that_is_set_ends_no_lease_and_keeps_none_alive {
        "lease_ends_by_wall_clock" => "assert!(world.are_there(id)",
    }
    a_lease_whose_time_has_passed_is_over_before_anybody_looks {
        "lease_revives" => "result.unwrap_err()",
    }
    a_lease_is_not_taken_while_a_value_is_being_attached_to_it {
        "lease_ignores_pins" => "left: ([Ended {",
    }
    a_value_that_had_a_time_to_live_goes_with_the_lease_that_it_has_now {
        "lease_slot_not_listed" => "one key of 1 is there",
    }
    all_keys_of_a_shard_go_in_one_batch_and_survive_merges_and_checkpoints_until_then {
        "lease_unknown_to_shard" => "world.cask.iter().count()",
    }
}
