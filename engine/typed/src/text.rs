//! Text and bytes as keys.
//!
//! In every field of a key except the last, a zero byte is written as `00 FF` and `00 00` terminates the text. The
//! terminator sorts before any continuation of the text, even an escaped zero.

use crate::key::{AsKey, Key, Malformed, Place, take};
use std::ffi::CStr;

const ESCAPED: u8 = 0xFF;
const END: u8 = 0;

fn write(mut text: &[u8], out: &mut Vec<u8>, place: Place) {
    if place == Place::Last {
        return out.extend_from_slice(text);
    }
    // The search of C strings takes two words at a time.
    while let Ok(part) = CStr::from_bytes_until_nul(text) {
        out.extend_from_slice(part.to_bytes_with_nul());
        out.push(ESCAPED);
        text = &text[part.count_bytes() + 1..];
    }
    out.extend_from_slice(text);
    out.extend_from_slice(&[0, END]);
}

fn read(bytes: &mut &[u8], place: Place, expected: &str) -> Result<Vec<u8>, Malformed> {
    if place == Place::Last {
        return Ok(std::mem::take(bytes).to_vec());
    }
    let mut text = Vec::new();
    loop {
        let Some(zero) = bytes.iter().position(|byte| *byte == 0) else {
            return Err(Malformed::new(expected, "it has no end"));
        };
        text.extend_from_slice(&bytes[..zero]);
        let mark = bytes.get(zero + 1).copied();
        *bytes = bytes.get(zero + 2..).unwrap_or_default();
        match mark {
            Some(END) => return Ok(text),
            Some(ESCAPED) => text.push(0),
            Some(other) => {
                return Err(Malformed::new(expected, format!("a byte {other:#04x} after a zero")));
            }
            None => return Err(Malformed::new(expected, "it ends in the middle of an escape")),
        }
    }
}

macro_rules! text {
    ($($from:ty => $type:ty),*) => {$(
        impl AsKey<$type> for $from {
            #[inline]
            fn write(&self, out: &mut Vec<u8>, place: Place) {
                write(self.as_ref(), out, place);
            }

            #[inline]
            fn lend<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
                f(self.as_ref())
            }
        }
    )*};
}

text!(String => String, str => String, &str => String, &String => String);
text!(Vec<u8> => Vec<u8>, [u8] => Vec<u8>, &[u8] => Vec<u8>, &Vec<u8> => Vec<u8>, str => Vec<u8>, &str => Vec<u8>);

impl<const N: usize> AsKey<Vec<u8>> for [u8; N] {
    fn write(&self, out: &mut Vec<u8>, place: Place) {
        write(self, out, place);
    }

    #[inline]
    fn lend<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
        f(self)
    }
}

impl Key for String {
    fn type_name() -> String {
        "String".to_owned()
    }

    fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
        let text = read(bytes, place, "String")?;
        Self::from_utf8(text).map_err(|error| Malformed::new("String", error.to_string()))
    }
}

impl Key for Vec<u8> {
    fn type_name() -> String {
        "Vec<u8>".to_owned()
    }

    fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
        read(bytes, place, "Vec<u8>")
    }
}

impl<const N: usize> AsKey<Self> for [u8; N] {
    fn write(&self, out: &mut Vec<u8>, _: Place) {
        out.extend_from_slice(self);
    }

    #[inline]
    fn lend<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
        f(self)
    }
}

impl<const N: usize> Key for [u8; N] {
    const LEN: Option<usize> = Some(N);

    fn type_name() -> String {
        format!("[u8; {N}]")
    }

    fn read(bytes: &mut &[u8], _: Place) -> Result<Self, Malformed> {
        take(bytes, Self::type_name)
    }
}
