//! For every key type, encoded keys sort like their values, and decode to the same value. Bytes that are not a valid
//! key give an error.

use proptest::collection::vec;
use proptest::prelude::*;
use slotcask_typed::{AsKey, Key, OwnKey, Place};
use std::cmp::Ordering;
use std::fmt::Debug;

fn agree<K: Key + Debug>(a: &K, b: &K, order: Ordering) -> Result<(), TestCaseError> {
    let (left, right) = (a.to_bytes(), b.to_bytes());
    prop_assert_eq!(left.cmp(&right), order, "{:?} and {:?}: {:x?} {:x?}", a, b, left, right);
    for key in [a, b] {
        let again = K::of_bytes(&key.to_bytes()).expect("what was encoded decodes");
        prop_assert_eq!(again.to_bytes(), key.to_bytes(), "{:?} came back as {:?}", key, again);
        // Invalid bytes: truncated, extended, changed.
        let bytes = key.to_bytes();
        prop_assert!(K::LEN.is_none_or(|len| len == bytes.len()), "{:?}: {:?}", key, K::LEN);
        for len in 0..bytes.len() {
            let _ = K::of_bytes(&bytes[..len]);
        }
        let _ = K::of_bytes(&[&bytes[..], &[0]].concat());
    }
    Ok(())
}

/// Compares pairs of random values. Some strategies favour a small range, so that equal and neighbouring values occur.
macro_rules! orders {
    ($($name:ident: $strategy:expr, $compare:expr;)*) => {
        proptest! {$(
            #[test]
            fn $name(a in $strategy, b in $strategy) {
                let compare = $compare;
                agree(&a, &b, compare(&a, &b))?;
                agree(&a, &a, Ordering::Equal)?;
            }
        )*}
    };
}

/// Text with few distinct letters, including the zero byte and a high character.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        vec(prop_oneof![Just('\0'), Just('\u{1}'), Just('a'), Just('\u{10FFFF}')], 0..5)
            .prop_map(String::from_iter),
        any::<String>()
    ]
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![Just(0), Just(1), Just(0xFE), Just(0xFF), any::<u8>()], 0..6)
}

fn by_total(a: &f64, b: &f64) -> Ordering {
    a.total_cmp(b)
}

orders! {
    unsigned_8: any::<u8>(), Ord::cmp;
    unsigned_16: any::<u16>(), Ord::cmp;
    unsigned_32: any::<u32>(), Ord::cmp;
    unsigned_64: prop_oneof![0..300_u64, any::<u64>()], Ord::cmp;
    unsigned_128: any::<u128>(), Ord::cmp;
    signed_8: any::<i8>(), Ord::cmp;
    signed_16: any::<i16>(), Ord::cmp;
    signed_32: any::<i32>(), Ord::cmp;
    signed_64: prop_oneof![-300..300_i64, any::<i64>()], Ord::cmp;
    signed_128: any::<i128>(), Ord::cmp;
    // Arbitrary bits, which include infinities, both zeros and NaNs.
    float_32: any::<u32>().prop_map(f32::from_bits), f32::total_cmp;
    float_64: prop_oneof![any::<u64>().prop_map(f64::from_bits), -2.0..2.0], by_total;
    booleans: any::<bool>(), Ord::cmp;
    characters: any::<char>(), Ord::cmp;
    strings: text(), Ord::cmp;
    byte_vectors: bytes(), Ord::cmp;
    byte_arrays: any::<[u8; 5]>(), Ord::cmp;
    number_arrays: proptest::array::uniform3(-300..300_i64), Ord::cmp;
    arrays_in_tuples: (any::<[char; 2]>(), text()), Ord::cmp;
    options: proptest::option::of(text()), Ord::cmp;
    text_first: (text(), 0..3_u8), Ord::cmp;
    text_last: (0..3_u8, text()), Ord::cmp;
    texts: (text(), bytes(), text()), Ord::cmp;
    nested: ((text(), any::<bool>()), proptest::option::of(bytes()), -2..2_i16, text()), Ord::cmp;
    longest: (0..2_u8, text(), 0..2_u8, text(), 0..2_u8, text()), Ord::cmp;
    with_float: (text(), -2.0..2.0_f64), |a: &(String, f64), b: &(String, f64)| {
        a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))
    };
    own: (text(), any::<u32>()).prop_map(|(name, version)| File { name, version }), Ord::cmp;
}

/// Sorts by its fields, like its key.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct File {
    name: String,
    version: u32,
}

impl OwnKey for File {
    type As = (String, u32);
    const NAME: &'static str = "File";

    fn to_key(&self) -> Self::As {
        (self.name.clone(), self.version)
    }

    fn of_key((name, version): Self::As) -> Option<Self> {
        Some(Self { name, version })
    }
}

fn decode<K: Key>(bytes: &[u8]) {
    if let Ok(key) = K::of_bytes(bytes) {
        // Only the canonical encoding is accepted: no value has two encodings.
        assert_eq!(key.to_bytes(), bytes, "{}", K::type_name());
    }
    let _ = K::read(&mut &bytes[..], Place::Inner);
}

proptest! {
    #[test]
    fn any_bytes_are_a_key_or_an_error(bytes in prop_oneof![bytes(), vec(any::<u8>(), 0..40)]) {
        decode::<u64>(&bytes);
        decode::<i128>(&bytes);
        decode::<f32>(&bytes);
        decode::<bool>(&bytes);
        decode::<char>(&bytes);
        decode::<String>(&bytes);
        decode::<[u8; 3]>(&bytes);
        decode::<[u16; 2]>(&bytes);
        decode::<[bool; 2]>(&bytes);
        decode::<Option<String>>(&bytes);
        decode::<(String, u8)>(&bytes);
        decode::<(Vec<u8>, Option<char>, String)>(&bytes);
        decode::<File>(&bytes);
    }
}

#[test]
fn what_stands_for_a_key_has_its_bytes() {
    let owned = ("a\0b".to_owned(), 7_u64, vec![0_u8, 1]);
    let lent = AsKey::<(String, u64, Vec<u8>)>::to_bytes(&("a\0b", 7_u64, &[0_u8, 1][..]));
    assert_eq!(owned.to_bytes(), lent);
    assert_eq!(<(String, u64, Vec<u8>)>::type_name(), "(String, u64, Vec<u8>)");
}

#[test]
fn an_error_names_the_type() {
    assert_eq!(
        u64::of_bytes(&[1, 2]).unwrap_err().to_string(),
        "no u64: 2 bytes where 8 are needed"
    );
    assert_eq!(u8::of_bytes(&[1, 2]).unwrap_err().to_string(), "no u8: 1 bytes too many");
    let text = String::of_bytes(&[0xFF]).unwrap_err().to_string();
    assert!(text.starts_with("no String: "), "{text}");
}
