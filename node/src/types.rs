//! Types of typed maps. Refuses rows that a program with these types could not read.

mod fit;

use crate::errors::Failure;
use fit::fits;
use slotcask::Store;

/// Names of the types of a map's keys and values.
#[derive(Debug, Clone, Default)]
pub struct MapTypes(Option<(String, String)>);

impl MapTypes {
    /// Reads the types of a table, if it belongs to a typed map.
    pub fn of(store: &Store, table: &str) -> Self {
        Self(store.map_types(table).ok().flatten())
    }

    /// Returns whether the table belongs to a typed map.
    pub const fn is_map(&self) -> bool {
        self.0.is_some()
    }

    /// Refuses to pad numbers with zeros, which would change them.
    ///
    /// # Errors
    /// A usage error.
    pub fn check_pad(&self, pad: bool) -> Result<(), Failure> {
        let Some((key, value)) = self.0.as_ref().filter(|_| pad) else { return Ok(()) };
        match [key, value].into_iter().find(|name| len_of(name).is_some()) {
            None => Ok(()),
            Some(name) => Err(Failure::usage(
                format!("this map has keys or values of type {name}, and --pad would change them"),
                HELP,
            )),
        }
    }

    /// Returns the reason if a program with the map's types would refuse this pair.
    pub fn misfit(&self, key: &[u8], value: &[u8]) -> Option<String> {
        let types = self.0.as_ref()?;
        misfit("key", &types.0, key).or_else(|| misfit("value", &types.1, value))
    }

    /// Refuses a pair that a program with the map's types could not read.
    ///
    /// # Errors
    /// A usage error.
    pub fn check(&self, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        self.misfit(key, value).map_or(Ok(()), |reason| Err(Failure::usage(reason, HELP)))
    }
}

/// Advice for a row that does not fit the types of its map.
pub const HELP: &str = "give the bytes of both as hex digits, with --hex; GUIDE.md, \"Maps on the command line\", shows those of numbers";

fn misfit(what: &str, name: &str, bytes: &[u8]) -> Option<String> {
    if name == "String" {
        let is_text = std::str::from_utf8(bytes).is_ok();
        return (!is_text).then(|| format!("the {what} is a String to the program that made this map, and these bytes are not UTF-8"));
    }
    if let Some(len) = len_of(name).filter(|len| *len != bytes.len()) {
        let found = bytes.len();
        return Some(format!(
            "the {what} is a {name} of {len} bytes to the program that made this map, and this one has {found}"
        ));
    }
    (fits(name, bytes) == Some(false)).then(|| {
        format!(
            "the {what} is a {name} to the program that made this map, and these bytes are not a valid one"
        )
    })
}

/// Length in bytes of the values of a type; `None` if it varies or is unknown.
fn len_of(name: &str) -> Option<usize> {
    Some(match name {
        "bool" | "u8" | "i8" => 1,
        "u16" | "i16" => 2,
        "char" | "u32" | "i32" | "f32" => 4,
        "u64" | "i64" | "f64" => 8,
        "u128" | "i128" => 16,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn types(key: &str, value: &str) -> MapTypes {
        MapTypes(Some((key.to_owned(), value.to_owned())))
    }

    #[test]
    fn what_a_program_would_not_read_is_refused() {
        let hits = types("String", "u64");
        assert_eq!(hits.misfit(b"home", &[0; 8]), None);
        let reason = hits.misfit(b"home", b"5").unwrap();
        assert!(reason.contains("u64 of 8 bytes"), "{reason}");
        assert!(hits.misfit(b"\xff", &[0; 8]).unwrap().contains("UTF-8"));
        assert_eq!(types("Reading", "Plain<Session>").misfit(b"x", b"y"), None);
        let reason = types("(u64, String)", "()").misfit(b"abc", b"").unwrap();
        assert!(reason.contains("the key is a (u64, String)"), "{reason}");
        assert_eq!(MapTypes::default().misfit(b"x", b"y"), None);
    }

    #[test]
    fn numbers_are_not_padded() {
        assert!(types("u64", "String").check_pad(true).is_err());
        assert!(types("u64", "String").check_pad(false).is_ok());
        assert!(types("String", "String").check_pad(true).is_ok());
    }
}
