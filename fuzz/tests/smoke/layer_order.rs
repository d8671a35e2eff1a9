//! Rows that break the order of a layer file are damage, also under valid checksums. The target asserts that no cursor
//! returns them, and that `verify` accepts no row that a get misses.

use slotcask_fuzz::{Outcome, find, replay};

/// Runs the golden file with these bytes replaced.
fn with(changes: &[(&[u8], &[u8])]) -> Result<Outcome, String> {
    let target = find("layer_file").unwrap();
    let mut input = (target.seeds)().remove(0);
    for (old, new) in changes {
        let at = input.windows(old.len()).position(|bytes| bytes == *old).unwrap();
        input.splice(at..at + old.len(), new.iter().copied());
    }
    target.reseal.unwrap()(&mut input);
    replay(&target, &input)
}

#[test]
fn a_key_below_the_one_before_is_damage() {
    assert_eq!(with(&[(b"2bob", b"0bob")]), Ok(Outcome::Rejected));
}

#[test]
fn a_key_below_the_separator_of_its_block_is_damage() {
    assert_eq!(with(&[(b"user:5slotcask", b"user:0slotcask")]), Ok(Outcome::Rejected));
}

#[test]
fn a_key_above_the_separator_of_the_next_block_is_damage() {
    assert_eq!(with(&[(b"\x0e30", b"\x0e60")]), Ok(Outcome::Rejected));
}

#[test]
fn a_key_that_shares_fewer_bytes_than_it_could_is_damage() {
    // The row of `user:30` repeats the colon, and the block has one byte less of padding.
    let changes: [(&[u8], &[u8]); 3] = [
        (b"\x0a\x07\x0e30", b"\x08\x07\x0e:30"),
        (b"\x25\0\0\0\x0b\0", b"\x26\0\0\0\x0a\0"),
        (b"\x07\x011\0", b"\x07\x011"),
    ];
    assert_eq!(with(&changes), Ok(Outcome::Rejected));
}
