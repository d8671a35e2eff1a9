//! The typed workloads, as a child process runs them: load, measure, close, reopen and check.

use super::tables::{EMAIL, FIXED_LEN, Id, Layout, NEWEST, Setup, Tables, id};
use super::timing::{paced, timed};
use super::{Kind, WORKLOADS};
use crate::child::{Done, Task, Work};
use crate::engine::{Durability::Buffered, Outcome};
use crate::machine;
use crate::measure::beside;
use crate::values::{is_value_of, read_all, with_value};
use crate::workload::{Random, mix};
use slotcask_format::record::record_size;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The peers sync buffered writes as often as slotcask does.
const SYNC_PERIOD: Duration = Duration::from_millis(100);
/// The writer beside readers commits 5,000 times a second. redb falls behind at much higher rates.
const WRITE_PERIOD: Duration = Duration::from_micros(200);
/// Rows in a commit of the load. Larger ones would add to the peak memory.
const LOAD_BATCH: usize = 1000;
/// Bytes of a profile, a user, an account in a cask table, and a row of the tiny store.
const ROW_LEN: usize = 100;
/// Bytes of a post and of a job.
const TEXT_LEN: usize = 200;
/// Loaded posts of each user.
const POSTS: u64 = 20;
/// Accounts in a group.
const MEMBERS: u64 = 10;

/// One run of a workload. Each value begins with its key and a second number: its version, or a balance.
struct Run<'a> {
    task: &'a Task,
    time: Duration,
    kind: Kind,
    setup: Setup,
    /// The number of users, waiting jobs, groups of accounts, or rows.
    count: u64,
    /// For each of these, its added posts or its version. The queue counts its finished jobs in the first.
    changes: Vec<AtomicU64>,
}

/// Runs a workload on one engine.
pub fn perform<T: Tables>(task: &Task) -> Outcome<Done> {
    let Work::Typed(plan) = task.work else { return Err("the work is not typed".into()) };
    let workload = WORKLOADS.get(plan.workload).ok_or("unknown workload")?;
    let (kind, layout, durability) = (workload.kind, workload.layout, workload.durability);
    let part = match kind {
        Kind::Feed | Kind::Transfers { .. } | Kind::Snapshots => 200,
        Kind::Queue => 2000,
        Kind::Index => 40,
        Kind::Mixed => 640,
        Kind::Tiny => 20_000,
    };
    let count = task.keys.div_ceil(part);
    let changes = (0..count).map(|_| AtomicU64::new(0)).collect();
    let setup = Setup { layout, durability, shards: plan.shards };
    let run = Run { task, time: plan.time, kind, setup, count, changes };
    // The first value allocates the pool of all values, which is not the engine's memory.
    value(0, 0, ROW_LEN);
    let before = machine::memory();

    let tables: T = run.open()?;
    run.load(&tables)?;
    tables.settle()?;
    let timing = if kind == Kind::Tiny {
        tables.close()?;
        run.tiny::<T>()?
    } else {
        let timing = if durability == Buffered && !T::SYNCS_ITSELF {
            beside(|stop| paced(stop, SYNC_PERIOD, || tables.sync()), || run.measure(&tables))?.0
        } else {
            run.measure(&tables)?
        };
        tables.close()?;
        timing
    };
    let memory = machine::memory_peak().saturating_sub(before) as f64;
    let disk = machine::disk_used(&task.dir)? as f64;

    let start = Instant::now();
    let tables: T = run.open()?;
    let first = if kind == Kind::Queue { run.changes(0) } else { 0 };
    tables.get(first, |value| second_number(value, first).map(drop))?;
    let seconds = start.elapsed().as_secs_f64();
    run.check(&tables).map_err(|error| format!("after reopening: {error}"))?;
    tables.close()?;
    Ok(Done { seconds, memory, disk, live: run.live_bytes() as f64, ..timing })
}

