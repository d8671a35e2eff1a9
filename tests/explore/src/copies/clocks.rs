//! A store that was written while the clock was far ahead. After the clock is set right, values must expire by the true
//! time: while the store is open or closed, and in its backups.

use super::{Rig, Verdict, options};
use slotcask::{Store, TableOptions, WriteOptions};
use slotcask_io::Clock;
use std::time::Duration;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// A value may be in either state this close to its expiry time.
const MARGIN: Duration = Duration::from_millis(500);

pub(super) fn live(seed: u64) -> Verdict {
    let mut rig = Rig::new(seed);
    let ahead_ms = (1 + rig.random.below(4000)) * DAY_MS;
    rig.clock.set_wall_ms(rig.clock.wall_ms() + ahead_ms);
    let mut path = "/store".to_owned();
    let mut store = rig.create(&path, 2)?;
    store.create_table("fixed", TableOptions::fixed(1, 1).deadlines(true))?;
    store.cask("cask")?.put("written ahead", "")?;
    let set_right = |rig: &Rig| rig.clock.set_wall_ms(rig.clock.wall_ms() - ahead_ms);
    if rig.random.below(2) == 0 {
        set_right(&rig);
        store.poll()?;
    } else {
        rig.end(store)?;
        set_right(&rig);
        store = rig.open(&path)?;
    }
    // The true expiry time of each key, on the monotonic clock.
    let mut ends = Vec::new();
    for key in 0..12_u8 {
        let ttl = Duration::from_secs(1 + rig.random.below(60));
        ends.push(rig.clock.monotonic() + ttl);
        store.open_table("fixed")?.put_with([key], [1], &WriteOptions::new().ttl(ttl))?;
        store.open_cask("cask")?.put_with([key], [1], &WriteOptions::new().ttl(ttl))?;
        rig.clock.advance(Duration::from_secs(rig.random.below(5)));
        if rig.random.below(4) == 0 {
            path = format!("/backup-{key}");
            store.backup(&path)?;
        }
        rig.end(store)?;
        rig.clock.advance(Duration::from_secs(rig.random.below(20)));
        judge(&options().read_only(true).open_in(rig.env(), &path)?, &ends, &rig)?;
        store = rig.open(&path)?;
        judge(&store, &ends, &rig)?;
    }
    Ok(())
}

fn judge(store: &Store, ends: &[Duration], rig: &Rig) -> Verdict {
    let (fixed, cask) = (store.open_table("fixed")?, store.open_cask("cask")?);
    for (key, end) in (0_u8..).zip(ends) {
        let now = rig.clock.monotonic();
        let found = [fixed.contains([key])?, cask.contains([key])?];
        if now.abs_diff(*end) > MARGIN && found != [now < *end; 2] {
            return Err(
                format!("key {key} expires at {end:?}; at {now:?} it exists: {found:?}").into()
            );
        }
    }
    Ok(())
}
