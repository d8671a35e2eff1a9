//! A raw log: synced appends with O_DIRECT to a new file. Like a new segment of slotcask's log, the file has its space
//! reserved, and a small append that reaches unwritten blocks also writes zeros for the next ones.

use super::disk::{BLOCK, open_direct};
use crate::engine::Outcome;
use crate::workload::fill;
use slotcask_io::AlignedBuf;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Bytes that are reserved at once: a segment of a store with default options.
const SEGMENT: u64 = 32 << 20;
/// Smallest write to unwritten blocks.
const WRITTEN_MIN: usize = 256 << 10;
/// Bytes of one flush of a load.
const FLUSH: usize = 4 << 20;

/// The ends of the file's parts: `appended <= written <= reserved`.
struct Ends {
    appended: u64,
    written: u64,
    reserved: u64,
    /// Zeros, except during a write.
    padded: AlignedBuf,
}

/// A file that only grows.
pub struct RawLog {
    file: File,
    ends: Mutex<Ends>,
}

impl RawLog {
    /// Creates an empty log.
    pub fn create(path: &Path) -> Outcome<Self> {
        let file = open_direct(path)?;
        file.set_len(0)?;
        let padded = AlignedBuf::zeroed(WRITTEN_MIN);
        Ok(Self { file, ends: Mutex::new(Ends { appended: 0, written: 0, reserved: 0, padded }) })
    }

    /// Appends whole blocks, and syncs.
    pub fn append(&self, blocks: &[u8]) -> Outcome<()> {
        let mut ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, len) = (ends.appended, blocks.len());
        let size = if at + len as u64 > ends.written { len.max(WRITTEN_MIN) } else { len };
        while ends.reserved < at + size as u64 {
            #[cfg(target_os = "linux")]
            rustix::fs::fallocate(
                &self.file,
                rustix::fs::FallocateFlags::empty(),
                ends.reserved,
                SEGMENT,
            )?;
            ends.reserved += SEGMENT;
        }
        if size > len {
            ends.padded[..len].copy_from_slice(blocks);
            self.file.write_all_at(&ends.padded, at)?;
            ends.padded[..len].fill(0);
        } else {
            self.file.write_all_at(blocks, at)?;
        }
        (ends.appended, ends.written) = (at + len as u64, ends.written.max(at + size as u64));
        Ok(self.file.sync_data()?)
    }

    /// Rate of synced 4 KiB appends on one thread, measured for `time`, in thousands per second.
    pub fn sync_rate(&self, time: Duration) -> Outcome<f64> {
        let (mut block, mut count, start) = (AlignedBuf::zeroed(BLOCK), 0_u64, Instant::now());
        while start.elapsed() < time {
            block[..8].copy_from_slice(&count.to_le_bytes());
            self.append(&block)?;
            count += 1;
        }
        Ok(count as f64 / start.elapsed().as_secs_f64() / 1e3)
    }

    /// Appends about `bytes` in synced flushes of 4 MiB. Returns the nanoseconds per byte.
    pub fn load(&self, bytes: u64) -> Outcome<f64> {
        let mut flush = AlignedBuf::on_huge_pages(FLUSH);
        flush.set_len(FLUSH);
        fill(0, &mut flush);
        let (flushes, start) = (bytes.div_ceil(FLUSH as u64), Instant::now());
        (0..flushes).try_for_each(|_| self.append(&flush))?;
        Ok(start.elapsed().as_secs_f64() * 1e9 / (flushes * FLUSH as u64) as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_follow_each_other_across_the_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let log = RawLog::create(&dir.path().join("log")).unwrap();
        let mut block = AlignedBuf::zeroed(BLOCK);
        for number in 1..=70 {
            block.fill(number);
            log.append(&block).unwrap();
        }
        assert_eq!(log.ends.lock().unwrap().written, 2 * WRITTEN_MIN as u64);
        let bytes = std::fs::read(dir.path().join("log")).unwrap();
        let firsts = bytes.iter().step_by(BLOCK).copied().take(71);
        assert!(firsts.eq((1..=70).chain([0])));
    }
}
