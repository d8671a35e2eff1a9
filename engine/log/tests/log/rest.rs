//! The shard's thread may sleep long only while no record needs it.

use crate::common::{append, config, fresh, write};
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_io::SimOptions;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Counts the kicks of two writes to a log without work.
fn kicks_of_two_writes(rests: bool) -> usize {
    let (_env, _disk, log) = fresh(&config(0), SimOptions::default());
    let kicks = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&kicks);
    log.set_kick(move || _ = counted.fetch_add(1, Relaxed));
    write(&log, 1, 50);
    assert!(!log.lock().rest_until_write(), "the flush is not proven yet");
    assert!(log.lock().append_idle_flush(FLUSH_IDLE));
    log.flush_background();
    assert!(!rests || log.lock().rest_until_write());
    let before = kicks.load(Relaxed);
    append(&log, 1, 50);
    append(&log, 1, 50);
    assert!(!log.lock().rest_until_write(), "records wait for their flush");
    kicks.load(Relaxed) - before
}

#[test]
fn the_first_write_after_a_rest_wakes_the_thread() {
    // The small segment of this log needs the thread anyway.
    assert_eq!(kicks_of_two_writes(true), kicks_of_two_writes(false) + 1);
}
