//! `load` without options reads every file that `export` writes, whatever the keys.

use crate::common::{Place, command, slotcask, slotcask_with_input};

/// Keys that resemble the beginning of a file: byte order marks, special lines, other file formats, headers.
const KEYS: [&[u8]; 20] = [
    b"C:\\new",
    b"\\\\server\\share",
    b"\xef\xbb\xbfmark",
    b"\xff\xfeu\0",
    b"\x1f\x8b\x08",
    b"PK\x03\x04",
    b"BZh91AY&SY",
    b"%PDF-1.7",
    b"sep=",
    b"sep=;",
    b"key",
    b"",
    b"a\0b\0",
    b"\0a\0b",
    b"# escapes: \\t \\n \\r \\0 \\\\ \\xNN",
    b"a;1",
    b" \"quoted\" ",
    b"tab\tand\r\nline\r",
    "\u{9b}31m \u{2028}".as_bytes(),
    b"{\"key\":\"a\"}",
];

fn rows_of(db: &str, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let store = slotcask::Options::new().read_only(true).open(db).unwrap();
    let table = store.open_cask(table).unwrap();
    let mut rows: Vec<_> = table.iter().map(Result::unwrap).collect();
    rows.sort();
    rows
}

/// Stores the rows, exports them in every format, and loads each file into a new table.
#[track_caller]
fn come_back(rows: &[(&[u8], &[u8])]) {
    let (place, db) = Place::with_cask().and_db();
    let store = slotcask::Options::new().create(false).open(&db).unwrap();
    let table = store.open_cask("t").unwrap();
    rows.iter().for_each(|(key, value)| table.put(key, value).unwrap());
    store.close().unwrap();
    for ending in ["tsv", "csv", "ndjson"] {
        let file = place.path(&format!("rows.{ending}"));
        slotcask(&["export", &db, "t", "--output", &file]).exits(0);
        let copy = slotcask(&["load", &db, ending, &file, "--kind", "cask"]);
        assert_eq!(copy.code, Some(0), "{rows:?} {copy:#?}");
        assert_eq!(rows_of(&db, ending), rows_of(&db, "t"), "{ending} of {rows:?}");
    }
}

#[test]
fn any_key_may_come_first() {
    for key in KEYS {
        come_back(&[(key, b"")]);
    }
    // This row resembles a header with reversed columns.
    come_back(&[(b"value", b"key")]);
}

#[test]
fn all_of_them_come_back_together() {
    let rows: Vec<(&[u8], &[u8])> =
        KEYS.iter().zip(KEYS.iter().rev()).map(|(key, value)| (*key, *value)).collect();
    come_back(&rows);
}

#[test]
fn a_pipe_needs_no_option_either() {
    let (_place, db) = Place::with_table(16, 16).and_db();
    slotcask(&["put", &db, "t", "C:\\new", "a\tb", "--pad"]).exits(0);
    let exported = command(&["export", &db, "t"]).output().unwrap().stdout;
    let lengths = ["--key-len", "16", "--value-len", "16"];
    slotcask_with_input(&[&["load", &db, "u"], &lengths[..]].concat(), &exported).exits(0);
    let got = slotcask(&["get", &db, "u", "C:\\new", "--pad", "--unpad"]).exits(0);
    assert_eq!(got.stdout, "a\\tb\n");
    // The option `--escaped` is redundant here, and accepted.
    let escaped = [&["load", &db, "v", "--escaped"], &lengths[..]].concat();
    slotcask_with_input(&escaped, &exported).exits(0);
    slotcask(&["get", &db, "v", "C:\\new", "--pad"]).exits(0);
}

#[test]
fn lines_without_escapes_are_taken_as_they_stand() {
    let (_place, db) = Place::with_cask().and_db();
    let load = ["load", &db, "t"];
    slotcask_with_input(&load, b"path\tC:\\new\\\\x41\n").exits(0);
    assert_eq!(slotcask(&["get", &db, "t", "path", "--raw"]).exits(0).stdout, "C:\\new\\\\x41");
    // After sorting, the line about escapes may no longer come first. Such a file is refused.
    let sorted = b"a\tx\\\\y\n# escapes: \\t \\n \\r \\0 \\\\ \\xNN\nb\tz\n";
    slotcask_with_input(&load, sorted).fails(2).says("line 2: ").says("--escaped");
}
