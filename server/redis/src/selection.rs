//! A choice of keys by names, patterns and databases.

use crate::glob::Pattern;
use std::collections::BTreeSet;

/// The keys that have one of the names or match one of the patterns. Without names and patterns, all keys.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Selection {
    /// Whole names.
    pub names: BTreeSet<Vec<u8>>,
    /// Patterns, as for `KEYS`.
    pub patterns: Vec<Pattern>,
    /// The databases to look in; all if it is empty.
    pub databases: Vec<u64>,
}

impl Selection {
    /// Returns whether a key is chosen.
    #[must_use]
    pub fn has(&self, database: u64, name: &[u8]) -> bool {
        self.has_database(database)
            && (self.names.is_empty() && self.patterns.is_empty()
                || self.names.contains(name)
                || self.patterns.iter().any(|pattern| pattern.matches(name)))
    }

    pub(crate) fn has_database(&self, database: u64) -> bool {
        self.databases.is_empty() || self.databases.contains(&database)
    }
}
