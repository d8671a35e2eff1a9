//! Stores under faults: power loss, full disks, failing calls, damaged and foreign files.

mod bad_directories;
mod clock_ahead;
mod close_race;
mod crash_everywhere;
mod creation_race;
mod damaged_layers;
mod damaged_segment_named;
mod disk_full;
pub mod health;
mod killed_on_full_disk;
mod older_history;
mod one_failure;
mod panic_in_flush;
mod power_after_kill;
mod refused_openings;
mod reopen_cycles;
mod rotate;
mod salvage;
mod salvage_lost;
mod scrub;
mod shared_blocks;
mod small_disk;
mod streams;
mod torn_pages;
mod unwritable;
mod upkeep_goes_on;
mod whole_segments;
