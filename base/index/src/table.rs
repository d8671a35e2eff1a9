//! Creates a table.

use crate::error::IndexError;
use crate::geometry::Geometry;
use crate::mapping::buckets_for;
use crate::reader::SlotReader;
use crate::space::Spaces;
use crate::writer::SlotWriter;
use slotcask_format::slot::SlotLayout;
use std::sync::Arc;

/// Memory options of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableOptions {
    /// Maximum number of slots. Memory and address space are allocated only as slots are used.
    pub slot_max: u32,
    /// Request huge pages once the table uses more than 1 MiB.
    pub huge_pages: bool,
}

/// Creates an empty table and returns its writer. [`SlotWriter::reader`] returns the reader.
///
/// # Errors
/// Fails if the address space cannot be reserved.
///
/// # Panics
/// Panics if `layout` is inconsistent, for example misaligned. Layouts from [`SlotLayout::new`] are
/// always valid.
pub fn slot_table(layout: SlotLayout, options: TableOptions) -> Result<SlotWriter, IndexError> {
    let TableOptions { slot_max, huge_pages } = options;
    let (bucket_max, _) = index_size(slot_max);
    let geometry = Geometry::new(&layout, slot_max, bucket_max);
    let spaces = Spaces::new(&geometry, huge_pages)?;
    let reader = SlotReader::new(layout, geometry, spaces);
    reader.open(0)?;
    Ok(SlotWriter::new(Arc::new(reader)))
}

/// Upper bounds for the buckets and overflow buckets of `slot_count` entries.
pub(crate) const fn index_size(slot_count: u32) -> (u32, u32) {
    // An overflow bucket follows only a full bucket, which holds 11 entries and the link.
    (buckets_for(slot_count as u64) + 1, slot_count / 11 + 2)
}