impl Run<'_> {
    fn open<T: Tables>(&self) -> Outcome<T> {
        T::open(&self.task.dir, self.setup)
    }

    fn changes(&self, number: u64) -> u64 {
        self.changes[number as usize].load(Relaxed)
    }

    /// Counts a change, and returns the new count. Only one thread calls this.
    fn change(&self, number: u64) -> u64 {
        let changes = self.changes(number) + 1;
        self.changes[number as usize].store(changes, Relaxed);
        changes
    }

    fn account_len(&self) -> usize {
        if self.setup.layout == Layout::Fixed { FIXED_LEN } else { ROW_LEN }
    }

    /// Bytes of a value of the queue, the mixed sizes or the tiny store.
    fn len(&self, id: Id, version: u64) -> usize {
        match self.kind {
            // From 100 B to 200 KB, with equally many in each power of two.
            Kind::Mixed => {
                let part = (mix(id << 32 | version) >> 32) as f64 / (1_u64 << 32) as f64;
                (100.0 * 2000_f64.powf(part)) as usize
            }
            Kind::Queue => TEXT_LEN,
            _ => ROW_LEN,
        }
    }

    fn load(&self, tables: &impl Tables) -> Outcome<()> {
        let numbers = 0..self.count;
        let groups = |members, len| {
            let ids = (0..self.count * members).map(move |at| id(at / members, at % members));
            load(ids.map(|id| (id, value(id, 0, len))), |rows| tables.load(rows))
        };
        match self.kind {
            Kind::Feed => {
                let profiles = numbers.map(|user| (user, value(user, 0, ROW_LEN)));
                load(profiles, |rows| tables.load_profiles(rows))?;
                groups(POSTS, TEXT_LEN)
            }
            Kind::Transfers { .. } | Kind::Snapshots => groups(MEMBERS, self.account_len()),
            Kind::Index => load(numbers.map(|id| (id, user(id, 0))), |rows| tables.put_users(rows)),
            Kind::Mixed => (0..self.count).try_for_each(|id| self.put(tables, id, 0)),
            Kind::Queue | Kind::Tiny => {
                load(numbers.map(|id| (id, value(id, 0, self.len(id, 0)))), |rows| {
                    tables.load(rows)
                })
            }
        }
    }

    fn measure(&self, tables: &impl Tables) -> Outcome<Done> {
        let (count, seed, time) = (self.count, self.task.seed, self.time);
        match self.kind {
            Kind::Feed => {
                // The load has left the peers' files in the page cache. Reading fills every engine's own cache.
                self.check(tables)?;
                timed(1, seed, time, |done, random| {
                    let user = random.below(count);
                    if !done.is_multiple_of(10) {
                        return self.feed(tables, user);
                    }
                    let post = id(user, POSTS - 1 + self.change(user));
                    with_value(post, 0, TEXT_LEN, |value| tables.put(post, value))
                })
            }
            Kind::Queue => timed(1, seed, time, |first, _| {
                self.put(tables, first + count, 0)?;
                self.change(0);
                tables.pop(first, |job| check(job, first, 0, TEXT_LEN))
            }),
            Kind::Transfers { threads } => timed(threads, seed, time, |_, random| {
                transfer(tables, [random.below(count), random.below(count)], random)
            }),
            Kind::Snapshots => self.beside_writer(
                |random| transfer(tables, [random.below(count); 2], random),
                |random| match self.balance(tables, random.below(count))? {
                    0 => Ok(()),
                    _ => Err("a snapshot shows half a transfer".into()),
                },
            ),
            Kind::Index => self.beside_writer(
                |random| {
                    let id = random.below(count);
                    tables.put_users(&[(id, user(id, self.change(id)))])
                },
                |random| look_up(tables, random.below(count)).map(drop),
            ),
            Kind::Mixed => timed(1, seed, time, |done, random| match random.below(count) {
                id if done.is_multiple_of(5) => self.put(tables, id, self.change(id)),
                id => self.get(tables, id, self.changes(id)),
            }),
            Kind::Tiny => Err("the tiny store opens its own tables".into()),
        }
    }

    fn tiny<T: Tables>(&self) -> Outcome<Done> {
        timed(1, self.task.seed, self.time, |_, random| {
            let (tables, id) = (self.open::<T>()?, random.below(self.count));
            self.get(&tables, id, self.changes(id))?;
            self.put(&tables, id, self.change(id))?;
            tables.close()
        })
    }

    fn beside_writer(
        &self,
        write: impl Fn(&mut Random) -> Outcome<()> + Sync,
        read: impl Fn(&mut Random) -> Outcome<()> + Sync,
    ) -> Outcome<Done> {
        let mut random = Random::new(mix(!self.task.seed));
        let (timing, writer_rate) = beside(
            |stop| paced(stop, WRITE_PERIOD, || write(&mut random)),
            || timed(1, self.task.seed, self.time, |_, random| read(random)),
        )?;
        Ok(Done { writer_rate, ..timing })
    }

    fn put(&self, tables: &impl Tables, id: Id, version: u64) -> Outcome<()> {
        with_value(id, version, self.len(id, version), |value| tables.put(id, value))
    }

    fn get(&self, tables: &impl Tables, id: Id, version: u64) -> Outcome<()> {
        tables.get(id, |value| check(value, id, version, self.len(id, version)))
    }

    fn feed(&self, tables: &impl Tables, user: u64) -> Outcome<()> {
        let (posts, mut seen) = (POSTS + self.changes(user), 0);
        tables.feed(user, |value| {
            let (id, len) =
                if seen == 0 { (user, ROW_LEN) } else { (id(user, posts - seen), TEXT_LEN) };
            seen += 1;
            check(value, id, 0, len)
        })?;
        if seen == 1 + NEWEST as u64 { Ok(()) } else { Err("a feed lacks posts".into()) }
    }

    /// The sum of a group's accounts. Balances begin at 0, and wrap around.
    fn balance(&self, tables: &impl Tables, group: u64) -> Outcome<u64> {
        let (mut sum, mut seen) = (0_u64, 0);
        tables.snapshot(group, |account| {
            sum = sum.wrapping_add(second_number(read_all(account), id(group, seen))?);
            seen += 1;
            Ok(())
        })?;
        if seen == MEMBERS { Ok(sum) } else { Err("a snapshot lacks accounts".into()) }
    }

    /// Checks the rows, while no thread writes.
    fn check(&self, tables: &impl Tables) -> Outcome<()> {
        let mut total = 0_u64;
        (0..self.count).try_for_each(|number| match self.kind {
            Kind::Feed => self.feed(tables, number),
            Kind::Queue => self.get(tables, self.changes(0) + number, 0),
            Kind::Transfers { .. } | Kind::Snapshots => {
                self.balance(tables, number).map(|sum| total = total.wrapping_add(sum))
            }
            Kind::Index if look_up(tables, number)? == self.changes(number) => Ok(()),
            Kind::Index => Err(format!("user {number} has an old value").into()),
            Kind::Mixed | Kind::Tiny => self.get(tables, number, self.changes(number)),
        })?;
        if total == 0 { Ok(()) } else { Err("the transfers have changed the total".into()) }
    }

    /// Bytes of the live rows as records of slotcask's log: keys, values and headers.
    fn live_bytes(&self) -> u64 {
        let record = |len| record_size(0, size_of::<Id>(), len) as u64;
        let of_number = |number| match self.kind {
            Kind::Feed => record(ROW_LEN) + (POSTS + self.changes(number)) * record(TEXT_LEN),
            Kind::Transfers { .. } | Kind::Snapshots => MEMBERS * record(self.account_len()),
            Kind::Index => record(ROW_LEN) + record(EMAIL.len()),
            Kind::Queue | Kind::Mixed | Kind::Tiny => {
                record(self.len(number, self.changes(number)))
            }
        };
        (0..self.count).map(of_number).sum()
    }
}

