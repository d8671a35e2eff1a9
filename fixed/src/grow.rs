//! Grows the files of a table without holding the shard lock.

use crate::double_write::Area;
use crate::error::Result;
use crate::files::{Files, Place};
use crate::options::FixedOptions;
use slotcask_index::SlotReader;
use std::fmt;
use std::sync::Arc;

/// Minimum size of the first growth step in bytes.
pub(crate) const FIRST_BYTES: u64 = 64 << 10;

/// The planned size of a table's files. Created under the shard lock, executed without it.
pub struct GrowPlan {
    pub(crate) place: Arc<Place>,
    /// The options of a small table, whose files the plan creates.
    pub(crate) creates: Option<FixedOptions>,
    pub(crate) reader: Arc<SlotReader>,
    pub(crate) pages: u32,
}

/// Result of [`GrowPlan::execute`]. Pass it to [`crate::FixedTable::grown`].
#[derive(Debug)]
#[must_use = "the table does not use the room before it is told"]
pub struct Grown {
    pub(crate) pages: u32,
    /// The files were created.
    pub(crate) is_new: bool,
}

impl fmt::Debug for GrowPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrowPlan").field("bytes", &self.bytes()).finish()
    }
}

impl GrowPlan {
    /// Future size of the slot file in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.place.page_offset(self.pages)
    }

    /// Allocates and syncs the disk space, creating the files first for a small table, and
    /// prefaults memory. This is slow, so call it without the shard lock.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`] when there is no space. Nothing has changed then, and the plan can be executed again.
    pub fn execute(&self) -> Result<Grown> {
        let place = &self.place;
        let files = match &self.creates {
            None => Files::reopen(place, None)?,
            Some(options) => {
                Area::prepare(place, options)?;
                Files::create(place)?
            }
        };
        files.allocate(place, self.pages)?;
        self.reader.populate_ahead();
        Ok(Grown { pages: self.pages, is_new: self.creates.is_some() })
    }
}
