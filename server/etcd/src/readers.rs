//! Runs reads on blocking threads, so that a read waits only for reads of a similar cost.
//!
//! The cost of a read is unknown until it has run. Each read therefore begins in the lane for short reads. When it has
//! used the budget of its lane, it gives up its place, and waits for one in the next lane.

use crate::hub::Published;
use crate::stored::Stored;
use bytes::Bytes;
use slotcask_mvcc::{Error, Result, RevisionKey, Table, Tables, View, Visit};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// For each lane, the cost up to which a read stays in it. The cost is in bytes of rows.
const BUDGETS: [usize; 3] = [256 << 10, 8 << 20, usize::MAX];
/// Cost of a row, excluding its value.
const ROW_COST: usize = 128;
/// Maximum number of reads that run in a lane.
const PLACES_MAX: usize = 16;
/// Maximum number of reads that keep their thread while they wait for the next lane. Others begin again there.
const PARKED_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Readers {
    lanes: [Arc<Semaphore>; BUDGETS.len()],
    parked: Semaphore,
    /// The lane for pages of snapshots and of history, which have a limited size.
    pages: Arc<Semaphore>,
    /// The lane for defragmentations.
    merges: Arc<Semaphore>,
}

async fn enter(lane: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(lane).acquire_owned().await.expect("lanes are never closed")
}

/// Runs `work` on a blocking thread. `work` gets a function that tells whether the caller has left.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
) -> Result<T> {
    let (answer, result) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let result = work(&|| answer.is_closed());
        // The caller may have left.
        drop(answer.send(result));
    });
    result.await.map_err(|_| Error::Store("a read has failed: see the log".to_owned()))
}

async fn run_in<T: Send + 'static>(
    lane: &Arc<Semaphore>,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let place = enter(lane).await;
    on_thread(move |_| (work(), place).0).await?
}

impl Readers {
    pub fn new() -> Arc<Self> {
        // More long reads than cores would only take processor time from all other requests.
        let cores =
            std::thread::available_parallelism().map_or(2, usize::from).clamp(2, PLACES_MAX);
        let lane = |places| Arc::new(Semaphore::new(places));
        Arc::new(Self {
            lanes: [PLACES_MAX, cores, cores].map(lane),
            parked: Semaphore::new(PARKED_MAX),
            pages: lane(PLACES_MAX),
            merges: lane(1),
        })
    }

    /// Runs a read of any cost at `published`. Dropping the future ends the read.
    pub async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        published: Arc<Published>,
        read: impl Fn(&mut View<'_>) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let mut lane = 0;
        loop {
            let place = RefCell::new(Some(enter(&self.lanes[lane]).await));
            let (readers, published, read) = (Arc::clone(self), published.clone(), read.clone());
            let attempt = on_thread(move |has_left| {
                let (tables, lane, cost) = (&published.tables, Cell::new(lane), Cell::new(0));
                let metered = Metered { tables, readers: &readers, has_left, lane, place, cost };
                let mut view = View::new(&metered, published.state.clone());
                let result = read(&mut view);
                (view.verify(result), metered.lane.get())
            });
            match attempt.await? {
                (Err(Error::Interrupted), next) => lane = next,
                (result, _) => return result,
            }
        }
    }

    /// Runs a read that fetches about a megabyte at most.
    pub async fn page<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        run_in(&self.pages, read).await
    }

    /// Runs a defragmentation after those that have begun.
    pub async fn merge(
        &self,
        merge: impl FnOnce() -> Result<bool> + Send + 'static,
    ) -> Result<bool> {
        run_in(&self.merges, merge).await
    }
}

/// The tables for one read, which moves through the lanes as its cost grows.
struct Metered<'a> {
    tables: &'a Stored,
    readers: &'a Readers,
    has_left: &'a dyn Fn() -> bool,
    lane: Cell<usize>,
    /// `None` once the read was interrupted.
    place: RefCell<Option<OwnedSemaphorePermit>>,
    cost: Cell<usize>,
}

