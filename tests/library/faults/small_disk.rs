//! A store with default options on a small disk limits the size of its log. When the disk is full, deletes continue,
//! and the store can be opened again.

use crate::common::{ROOT, b};
use slotcask::{CaskOptions, Error, Options};
use slotcask_io::sim::env_of;
use slotcask_io::{SimOptions, sim_env};

#[test]
fn deletes_and_openings_go_on_where_a_small_disk_is_full() {
    let options = SimOptions { capacity_bytes: Some(56 << 20), ..SimOptions::default() };
    let (env, disk) = sim_env(1, options);
    let defaults = || Options::new().shards(4).background(false).huge_pages(false);
    let store = defaults().open_in(env, ROOT).unwrap();
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    let value = vec![7; 16 << 10];
    let (count, error) = (0..100_000)
        .find_map(|n| table.put(b(n), &value).err().map(|error| (n, error)))
        .expect("the disk is small");
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert!(count * value.len() as u64 > 28 << 20, "{count} values fill the disk");
    for n in 0..count / 2 {
        assert!(table.delete(b(n)).unwrap_or_else(|error| panic!("delete {n}: {error}")));
    }
    drop((table, store));
    let store = defaults().open_in(env_of(2, &disk), ROOT).unwrap();
    let table = store.open_cask("t").unwrap();
    assert_eq!(table.len(), count - count / 2);
    for n in count / 2..count {
        assert!(table.delete(b(n)).unwrap());
    }
    table.put(b(1), &value).unwrap();
}

/// Two thirds of the disk are live. Every file has dead rows, but none of them has many.
#[test]
fn rows_can_be_rewritten_forever_on_a_full_disk() {
    let options = SimOptions { capacity_bytes: Some(122 << 20), ..SimOptions::default() };
    let (env, _disk) = sim_env(3, options);
    let options = Options::new().shards(1).segment_size(16 << 20).log_size(64 << 20);
    let store = options.background(false).huge_pages(false).open_in(env, ROOT).unwrap();
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    let (rows, value) = (5000_u64, vec![7; 16 << 10]);
    for n in 0..4 * rows {
        let key = if n < rows { n } else { (n.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40) % rows };
        table.put(b(key), &value).unwrap_or_else(|error| panic!("write {n}: {error}"));
    }
    assert_eq!(table.len(), rows);
}
