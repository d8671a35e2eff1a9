//! Errors of the index. All of them are allocation failures.

/// A size in bytes, and the reason why the system refused it.
pub(crate) type Refused = (u64, std::io::Error);

/// The reason why memory for a table could not be allocated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IndexError {
    /// The system refused the address space for a table of this size.
    #[error(
        "cannot reserve {bytes} bytes of address space for {slot_max} slots of {slot_size} bytes: {source}; \
         lower slot_count_max, or raise the limits (ulimit -v, vm.overcommit_memory)"
    )]
    Memory {
        /// Requested size in bytes.
        bytes: u64,
        /// Maximum number of slots of the table.
        slot_max: u32,
        /// Size of one slot in bytes.
        slot_size: usize,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The table cannot grow, because a limit or the system refused the memory.
    #[error(
        "no memory for {slot_count} slots ({bytes} bytes): {source}. The limits on memory are ulimit -d, ulimit -v, and \
         vm.overcommit_ratio if vm.overcommit_memory is 2: raise the one that applies"
    )]
    NotPromised {
        /// Requested size in bytes.
        bytes: u64,
        /// Number of slots that needed memory.
        slot_count: u32,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The requested number of slots exceeds the table's maximum.
    #[error(
        "{asked} slots were asked for, the table holds at most {slot_max}; raise slot_count_max"
    )]
    SlotMax {
        /// Requested number of slots.
        asked: u32,
        /// Maximum number of slots of the table.
        slot_max: u32,
    },
}