fn load(
    mut rows: impl Iterator<Item = (Id, Vec<u8>)>,
    store: impl Fn(&[(Id, Vec<u8>)]) -> Outcome<()>,
) -> Outcome<()> {
    loop {
        let batch: Vec<_> = rows.by_ref().take(LOAD_BATCH).collect();
        if batch.is_empty() {
            return Ok(());
        }
        store(&batch)?;
    }
}

fn value(id: Id, version: u64, len: usize) -> Vec<u8> {
    with_value(id, version, len.max(ROW_LEN), |value| value[..len].to_vec())
}

/// The version or balance in a value. Fails if the value belongs to another key.
#[inline]
fn second_number(value: &[u8], id: Id) -> Outcome<u64> {
    match value.as_chunks().0 {
        [first, second, ..] if *first == id.to_le_bytes() => Ok(u64::from_le_bytes(*second)),
        _ => Err(format!("key {id:#x} has the value of another key").into()),
    }
}

/// Reads every byte of a value, and fails unless it is the expected one.
#[inline]
fn check(value: &[u8], id: Id, version: u64, len: usize) -> Outcome<()> {
    let is_right = second_number(read_all(value), id)? == version && is_value_of(value, id, len);
    if is_right { Ok(()) } else { Err(format!("key {id:#x} has a wrong value").into()) }
}

/// Moves a random amount between two different accounts of these groups.
fn transfer(tables: &impl Tables, groups: [u64; 2], random: &mut Random) -> Outcome<()> {
    let (member, amount) = (random.below(MEMBERS), 1 + random.below(100));
    let other = (member + 1 + random.below(MEMBERS - 1)) % MEMBERS;
    let ids = [id(groups[0], member), id(groups[1], other)];
    tables.transfer(ids, |id, account| {
        let change = if id == ids[0] { amount.wrapping_neg() } else { amount };
        let balance = second_number(account, id)?.wrapping_add(change);
        account[8..16].copy_from_slice(&balance.to_le_bytes());
        Ok(())
    })
}

/// A user's address, whose order is unrelated to that of the ids.
fn email(id: Id) -> [u8; EMAIL.end - EMAIL.start] {
    let (mut email, letters) = (*b"................@example.org", mix(id));
    for (at, letter) in email[..16].iter_mut().enumerate() {
        *letter = b'a' + (letters >> (4 * at) & 15) as u8;
    }
    email
}

fn user(id: Id, version: u64) -> Vec<u8> {
    let mut user = value(id, version, ROW_LEN);
    user[EMAIL].copy_from_slice(&email(id));
    user
}

/// Finds a user by address, and returns the version of the row.
fn look_up(tables: &impl Tables, id: Id) -> Outcome<u64> {
    let mut version = 0;
    tables.by_email(str::from_utf8(&email(id))?, |user| {
        version = second_number(user, id)?;
        check(user, id, version, ROW_LEN)
    })?;
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_refuses_another_key_version_or_length() {
        let row = value(7, 3, ROW_LEN);
        assert!(check(&row, 7, 3, ROW_LEN).is_ok());
        for (id, version, len) in [(8, 3, ROW_LEN), (7, 2, ROW_LEN), (7, 3, TEXT_LEN)] {
            assert!(check(&row, id, version, len).is_err());
        }
    }
}
