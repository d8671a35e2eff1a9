//! `dump` prints one record per line.

use crate::common::{Place, slotcask, slotcask_with_input};

#[test]
fn log_manifest_and_slots_have_lines() {
    let place = Place::with_table(4, 4);
    slotcask(&["put", &place.db(), "t", "abcd", "efgh"]).exits(0);
    for what in [&["log"][..], &["manifest"]] {
        let dump = slotcask(&[&["dump"], what, &[&place.db(), "--shard", "0"]].concat()).exits(0);
        assert!(!dump.stdout.is_empty(), "{what:?}");
    }
    let row = "key 61626364 value 65666768";
    slotcask(&["dump", "slots", &place.db(), "t"]).exits(0).prints(row).prints(" record ");
    slotcask(&["merge", &place.db()]).exits(0);
    slotcask(&["dump", "slots", &place.db(), "t"]).exits(0).prints(row).prints(" Live ");
}

#[test]
fn changes_are_what_the_log_says_from_a_sequence_on() {
    let place = Place::with_table(4, 4);
    let load = ["load", &place.db(), "t", "--format", "tsv"];
    slotcask_with_input(&load, b"abcd\tone1\nefgh\ttwo2\n").exits(0);
    let lines = |more: &[&str]| -> Vec<String> {
        let dump = slotcask(&[&["dump", "changes", &place.db()], more].concat()).exits(0);
        dump.stdout.lines().map(str::to_owned).collect()
    };
    let puts = |lines: &[String]| -> Vec<String> {
        lines.iter().filter(|line| line.contains(" Put ")).cloned().collect()
    };
    let all = puts(&lines(&[]));
    assert_eq!(all.len(), 2, "{all:?}");
    assert!(all[0].ends_with("key 61626364 value 6f6e6531"), "{all:?}");
    assert!(all[1].ends_with("key 65666768 value 74776f32"), "{all:?}");
    // Format of a line: shard 0 record SEQUENCE ..
    let last = all[1].split(' ').nth(3).unwrap();
    let later = lines(&["--shard", "0", "--from", last]);
    assert!(later[0].starts_with("shard 0 run first "), "{later:?}");
    assert_eq!(puts(&later).last(), all.last());
    let beyond = (last.parse::<u64>().unwrap() + 1).to_string();
    assert_eq!(lines(&["--from", &beyond]), Vec::<String>::new());
    slotcask(&["merge", &place.db()]).exits(0);
    slotcask(&["dump", "changes", &place.db(), "--from", "1"]).fails(2).says("can be read from");
    slotcask(&["dump", "changes", &place.db(), "--shard", "99"]).fails(2).says("there is no shard");
}

#[test]
fn a_cask_table_has_no_slots() {
    let place = Place::with_table(4, 4);
    slotcask(&["create", &place.db(), "--table", "pages", "--kind", "cask"]).exits(0);
    slotcask(&["dump", "slots", &place.db(), "pages"]).fails(2).says("is a cask table");
}
