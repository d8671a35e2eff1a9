//! A state machine that applies the leader's write sets to cask tables.

use crate::error::{Error, Result};
use crate::ids::Entry;
#[cfg(feature = "cluster")]
use crate::ids::LogId;
use crate::machine::{Applied, StateMachine, files};
use crate::store::command::{Payload, Query};
use crate::store::digest::{Digest, Frozen};
use crate::store::directory::{Directory, LiveStore, Ready};
use crate::store::progress::Progress;
use crate::store::row::{self, RowTable};
use crate::store::writes::{Stamp, Write, WriteSet, Writes};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask::driven::{self, RowWrite};
use slotcask::watch::Previous;
use slotcask::{CaskOptions, CaskTable, Options, Snapshot, Store};
use slotcask_format::guards::GUARDS_TABLE;
use slotcask_format::mutants;
use slotcask_io::Env;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Bytes reserved in a batch for the state row, including the membership.
const ROW_ROOM: usize = 64 << 10;

/// Time in milliseconds for which a member keeps a snapshot, so that its digest can be computed.
const FROZEN_MS: u64 = 60_000;

/// Bytes of entries that a replay reads at once.
#[cfg(feature = "cluster")]
const REPLAY_LEN: usize = 1 << 20;

/// The state row. Its numbers are the stamp and the time of the last batch.
type Row = row::Row<3>;

/// A replicated store with native tables. Its commands are [`crate::store::WriteSet`]s, its queries [`Query`]s. A reply is
/// [`TableMachine::APPLIED`], or [`TableMachine::VOID`] if another batch was applied since the commands ran.
///
/// The store's time is that of the last applied batch, so expiry never depends on a member's own clock.
///
/// Writes are not synced: after a power failure, the Raft log restores them. So purge the Raft log only up to the last
/// entry of a snapshot, or after [`StateMachine::make_durable`].
#[derive(Debug)]
pub struct TableMachine {
    directory: Directory<Tables>,
    pub(crate) progress: Progress,
    /// Number of values that have expired since the opening.
    expired: AtomicU64,
    /// Index of the last applied batch. After opening or installing an image, the index of the last applied entry.
    last_batch: AtomicU64,
}

/// A store with the tables of its users.
#[derive(Debug)]
pub struct Tables {
    store: Store,
    state: RowTable,
    /// Locked while the store changes.
    row: Mutex<Row>,
    tables: Mutex<BTreeMap<String, CaskTable>>,
    /// The time in `row`, for readers that must not wait for an entry.
    time_ms: AtomicU64,
    /// Index, time and state of the latest entries with [`Write::Digest`].
    frozen: Mutex<Vec<(u64, u64, Frozen)>>,
    /// Milliseconds to add to expiry times. Only a restore from an archive sets it.
    delay_ms: u64,
    /// The last stamp before each change of the proposing process, newest first. It is not stored.
    ended: Mutex<VecDeque<Stamp>>,
}

/// The most stamps in [`Tables::ended`].
const ENDED_MAX: usize = 256;

/// A store to which a restore applies entries.
#[cfg(feature = "archive")]
pub(crate) struct Replayed(Tables);

#[cfg(feature = "archive")]
impl Replayed {
    /// Uses an open, time-driven store. Values expire `delay_ms` later than their entries say.
    pub(crate) fn new(store: Store, delay_ms: u64) -> Result<Self> {
        Ok(Self(Tables { delay_ms, ..Tables::new(store, true)? }))
    }

    /// Index of the next entry.
    pub(crate) fn end(&self) -> u64 {
        end_of(&self.0.row.lock().applied)
    }

    /// Applies an entry. Returns whether it was void.
    pub(crate) fn apply(&self, entry: &Entry) -> Result<bool> {
        driven::writing(|| self.0.apply(entry, false).map(|effects| effects.is_void))
    }
}

/// A store between two entries.
#[cfg(feature = "cluster")]
pub(crate) struct Moment {
    pub store: Store,
    pub snapshot: Snapshot,
    /// Index of the next entry.
    pub end: u64,
    /// Time of the last batch.
    pub time_ms: u64,
    /// As [`TableMachine::next_expiry_ms`].
    pub next_expiry_ms: Option<u64>,
}

/// Effects of an entry.
#[derive(Debug, Default)]
struct Effects {
    is_void: bool,
    is_batch: bool,
    expired: u64,
    /// The value before each change, if a watcher asks for previous values.
    previous: Vec<Previous>,
}

