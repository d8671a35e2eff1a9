//! The stored form of write guards, and the names that renames use.
//!
//! A table is guarded while another table exists whose name is a prefix followed by its name. That table is the guard.
//! So a guard reaches every copy that tables reach, and needs no record of its own.

/// Name of an empty, hidden cask table. A store sets [`FEATURE_GUARDS`](crate::superblock::FEATURE_GUARDS) before it
/// logs the creation of this table, and creates this table before its first guard or rename.
pub const GUARDS_TABLE: &str = crate::feature::Feature::GUARDS.table.unwrap();
/// Prefix of the hidden name of a table that a rename has replaced, until its drop is logged.
const DISCARDED: &str = "\0discarded-";
/// Prefix of the hidden name of a table while a bulk load fills it. An opening drops such tables.
pub const LOADING: &str = "\0loading-";

/// The reason why a table is guarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardKind {
    /// The guard holds the indexes of the table. Only writers that maintain them may write.
    Indexes,
    /// The rows are being copied to another table, or have been. The guard holds the cursor. Nobody may write.
    Migrated,
}

impl GuardKind {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::Indexes, Self::Migrated];

    const fn prefix(self) -> &'static str {
        match self {
            Self::Indexes => "slotcask.indexes/",
            Self::Migrated => "slotcask.migrated/",
        }
    }

    /// Name of this guard of `table`.
    #[must_use]
    pub fn name_for(self, table: &str) -> String {
        [self.prefix(), table].concat()
    }

    /// Splits the name of a guard into its kind and the name of the guarded table. `None` for any other name.
    #[must_use]
    pub fn of_name(name: &str) -> Option<(Self, &str)> {
        Self::ALL.into_iter().find_map(|kind| Some((kind, name.strip_prefix(kind.prefix())?)))
    }
}

/// The name of the table with this id between its replacement and its drop.
#[must_use]
pub fn discarded_name(table: u32) -> String {
    format!("{DISCARDED}{table}")
}

/// Returns whether `name` comes from [`discarded_name`].
#[must_use]
pub fn is_discarded(name: &str) -> bool {
    name.starts_with(DISCARDED)
}
