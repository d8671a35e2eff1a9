//! Counts the keys that readers step over in a memtable.

use super::*;
use crate::home::{Settings, Sizes};
use slotcask_format::StoreId;
use slotcask_io::SimOptions;

const ROWS: u64 = 20_000;

fn key(number: u64) -> Vec<u8> {
    format!("{number:08}").into()
}

/// A table with the keys from 1 to `ROWS`.
fn filled() -> Arc<Part> {
    let home = Home::new(Settings {
        env: slotcask_io::sim::sim_env(1, SimOptions::default()).0,
        dir: "/".into(),
        store: StoreId([0; 16]),
        shard: 0,
        sizes: Sizes { memtable: 64 << 20, file: 1 << 20, block: 4096 },
        memory: None,
        shards: 1,
        cache: 0,
        threads: false,
    });
    let part = Part::new(&home, false, Layers::default());
    (1..=ROWS).for_each(|number| write(&part, &key(number), Some(b"")));
    part
}

fn write(part: &Part, key: &[u8], value: Option<&[u8]>) {
    part.write(&Row { key, value, expires_ms: 0 }, part.view().sequence() + 1);
}

fn clear(part: &Part, start: u64, end: u64) {
    part.mark(KeySpan { start: key(start), end: Some(key(end)) }, part.view().sequence() + 1);
}

/// Reads the first row as a reader does. Returns its key, and the dead rows that a cursor shows before it.
fn first(part: &Part, descending: bool) -> (Vec<u8>, usize) {
    let (view, all) = (part.view(), KeySpan::default());
    let (mut cursor, mut steps) = (view.cursor(&all, descending), 0);
    while cursor.advance().unwrap() && !cursor.is_live(0) {
        steps += 1;
    }
    let mut cursor = view.cursor(&all, descending);
    assert!(cursor.advance_live((&all, 0), |gap| _ = part.mark_gap(&view, gap.span)).unwrap());
    (cursor.row().key.to_vec(), steps)
}

#[test]
fn a_reader_jumps_over_a_cleared_range_to_the_rows_that_came_later() {
    let part = filled();
    clear(&part, 0, ROWS + 1);
    write(&part, &key(9_000), Some(b""));
    write(&part, &key(11_000), Some(b""));
    for (descending, expected) in [(false, 9_000), (true, 11_000)] {
        let (found, steps) = first(&part, descending);
        assert!(found == key(expected) && steps <= 4, "{steps} steps");
    }
}

#[test]
fn a_drain_with_urgent_rows_takes_few_steps_for_each_row() {
    for (descending, urgent) in [(false, 0), (true, ROWS + 1)] {
        let part = filled();
        for count in 0..1000 {
            write(&part, &key(urgent), Some(b""));
            for expected in [urgent, if descending { ROWS - count } else { count + 1 }] {
                let (found, steps) = first(&part, descending);
                assert!(found == key(expected) && steps <= 20, "{steps} steps");
                write(&part, &found, None);
            }
        }
    }
}

#[test]
fn many_small_marks_become_one() {
    let part = filled();
    (1..1000).for_each(|number| clear(&part, number, number + 1));
    assert!(first(&part, false).1 > 500);
    assert_eq!(first(&part, false), (key(1000), 0));
}

#[test]
fn a_gap_of_an_old_view_undoes_no_later_write() {
    let part = filled();
    (1..100).for_each(|number| write(&part, &key(number), None));
    let (view, gap) = (part.view(), KeySpan { start: Vec::new(), end: Some(key(100)) });
    write(&part, &key(50), Some(b""));
    part.mark_gap(&view, gap.clone());
    assert_eq!(first(&part, false).0, key(50));
    clear(&part, 50, 51);
    part.mark_gap(&view, gap);
    assert_eq!(first(&part, false).0, key(100));
}