impl TableMachine {
    /// Reply to a batch that was applied.
    pub const APPLIED: &'static [u8] = &[1];
    /// Reply to a batch that no member applies, because its commands ran on an earlier state.
    pub const VOID: &'static [u8] = &[2];

    /// Opens the machine in `dir`, or creates it. The store has these `options`, but always one shard.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn open(env: &Env, dir: impl AsRef<Path>, options: Options) -> Result<Self> {
        let directory = Directory::<Tables>::open(env, dir.as_ref(), driven::options(options))?;
        let progress = Progress::default();
        let end = end_of(&directory.live().applied());
        progress.0.lock().end = end;
        let last_batch = AtomicU64::new(end.saturating_sub(1));
        Ok(Self { directory, progress, expired: AtomicU64::new(0), last_batch })
    }

    /// The current store. Do not write to it: only entries may change it. Installing a snapshot from the leader
    /// replaces and closes it.
    #[must_use]
    pub fn store(&self) -> Store {
        self.directory.store()
    }

    /// Stamp of the last applied batch. Reads are consistent if the stamp is the same before and after them.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        let [run, number, _] = self.directory.live().row.lock().numbers;
        Stamp { run, number }
    }

    /// An entry index that covers all applied batches. Right after a batch is applied, it is the index of that batch's
    /// entry.
    #[must_use]
    pub fn last_batch(&self) -> u64 {
        self.last_batch.load(Ordering::Acquire)
    }

    /// Time of the last applied batch, in milliseconds since 1970. It never goes back.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.directory.live().time_ms.load(Ordering::Acquire)
    }

    /// The earliest expiry time of a value that no batch has removed yet. It may be too early if many values were
    /// replaced.
    #[must_use]
    pub fn next_expiry_ms(&self) -> Option<u64> {
        driven::next_expiry_ms(&self.store())
    }

    /// Builds the deletes of values that have expired by `now_ms`. Stops once they reach `size` bytes, or after a few
    /// hundred disk reads for their keys.
    #[must_use]
    pub fn removals(&self, now_ms: u64, size: usize) -> WriteSet {
        self.removals_except(now_ms, size, |_, _| false)
    }

    /// As [`TableMachine::removals`], without the tables and keys that `is_spared` accepts.
    pub(crate) fn removals_except(
        &self,
        now_ms: u64,
        size: usize,
        is_spared: impl Fn(&str, &[u8]) -> bool,
    ) -> WriteSet {
        let (store, mut writes) = (self.store(), WriteSet::new());
        if driven::next_expiry_ms(&store).is_none_or(|next_ms| next_ms > now_ms) {
            return writes;
        }
        let mut collect = || -> slotcask::Result<()> {
            for table in driven::expired_tables(&store, now_ms) {
                if writes.size() >= size {
                    break;
                }
                driven::expired_keys(&store.open_cask(&table)?, now_ms, |key| {
                    if !is_spared(&table, key) {
                        writes.expire(&table, key);
                    }
                    writes.size() < size
                })?;
            }
            Ok(())
        };
        // Reads hide the remaining values, and the next batch tries again.
        if let Err(error) = collect() {
            tracing::debug!(%error, "the keys of expired values cannot be read");
        }
        writes
    }

    /// Number of values that have expired since the opening.
    #[must_use]
    pub fn expired(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }

    /// The current store, and a snapshot of it between two entries.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn snapshot(&self) -> Result<(Store, Snapshot)> {
        let live = self.directory.live();
        let _between = live.row.lock();
        Ok((live.store.clone(), live.store.snapshot()?))
    }

    /// Returns the store between two entries, or `None` if an entry is still being applied after `within`.
    #[cfg(feature = "cluster")]
    pub(crate) fn moment(&self, within: std::time::Duration) -> Result<Option<Moment>> {
        let live = self.directory.live();
        let Some(row) = live.row.try_lock_for(within) else { return Ok(None) };
        let (store, snapshot) = (live.store.clone(), live.store.snapshot()?);
        let next_expiry_ms = driven::next_expiry_ms(&store);
        Ok(Some(Moment {
            store,
            snapshot,
            end: end_of(&row.applied),
            time_ms: row.numbers[2],
            next_expiry_ms,
        }))
    }

    /// Runs `f` while no entry is being applied. Also returns the index of the next entry.
    #[cfg(feature = "archive")]
    pub(crate) fn between_entries<T>(&self, f: impl FnOnce() -> T) -> (u64, T) {
        let live = self.directory.live();
        let row = live.row.lock();
        (end_of(&row.applied), f())
    }

    /// Returns the index of the next entry, and the stamp of the last batch before it.
    #[cfg(feature = "archive")]
    pub(crate) fn last_stamp(&self) -> (u64, Stamp) {
        let live = self.directory.live();
        let row = live.row.lock();
        let [run, number, _] = row.numbers;
        (end_of(&row.applied), Stamp { run, number })
    }

    /// Returns the last stamp of each former leader's process, for the changes of the leader since the opening.
    #[cfg(feature = "archive")]
    pub(crate) fn ended_stamps(&self) -> Vec<Stamp> {
        self.directory.live().ended.lock().iter().copied().collect()
    }

    /// Returns whether the entry at `index` is applied.
    #[cfg(feature = "cluster")]
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.progress.0.lock().end > index
    }

    /// Completes once the entry at `index` is applied.
    #[cfg(feature = "cluster")]
    pub(crate) async fn until_applied(&self, index: u64) {
        self.progress.until_applied(index).await;
    }

    /// Returns whether an applied entry was void, that is, skipped by every member.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn is_void(&self, index: u64) -> Result<bool> {
        self.directory.live().state.is_void(index)
    }

    /// Computes the digest of all rows as of the entry at `index`, which must contain [`Write::Digest`]. `None` if that
    /// state is no longer kept, or if the entry arrived as part of an image.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn digest(&self, index: u64) -> Result<Option<Digest>> {
        let live = self.directory.live();
        let found = live.frozen.lock().iter().find(|(at, ..)| *at == index).cloned();
        drop(live);
        found.map(|(.., frozen)| frozen.digest()).transpose()
    }

    /// Maximum [`crate::store::WriteSet::size`] of a batch for the store.
    #[must_use]
    pub fn batch_size_max(&self) -> usize {
        self.directory.live().store.batch_len_max().saturating_sub(ROW_ROOM)
    }

    /// Makes a store the initial state of a new cluster with these members. Returns the store's new last entry id,
    /// whose index is one higher than before.
    #[cfg(feature = "cluster")]
    pub(crate) fn begin_anew(store: &Store, members: Bytes, term: u64) -> Result<LogId> {
        let (state, mut row): (_, Row) = RowTable::open(store, true)?;
        let before = row.applied.last.unwrap_or_default();
        let last = LogId::new(term, before.index + 1);
        row.applied = Applied { last: Some(last), members: Some((last, members)) };
        let mut batch = store.batch();
        state.put(&mut batch, &row)?;
        batch.commit().map_err(Error::machine)?;
        Ok(last)
    }

    /// Brings the closed store in `dir` up to date: applies all entries of `log` after the store's last entry, whether
    /// committed or not. This is needed because the store of a killed member lacks its latest entries.
    #[cfg(feature = "cluster")]
    pub(crate) fn replay(env: &Env, dir: &Path, log: &crate::log::Group) -> Result<()> {
        let options = Options::new().create(false).durability(slotcask::Durability::Buffered);
        let tables = Tables::new(driven::options(options).open_in(env.clone(), dir)?, true)?;
        let end = log.state().last.map_or(0, |last| last.index + 1);
        let purged_end = log.state().purged.map_or(0, |last| last.index + 1);
        let mut next = end_of(&tables.applied());
        // Skip the replay if the log starts after `next`. Such a gap remains if the member was killed while installing
        // a snapshot.
        while (purged_end..end).contains(&next) {
            let entries = log.read_up_to(next..end, REPLAY_LEN)?;
            let Some(last) = entries.last() else { break };
            next = last.id.index + 1;
            driven::writing(|| {
                entries.iter().try_for_each(|it| tables.apply(it, false).map(drop))
            })?;
        }
        Ok(tables.store.close()?)
    }

    /// Makes all applied entries durable and closes the store, which can then be opened again.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn close(&self) -> Result<()> {
        self.progress.change(|state| state.is_closed = true);
        self.directory.close()
    }
}

