//! Tables of bytes as maps.

use crate::cask::CaskTable;
use crate::either::MapTable;
use crate::large::LargeTable;
use crate::table::Table;
use slotcask_typed::Map;

macro_rules! as_map {
    ($table:ty, $rows:ty, $wrap:path) => {
        impl $table {
            /// Returns a [`Map`](crate::Map) of the same rows, which has the `_async` methods. This clones the handle, and
            /// records no types. If the table is not ordered, `iter` and `keys` have no particular order, and the methods
            /// that need one return [`Error::NotOrdered`](crate::Error::NotOrdered).
            ///
            /// ```
            /// async fn home(pages: &slotcask::CaskTable) -> slotcask::Result<Option<Vec<u8>>> {
            ///     pages.as_map().get_async(b"/index.html").await
            /// }
            /// ```
            #[must_use]
            pub fn as_map(&self) -> Map<Vec<u8>, Vec<u8>, $rows> {
                Map::new($wrap(self.clone()))
            }
        }
    };
}

as_map!(Table, MapTable, MapTable::Fixed);
as_map!(CaskTable, MapTable, MapTable::Cask);
as_map!(LargeTable, Self, std::convert::identity);
