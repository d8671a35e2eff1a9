//! Calls that open or create a table, options by value or by reference, and `check` of a store by its path.

use slotcask::{CaskOptions, Error, Store, TableOptions, tools};

#[test]
fn one_call_creates_and_then_opens() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let (slots, casks) =
        (TableOptions::fixed(1, 2).ordered(true), CaskOptions::new().ordered(true));
    for round in 0..2 {
        let store = Store::open(&path).unwrap();
        let fixed = store.table_or_create("fixed", &slots).unwrap();
        let cask = store.cask_or_create("cask", &casks).unwrap();
        assert_eq!((fixed.len(), cask.len()), (round, round));
        fixed.put([round as u8], [7; 2]).unwrap();
        cask.put([round as u8], "value").unwrap();
        // An existing table keeps its options.
        assert!(store.table_or_create("fixed", TableOptions::fixed(9, 9)).unwrap().info().ordered);
        assert!(store.cask_or_create("cask", CaskOptions::new()).unwrap().info().ordered);
        let error = store.table_or_create("cask", slots.clone()).unwrap_err();
        assert!(matches!(error, Error::TableKind { .. }), "{error}");
        store.close().unwrap();
    }
    let report = tools::check_store(&path).unwrap();
    assert!(report.is_sound() && report.files > 0, "{:?}", report.findings);
    assert!(tools::check_store(dir.path()).is_err(), "no store is here");
}
