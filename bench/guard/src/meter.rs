//! Counts the I/O of operations. The store gets the real disk, a clock that stands still, and the same secrets in every
//! run, so that its work repeats.

use crate::counts::{Counts, Operation};
use slotcask_io::disk::{Arrived, DirEntry, FileLock, Stat};
use slotcask_io::{
    Clock, Disk, Entropy, Env, File, OpenMode, OsDisk, OsOptions, PinUser, Pins, Result, Write,
};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The function in which callgrind counts.
pub const MEASURED: &str = "slotcask_guard::meter::measured";

static SYNCS: AtomicU64 = AtomicU64::new(0);
static BYTES_WRITTEN: AtomicU64 = AtomicU64::new(0);
static READS: AtomicU64 = AtomicU64::new(0);
static BYTES_READ: AtomicU64 = AtomicU64::new(0);

#[inline(never)]
fn measured(work: &mut dyn FnMut() -> slotcask::Result<()>) -> slotcask::Result<()> {
    // Keeps the call from becoming a jump, after which callgrind would not see this function end.
    std::hint::black_box(std::hint::black_box(work)())
}

impl Counts {
    /// Runs and counts an operation that stands for `calls` calls or rows.
    pub fn measure(
        &mut self,
        name: &str,
        calls: u64,
        mut work: impl FnMut() -> slotcask::Result<()>,
    ) -> slotcask::Result<()> {
        let take =
            || [&SYNCS, &BYTES_WRITTEN, &READS, &BYTES_READ].map(|count| count.swap(0, Relaxed));
        take();
        measured(&mut work)?;
        let [syncs, written, reads, read] = take();
        let counts = [0, syncs, written, reads, read];
        self.operations.push(Operation { name: name.to_owned(), calls, counts });
        Ok(())
    }
}

/// The environment of all stores. It avoids what valgrind or the file system may lack: io_uring and direct I/O.
pub fn env() -> Env {
    let disk = Counted(OsDisk::new(OsOptions { direct: false, uring: false }));
    Env { disk: Arc::new(disk), clock: Arc::new(Still), entropy: Arc::new(Repeated::default()) }
}

#[derive(Debug)]
struct Still;

impl Clock for Still {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        1 << 40
    }
}

#[derive(Debug, Default)]
struct Repeated(AtomicU64);

impl Entropy for Repeated {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| crate::operations::mix(self.0.fetch_add(1, Relaxed)) as u8);
    }
}

#[derive(Debug)]
struct Counted<T>(T);

impl Disk for Counted<OsDisk> {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(Counted(self.0.open(path, mode)?)))
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.0.list(dir)
    }

    fn stat(&self, path: &Path) -> Result<Option<Stat>> {
        self.0.stat(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.0.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.0.remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> Result<()> {
        self.0.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        SYNCS.fetch_add(1, Relaxed);
        self.0.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.0.lock(path)
    }

    fn pins(&self, dir: &Path, user: PinUser) -> Result<Option<Arc<dyn Pins>>> {
        self.0.pins(dir, user)
    }
}

impl File for Counted<Arc<dyn File>> {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        READS.fetch_add(1, Relaxed);
        BYTES_READ.fetch_add(buf.len() as u64, Relaxed);
        self.0.read_at(offset, buf)
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        READS.fetch_add(buf.len().div_ceil(piece_len) as u64, Relaxed);
        BYTES_READ.fetch_add(buf.len() as u64, Relaxed);
        self.0.read_in_pieces(offset, buf, piece_len, arrived)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        BYTES_WRITTEN.fetch_add(data.len() as u64, Relaxed);
        self.0.write_at(offset, data)
    }

    fn write_many(&self, writes: &[Write<'_>]) -> Result<()> {
        writes.iter().try_for_each(|write| self.write_at(write.offset, write.data))
    }

    fn sync(&self) -> Result<()> {
        SYNCS.fetch_add(1, Relaxed);
        self.0.sync()
    }

    fn size(&self) -> Result<u64> {
        self.0.size()
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.0.allocate(size)
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.0.truncate(size)
    }
}
