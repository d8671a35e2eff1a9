//! The rows of a layer's block: their bytes, the search for a key, and forms that no writer makes.

use crate::samples::TIME_MS;
use crate::samples::layer::{OwnedRow, ROWS, read_rows, write_rows};
use slotcask_format::Reason;
use slotcask_format::layer::LARGE_KEY_LEN_MAX;
use slotcask_format::layer::rows::{LAYER_BLOCK_ROWS_MAX, Row, RowWriter, find, shared_len};
use slotcask_format::record::VALUE_LEN_MAX;
use xxhash_rust::xxh3::xxh3_64_with_seed;

fn owned(rows: &[Row<'_>]) -> Vec<OwnedRow> {
    let own = |row: &Row<'_>| (row.key.to_vec(), row.value.map(<[u8]>::to_vec), row.expires_ms);
    rows.iter().map(own).collect()
}

/// Ascending keys that are prefixes of each other, end in 0 or 0xff, and differ around the words of
/// `shared_len` and the lengths at which a number takes another byte.
fn awkward_keys() -> Vec<Vec<u8>> {
    let ends: [&[u8]; 9] =
        [b"", b"\0", b"\0\0", b"\0\xff", b"k", b"k\0", b"l", b"\xff", b"\xff\xff"];
    let stems = [0, 1, 7, 8, 15, 63, 127, LARGE_KEY_LEN_MAX - 2].map(|len| vec![b'k'; len]);
    let mut keys: Vec<_> =
        stems.iter().flat_map(|stem| ends.map(|end| [stem, end].concat())).collect();
    keys.sort();
    keys.dedup();
    keys
}

#[test]
fn rows_have_the_documented_bytes() {
    let parts: [&[u8]; 6] = [
        b"\x00\x06\x0cuser:1ada",
        b"\x0b2bob",
        b"\x0a\x07\x0e30",
        &TIME_MS.to_le_bytes(),
        b"eve",
        b"\x0c\x07\x011",
    ];
    assert_eq!(write_rows(&ROWS[..4]), parts.concat());
}

#[test]
fn find_agrees_with_a_sorted_list() {
    let (keys, value) = (awkward_keys(), [0x80; 40]);
    for seed in 0..200 {
        let row = |key| {
            let random = xxh3_64_with_seed(key, seed).to_le_bytes();
            let value = Some(&value[..[0, 0, 1, 40][usize::from(random[1] % 4)]]);
            let row = match random[2] % 4 {
                0 => Row::delete(key),
                1 => Row { key, value, expires_ms: u64::MAX - seed },
                _ => Row { key, value, expires_ms: 0 },
            };
            (u64::from(random[0] % 8) <= seed % 8).then_some(row)
        };
        let rows: Vec<Row<'_>> = keys.iter().map(Vec::as_slice).filter_map(row).collect();
        let body = write_rows(&rows);
        assert_eq!(read_rows(&body), Ok(owned(&rows)), "seed {seed}");
        for key in &keys {
            let expected = rows.iter().find(|row| row.key == key).copied();
            assert_eq!(find(&body, key), Ok(expected), "seed {seed}");
        }
    }
    assert_eq!(find(b"", b""), Ok(None));
}

#[test]
fn shared_len_counts_equal_bytes() {
    let keys = awkward_keys();
    for (one, other) in keys.iter().flat_map(|one| keys.iter().map(move |other| (one, other))) {
        let expected = one.iter().zip(other).take_while(|(one, other)| one == other).count();
        assert_eq!(shared_len(one, other), expected);
    }
}

#[test]
fn the_longest_row_comes_back() {
    let (key, value) = ([7; LARGE_KEY_LEN_MAX], vec![9; VALUE_LEN_MAX]);
    let row = Row { key: &key, value: Some(&value), expires_ms: 1 };
    assert!(find(&write_rows(&[row]), &key) == Ok(Some(row)));
}

#[test]
fn a_full_block_refuses_a_row_and_the_next_block_stands_alone() {
    let (mut writer, len) = (RowWriter::default(), write_rows(&ROWS[..2]).len());
    assert!(writer.push(&ROWS[0], 0), "the first row always fits");
    assert!(!writer.push(&ROWS[1], len - 1));
    assert_eq!((writer.body(), writer.last_key()), (&write_rows(&ROWS[..1])[..], ROWS[0].key));
    assert!(writer.push(&ROWS[1], len));
    writer.clear();
    let next = Row { key: b"user:3", ..ROWS[1] };
    assert!(writer.push(&next, len));
    assert_eq!(read_rows(writer.body()), Ok(owned(&[next])));
}

#[test]
fn writer_and_reader_limit_the_number_of_rows() {
    let mut writer = RowWriter::default();
    let mut push =
        |at: &usize| writer.push(&Row::delete(format!("{at:04}").as_bytes()), usize::MAX);
    assert_eq!((0..9999).take_while(&mut push).count(), LAYER_BLOCK_ROWS_MAX);
    assert_eq!(read_rows(writer.body()).map(|rows| rows.len()), Ok(LAYER_BLOCK_ROWS_MAX));
    let longer = [writer.body(), b"\x019999"].concat();
    assert_eq!(read_rows(&longer), Err(no_row_at(writer.body().len())));
}

fn no_row_at(at: usize) -> Reason {
    Reason::Unknown { what: "form of the row at byte", found: at as u64 }
}

#[test]
fn forms_that_no_writer_makes_are_refused() {
    let long_key = [&b"\x00\x81\x08\x01"[..], &[b'a'; 1025]].concat();
    let cases: [(&str, &[u8], usize); 9] = [
        ("the first row has the shape of another", b"\x01", 0),
        ("the first row shares a byte", b"\x02\x01\x01", 0),
        ("more shared than the key before has", b"\x00\x01\x01a\x04\x03\x01b", 4),
        ("more shared than the key has", b"\x00\x02\x01ab\x04\x01\x01", 5),
        ("a delete with an expiry time", b"\x00\x01\x03a12345678", 0),
        ("a delete with a value", b"\x00\x01\x05av", 0),
        ("a number of five bytes", b"\x80\x80\x80\x80\x00\x01\x01a", 0),
        ("a value of 64 MiB that is not there", b"\x00\x01\xfc\xff\xff\x7fa", 0),
        ("a key above the limit", &long_key, 0),
    ];
    for (what, body, at) in cases {
        assert_eq!(read_rows(body), Err(no_row_at(at)), "{what}");
        assert_eq!(find(body, b"z"), Err(no_row_at(at)), "{what}");
    }
}

#[test]
fn a_row_that_is_cut_off_is_refused() {
    let body = write_rows(&ROWS);
    let ends: Vec<usize> = (0..=ROWS.len()).map(|count| write_rows(&ROWS[..count]).len()).collect();
    for len in 0..body.len() {
        let expected = match ends.binary_search(&len) {
            Ok(count) => Ok(owned(&ROWS[..count])),
            Err(next) => Err(no_row_at(ends[next - 1])),
        };
        assert_eq!(read_rows(&body[..len]), expected);
    }
}
