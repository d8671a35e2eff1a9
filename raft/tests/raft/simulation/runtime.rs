//! Runs nodes on one thread, with simulated time and seeded decisions.

use crate::common::Random;
use slotcask_raft::consensus::adapter::sim::{SIMULATOR, Simulator};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

thread_local! {
    /// Set while work may block until the test releases it. Such work gets a real thread.
    pub static WORK_BLOCKS: Cell<bool> = const { Cell::new(false) };
}

struct Seeded(RefCell<Random>);

impl Simulator for Seeded {
    fn random(&self) -> u64 {
        self.0.borrow_mut().word()
    }

    fn start(&self, work: Box<dyn FnOnce() + Send>) {
        if WORK_BLOCKS.get() {
            return drop(tokio::task::spawn_blocking(work));
        }
        let longest_ms = if self.random().is_multiple_of(16) { 100 } else { 3 };
        let delay = Duration::from_millis(self.random() % longest_ms);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            work();
        });
    }
}

/// Runs a future with simulated time.
pub fn simulate<T>(seed: u64, life: impl Future<Output = T>) -> T {
    SIMULATOR.set(Some(Rc::new(Seeded(RefCell::new(Random(!seed))))));
    WORK_BLOCKS.set(false);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let lived = builder.enable_time().start_paused(true).build().unwrap().block_on(life);
    SIMULATOR.set(None);
    lived
}
