//! Keys of typed maps.

use crate::target::Outcome;
use slotcask::{AsKey, Key};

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
