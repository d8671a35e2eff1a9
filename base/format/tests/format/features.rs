//! The table of required features agrees with `docs/internals/FORMAT.md`, and no two features share a mark.

use slotcask_format::feature::Feature;
use std::collections::BTreeSet;

#[test]
fn the_page_lists_the_marks_of_each_feature() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/FORMAT.md");
    let page = std::fs::read_to_string(path).unwrap();
    let table = page.lines().skip_while(|line| !line.starts_with("| required feature |"));
    let rows: Vec<&str> = table.skip(2).take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), Feature::ALL.len());
    let number = |it: u64| if it == 0 { String::new() } else { it.to_string() };
    let code =
        |it: Option<&str>| it.map(|it| format!("`{}`", it.escape_debug())).unwrap_or_default();
    for (row, it) in rows.iter().zip(Feature::ALL) {
        let cells: Vec<&str> = row.split('|').skip(1).take(7).map(str::trim).collect();
        let (protocol, kind) =
            (number(it.protocol.into()), number(it.write_kind.unwrap_or(0).into()));
        assert_eq!(
            cells,
            [
                it.name,
                &number(it.bit),
                &code(it.table),
                &protocol,
                &kind,
                &code(it.label),
                &code(it.file)
            ]
        );
    }
}

#[test]
fn rows_are_complete_and_distinct() {
    let (mut bits, mut kinds, mut names) = (0, BTreeSet::new(), BTreeSet::new());
    for it in Feature::ALL {
        assert!(it.bit.count_ones() <= 1 && bits & it.bit == 0, "{it:?}");
        bits |= it.bit;
        assert!(
            it.write_kind.is_none_or(|kind| kinds.insert(kind) && it.label.is_some()),
            "{it:?}"
        );
        let mut own = [Some(it.name), it.table, it.label, it.file].into_iter().flatten();
        assert!(own.all(|name| names.insert(name)), "{it:?}");
        assert!(it.label.is_none() || it.file.and(it.table).is_some(), "{it:?}");
        assert_eq!(it.protocol == 0, it.refusal.is_empty(), "{it:?}");
    }
    assert_eq!(bits, slotcask_format::superblock::FEATURES_REQUIRED);
    assert_eq!(Feature::of_hidden_table("\0guards"), Some(&Feature::GUARDS));
    assert_eq!(Feature::of_hidden_table("etcd.auth"), None);
}
