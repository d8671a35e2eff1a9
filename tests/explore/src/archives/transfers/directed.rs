//! Writes within a step of the archiver, which the random transfers never make.

use super::bank::{Bank, SHARDS};
use crate::archives::node::{ROOT, Site};
use slotcask_io::sim::SimClock;
use slotcask_io::{Clock, Env};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A clock whose reader lets a bank write, as another thread might.
#[derive(Debug)]
struct Yielding {
    clock: Arc<SimClock>,
    /// The bank, and the readings before its write.
    writer: Mutex<Option<(Bank, u32)>>,
}

impl Clock for Yielding {
    fn monotonic(&self) -> Duration {
        let writer = self.writer.lock().unwrap().take();
        match writer {
            Some((mut bank, 0)) => bank.write(8).unwrap(),
            Some((bank, left)) => *self.writer.lock().unwrap() = Some((bank, left - 1)),
            None => {}
        }
        self.clock.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }
}

pub fn writes_during_a_round_are_archived_whole() {
    for readings in 0..12 {
        let mut site = Site::new(1, SHARDS);
        let (disk, writer) = (site.disk(), Mutex::default());
        let clock = Arc::new(Yielding { clock: site.clock.clone(), writer });
        let env = Env { clock: clock.clone(), ..site.env(&disk) };
        let mut node = site.serve(disk, site.options().open_in(env, ROOT).unwrap()).unwrap();
        let mut bank = Bank::found(&node.store).unwrap();
        site.flush(&mut node).unwrap();
        bank.write(1).unwrap();
        // With a clock that is set back, each chunk gives all its records its own time.
        site.clock.advance(Duration::from_millis(400));
        site.clock.set_wall_ms(site.now().ms() - 1000);
        *clock.writer.lock().unwrap() = Some((bank, readings));
        node.log.step();
        assert!(
            clock.writer.lock().unwrap().take().is_none(),
            "the step reads the clock less often"
        );
        let count = Bank::audit(&site.restore(None).unwrap().store).map(|bank| bank.count);
        assert!(count.as_ref().is_ok_and(|count| *count > 0), "a round splits a wave: {count:?}");
    }
}
