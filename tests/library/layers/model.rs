//! Random writes to an indexed map, with expiry, leases and builds, while the power fails at random calls of
//! the disk. The rows must equal those of a model, and the indexes the rows.

use super::shared::users::{EMAIL, IDS, User, Users, Write, check, own_user, users};
use crate::common::{ROOT, Random, tiny, with_seeds, world};
use slotcask::{Index, LeaseId, Result, Store};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{Clock, Env, SimDisk};
use slotcask_testing::clocks::Still;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The end of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Never,
    At(u64),
    Leased,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Model(BTreeMap<u32, (User, End)>);

impl Model {
    /// Returns false for a duplicate.
    fn apply(&mut self, write: &Write, now_ms: u64) -> bool {
        let (rows, end) =
            (&mut self.0, |ms| if ms == 0 { End::Never } else { End::At(now_ms + ms) });
        match write.clone() {
            Write::Put(id, user, _) | Write::PutLeased(id, user)
                if rows.iter().any(|(other, (it, _))| *other != id && it.0 == user.0) =>
            {
                return false;
            }
            Write::Put(id, user, ms) => _ = rows.insert(id, (user, end(ms))),
            Write::PutLeased(id, user) => _ = rows.insert(id, (user, End::Leased)),
            Write::Move(id, city) => _ = rows.entry(id).and_modify(|(user, _)| user.1 = city),
            Write::Remove(id) => _ = rows.remove(&id),
            Write::Expire(id, ms) => _ = rows.entry(id).and_modify(|row| row.1 = end(ms)),
            Write::DeleteRange(from, to) => rows.retain(|id, _| !(from..=to).contains(id)),
            Write::Swap(one, other) => {
                if let (Some(first), Some(second)) =
                    (rows.get(&one).cloned(), rows.get(&other).cloned())
                {
                    rows.extend([(one, (second.0, End::Never)), (other, (first.0, End::Never))]);
                }
            }
        }
        true
    }

    fn is_in(&self, users: &Users) -> bool {
        users
            .iter()
            .map(Result::unwrap)
            .eq(self.0.iter().map(|(id, (user, _))| (*id, user.clone())))
    }
}

struct Life {
    shards: u32,
    random: Random,
    disk: SimDisk,
    /// Does not move when it is read, so the model knows each expiry time.
    clock: Arc<Still>,
    model: Model,
    /// The model before the call that the power loss has interrupted.
    before: Model,
}

/// Runs a builder that dies after it has computed `keys` cities or tags. Later writes then meet a build in progress.
fn build_partly(store: &Store, keys: u64) -> Result<()> {
    thread_local! {
        static LEFT: Cell<u64> = const { Cell::new(0) };
    }
    fn counted<T>(keys: T) -> T {
        LEFT.set(LEFT.get().checked_sub(1).unwrap_or_else(|| resume_unwind(Box::new("dead"))));
        keys
    }
    const CITY: Index<User, String> = Index::new("city", 1, |user| counted(vec![user.1.clone()]));
    const TAG: Index<User, char> = Index::new("tag", 1, |user| counted(user.2.chars().collect()));
    LEFT.set(keys);
    let users: Users = store.indexed_map("users", &[&EMAIL, &CITY, &TAG])?;
    catch_unwind(AssertUnwindSafe(|| users.build_indexes())).unwrap_or(Ok(()))
}

const LEASE: LeaseId = LeaseId::new(7).unwrap();

impl Life {
    fn open(&self) -> Store {
        let env = Env { clock: self.clock.clone(), ..env_of(self.random.0, &self.disk) };
        tiny(self.shards)
            .segment_size(128 << 10)
            .log_size(u64::from(self.shards) << 20)
            .open_in(env, ROOT)
            .unwrap()
    }

    /// Runs until the power fails.
    fn live(&mut self, store: &Store, users: &Users, is_built: &mut bool) -> Result<()> {
        if store.leases().list()?.is_empty() {
            store.leases().grant_as(LEASE, Duration::from_secs(1 << 20))?;
        }
        loop {
            self.before = self.model.clone();
            match self.random.below(60) {
                0 => {
                    self.clock.0.fetch_add(self.random.below(30), Ordering::Relaxed);
                    let now_ms = self.clock.wall_ms();
                    self.model.0.retain(|_, row| !matches!(row.1, End::At(at) if at <= now_ms));
                    self.before = self.model.clone();
                    store.poll()?;
                }
                1 => {
                    self.model.0.retain(|_, row| row.1 != End::Leased);
                    store.leases().revoke(LEASE)?;
                    store.leases().grant_as(LEASE, Duration::from_secs(1 << 20))?;
                }
                2 if !*is_built => build_partly(store, 1 + self.random.below(2 * IDS))?,
                3 if !*is_built => {
                    users.build_indexes()?;
                    *is_built = true;
                }
                // The index of emails stays, so that no duplicate can get in.
                4 if *is_built && self.random.below(3) == 0 => {
                    *is_built = false;
                    users.drop_index(["city", "tag"][self.random.below(2) as usize])?;
                }
                5 if *is_built => check(store, users)?,
                _ => {
                    let write = Write::random(&mut |bound| self.random.below(bound), *is_built);
                    let is_accepted = self.model.apply(&write, self.clock.wall_ms());
                    assert_eq!(write.apply(store, users, LEASE)?, is_accepted, "{write:?}");
                }
            }
        }
    }
}

