//! An opening reads segments and hints through windows. Files that are longer than a window lose no row, and their
//! damage is found wherever it lies.

use crate::common::{ROOT, b, crash, crash_keeping_all, files_named, seal, store_with, tiny};
use slotcask::{Durability, Options};
use slotcask_io::sim::env_of;

fn options() -> Options {
    tiny(1).segment_size(16 << 20).log_size(128 << 20).durability(Durability::Buffered)
}

#[test]
fn a_flush_may_be_longer_than_a_window() {
    let (store, disk) = store_with(1, options());
    let table = store.cask("c").unwrap();
    let lens = [vec![100_000; 40], vec![5 << 20], vec![10; 3]].concat();
    for (number, len) in (0..).zip(&lens) {
        table.put(b(number), vec![number as u8; *len]).unwrap();
    }
    store.sync().unwrap();
    let reopened = options().open_in(env_of(2, &crash(&disk)), ROOT).unwrap();
    for (number, len) in (0..).zip(&lens) {
        let value = reopened.cask("c").unwrap().get(b(number)).unwrap();
        assert!(value == Some(vec![number as u8; *len]), "row {number}");
    }
    // The only sign that the log went on after the long flush lies more than a window after its header.
    let damaged = crash(&disk);
    let (path, _) = damaged.files().into_iter().max_by_key(|(_, len)| *len).unwrap();
    let bytes = damaged.read_all(&path).unwrap();
    let long = bytes.chunks(4096).position(|block| block.ends_with(&[40; 512])).unwrap();
    damaged.write_raw(&path, long as u64 * 4096, &[0; 4096]);
    let error = options().open_in(env_of(2, &damaged), ROOT).unwrap_err();
    assert!(error.is_corruption(), "{error}");
}

#[test]
fn a_hint_that_is_damaged_after_the_first_round_is_rebuilt() {
    const ROWS: u64 = 50_000;
    let (store, disk) = store_with(1, options());
    let table = store.cask("c").unwrap();
    (0..ROWS).for_each(|number| table.put(b(number), b(number)).unwrap());
    seal(&store);
    // The lowest bit of an entry's sequence, which only the checksum reveals, and the highest bit of its stripe.
    for bit in [None, Some(8 * 8), Some(29 * 8 + 7)] {
        let disk = crash_keeping_all(&disk);
        let [hint] = &files_named(&disk, 0, "hint")[..] else { panic!("{:?}", disk.files()) };
        bit.into_iter().for_each(|bit| disk.flip_bit(hint, (96 + (ROWS - 1000) * 32) * 8 + bit));
        let store = options().open_in(env_of(2, &disk), ROOT).unwrap();
        assert_eq!(store.recovery().shards[0].hints_rebuilt, u64::from(bit.is_some()));
        let table = store.cask("c").unwrap();
        assert_eq!(table.len(), ROWS);
        assert!(
            (0..ROWS).step_by(50).all(|number| table.get(b(number)).unwrap().unwrap() == b(number))
        );
    }
}