fn end_of(applied: &Applied) -> u64 {
    applied.last.map_or(0, |last| last.index + 1)
}

impl LiveStore for Tables {
    fn new(store: Store, writable: bool) -> Result<Self> {
        let (state, row): (_, Row) = driven::writing(|| RowTable::open(&store, writable))?;
        driven::advance(&store, row.numbers[2]);
        let (time_ms, row) = (AtomicU64::new(row.numbers[2]), Mutex::new(row));
        Ok(Self {
            store,
            state,
            row,
            tables: Mutex::default(),
            time_ms,
            frozen: Mutex::default(),
            delay_ms: 0,
            ended: Mutex::default(),
        })
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn applied(&self) -> Applied {
        self.row.lock().applied.clone()
    }
}

impl Tables {
    /// Returns the table of this name, which is created if it is missing.
    fn table(&self, name: &str, is_ordered: bool) -> Result<CaskTable> {
        if let Some(table) = self.tables.lock().get(name) {
            return Ok(table.clone());
        }
        let table = self.store.cask_or_create(name, CaskOptions::new().ordered(is_ordered))?;
        self.tables.lock().insert(name.to_owned(), table.clone());
        Ok(table)
    }

    /// Renames a table, or drops it if the new name is empty. That becomes durable before the state row. After a crash the
    /// entry is applied again, and finds the table gone.
    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.tables.lock().clear();
        let store = &self.store;
        match if to.is_empty() { store.drop_table(from) } else { store.rename_table(from, to) } {
            Err(slotcask::Error::NoSuchTable { .. }) => Ok(()),
            done => Ok(done?),
        }
    }

