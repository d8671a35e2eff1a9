//! The real disk and the simulated one.

mod common;
mod guarded;
#[cfg(unix)]
mod os_descriptors;
mod os_files;
mod os_lock;
mod os_names;
mod os_pins;
mod os_read_in_pieces;
#[cfg(unix)]
mod os_size_limit;
#[cfg(target_os = "linux")]
mod os_sync_dir;
mod os_write_many;
mod sim_content_rules;
mod sim_determinism;
mod sim_faults;
mod sim_media;
mod sim_name_rules;
mod sim_windows_rules;

use slotcask_testing::alone;
