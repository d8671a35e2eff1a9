//! Counts the bytes that openings and scans read from sorted files.

use super::{Rows, World, load, options, ordered, pairs, shuffled};
use crate::common::ROOT;
use slotcask_io::{Arrived, DirEntry, Disk, Env, File, FileLock, OpenMode, Result, Stat, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A disk or a file, and the number of bytes that were read from files with these endings.
#[derive(Debug)]
struct Counted<T>(T, Arc<AtomicU64>, &'static [&'static str]);

/// Counts the bytes that are read from files with these endings.
pub fn counting(env: Env, endings: &'static [&'static str]) -> (Env, Arc<AtomicU64>) {
    let read = Arc::new(AtomicU64::new(0));
    (Env { disk: Arc::new(Counted(env.disk.clone(), read.clone(), endings)), ..env }, read)
}

impl Disk for Counted<Arc<dyn Disk>> {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let file = self.0.open(path, mode)?;
        let is_data = path.extension().is_some_and(|ending| self.2.iter().any(|it| ending == *it));
        Ok(if is_data { Arc::new(Counted(file, self.1.clone(), self.2)) } else { file })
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
        self.0.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.0.lock(path)
    }

    fn fallbacks(&self) -> Vec<String> {
        self.0.fallbacks()
    }
}

impl File for Counted<Arc<dyn File>> {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.1.fetch_add(buf.len() as u64, Relaxed);
        self.0.read_at(offset, buf)
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        self.1.fetch_add(buf.len() as u64, Relaxed);
        self.0.read_in_pieces(offset, buf, piece_len, arrived)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.0.write_at(offset, data)
    }

    fn write_many(&self, writes: &[Write<'_>]) -> Result<()> {
        self.0.write_many(writes)
    }

    fn sync(&self) -> Result<()> {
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

#[test]
fn an_opening_reads_only_key_lists_and_a_scan_reads_each_byte_about_once() {
    const COUNT: u64 = 20_000;
    for numbers in [(0..COUNT).collect(), shuffled(1, COUNT)] {
        let world = World::new(options(1).segment_size(2 << 20).log_size(12 << 20));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        load(&table, &mut rows, pairs(1, numbers, 200));
        store.close().unwrap();
        drop((store, table));
        let size = world.sorted_bytes();
        assert!(size > COUNT * 200, "{size} bytes in sorted files");

        let (env, read) = counting(world.env(), &["cask"]);
        let store = world.options.clone().open_in(env, ROOT).unwrap();
        let table = store.open_cask("c").unwrap();
        let opening = read.swap(0, Relaxed);
        assert!((1..size / 10).contains(&opening), "the opening read {opening} of {size} bytes");
        assert!(table.scan().unwrap().keys().map(|key| key.unwrap()).eq(rows.keys().cloned()));
        assert_eq!(read.load(Relaxed), 0, "a scan of keys");
        for descends in [false, true] {
            let scan = table.scan().unwrap();
            let scan = if descends { scan.descending() } else { scan };
            assert!(scan.map(|pair| pair.unwrap()).collect::<Rows>() == rows);
            let scanned = read.swap(0, Relaxed);
            let about_once = size * 3 / 4..size * 5 / 4;
            assert!(about_once.contains(&scanned), "{scanned} of {size}, descending: {descends}");
        }
    }
}
