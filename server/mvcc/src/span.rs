//! Ranges of keys.

use bytes::Bytes;

/// The keys that a request names by `key` and `range_end`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Span {
    /// One key.
    Key(Bytes),
    /// Inclusive start and exclusive end. `None` means no upper bound.
    Range(Bytes, Option<Bytes>),
}

impl Span {
    /// Creates a span. An empty `range_end` selects one key; a single zero byte selects all keys from `key` on.
    #[must_use]
    pub fn new(key: &Bytes, range_end: &Bytes) -> Self {
        match **range_end {
            [] => Self::Key(key.clone()),
            [0] => Self::Range(key.clone(), None),
            _ => Self::Range(key.clone(), Some(range_end.clone())),
        }
    }

    /// Returns whether the span contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => only == key,
            Self::Range(from, to) => **from <= *key && to.as_ref().is_none_or(|to| *key < **to),
        }
    }

    /// The smallest key greater than all keys with this prefix; `None` if there is none.
    #[must_use]
    pub fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
        let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        Some(end.into())
    }

    /// The first key after `key`.
    #[must_use]
    pub fn successor(key: &[u8]) -> Bytes {
        [key, &[0]].concat().into()
    }
}
