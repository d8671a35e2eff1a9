//! Keys and values of typed maps, and the list of indexes, which consists of such keys.

use crate::target::Outcome;
use slotcask::{AsKey, AsValue, Key, Serde, Value};
use std::net::{IpAddr, SocketAddr};

/// A key with every kind of part.
type Mixed = (String, Option<i16>, (Vec<u8>, char, bool), [u16; 2], f32, String);

/// A key has only one encoding, so that no two rows decode to the same key.
pub fn target(data: &[u8]) -> Outcome {
    let Ok(key) = Mixed::of_bytes(data) else { return Outcome::Rejected };
    assert_eq!(AsKey::<Mixed>::to_bytes(&key), data);
    Outcome::Accepted
}

/// Keys with zero bytes, text outside ASCII, and empty parts.
pub fn seeds() -> Vec<Vec<u8>> {
    let keys: [Mixed; 2] = [
        ("a\0b".into(), Some(-2), (vec![0, 1, 255], 'é', true), [1, 2], -0.5, "last".into()),
        (String::new(), None, (Vec::new(), '\0', false), [0, 65_535], f32::NAN, "größer".into()),
    ];
    keys.iter().map(AsKey::<Mixed>::to_bytes).collect()
}

/// A list of indexes has only one encoding.
pub fn index_list(data: &[u8]) -> Outcome {
    let Some(again) = slotcask::recode_index_list(data) else { return Outcome::Rejected };
    assert_eq!(again, data);
    Outcome::Accepted
}

/// A list with a built index, and one with a further index that is being built.
pub fn index_lists() -> Vec<Vec<u8>> {
    type Fields = ((u8, u64, u8), String, u32, bool, String);
    let mut list = Vec::new();
    let indexes = [((1, 99, 2), "email", 1, true, "String"), ((2, 7, 1), "a\0ge", 3, false, "u32")];
    let add = |index| {
        AsKey::<Fields>::write(index, &mut list, slotcask::Place::Inner);
        list.clone()
    };
    indexes.iter().map(add).collect()
}

type Peers = Serde<Vec<(String, IpAddr, Option<SocketAddr>)>>;

/// A value that was read can be written. Other bytes go through the search for compact addresses.
pub fn serde_value(data: &[u8]) -> Outcome {
    let Ok(value) = Peers::of_value(data) else { return Outcome::Rejected };
    AsValue::<Peers>::to_value(&value).expect("the value was read");
    Outcome::Accepted
}

/// A value in the compact form, and one in the human-readable form.
pub fn serde_values() -> Vec<Vec<u8>> {
    vec![
        b"\x91\x93\xa1a\x81\xa2V4\x94\x7f\0\0\x01\x81\xa2V4\x92\x94\x7f\0\0\x01\x50".to_vec(),
        b"\x91\x93\xa1a\xa3::1\xc0".to_vec(),
    ]
}
