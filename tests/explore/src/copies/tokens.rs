//! A lock in a store that is restarted, resharded, and replaced by any of its backups. Each holder must get a higher
//! token than all earlier ones.

use super::{Rig, Verdict};
use slotcask::{FencingToken, Lock, tools};
use slotcask_io::sim::{Fault, FaultError, OpFilter};
use std::path::Path;
use std::time::Duration;

pub(super) fn live(seed: u64) -> Verdict {
    let mut rig = Rig::new(seed);
    let mut path = "/store".to_owned();
    let mut store = rig.create(&path, 2)?;
    store.cask("locks")?;
    let (mut backups, mut newest) = (Vec::new(), None::<FencingToken>);
    for step in 0..40 {
        // Several openings fit into one second.
        rig.clock.advance(Duration::from_millis(2 + rig.random.below(100)));
        match rig.random.below(12) {
            0..5 => {
                let lock = Lock::new(&store.open_cask("locks")?, "lock", Duration::from_secs(60));
                let token = lock.try_acquire("holder")?.ok_or("the lock was free")?.token();
                if let Some(newest) = newest.replace(token).filter(|newest| *newest >= token) {
                    return Err(format!("token {token} follows {newest} in {path}").into());
                }
            }
            5..7 => {
                backups.push(format!("/backup-{step}"));
                store.backup(&backups[backups.len() - 1])?;
            }
            7..9 if !backups.is_empty() => {
                rig.end(store)?;
                path = backups.swap_remove(rig.random.below(backups.len() as u64) as usize);
                // The first opening, and the beginning of its epoch, may fail at any call.
                let calls = rig.random.below(60);
                rig.disk.inject(Fault::forever(OpFilter::Events, calls, FaultError::Eio));
                let begins = rig.random.below(2) == 0;
                let _ = rig.open(&path).and_then(|store| match begins {
                    true => store.begin_epoch(),
                    false => Ok(()),
                });
                rig.disk.clear_faults();
                rig.disk = rig.disk.after_kill();
                store = rig.open(&path)?;
            }
            9 => {
                store.close()?;
                let (to, shards) = (format!("/resharded-{step}"), 1 + rig.random.below(3) as u32);
                tools::reshard(&rig.env(), Path::new(&path), Path::new(&to), shards)?;
                path = to;
                store = rig.open(&path)?;
            }
            _ => {
                rig.end(store)?;
                store = rig.open(&path)?;
            }
        }
    }
    Ok(())
}
