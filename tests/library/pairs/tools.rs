//! The tools for closed stores, on a store with each kind of table.

use super::sample::{CACHE_ROWS, CACHES, Sample, rows};
use slotcask::{EncryptionKeys, tools};

#[test]
fn salvage_and_check_take_all_tables() {
    for mut sample in Sample::both() {
        sample.write();
        sample.store.close().unwrap();
        let report =
            tools::salvage(&sample.options.env(), &sample.path("store"), &sample.path("copy"))
                .unwrap();
        assert!(report.findings.is_empty(), "{report:?}");
        sample.continue_in("copy");
    }
}

#[test]
fn a_reshard_keeps_all_tables_and_the_limits_of_caches() {
    for mut sample in Sample::both() {
        sample.write();
        sample.store.close().unwrap();
        tools::reshard(&sample.options.env(), &sample.path("store"), &sample.path("copy"), 2)
            .unwrap();
        let copy = sample.open("copy");
        assert_eq!(copy.shard_count(), 2);
        // Each shard has half of a cache's limit, so the one that gets more rows evicts some.
        for name in CACHES {
            copy.open_cask(name).unwrap().make_room();
            let (left, all) = (rows(&copy, name), sample.expected.remove(name).unwrap());
            assert!(left.len() as u64 >= CACHE_ROWS / 2, "{name}: {left:?}");
            assert!(left.iter().all(|(key, row)| all.get(key) == Some(row)), "{name}: {left:?}");
        }
        copy.close().unwrap();
        sample.continue_in("copy");
    }
}

#[test]
fn a_new_key_opens_all_tables() {
    let mut sample = Sample::new(3, Some(EncryptionKeys::new([0x77; 32])));
    sample.write();
    sample.store.close().unwrap();
    let both = EncryptionKeys::parse(format!("{}\n{}", "88".repeat(32), "77".repeat(32)));
    tools::rekey(sample.path("store"), &both.unwrap()).unwrap();
    let error = sample.options.clone().open(sample.path("store")).unwrap_err();
    assert!(matches!(error, slotcask::Error::WrongKey { .. }), "{error}");
    sample.options = sample.options.encryption(EncryptionKeys::new([0x88; 32]));
    sample.continue_in("store");
}