fn live(seed: u64) {
    let (random, disk, clock) = (Random(seed), world(seed).1, Arc::default());
    let shards = if seed.is_multiple_of(2) { 4 } else { 1 };
    let mut life =
        Life { shards, random, disk, clock, model: Model::default(), before: Model::default() };
    let rows: Vec<_> = (0..IDS as u32).map(|id| (id, own_user(id, seed))).collect();
    users(&life.open()).unwrap().put_many(&rows).unwrap();
    life.model.0.extend(rows.into_iter().map(|(id, user)| (id, (user, End::Never))));
    let mut is_built = false;
    for _ in 0..12 {
        let store = life.open();
        let users = users(&store).unwrap();
        // The opening goes on with a revocation that the power loss has interrupted.
        while store.poll().unwrap() {}
        if !life.model.is_in(&users) {
            life.model = life.before.clone();
            let differs =
                |(id, row): &(&u32, &(User, End))| users.get(*id).unwrap().as_ref() != Some(&row.0);
            let first = life.model.0.iter().find(differs);
            assert!(life.model.is_in(&users), "the rows differ from the model: {first:?}");
        }
        // A write may or may not have changed only the end of its row, so the store decides.
        let leased = store.leases().keys(LEASE).unwrap_or_default();
        for (id, (_, end)) in &mut life.model.0 {
            let is_leased = leased
                .iter()
                .any(|it| it.table == "users" && it.key == slotcask::AsKey::<u32>::to_bytes(id));
            let found =
                users.expiry(id).unwrap().unwrap().deadline_ms().map_or(End::Never, End::At);
            let found = if is_leased { End::Leased } else { found };
            assert!(
                found == *end || life.before.0.get(id).is_some_and(|row| row.1 == found),
                "the end of {id}"
            );
            *end = found;
        }
        if is_built {
            check(&store, &users).unwrap();
        }
        life.disk.stop_after(life.disk.io_count() + life.random.below(300));
        life.live(&store, &users, &mut is_built).unwrap_err();
        let mut plan =
            if life.random.below(2) == 0 { CrashPlan::keep_all() } else { CrashPlan::keep_none() };
        life.disk = life.disk.fork().crash(&mut plan);
    }
    let store = life.open();
    let users = users(&store).unwrap();
    while store.poll().unwrap() {}
    users.build_indexes().and_then(|()| check(&store, &users)).unwrap();
}

#[test]
pub fn indexes_and_rows_agree_through_expiry_builds_and_power_losses() {
    with_seeds(6, live);
}

#[test]
fn a_migration_loses_no_row_wherever_the_power_fails() {
    let ((env, first), options) = (world(1), tiny(1).segment_size(64 << 10).log_size(512 << 10));
    let store = options.clone().open_in(env, ROOT).unwrap();
    store
        .map::<u32, u64>("old")
        .unwrap()
        .put_many(&(0..700).map(|id| (id, id.into())).collect::<Vec<(u32, u64)>>())
        .unwrap();
    store.close().unwrap();
    let migrate = |store: &Store| {
        let (old, new) = (store.map::<u32, u64>("old")?, users(store)?);
        new.build_indexes()?;
        store
            .migrate_rows("001", &old, &new, |id, variant| Some((id, own_user(id, variant))))
            .map(|_| new)
    };
    for calls in (0..).step_by(3) {
        let disk = first.fork();
        let store = options.clone().open_in(env_of(2, &disk), ROOT).unwrap();
        disk.stop_after(disk.io_count() + calls);
        let is_complete = migrate(&store).is_ok();
        let disk = disk.fork().crash(&mut CrashPlan::keep_none());
        let store = options.clone().open_in(env_of(3, &disk), ROOT).unwrap();
        assert!(store.is_migrated("001").unwrap() || !is_complete);
        let new = migrate(&store).unwrap();
        assert!(
            new.iter().map(Result::unwrap).eq((0..700).map(|id| (id, own_user(id, id.into())))),
            "{calls}"
        );
        if is_complete {
            assert!(calls > 10);
            return check(&store, &new).unwrap();
        }
    }
}
