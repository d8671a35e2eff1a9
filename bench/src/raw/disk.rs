//! Raw reads and synced writes with O_DIRECT, in a file whose blocks were written before.

use crate::engine::Outcome;
use crate::measure::{by_threads, rate_by_threads};
use crate::workload::fill;
use slotcask_io::AlignedBuf;
use std::cell::RefCell;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Bytes of one write.
pub const BLOCK: usize = 4096;
/// Bytes read at once in sequence.
const CHUNK: usize = 1 << 20;
/// Number of threads for a sequential read.
const SEQUENTIAL_THREADS: u64 = 2;
/// Pause of the probe between two syncs: long enough to leave the device to the engine, and short enough to notice most
/// of its stalls.
const PROBE_PAUSE: Duration = Duration::from_millis(1);

/// Opens or creates a file, with O_DIRECT if the file system supports it.
pub(super) fn open_direct(path: &Path) -> std::io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true);
    match options.clone().custom_flags(libc::O_DIRECT).open(path) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => options.open(path),
        opened => opened,
    }
}

/// A file of random bytes, opened with O_DIRECT if the file system supports it.
#[derive(Debug)]
pub struct RawFile {
    file: File,
    size: u64,
}

impl RawFile {
    /// Writes at least `size` bytes to `path`, syncs them, and opens the file.
    pub fn create(path: &Path, size: u64) -> Outcome<Self> {
        let file = open_direct(path)?;
        let mut chunk = AlignedBuf::zeroed(CHUNK);
        fill(0, &mut chunk);
        let mut offset = 0;
        while offset < size {
            chunk[..8].copy_from_slice(&offset.to_le_bytes());
            file.write_all_at(&chunk, offset)?;
            offset += CHUNK as u64;
        }
        file.sync_all()?;
        Ok(Self { file, size: offset })
    }

    /// Overwrites and syncs a block at intervals, until `stop` is set. Returns the longest write and sync.
    pub fn longest_sync(&self, stop: &AtomicBool) -> Outcome<Duration> {
        let mut block = AlignedBuf::zeroed(BLOCK);
        let (mut offset, mut longest) = (0_u64, Duration::ZERO);
        while !stop.load(Ordering::Relaxed) {
            block[..8].copy_from_slice(&offset.to_le_bytes());
            let start = Instant::now();
            self.file.write_all_at(&block, offset % self.size)?;
            self.file.sync_data()?;
            longest = longest.max(start.elapsed());
            offset += BLOCK as u64;
            std::thread::sleep(PROBE_PAUSE);
        }
        Ok(longest)
    }

    /// Rate of random reads of `len` bytes, rounded up to whole blocks, on `depth` threads for `time`, in thousands per
    /// second.
    pub fn read_rate(&self, depth: u64, len: usize, seed: u64, time: Duration) -> Outcome<f64> {
        thread_local! {
            static BUF: RefCell<AlignedBuf> = RefCell::new(AlignedBuf::zeroed(CHUNK));
        }
        let len = len.next_multiple_of(BLOCK);
        let places = (self.size - len as u64) / BLOCK as u64 + 1;
        rate_by_threads(depth, seed, time, |_, random| {
            let offset = random.below(places) * BLOCK as u64;
            BUF.with_borrow_mut(|buf| self.file.read_exact_at(&mut buf[..len], offset))?;
            Ok(())
        })
    }

    /// Reads the whole file once sequentially, on two threads. Returns bytes per second.
    pub fn read_sequential(&self) -> Outcome<f64> {
        let part = |thread| self.size / CHUNK as u64 * thread / SEQUENTIAL_THREADS;
        let start = Instant::now();
        by_threads(SEQUENTIAL_THREADS, |thread| {
            // The device fills scattered pages more slowly.
            let mut buf = AlignedBuf::on_huge_pages(2 * CHUNK);
            buf.set_len(CHUNK);
            (part(thread)..part(thread + 1))
                .try_for_each(|at| Ok(self.file.read_exact_at(&mut buf, at * CHUNK as u64)?))
        })?;
        Ok(self.size as f64 / start.elapsed().as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (file, time) =
            (RawFile::create(&dir.path().join("raw"), 3 << 20).unwrap(), Duration::from_millis(5));
        assert!(file.read_sequential().unwrap() > 0.0);
        assert!(file.read_rate(2, 100, 1, time).unwrap() > 0.0);
    }
}
