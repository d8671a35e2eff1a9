//! The kinds of tables in a workload.

/// The kinds of tables in a workload. Each set includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tables {
    /// Fixed tables.
    Fixed,
    /// Fixed and cask tables.
    Cask,
    /// Fixed, cask and large tables.
    Large,
}
