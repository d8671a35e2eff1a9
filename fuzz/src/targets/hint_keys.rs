//! The key list behind a hint.

use super::hint::IDENT;
use crate::place::seal;
use crate::target::Outcome;
use slotcask_format::hint::HintIdent;
use slotcask_format::hint_keys::{HintKeysHeader, decode_keys, encode_keys, keys_seed, keys_size};

/// An accepted list ascends within its data file, fits no other file, and is the same after it is encoded again.
pub fn target(data: &[u8]) -> Outcome {
    let Ok(keys) = decode_keys(&IDENT, data) else { return Outcome::Rejected };
    let (keys, mut body) = (Vec::from_iter(keys), Vec::new());
    assert!(keys.is_sorted_by(|a, b| a.offset < b.offset));
    assert!(keys.iter().all(|key| key.offset < IDENT.data_end));
    for other in [HintIdent { generation: 99, ..IDENT }, HintIdent { data_checksum: 1, ..IDENT }] {
        assert!(decode_keys(&other, data).is_err(), "the keys of another file were accepted");
    }
    keys.iter().for_each(|key| key.push_to(&mut body));
    let mut again = vec![0; keys_size(body.len())];
    encode_keys(&IDENT, &body, &mut again);
    assert!(again == data, "a key list changed when it was written again");
    Outcome::Accepted
}

/// Repairs the checksum.
pub fn reseal(data: &mut [u8]) {
    if data.len() >= HintKeysHeader::SIZE {
        seal(keys_seed(&IDENT), data);
    }
}
