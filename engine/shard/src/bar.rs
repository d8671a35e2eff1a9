//! Bars: the reasons for which a table refuses writes. A write looks at its table's bar under the shard lock.

use crate::error::{Error, Result};
use crate::shared::TableHead;
use slotcask_format::guards::GuardKind;
use std::cell::Cell;
use std::sync::atomic::Ordering;

/// Why a table refuses writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bar {
    /// The table takes all writes.
    None,
    /// The table has indexes, which the table with this id holds.
    Indexed(u32),
    /// A migration has frozen the table.
    Migrated,
    /// The table is the guard of another one.
    Guard,
    /// The table was renamed, or a change of the catalogue was interrupted.
    Gone,
}

// Table ids begin at 1, and stay far below these.
const MIGRATED: u32 = u32::MAX - 2;
const GUARD: u32 = u32::MAX - 1;
const GONE: u32 = u32::MAX;

thread_local! {
    static IS_UNGUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `f`, whose writes pass the guards of tables. For copies, and for writers that have checked the bars themselves.
pub fn unguarded<T>(f: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_UNGUARDED.set(self.0);
        }
    }
    let _restore = Restore(IS_UNGUARDED.replace(true));
    f()
}

/// Returns whether this thread is inside [`unguarded`].
#[must_use]
pub fn is_unguarded() -> bool {
    IS_UNGUARDED.get()
}

impl TableHead {
    /// The current bar.
    #[inline]
    pub fn bar(&self) -> Bar {
        match self.bar.load(Ordering::Acquire) {
            0 => Bar::None,
            MIGRATED => Bar::Migrated,
            GUARD => Bar::Guard,
            GONE => Bar::Gone,
            id => Bar::Indexed(id),
        }
    }

    /// Changes the bar. It holds for each write that takes the shard lock later.
    pub fn set_bar(&self, bar: Bar) {
        let number = match bar {
            Bar::None => 0,
            Bar::Indexed(id) => id,
            Bar::Migrated => MIGRATED,
            Bar::Guard => GUARD,
            Bar::Gone => GONE,
        };
        self.bar.store(number, Ordering::Release);
    }

    /// Returns whether the table has a bar. The shard lock orders this load.
    #[inline(always)]
    pub fn is_barred(&self) -> bool {
        self.bar.load(Ordering::Relaxed) != 0
    }

    /// Refuses a write, unless the table has no bar, or this thread may pass it.
    ///
    /// # Errors
    /// [`Error::IndexNotDeclared`], [`Error::Migrated`], and those of [`TableHead::gone`].
    #[cold]
    #[inline(never)]
    pub fn check_bar(&self) -> Result<()> {
        match self.bar() {
            Bar::None => Ok(()),
            bar if bar != Bar::Gone && is_unguarded() => Ok(()),
            _ => Err(self.refusal()),
        }
    }

    /// The error for a write that the bar stops.
    #[cold]
    pub fn refusal(&self) -> Error {
        let name = self.schema.name.as_str();
        let (kind, table) = match self.bar() {
            Bar::Gone => return self.gone(),
            Bar::Migrated => (GuardKind::Migrated, name),
            _ => GuardKind::of_name(name).unwrap_or((GuardKind::Indexes, name)),
        };
        Error::guarded(kind, table)
    }
}