impl Metered<'_> {
    /// Adds the cost of work that is about to be done, or was just done.
    fn spend(&self, cost: usize) -> Result<()> {
        self.cost.set(self.cost.get().saturating_add(cost));
        let mut place = self.place.borrow_mut();
        if place.is_some() && self.cost.get() > BUDGETS[self.lane.get()] {
            *place = None;
            self.lane.set(BUDGETS.partition_point(|budget| *budget < self.cost.get()));
            if let Ok(_parked) = self.readers.parked.try_acquire() {
                let next = enter(&self.readers.lanes[self.lane.get()]);
                *place = Some(Handle::current().block_on(next));
            }
        }
        if place.is_none() || (self.has_left)() { Err(Error::Interrupted) } else { Ok(()) }
    }
}

impl Tables for Metered<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        let row = self.tables.get(table, key)?;
        self.spend(ROW_COST + row.as_ref().map_or(0, Bytes::len)).map(|()| row)
    }

    fn revisions(&self, keys: &[RevisionKey], size: usize) -> Result<Vec<Option<Bytes>>> {
        let (keys, size) = self.tables.first_revisions(keys, size);
        self.spend(keys.len() * ROW_COST + size)?;
        self.tables.fetch_revisions(keys)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.spend(ROW_COST)?;
        self.tables.scan(table, from, to, &mut |key, row| {
            self.spend(ROW_COST + row.len())?;
            visit(key, row)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_mvcc::wire::{KeyValue, RangeRequest};
    use slotcask_mvcc::{Loader, State};

    /// Three prefixes, whose lists belong in the three lanes.
    fn published(dir: &tempfile::TempDir) -> Arc<Published> {
        let tables =
            Stored::create(&slotcask::Store::open(dir.path().join("db")).unwrap()).unwrap();
        let mut loader = Loader::new(&tables, 2);
        for (prefix, count) in [("a", 1), ("b", 10), ("c", 100)] {
            for number in 0..count {
                let (key, value) = (format!("{prefix}{number}").into(), vec![0; 100_000].into());
                loader
                    .key(KeyValue { key, value, mod_revision: 2, version: 1, ..Default::default() })
                    .unwrap();
                if number % 10 == 9 {
                    tables.commit(&loader.take()).unwrap();
                }
            }
        }
        tables.commit(&loader.finish()).unwrap();
        Arc::new(Published { state: State::read(&tables).unwrap(), tables })
    }

    async fn list(readers: Arc<Readers>, published: Arc<Published>, prefix: u8) -> Result<usize> {
        let (key, range_end) = (vec![prefix].into(), vec![prefix + 1].into());
        let request = RangeRequest { key, range_end, ..Default::default() };
        readers.read(published, move |view| Ok(view.range(&request)?.kvs.len())).await
    }

    #[tokio::test]
    async fn shorter_reads_pass_any_number_of_waiting_lists() {
        let dir = tempfile::tempdir().unwrap();
        let (published, readers) = (published(&dir), Readers::new());
        let list = |prefix| list(Arc::clone(&readers), Arc::clone(&published), prefix);
        let places = readers.lanes[1].available_permits() as u32;
        let medium = readers.lanes[1].acquire_many(places).await.unwrap();
        let long = readers.lanes[2].acquire_many(places).await.unwrap();
        let lists: Vec<_> = (0..PARKED_MAX + 4).map(|_| tokio::spawn(list(b'b'))).collect();
        let longest = tokio::spawn(list(b'c'));
        while readers.parked.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(list(b'a').await, Ok(1));
        assert!(!lists.iter().any(tokio::task::JoinHandle::is_finished));
        drop(medium);
        for list in lists {
            assert_eq!(list.await.unwrap(), Ok(10));
        }
        assert!(!longest.is_finished());
        drop(long);
        assert_eq!(longest.await.unwrap(), Ok(100));
    }

    #[tokio::test]
    async fn a_read_ends_when_its_caller_leaves() {
        let dir = tempfile::tempdir().unwrap();
        let (published, readers) = (published(&dir), Readers::new());
        let (report, mut reports) = tokio::sync::mpsc::unbounded_channel();
        let endless = move |view: &mut View<'_>| {
            report.send(None).unwrap();
            let error = std::iter::repeat_with(|| view.leases()).find_map(Result::err);
            report.send(error).unwrap();
            Ok(())
        };
        tokio::select! {
            _ = readers.read(published, endless) => unreachable!("the read has no end"),
            _ = reports.recv() => {}
        }
        assert_eq!(reports.recv().await, Some(Some(Error::Interrupted)));
    }
}
