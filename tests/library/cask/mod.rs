//! Cask tables and ordered tables: reads, scans, merges, space and caches.

mod after_expiry;
mod after_removals;
mod at_rest;
mod basics;
#[cfg(feature = "replication")]
mod cache_limits;
mod carried_deletes;
mod cask_cache;
mod cask_calls;
mod cask_cut_short;
mod cask_disk_full;
mod cask_edges;
mod cask_foreign_files;
mod cask_iteration;
mod cask_listing;
mod cask_merge_room;
mod cask_pages;
mod cask_removals;
mod cask_space;
mod cask_unreadable;
mod compression;
mod key_lists;
mod key_plans;
mod long_files;
mod long_values;
mod mapped;
mod merge_and_checkpoint;
mod merges_under_load;
mod ordered;
mod ordered_edges;
mod ordered_pages;
mod ordered_removals;
mod ordered_short_ranges;
mod shared_cache;
mod sorted_files;

pub use sorted_files::counted::counting;
