//! Verbs that copy rows without their leases say so.

use crate::common::{Place, slotcask};
use slotcask::{Store, WriteOptions};
use std::time::Duration;

#[test]
fn a_copy_and_an_export_warn_only_if_the_store_has_leases() {
    for is_leased in [false, true] {
        let (place, mut options) = (Place::new(), WriteOptions::new());
        let (db, other) = (place.db(), place.path("other"));
        let store = Store::open(&db).unwrap();
        if is_leased {
            options = options.lease(store.leases().grant(Duration::from_secs(3600)).unwrap());
        }
        store.cask("t").unwrap().put_with("lock", "holder", &options).unwrap();
        store.close().unwrap();
        for verb in [
            &["export", &db, "t"][..],
            &["copy", &db, "t", "u"],
            &["copy", &db, "t", "--to", &other],
        ] {
            let ran = slotcask(verb).exits(0);
            assert_eq!(ran.stderr.contains("the store has leases"), is_leased, "{verb:?}");
        }
    }
}
