//! The kinds of calls that a simulated disk sees.

/// Kind of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OpKind {
    /// Opens an existing file.
    Open,
    /// Creates a file.
    Create,
    /// Reads from a file.
    Read,
    /// Writes to a file. Each write of a batch counts as a separate call.
    Write,
    /// Makes a file durable.
    Sync,
    /// Asks for the size of an open file.
    Size,
    /// Reserves space.
    Allocate,
    /// Lists a directory.
    List,
    /// Reads the metadata of a name.
    Stat,
    /// Creates a directory.
    CreateDir,
    /// Renames a file or directory.
    Rename,
    /// Removes a file.
    Remove,
    /// Makes a directory durable.
    SyncDir,
    /// Locks a file.
    Lock,
    /// Truncates a file.
    Truncate,
    /// Makes sure that a range can be written to without new space.
    Claim,
}

/// Number of variants of [`OpKind`].
pub(super) const KINDS: usize = OpKind::Claim as usize + 1;

impl OpKind {
    /// True if the call changes the disk or its possible states after a crash. Such calls are numbered events.
    #[must_use]
    pub const fn is_event(self) -> bool {
        !matches!(
            self,
            Self::Open | Self::Read | Self::Size | Self::List | Self::Stat | Self::Claim
        )
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Create => "create",
            Self::Read => "read",
            Self::Write => "write",
            Self::Sync => "sync",
            Self::Size => "size",
            Self::Allocate => "allocate",
            Self::List => "list",
            Self::Stat => "stat",
            Self::CreateDir => "create-dir",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::SyncDir => "sync-dir",
            Self::Lock => "lock",
            Self::Truncate => "truncate",
            Self::Claim => "claim",
        }
    }
}
