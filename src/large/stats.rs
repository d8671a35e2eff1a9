//! The files of a large table, in figures.

use super::LargeTable;
use crate::store::Entry;

/// The files of a [`LargeTable`]. The newest rows are only in memory and in the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LargeStats {
    /// Number of files on all shards.
    pub files: u64,
    /// Bytes of these files.
    pub bytes: u64,
    /// The highest number of layers on a shard.
    pub layers: u64,
}

impl LargeTable {
    /// Describes the files of the table, without reading them.
    #[must_use]
    pub fn stats(&self) -> LargeStats {
        if let Some(table) = self.behind(Entry::New) {
            return table.stats();
        }
        let mut stats = LargeStats::default();
        for layers in self.parts().map(|(_, part)| part.layers()) {
            stats.files += layers.pieces().count() as u64;
            stats.bytes += layers.bytes();
            stats.layers = stats.layers.max(layers.filled().count() as u64);
        }
        stats
    }
}