    /// Applies an entry, and stores its position in the same batch.
    fn apply(&self, entry: &Entry, keeps_previous: bool) -> Result<Effects> {
        let payload = Payload::decode(&entry.payload)?;
        let mut current = self.row.lock();
        let mut row = current.clone();
        row.applied.last = Some(entry.id);
        let (mut effects, mut has_digest) = (Effects::default(), false);
        let (mut batch, index) = (Vec::new(), entry.id.index.to_le_bytes());
        match &payload {
            Payload::Nothing => {}
            Payload::Members(members) => row.applied.members = Some((entry.id, members.clone())),
            Payload::Command(command) => {
                let Writes { head, writes } = Writes::decode(command).map_err(|why| {
                    Error::machine(format!(
                        "the writes of entry {}: {why}. Run the same release of slotcask on all members",
                        entry.id
                    ))
                })?;
                let [run, number, time_ms] = row.numbers;
                let follows = head.after == Stamp { run, number }
                    || mutants::active("batch_outlives_predecessor")
                        && head.after.run == head.stamp.run;
                effects.is_void = !follows || head.term != entry.id.term;
                if effects.is_void {
                    batch.push(self.state.write(&index, &[]));
                } else {
                    if head.stamp.run != run {
                        let mut ended = self.ended.lock();
                        ended.truncate(ENDED_MAX - 1);
                        ended.push_front(head.after);
                    }
                    row.numbers = [head.stamp.run, head.stamp.number, time_ms.max(head.time_ms)];
                    batch = self.stage(&writes, keeps_previous.then_some(&mut effects.previous))?;
                    let is_expiry = |write: &&Write<'_>| matches!(write, Write::Expire { .. });
                    effects.expired = writes.iter().filter(is_expiry).count() as u64;
                    (has_digest, effects.is_batch) = (writes.contains(&Write::Digest), true);
                }
            }
        }
        let encoded = row.encode();
        batch.push(self.state.write(row::KEY, &encoded));
        driven::commit(&batch)?;
        let time_ms = row.numbers[2];
        // Advance the time only after the commit, so that no reader sees the new time with the old rows.
        driven::advance(&self.store, time_ms);
        self.time_ms.store(time_ms, Ordering::Release);
        *current = row;
        self.frozen.lock().retain(|(_, since, _)| time_ms < since.saturating_add(FROZEN_MS));
        if effects.expired > 0 {
            // This also drops the removed values from the store's list of expiry times.
            let _ = driven::next_expiry_ms(&self.store);
        }
        if has_digest {
            match Frozen::of(&self.store) {
                Ok(frozen) => self.frozen.lock().push((entry.id.index, time_ms, frozen)),
                Err(error) => {
                    tracing::warn!(%error, "this member cannot be compared with the others");
                }
            }
        }
        Ok(effects)
    }

