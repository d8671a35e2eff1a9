//! Checks whether bytes are a valid value of a type that is only known by name.

use serde::Deserialize;
use serde::de::IgnoredAny;
use slotcask::{Key, Place};

/// Returns whether `bytes` are a valid value of the type with this name. `None` if the name does not determine the
/// encoding, as for user-defined types.
pub fn fits(name: &str, mut bytes: &[u8]) -> Option<bool> {
    if name.starts_with("Serde<") {
        return Some(is_message(bytes));
    }
    take(name, &mut bytes, Place::Last).map(|is_one| is_one && bytes.is_empty())
}

/// True if `bytes` are exactly one value of MessagePack.
fn is_message(mut bytes: &[u8]) -> bool {
    IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut bytes)).is_ok()
        && bytes.is_empty()
}

/// Removes a value from the front of `bytes`. Returns false if `bytes` do not start with a valid value.
fn take(name: &str, bytes: &mut &[u8], place: Place) -> Option<bool> {
    macro_rules! known {
        ($($type:ty),*) => {
            match name {
                $(stringify!($type) => return Some(<$type as Key>::read(bytes, place).is_ok()),)*
                _ => {}
            }
        };
    }
    known!(bool, char, u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, String, Vec<u8>);
    if name == "()" {
        return Some(true);
    }
    if let Some(parts) = inside(name, "(", ")") {
        let parts = split(parts);
        for (number, part) in parts.iter().enumerate() {
            let place = if number + 1 == parts.len() { place } else { Place::Inner };
            if !take(part, bytes, place)? {
                return Some(false);
            }
        }
        return Some(true);
    }
    if let Some(some) = inside(name, "Option<", ">") {
        let Some((tag, rest)) = bytes.split_first() else { return Some(false) };
        *bytes = rest;
        return match tag {
            0 => Some(true),
            1 => take(some, bytes, place),
            _ => Some(false),
        };
    }
    let len = inside(name, "[u8; ", "]")?.parse().ok()?;
    let rest = bytes.split_at_checked(len);
    *bytes = rest.map_or(*bytes, |(_, rest)| rest);
    Some(rest.is_some())
}

fn inside<'a>(name: &'a str, begin: &str, end: &str) -> Option<&'a str> {
    name.strip_prefix(begin)?.strip_suffix(end)
}

/// Splits a tuple into its parts. Ignores commas within parts.
fn split(parts: &str) -> Vec<&str> {
    let mut depth = 0_i32;
    let is_comma = |letter: char| {
        depth += i32::from("(<[".contains(letter)) - i32::from(")>]".contains(letter));
        letter == ',' && depth == 0
    };
    parts.split(is_comma).map(str::trim).filter(|part| !part.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask::AsKey;

    #[test]
    fn what_was_written_as_a_type_is_one_of_it() {
        type Nested = (u64, (String, Option<i32>), [u8; 3]);
        let name = Nested::type_name();
        let value: Nested = (7, ("a\0b".to_owned(), Some(5)), [1, 2, 3]);
        let bytes = AsKey::<Nested>::to_bytes(&value);
        assert_eq!(fits(&name, &bytes), Some(true), "{name}");
        for cut in 0..bytes.len() {
            assert_eq!(fits(&name, &bytes[..cut]), Some(false), "{cut}");
        }
        assert_eq!(fits(&name, &[&bytes[..], &[0]].concat()), Some(false));
        assert_eq!(fits("()", b""), Some(true));
        assert_eq!(fits("(u64,)", &[0; 8]), Some(true));
        assert_eq!((fits("Reading", b"x"), fits("(Reading, u8)", b"x")), (None, None));
    }

    #[test]
    fn serde_has_one_message() {
        let message = rmp_serde::to_vec_named(&("ann", 7)).unwrap();
        assert_eq!(fits("Serde<User>", &message), Some(true));
        assert_eq!(fits("Serde<User>", b"def"), Some(false));
        assert_eq!(fits("Serde<User>", b""), Some(false));
    }
}
