//! The index of a layer file: its searches, and contents that no writer makes.

use crate::samples::layer::{OFFSETS, index, span};
use slotcask_format::Reason;
use slotcask_format::layer::index::Index;
use slotcask_format::span::KeySpan;

fn of(blocks: &[(&[u8], u32)], marks: &[KeySpan]) -> Index {
    let mut index = Index::default();
    blocks.iter().for_each(|(separator, end)| index.push(separator, *end));
    index.marks = marks.to_vec();
    index
}

#[test]
fn indexes_come_back() {
    let longest = span(&[1; 1025], Some(&[2; 1025]));
    let touching = [span(b"", Some(b"\0")), span(b"\0", Some(b"\x01")), longest];
    for (index, offset) in [
        (of(&[], &[]), 0),
        (of(&[], &[KeySpan::default()]), 0),
        (of(&[(b"", 17), (b"\0", 34), (&[0xff; 1024], u32::MAX)], &touching), u32::MAX),
    ] {
        assert_eq!(Index::decode(&index.encode(), offset.into()), Ok(index));
    }
}

#[test]
fn keys_and_ranges_find_their_blocks() {
    let index = of(&[(b"", 100), (b"b", 200), (b"b\0", 300), (b"d", 400)], &[]);
    assert_eq!((index.extent(0), index.extent(3)), (0..100, 300..400));
    let keys: [&[u8]; 7] = [b"", b"a\xff", b"b", b"b\0", b"c", b"d", b"\xff"];
    assert_eq!(keys.map(|key| index.block_of(key)), [0, 0, 1, 2, 2, 3, 3].map(Some));
    assert_eq!(index.blocks_of(&KeySpan::default()), 0..4);
    assert_eq!(index.blocks_of(&span(b"a", Some(b"b"))), 0..1);
    assert_eq!(index.blocks_of(&KeySpan::of_key(b"b")), 1..2);
    assert_eq!(index.blocks_of(&span(b"c", Some(b"d\0"))), 2..4);
    assert_eq!(index.blocks_of(&span(b"e", Some(b"a"))), 1..1);
    let empty = Index::default();
    assert_eq!((empty.block_of(b"a"), empty.blocks_of(&KeySpan::default())), (None, 0..0));
}

#[test]
fn blocks_fill_the_file_in_order() {
    let decode = |blocks: &[(&[u8], u32)]| Index::decode(&of(blocks, &[]).encode(), 100).err();
    let unknown = |what, found| Some(Reason::Unknown { what, found });
    assert_eq!(decode(&[(b"a", 100)]), unknown("extent of block", 0));
    assert_eq!(decode(&[(b"", 16), (b"a", 100)]), unknown("extent of block", 0));
    assert_eq!(decode(&[(b"", 200), (b"a", 100)]), unknown("extent of block", 1));
    assert_eq!(decode(&[(b"", 50), (&[1; 1025], 100)]), unknown("extent of block", 1));
    assert_eq!(decode(&[(b"", 50), (b"", 100)]), unknown("order of block", 1));
    assert_eq!(decode(&[(b"", 30), (b"b", 60), (b"a", 100)]), unknown("order of block", 2));
    for found in [99, 101] {
        let mismatch = Reason::Mismatch { what: "end of rows", expected: 100, found };
        assert_eq!(decode(&[(b"", found as u32)]), Some(mismatch));
    }
}

#[test]
fn marks_ascend_and_have_keys() {
    let decode = |marks: &[KeySpan]| Index::decode(&of(&[], marks).encode(), 0).err();
    for first in [span(b"a", Some(b"c\0")), span(b"a", None), span(b"x", Some(b"y"))] {
        let unknown = Reason::Unknown { what: "order of range mark", found: 1 };
        assert_eq!(decode(&[first, span(b"c", Some(b"d"))]), Some(unknown));
    }
    let range = |what, found, max| Some(Reason::Range { what, found, max });
    assert_eq!(decode(&[span(b"a", Some(b"a"))]), range("empty ranges", 1, 0));
    for long in [span(&[1; 1026], None), span(b"", Some(&[1; 1026]))] {
        assert_eq!(decode(&[long]), range("bytes of a bound", 1026, 1025));
    }
}

#[test]
fn counts_are_not_believed_and_no_byte_is_missing_or_left_over() {
    let (body, offset) = (index().encode(), OFFSETS[2].into());
    for (at, name) in [(0, "blocks of a layer"), (4 + 2 * 8 + 6, "range marks")] {
        let mut body = body.clone();
        body[at..at + 4].fill(0xff);
        let result = Index::decode(&body, offset);
        assert!(matches!(result, Err(Reason::Range { what, .. }) if what == name), "{result:?}");
    }
    let longer = [&body[..], &[0]].concat();
    for len in 0..=longer.len() {
        assert_eq!(Index::decode(&longer[..len], offset).is_ok(), len == body.len(), "{len}");
    }
}