    /// Returns the changes of rows among `writes`, after it has created and cleared their tables. Adds the value before
    /// each change to `previous`.
    fn stage<'a>(
        &self,
        writes: &[Write<'a>],
        mut previous: Option<&mut Vec<Previous>>,
    ) -> Result<Vec<RowWrite<'a>>> {
        // One more for the state row.
        let (mut batch, mut current) = (Vec::with_capacity(writes.len() + 1), None);
        let (lives, mut staged) =
            (self.time_ms.load(Ordering::Acquire).saturating_add(1)..u64::MAX, HashMap::new());
        for write in writes {
            let (key, value) = match *write {
                Write::Digest => continue,
                Write::Table(name) | Write::Ordered(name) => {
                    current = Some((name, self.table(name, matches!(write, Write::Ordered(_)))?));
                    continue;
                }
                // The value had already expired at the time of the previous entry.
                Write::Put { key, expires_ms: Some(at), .. } if !lives.contains(&at) => {
                    (Some(key), None)
                }
                Write::Put { key, value, expires_ms } => (
                    Some(key),
                    Some((value, expires_ms.map(|at| driven::delayed(at, self.delay_ms)))),
                ),
                Write::Delete { key } | Write::Expire { key } => (Some(key), None),
                Write::Clear => (None, None),
            };
            let (name, table) = current.as_ref().expect("the first write names a table");
            if let (GUARDS_TABLE, Some(from), Some((to, _))) = (*name, key, value) {
                previous.iter_mut().for_each(|previous| previous.push(Previous::Unavailable));
                self.rename(&String::from_utf8_lossy(from), &String::from_utf8_lossy(to))?;
                continue;
            }
            if let Some(previous) = &mut previous {
                let replace = |key| match staged.insert((*name, key), value) {
                    Some(before) => Ok(before.map(|(value, _)| value.to_vec())),
                    None => table.get(key),
                };
                previous.push(match key.map(replace) {
                    Some(Ok(Some(value))) => Previous::Value(value.into()),
                    Some(Ok(None)) if !matches!(write, Write::Expire { .. }) => Previous::Absent,
                    _ => Previous::Unavailable,
                });
            }
            match key {
                Some(key) => batch.push(RowWrite { table: table.clone(), key, value }),
                // The clear becomes durable before the state row. After a crash the entry is applied again, and clears
                // the table again.
                None => self.store.clear_table(name)?,
            }
        }
        Ok(batch)
    }

    /// Returns the value of a key as of the last applied entry.
    fn get(&self, query: &Query) -> Result<Option<Bytes>> {
        match self.store.open_cask(&query.table) {
            Err(slotcask::Error::NoSuchTable { .. }) => Ok(None),
            opened => {
                let found = opened.and_then(|table| table.get(&query.key));
                found.map(|found| found.map(Bytes::from)).map_err(Error::machine)
            }
        }
    }
}

impl StateMachine for TableMachine {
    type Ready = Ready<Tables>;

    fn applied(&self) -> Result<Applied> {
        Ok(self.directory.live().applied())
    }

    fn validate(&self, command: &[u8]) -> Result<()> {
        let invalid =
            |reason: slotcask_format::Reason| Error::InvalidCommand { reason: reason.to_string() };
        Writes::decode(command).map(drop).map_err(invalid)
    }

    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>> {
        let live = self.directory.live();
        let keeps_previous = self.progress.0.lock().previous_wanted > 0;
        let apply = |entry: &Entry| {
            let apply = || driven::writing(|| live.apply(entry, keeps_previous));
            let Effects { is_void, is_batch, expired, previous } = live.store.in_one_step(apply)?;
            if is_batch {
                self.last_batch.store(entry.id.index, Ordering::Release);
            }
            self.expired.fetch_add(expired, Ordering::Relaxed);
            self.progress.change(|state| state.applied(entry.id.index, previous));
            Ok(Bytes::from_static(if is_void { Self::VOID } else { Self::APPLIED }))
        };
        entries.iter().map(apply).collect()
    }

    fn read(&self, query: &[u8]) -> Result<Option<Bytes>> {
        let query = Query::decode(query)
            .map_err(|reason| Error::machine(format!("no question: {reason}")))?;
        self.directory.live().get(&query)
    }

    fn make_durable(&self) -> Result<bool> {
        self.directory.sync().map(|()| true)
    }

    fn is_damaged(&self) -> bool {
        self.directory.is_damaged()
    }

    fn image(&self, dir: &Path) -> Result<Applied> {
        // A copy that fills the disk would stop this member.
        let (env, store) = (&self.directory.env, self.store());
        let size: u64 = files::files_below(env, store.path())?.iter().map(|(_, len)| len).sum();
        let size = size + size / 4;
        if let Some(free) = env.disk.free_bytes(dir).filter(|free| *free < size) {
            return Err(Error::machine(format!(
                "a copy of the store needs {size} bytes with a margin, and the disk has {free}: free some space, or let another member lead"
            )));
        }
        self.directory.image(dir)
    }

    fn prepare(&self, image: &Path) -> Result<Ready<Tables>> {
        self.directory.prepare(image)
    }

    fn install(&self, ready: Ready<Tables>) -> Result<Applied> {
        let applied = self.directory.install(ready)?;
        let end = end_of(&applied);
        self.last_batch.store(end.saturating_sub(1), Ordering::Release);
        self.progress.change(|state| (state.floor, state.end) = (end, end));
        Ok(applied)
    }
}
