//! The calls that differ between operating systems. Each variant exports the same names.
//!
//! | variant | used on |
//! | --- | --- |
//! | `linux` | Linux |
//! | `portable`, with `apple` | macOS |
//! | `portable`, with `posix` | Linux with `--cfg slotcask_portable`, which tests the fallbacks |

mod advice;
#[cfg(all(target_os = "linux", not(slotcask_portable)))]
mod linux;
mod overwrites;
#[cfg(not(all(target_os = "linux", not(slotcask_portable))))]
mod portable;
mod sockets;

#[cfg(all(target_os = "linux", not(slotcask_portable)))]
use linux as variant;
#[cfg(not(all(target_os = "linux", not(slotcask_portable))))]
use portable as variant;

pub use advice::Advice;
pub use sockets::{Awake, Bell, send_at_once};
pub use variant::heap::{give_back, return_large_blocks};
pub use variant::memory::{MAP_AT_FREE_ADDRESS, TAKES_ADVICE, advise, kernel_text};

pub(crate) use overwrites::Overwrites;
pub(crate) use variant::copies::{claim, overwrites};
pub(crate) use variant::files::{
    TRANSFER_LEN_MAX, allocate, direct_alignment, set_direct, sync_all, sync_data,
};
pub(crate) use variant::memory::{machine_bytes, physical_bytes};
pub(crate) use variant::process::{
    BOOT_CLOCK, DESCRIPTORS_MAX, fill_random, open_dummy, replace_descriptor, schedule_as_batch,
};
pub(crate) use variant::ring::Rings;
