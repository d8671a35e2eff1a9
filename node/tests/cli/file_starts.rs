//! Files with a byte order mark are read. Files that are not text are refused before any row is written.

use crate::common::{Place, slotcask, slotcask_with_input, sorted};

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
}

/// Loads a file into a cask table, and returns the rows.
#[track_caller]
fn rows(name: &str, bytes: &[u8]) -> String {
    let place = Place::with_cask();
    let file = place.file(name, bytes);
    slotcask(&["load", &place.db(), "t", &file]).exits(0);
    slotcask(&["scan", &place.db(), "t"]).exits(0).stdout
}

#[test]
fn a_byte_order_mark_is_dropped_by_all_formats() {
    assert_eq!(rows("a.tsv", "\u{feff}ann\tone\n".as_bytes()), "ann\tone\n");
    assert_eq!(rows("a.csv", "\u{feff}ann,one\n".as_bytes()), "ann\tone\n");
    let object = "\u{feff}{\"key\":\"ann\",\"value\":\"one\"}\n";
    assert_eq!(rows("a.ndjson", object.as_bytes()), "ann\tone\n");
}

#[test]
#[expect(clippy::big_endian_bytes, reason = "UTF-16 has both byte orders")]
fn utf16_is_read_as_text() {
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        let tsv = utf16("j\u{fc}rgen\t\u{1f600}\r\nbob\ttwo", to_bytes);
        assert_eq!(sorted(&rows("a.tsv", &tsv)), ["bob\ttwo", "j\u{fc}rgen\t\u{1f600}"]);
        assert_eq!(rows("a.csv", &utf16("bob,\"t,wo\"", to_bytes)), "bob\tt,wo\n");
    }
    // Larger than any buffer.
    let many: String = (0..200_000).map(|number| format!("{number}\tv\r\n")).collect();
    let place = Place::with_cask();
    let file = place.file("many.tsv", &utf16(&many, u16::to_le_bytes));
    let load = ["--json", "load", &place.db(), "t", &file];
    assert_eq!(slotcask(&load).exits(0).json()["table_rows"], 200_000);
    slotcask(&["get", &place.db(), "t", "199999"]).exits(0).prints("v\n");
}

#[test]
fn utf16_that_breaks_off_keeps_the_rows_before_it() {
    let place = Place::with_cask();
    let text: String = (0..100_000).map(|number| format!("{number}\tv\n")).collect();
    let mut bytes = utf16(&text, u16::to_le_bytes);
    bytes.push(b'x');
    let file = place.file("a.tsv", &bytes);
    let load = ["--json", "load", &place.db(), "t", &file];
    let run = slotcask(&load).fails(2);
    let report = run.json();
    run.says("UTF-16");
    assert_eq!(report["durable"], 100_000);
}

#[test]
fn files_that_hold_no_rows_are_refused_with_the_command_that_helps() {
    let zip = |entry: &str| [&b"PK\x03\x04"[..], &[0; 26], entry.as_bytes(), b"\n\t\n"].concat();
    let files: [(&str, Vec<u8>, &str); 9] = [
        ("rows.tsv.gz", b"\x1f\x8b\x08\0\0\0\0\0\0\x03k\tv\n".to_vec(), "zcat"),
        ("rows.tsv.zst", b"\x28\xb5\x2f\xfd\x04\0k\tv\n".to_vec(), "zstdcat"),
        ("rows.tsv.xz", b"\xfd7zXZ\0\0k\tv\n".to_vec(), "xzcat"),
        ("rows.tsv.bz2", b"BZh91AY&SY\x01\tv\n".to_vec(), "bzcat"),
        ("rows.xls", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\t\n".to_vec(), "save it as CSV"),
        ("rows.xlsx", zip("[Content_Types].xml"), "save it as CSV"),
        ("rows.ods", zip("mimetype"), "save it as CSV"),
        ("rows.zip", zip("rows.tsv"), "unzip -p"),
        ("plain.tsv", b"k\0\t\0v\0\n\0".to_vec(), "iconv -f UTF-16LE"),
    ];
    let place = Place::with_cask();
    let (db, none) = (place.db(), place.path("none"));
    for (name, bytes, command) in files {
        let file = place.file(name, &bytes);
        for more in [&[][..], &["--key", "line"], &["--format", "csv"], &["--format", "ndjson"]] {
            let load = [&["load", &none, "t", &file, "--kind", "cask"][..], more].concat();
            slotcask(&load).fails(2).says(command).says(name);
            assert!(!std::path::Path::new(&none).exists(), "{name}: no store is made for it");
            let load = [&["load", &db, "t"][..], more].concat();
            slotcask_with_input(&load, &bytes).fails(2).says(command);
        }
    }
    assert_eq!(slotcask(&["scan", &db, "t"]).exits(0).stdout, "");
}
