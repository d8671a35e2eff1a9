//! Writes within a step of the archiver, which the random transfers never make.

use super::bank::{Bank, SHARDS};
use crate::archives::node::{ROOT, Site};
use slotcask_io::Env;
use slotcask_testing::clocks::hook_clock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A bank that writes when the clock is read, as another thread might, and the readings before its write.
type Writer = Mutex<Option<(Bank, u32)>>;

fn count_down(writer: &Writer) {
    let taken = writer.lock().unwrap().take();
    match taken {
        Some((mut bank, 0)) => bank.write(8).unwrap(),
        Some((bank, left)) => *writer.lock().unwrap() = Some((bank, left - 1)),
        None => {}
    }
}

pub fn writes_during_a_round_are_archived_whole() {
    for readings in 0..12 {
        let mut site = Site::new(1, SHARDS);
        let (disk, writer) = (site.disk(), Arc::<Writer>::default());
        let own = writer.clone();
        let clock = hook_clock(site.clock.clone(), move || count_down(&own));
        let env = Env { clock, ..site.env(&disk) };
        let mut node = site.serve(disk, site.options().open_in(env, ROOT).unwrap()).unwrap();
        let mut bank = Bank::found(&node.store).unwrap();
        site.flush(&mut node).unwrap();
        bank.write(1).unwrap();
        // With a clock that is set back, each chunk gives all its records its own time.
        site.clock.advance(Duration::from_millis(400));
        site.clock.set_wall_ms(site.now().ms() - 1000);
        *writer.lock().unwrap() = Some((bank, readings));
        node.log.step();
        assert!(writer.lock().unwrap().take().is_none(), "the step reads the clock less often");
        let count = Bank::audit(&site.restore(None).unwrap().store).map(|bank| bank.count);
        assert!(count.as_ref().is_ok_and(|count| *count > 0), "a round splits a wave: {count:?}");
    }
}
