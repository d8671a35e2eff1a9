//! Whether an overwrite needs free space.

/// Behaviour of a file system on overwrites.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    not(all(target_os = "linux", not(slotcask_portable))),
    expect(dead_code, reason = "only Linux detects copies")
)]
pub(crate) enum Overwrites {
    /// Data is overwritten in place.
    InPlace,
    /// Data is overwritten in place, unless a copy of the file shares the block.
    MayBeShared,
    /// Data is written to a new block, which needs free space.
    Copied,
}
