//! Scans of keys that are not in memory follow the files, and still return each key exactly once.

use crate::common::{ROOT, seal, timed_world, tiny};
use slotcask::{CaskTable, Durability, KeyPages, Store};
use slotcask_io::SimDisk;
use slotcask_io::sim::{OpFilter, OpKind, SimClock};
use std::sync::Arc;
use std::time::Duration;

struct Cold {
    disk: SimDisk,
    clock: Arc<SimClock>,
    store: Store,
    table: CaskTable,
    pages: KeyPages,
}

/// A scan, with the numbers of its keys.
#[derive(Default)]
struct Scan {
    position: Option<u64>,
    found: Vec<u32>,
}

impl Scan {
    /// Reads a page. Returns whether another one follows.
    fn step(&mut self, pages: &KeyPages) -> bool {
        if self.position != Some(0) {
            let (keys, next) = pages.page(self.position.unwrap_or(0), 50).unwrap();
            assert!(next < 1 << 53);
            self.found
                .extend(keys.iter().map(|key| u32::from_le_bytes(key[..].try_into().unwrap())));
            self.position = Some(next);
        }
        self.position != Some(0)
    }

    /// The keys below `len` in ascending order, after the remaining pages.
    fn finish(mut self, pages: &KeyPages, len: u32) -> Vec<u32> {
        while self.step(pages) {}
        self.found.retain(|key| *key < len);
        self.found.sort_unstable();
        self.found
    }
}

impl Cold {
    fn new(shards: u32, len: u32) -> Self {
        let (env, disk, clock) = timed_world(1);
        let options = tiny(shards).segment_size(256 << 10).log_size(u64::from(shards) << 21);
        let options = options.durability(Durability::Buffered).value_cache(0);
        let store = options.open_in(env, ROOT).unwrap();
        let table = store.cask("t").unwrap();
        let cold = Self { disk, clock, store, pages: table.key_pages(), table };
        cold.put(0..len);
        cold
    }

    fn put(&self, keys: impl Iterator<Item = u32>) {
        keys.for_each(|key| self.table.put(key.to_le_bytes(), [7; 60]).unwrap());
        seal(&self.store);
    }

    fn reads(&self) -> u64 {
        self.disk.op_count(OpFilter::Kind(OpKind::Read))
    }

    /// Begins a scan, and continues until it follows a plan.
    fn planned(&self) -> Scan {
        let mut scan = Scan::default();
        while scan.position.is_none_or(|position| position % 2 == 0) {
            assert!(scan.step(&self.pages), "the scan got no plan");
        }
        scan
    }
}

#[test]
fn a_scan_reads_few_records_singly() {
    const LEN: u32 = 30_000;
    let cold = Cold::new(1, LEN);
    let before = cold.reads();
    assert!(Scan::default().finish(&cold.pages, LEN).into_iter().eq(0..LEN));
    let reads = cold.reads() - before;
    assert!(reads < 300, "{reads}");
}

#[test]
fn keys_come_once_despite_writes_merges_and_other_scans() {
    const LEN: u32 = 4000;
    let cold = Cold::new(2, LEN);
    let mut scans = Vec::new();
    for round in 0..12 {
        scans.push(cold.planned());
        cold.put((round..LEN).step_by(5).chain(LEN + 100 * round..LEN + 100 * (round + 1)));
        (0..50).for_each(|at| drop(cold.table.delete((LEN + 100 * round + at).to_le_bytes())));
        cold.store.merge().unwrap();
        for scan in &mut scans {
            (0..6).for_each(|_| _ = scan.step(&cold.pages));
        }
    }
    for scan in scans {
        assert!(scan.finish(&cold.pages, LEN).into_iter().eq(0..LEN));
    }
}

#[test]
fn any_page_can_be_repeated_while_another_scan_goes_on() {
    const LEN: u32 = 2000;
    let cold = Cold::new(1, LEN);
    let other = cold.planned();
    let mut position = cold.planned().position.unwrap();
    while position != 0 {
        let page = cold.pages.page(position, 50).unwrap();
        assert_eq!(cold.pages.page(position, 50).unwrap(), page);
        position = page.1;
    }
    assert!(other.finish(&cold.pages, LEN).into_iter().eq(0..LEN));
}

#[test]
fn a_scan_that_has_lost_its_plan_misses_no_key_and_ends() {
    const LEN: u32 = 2000;
    let cold = Cold::new(1, LEN);
    let (mut paused, mut foreign) = (cold.planned(), cold.planned());
    (0..10).for_each(|_| assert!(paused.step(&cold.pages) && foreign.step(&cold.pages)));
    cold.clock.advance(Duration::from_secs(601));
    for _ in 0..8 {
        cold.put(0..LEN / 10);
        cold.planned();
    }
    for (scan, pages) in [(paused, &cold.pages), (foreign, &cold.table.key_pages())] {
        let mut found = scan.finish(pages, LEN);
        assert!(found.len() > LEN as usize, "the plan is still there");
        found.dedup();
        assert!(found.into_iter().eq(0..LEN));
    }
    for position in [1, 3, 1 << 45 | 1, u64::MAX] {
        Scan { position: Some(position), found: Vec::new() }.finish(&cold.pages, LEN);
    }
}

#[test]
fn a_scan_that_moves_to_another_table_returns_the_common_keys_once() {
    const LEN: u32 = 2000;
    let cold = Cold::new(2, LEN);
    let other = cold.store.cask("other").unwrap();
    (0..2 * LEN).for_each(|key| other.put(key.to_le_bytes(), "").unwrap());
    let mut scan = cold.planned();
    (0..5).for_each(|_| assert!(scan.step(&cold.pages)));
    assert!(scan.finish(&other.key_pages(), LEN).into_iter().eq(0..LEN));
}
