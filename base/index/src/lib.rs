//! The slots of one fixed table on one shard, in memory: a hash index over an arena, one writer, lock-free readers.
//!
//! [`slot_table`] creates the writer. [`SlotWriter::reader`] returns the reader, which any number
//! of threads can share. A slot has the same bytes in memory as on disk, except that its first word
//! holds a *version word* instead of a checksum.
//!
//! The protocol in short (see [`reader`](crate::SlotReader) and [`writer`](crate::SlotWriter) for the details):
//!  1. There is one writer: the shard lock protects the `&mut SlotWriter`.
//!  2. Readers access only atomic words, in memory that stays mapped until the last reader is gone.
//!  3. The version of a bucket chain or slot is odd during a change, and never decreases.
//!  4. A reader returns a result only if, during the whole attempt, the hash mapped to the same bucket and that
//!     bucket's version did not change. Otherwise the reader retries, so it never reports a false miss.
//!  5. Slots and buckets are never moved or unmapped. A slow reader may read outdated words or zeros, which its
//!     checks reject, but never unrelated memory.

#[cfg(not(all(target_pointer_width = "64", target_endian = "little")))]
compile_error!("slotcask needs a 64-bit little-endian target: slots are read and written as words");

#[cfg(not(loom))]
mod addresses;
mod bucket;
mod chain;
mod copy;
mod error;
mod geometry;
mod grow;
mod load;
mod mapping;
#[cfg(not(loom))]
mod memory;
#[cfg(loom)]
#[path = "memory_model.rs"]
mod memory;
mod populate;
mod prefetch;
mod reader;
mod reader_many;
#[cfg(not(loom))]
mod region;
mod slot;
mod space;
mod sync;
mod table;
mod writer;

pub use error::IndexError;
pub use load::adopt_slot;
pub use reader::SlotReader;
pub use slot::SlotMeta;
pub use table::{TableOptions, slot_table};
pub use writer::SlotWriter;
