//! A finished copy replaces the store in a directory. After a kill or a power loss at any point, the next opening finds
//! the old or the new store complete, and a store that should be set aside is never lost.

use crate::common::{ROOT, b, moments_during, table, tiny, world};
use slotcask::{Error, Options};
use slotcask_directory::swap;
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{Env, SimDisk};
use std::path::{Path, PathBuf};

/// The test moves directories, so each opening must accept a copied one.
fn options() -> Options {
    tiny(2).adopt_copy(true)
}

fn make(env: &Env, root: impl AsRef<Path>, key: u64) {
    let store = options().open_in(env.clone(), root).unwrap();
    table(&store, "t").put(b(key), b(key)).unwrap();
    store.close().unwrap();
}

/// Keys of the store in `root`.
fn keys(disk: &SimDisk, root: impl AsRef<Path>) -> slotcask::Result<Vec<u64>> {
    let store = options().open_in(env_of(9, disk), root)?;
    let table = store.open_table("t")?;
    Ok((1..3).filter(|key| table.get(b(*key)).unwrap().is_some()).collect())
}

/// Replaces store 1 by store 2. Returns the disk before every event and at the end, and the path of the kept store.
fn replaced(aside: bool) -> (Vec<SimDisk>, Option<PathBuf>) {
    let (env, disk) = world(3);
    make(&env, ROOT, 1);
    make(&env, Path::new(ROOT).join(swap::NEXT), 2);
    let mut kept = None;
    let mut cuts =
        moments_during(&disk, || kept = swap::commit(&env, Path::new(ROOT), aside).unwrap());
    cuts.push(disk.fork());
    (cuts, kept)
}

#[test]
fn the_old_store_or_the_new_one_is_found_whole() {
    for aside in [false, true] {
        let (cuts, kept) = replaced(aside);
        assert_eq!(kept.is_some(), aside);
        let (last, mut found) = (cuts.len() - 1, [0, 0]);
        for (at, cut) in cuts.iter().enumerate() {
            let after = [
                cut.after_kill(),
                cut.crash(&mut CrashPlan::keep_none()),
                cut.crash(&mut CrashPlan::keep_all()),
            ];
            for (how, disk) in after.iter().enumerate() {
                let here = keys(disk, ROOT);
                let here = here.unwrap_or_else(|error| panic!("event {at}, {how}: {error}"));
                assert!(here == [1] || here == [2], "event {at}, {how}: {here:?}");
                assert!(at < last || here == [2], "event {at}, {how}: it was done");
                found[(here[0] - 1) as usize] += 1;
                if let (Some(kept), [2]) = (&kept, &here[..]) {
                    let old = keys(disk, kept);
                    let old = old.unwrap_or_else(|error| panic!("event {at}, {how}: {error}"));
                    assert_eq!(old, [1], "event {at}, {how}");
                }
            }
        }
        assert!(found.iter().all(|count| *count > 0), "{found:?}");
    }
}

#[test]
fn whoever_only_reads_is_told_that_it_has_not_ended() {
    let (cuts, _) = replaced(false);
    let mut refused = 0;
    for cut in &cuts {
        match tiny(2).read_only(true).open_in(env_of(9, &cut.after_kill()), ROOT) {
            Ok(store) => assert!(store.open_table("t").is_ok()),
            Err(Error::NotAStore { reason, .. }) if reason.contains("open it for writing") => {
                refused += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert!(refused > 0);
}
