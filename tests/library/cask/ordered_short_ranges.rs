//! A short range copies its values in groups, and must notice when they change.

use slotcask::CaskOptions;

fn key(number: u64) -> Vec<u8> {
    format!("{number:04}").into_bytes()
}

#[test]
fn a_scan_sees_what_was_written_before_it_came_there() {
    let (store, _disk) = crate::common::store(5, 1);
    let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
    for number in 0..100_u64 {
        table.put(key(number * 2), b"old").unwrap();
    }
    for round in 0..20 {
        let mut range = table.range(key(40)..).unwrap();
        let first = range.next_ref().unwrap().map(|(key, _)| key.to_vec());
        assert_eq!(first, Some(key(40)));
        // The scan copied the next values along with the first one. It must not return these copies after they have
        // changed.
        let new = format!("{round}").into_bytes();
        table.put(key(44), &new).unwrap();
        assert!(table.delete(key(46)).unwrap());
        let rest: Vec<_> = range.take(3).map(Result::unwrap).collect();
        assert_eq!(rest, [(key(42), b"old".to_vec()), (key(44), new), (key(48), b"old".to_vec())]);
        table.put(key(46), b"old").unwrap();
    }
}
