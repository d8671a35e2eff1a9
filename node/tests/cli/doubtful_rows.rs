//! Ambiguous rows are loaded unchanged. The load warns about them, and names the option that would read them
//! differently.

use crate::common::{Place, slotcask, slotcask_with_input};

#[test]
fn text_in_another_encoding() {
    let (_place, db) = Place::with_cask().and_db();
    let latin = b"bob\tgr\xfcne Birnen\n";
    let load = ["load", &db, "t"];
    let run = slotcask_with_input(&load, latin).exits(0);
    run.says("line 1 is not UTF-8").says("--encoding windows-1252");
    assert_eq!(slotcask(&["get", &db, "t", "bob"]).exits(0).stdout, "gr\\xfcne Birnen\n");
    let run = slotcask_with_input(&[&load[..], &["--encoding", "windows-1252"]].concat(), latin);
    assert_eq!(run.exits(0).stderr, "");
    slotcask(&["get", &db, "t", "bob"]).exits(0).prints("gr\u{fc}ne Birnen\n");

    let japanese = b"k\t\x93\xfa\x96{\n";
    slotcask_with_input(&[&load[..], &["--encoding", "shift_jis"]].concat(), japanese).exits(0);
    slotcask(&["get", &db, "t", "k"]).exits(0).prints("\u{65e5}\u{672c}\n");
    let unmarked = b"u\0\t\0v\0\n\0";
    slotcask_with_input(&[&load[..], &["--encoding", "utf-16le"]].concat(), unmarked).exits(0);
    slotcask(&["get", &db, "t", "u"]).exits(0).prints("v\n");
    let broken = slotcask_with_input(&[&load[..], &["--encoding", "utf-8"]].concat(), latin);
    broken.fails(2).says("are not valid in UTF-8");
    slotcask(&[&load[..], &["--encoding", "latin-99"]].concat()).fails(2).says("windows-1252");
}

#[test]
fn empty_keys_and_quotes() {
    let (_place, db) = Place::with_cask().and_db();
    let load = ["load", &db, "t"];
    let run = slotcask_with_input(&load, b"a\tb\n   \n\t\n").exits(0);
    run.says("line 3 has an empty key");
    slotcask_with_input(&load, b"\"a\"\t\"b\"\n").exits(0).says("--format csv --delimiter tab");
    let report = slotcask_with_input(&[&["--json"], &load[..]].concat(), b"\tx\n").exits(0).json();
    assert_eq!(report["notes"].as_array().unwrap().len(), 1);
    let csv = [&load[..], &["--format", "csv"]].concat();
    assert_eq!(slotcask_with_input(&csv, b"a,b\n  \n").exits(0).stderr, "");
}
