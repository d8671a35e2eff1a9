//! Tests of a part of the cache.

use super::*;
use proptest::prelude::*;
use slotcask_format::record::{RecordKind, SLOT_NONE};
use std::collections::BTreeMap;

impl Part {
    fn check(&self) {
        let Some(buf) = self.buf.as_deref() else { return };
        let mut live = 0;
        for (ring, in_main) in [(&self.small, 0), (&self.main, IN_MAIN)] {
            for (offset, header) in ring.entries(buf) {
                if let Some(slot) = self.slot_of(offset, &header) {
                    live += 1;
                    assert_eq!(self.slots[slot].tag() & IN_MAIN, in_main);
                }
            }
            assert!(ring.used() <= ring.size());
        }
        assert_eq!(live, self.len);
        assert_eq!(self.slots.iter().filter(|slot| slot.entry != 0).count(), live);
        assert!(self.bytes() <= self.capacity as u64 + 200);
    }

    fn keeps(&mut self, hash: u64, at: Location, number: u64, len: usize) {
        self.insert(hash, at, &made(number, len));
    }
}

fn with<T>(number: u64, len: usize, f: impl FnOnce(&Record<'_>) -> T) -> T {
    let value = vec![number as u8; len];
    f(&Record {
        sequence: number,
        epoch: 0,
        table: 1,
        slot: SLOT_NONE,
        kind: RecordKind::Put,
        flags: 0,
        extension: &[],
        key: b"key",
        value: &value,
    })
}

fn made(number: u64, len: usize) -> CachedRecord {
    with(number, len, |record| {
        let mut image = vec![0; RecordImage::len_of(record)];
        RecordImage::write(record, &mut image);
        CachedRecord::of_image(RecordImage::new(&image))
    })
}

fn place(number: u64) -> Location {
    Location::new(1 + number, 4096, 64).expect("it fits")
}

fn spread(number: u64) -> u64 {
    (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

proptest! {
    #[test]
    fn what_is_found_is_what_was_kept_last(
        capacity in 200..60_000_u64,
        steps in prop::collection::vec(
            (0..5_u8, 0..60_u64, 0..4_u8, prop_oneof![9 => 0..300_usize, 1 => 4000..9000_usize]),
            0..800,
        ),
    ) {
        let mut part = Part::new(capacity, true);
        let mut model = BTreeMap::new();
        for (number, (kind, key, crowd, len)) in steps.into_iter().enumerate() {
            // Three kinds of hashes: evenly distributed, clustered at the end (so that probing
            // wraps around), and with equal slot bits.
            let hash = match crowd {
                0 => u64::MAX - (key << 35),
                1 => u64::MAX - key,
                _ => spread(key),
            };
            let number = number as u64;
            let to = place(number);
            let record = made(number, len);
            match kind {
                0 | 1 => {
                    part.insert(hash, to, &record);
                    model.insert(hash, (to, record));
                }
                2 if crowd > 1 => {
                    with(number, len, |new| part.write(hash, to, new));
                    model.insert(hash, (to, record));
                }
                2 => {
                    let from = model.get(&hash).map_or(to, |(at, _)| *at);
                    part.follow(hash, from, to, None);
                    if let Some((at, _)) = model.get_mut(&hash) {
                        *at = to;
                    }
                }
                _ => {
                    if let Some((at, held)) = model.get(&hash) {
                        let found = part.get(hash, *at);
                        prop_assert!(found.is_none_or(|found| found == held.image()));
                    }
                    prop_assert!(part.get(hash, to).is_none());
                }
            }
            part.check();
        }
    }
}

#[test]
fn a_reader_does_not_displace_what_was_written_since() {
    let mut part = Part::new(64 << 10, true);
    // A reader reads the first record from disk while a writer replaces it.
    with(2, 100, |newer| part.write(spread(1), place(2), newer));
    part.keeps(spread(1), place(1), 1, 100);
    let found = part.get(spread(1), place(2)).map(CachedRecord::of_image);
    assert_eq!(found, Some(made(2, 100)));
    // The same record at another location, after a merge.
    part.keeps(spread(1), place(3), 2, 100);
    assert!(part.get(spread(1), place(3)).is_some());
}

#[test]
fn what_fits_stays() {
    for len in [100, 3000, 6000] {
        let mut part = Part::new(1000 * (len as u64 + 100) * 8 / 7, true);
        for number in 0..900 {
            part.keeps(spread(number), place(number), number, len);
        }
        for number in 0..900 {
            let found = part.get(spread(number), place(number)).map(CachedRecord::of_image);
            assert_eq!(found, Some(made(number, len)), "{number} of {len}");
        }
        part.check();
    }
}

#[test]
fn what_an_opening_reads_evicts_nothing() {
    for len in [4, 100, 3000] {
        let mut part = Part::new(400 << 10, true);
        let fill = |part: &mut Part, number: u64, len: usize| {
            with(number, len, |record| part.fill(spread(number), place(number), record));
            part.get(spread(number), place(number)).is_some()
        };
        let there: Vec<u64> = (0..20_000).filter(|number| fill(&mut part, *number, len)).collect();
        let full = there.len() * (len + 100) * 2 > 400 << 10 || len == 4 && there.len() > 2000;
        assert!(full && there.len() < 20_000, "{} of {len}", there.len());
        let is_there = |number: &u64| part.get(spread(*number), place(*number)).is_some();
        assert!(there.iter().all(is_there), "{len}");
        part.check();
        // A newer record of the same key replaces the older one.
        let newer = place(30_000);
        with(30_000, len, |record| part.fill(spread(0), newer, record));
        let found = part.get(spread(0), newer).map(CachedRecord::of_image);
        assert_eq!(found, Some(made(30_000, len)));
    }
}

#[test]
fn what_is_read_once_does_not_drive_out_what_is_read_often() {
    // With short records, the slots run out before the rings.
    for len in [4, 16, 32, 100, 2000] {
        let mut part = Part::new(400 << 10, true);
        let mut read = |number: u64| {
            let is_there = part.get(spread(number), place(number)).is_some();
            if !is_there {
                part.keeps(spread(number), place(number), number, len);
            }
            is_there
        };
        let hot = (100 << 10) / (len as u64 + 100);
        for _ in 0..4 {
            for number in 0..hot {
                read(number);
            }
        }
        let mut missed = 0;
        for round in 1..5 {
            // Three times as many records as fit.
            let cold = 12 * hot;
            for number in 0..cold {
                read(round * 1_000_000 + number);
            }
            missed += (0..hot).filter(|number| !read(*number)).count() as u64;
            for number in 0..hot {
                read(number);
            }
        }
        part.check();
        assert!(missed <= hot, "{missed} of {} with values of {len}", 4 * hot);
    }
}

#[test]
fn a_record_that_no_ring_holds_drives_nothing_out() {
    let mut part = Part::new(64 << 10, true);
    for number in 0..100 {
        part.keeps(spread(number), place(number), number, 100);
    }
    part.keeps(spread(0), place(500), 500, 60 << 10);
    part.keeps(spread(777), place(501), 501, 60 << 10);
    part.check();
    assert!(part.get(spread(0), place(500)).is_none());
    assert!((1..100).all(|number| part.get(spread(number), place(number)).is_some()));
    // A record that fits only in the main ring enters free space at once, and otherwise when it is read again.
    for number in [600, 601] {
        part.keeps(spread(number), place(number), number, 18 << 10);
        assert!(part.get(spread(number), place(number)).is_some());
    }
    part.keeps(spread(777), place(502), 502, 20 << 10);
    assert!(part.get(spread(777), place(502)).is_none());
    part.keeps(spread(777), place(502), 502, 20 << 10);
    assert!(part.get(spread(777), place(502)).is_some());
    part.check();
}

#[test]
fn a_large_record_is_kept_when_it_is_read() {
    let mut part = Part::new(64 << 20, true);
    let (hash, at) = (spread(1), place(1));
    with(1, LARGE, |record| part.write(hash, at, record));
    assert_eq!(part.len, 0);
    part.insert(hash, at, &made(1, LARGE));
    assert_eq!(part.len, 1);
    // A record that is cached already is updated by writes.
    with(2, LARGE, |record| part.write(hash, place(2), record));
    assert_eq!((part.len, part.find(hash).unwrap().2.at), (1, place(2).bits()));
}

#[test]
fn pages_become_huge_under_what_is_kept() {
    let mut part = Part::new(8 << 20, true);
    for number in 0..20_000 {
        part.keeps(spread(number), place(number), number, 100);
    }
    assert!(!part.may_be_huge);
    for number in 0..20_000 {
        let found = part.get(spread(number), place(number)).map(CachedRecord::of_image);
        assert_eq!(found, Some(made(number, 100)));
    }
}

#[test]
fn a_part_that_moves_keeps_all_records_or_those_that_were_read() {
    for len in [4, 100, 3000] {
        let mut part = Part::default();
        for number in 0..1000 {
            while part.is_full_for(len + 100) {
                part.move_to(PageBuf::on_heap((2 * part.buffer_size()).max(1024)));
            }
            part.keeps(spread(number), place(number), number, len);
        }
        let has = |part: &Part, number| {
            let found = part.get(spread(number), place(number)).map(CachedRecord::of_image);
            found == Some(made(number, len))
        };
        assert_eq!(part.len, 1000, "{len}");
        for _ in 0..3 {
            assert!((0..1000).step_by(20).all(|number| has(&part, number)), "{len}");
            part.move_to(PageBuf::on_heap(part.buffer_size() / 2));
            part.check();
        }
        assert!(part.len < 500 && (0..1000).step_by(20).all(|number| has(&part, number)), "{len}");
    }
}
