//! Ways to run one side between the disk calls of the other.

use slotcask_io::{Env, SimDisk};
use slotcask_testing::disk::{Call, hook_disk};
use std::path::Path;

/// Calls `act` before disk calls. `gap` is the number of calls before the first time, and `act` returns that before the
/// next, or `None`. The calls of `act` itself do not count. [`SimDisk::unpause`] ends it.
pub fn between_calls(
    disk: &SimDisk,
    gap: u64,
    mut act: impl FnMut() -> Option<u64> + Send + 'static,
) {
    let own = disk.clone();
    disk.pause_at(disk.calls() + gap, move || {
        if let Some(gap) = act() {
            between_calls(&own, gap, act);
        }
    });
}

/// Returns `env` with a disk for a reader, which calls `act` before it opens a file.
pub fn before_open(env: Env, act: impl Fn(&Path) + Send + Sync + 'static) -> Env {
    hook_disk(env, move |call, path| {
        if let Call::Open(_) = call {
            act(path);
        }
        Ok(())
    })
}
