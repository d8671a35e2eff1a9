//! The options and the outcome of an import.

use crate::{Connect, Existing, Imported, Share};
use std::collections::BTreeMap;

/// Returns whether the keys with a name are imported.
pub type NameFilter = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// Options of [`import_with`](crate::import_with). They apply to the dump, and to all later writes.
#[non_exhaustive]
pub struct ImportOptions {
    /// The treatment of a target that has keys.
    pub existing: Existing,
    /// Only list the unsupported keys, and count the others.
    pub is_dry: bool,
    /// List unsupported keys and leave them out, instead of failing.
    pub skips_unsupported: bool,
    /// Fields of hashes lose their times to live.
    pub drops_field_expiry: bool,
    /// The chosen names; all without a filter.
    pub names: Option<NameFilter>,
    /// The chosen databases of the source; all if it is empty.
    pub databases: Vec<u64>,
    /// The source's number for each database of the target that gets another one than its own.
    pub origins: BTreeMap<u64, u64>,
    /// Choose only these keys, which the target's group must own. Otherwise a key of another group fails the import.
    pub group: Option<Share>,
    /// Describes the chosen names and databases; empty for all. Two imports of one source may run only with different choices.
    pub choice: String,
    /// The other members of the target's cluster, through which another import may write.
    pub members: Vec<Connect>,
}

impl ImportOptions {
    /// Chooses all keys.
    #[must_use]
    pub const fn new(existing: Existing) -> Self {
        Self {
            existing,
            is_dry: false,
            skips_unsupported: false,
            drops_field_expiry: false,
            names: None,
            databases: Vec::new(),
            origins: BTreeMap::new(),
            group: None,
            choice: String::new(),
            members: Vec::new(),
        }
    }

    /// Returns whether the import continues after an unsupported key.
    pub(crate) const fn lists(&self) -> bool {
        self.is_dry || self.skips_unsupported
    }

    pub(crate) fn has_database(&self, database: u64) -> bool {
        self.databases.is_empty() || self.databases.contains(&database)
    }

    pub(crate) fn has(&self, database: u64, name: &[u8]) -> bool {
        self.has_database(database) && self.names.as_ref().is_none_or(|has| has(name))
    }

    /// The target's number for a database; `None` if another one has taken its place.
    pub(crate) fn number(&self, database: u64) -> Option<u64> {
        let renumbered = self.origins.iter().find(|(_, from)| **from == database);
        renumbered
            .map(|(to, _)| *to)
            .or((!self.origins.contains_key(&database)).then_some(database))
    }
}

/// A chosen key that the target cannot get.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unsupported {
    /// Its database in the source.
    pub database: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// The cause. It may contain control characters from a server.
    pub reason: String,
}

/// The outcome of [`import_with`](crate::import_with).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Report {
    /// The keys and writes. For append-only files, `keys` is the number at the end, or in a dry run that of the base.
    pub imported: Imported,
    /// Number of keys of the dump that were not chosen.
    pub excluded: u64,
    /// Number of keys that were listed as unsupported.
    pub unsupported: u64,
    /// Number of libraries of functions that were skipped.
    pub functions: u64,
    /// The first modules whose data outside of keys was skipped.
    pub modules: Vec<String>,
    /// The hash slots of the target, if it has any.
    pub share: Option<Share>,
}
