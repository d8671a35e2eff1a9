//! After a kill or a power cut, a new store is whole or does not open, and a repeat completes it.

use crate::common::{ROOT, b, store_with, tiny};
use slotcask::driven::directory::Target;
use slotcask::{Error, Options, Result, tools};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{Disk, Env, SimDisk};
use std::path::Path;

const TO: &str = "/volume/copy";

fn source() -> SimDisk {
    let (store, disk) = store_with(1, tiny(1));
    (0..20).for_each(|n| store.cask("t").unwrap().put(b(n), b(n)).unwrap());
    store.close().unwrap();
    disk
}

fn rows(disk: &SimDisk) -> Result<u64> {
    let options = Options::new().create(false).background(false).huge_pages(false);
    let store = options.open_in(env_of(3, disk), TO)?;
    assert!(!store.is_copy());
    Ok(store.open_cask("t").unwrap().len())
}

fn salvage(env: &Env, to: &Path) -> Result<()> {
    tools::salvage(env, Path::new(ROOT), to).map(drop)
}

/// Interrupts `make` at many calls, on a copy of `start`. Returns the last disk on which the store did not open.
fn interrupt(start: &SimDisk, make: fn(&Env, &Path) -> Result<()>) -> SimDisk {
    let make = |disk: &SimDisk| make(&env_of(2, disk), Path::new(TO));
    let (disk, mut last) = (start.after_kill(), None);
    let before = disk.io_count();
    make(&disk).unwrap();
    let calls = disk.io_count() - before;
    // The calls in the middle only fill the partial store.
    for stop in (0..=calls).filter(|stop| *stop < 35 || calls - stop < 30 || stop % 25 == 0) {
        let disk = start.after_kill();
        disk.stop_after(disk.io_count() + stop);
        let is_done = make(&disk).is_ok();
        let cuts =
            [CrashPlan::keep_none(), CrashPlan::random(stop)].map(|mut it| disk.crash(&mut it));
        for image in cuts.into_iter().chain([disk.after_kill()]) {
            if let Err(error) = rows(&image) {
                assert!(
                    !is_done && matches!(error, Error::NotAStore { .. }),
                    "call {stop}: {error}"
                );
                last = Some(image.after_kill());
                make(&image).unwrap_or_else(|error| panic!("repeat after call {stop}: {error}"));
            } else {
                assert!(matches!(make(&image), Err(Error::NotAStore { .. })), "call {stop}");
            }
            assert_eq!(rows(&image).unwrap(), 20, "call {stop}");
        }
    }
    last.unwrap()
}

#[test]
fn a_salvage_and_its_repeat_survive_each_interruption() {
    let half_moved = interrupt(&source(), salvage);
    assert!(half_moved.stat(&Path::new(TO).join("shard-000")).unwrap().is_some());
    interrupt(&half_moved, salvage);
}

#[test]
fn a_directory_that_appears_at_the_end_survives_each_interruption() {
    interrupt(&source(), |env, to| {
        let target = Target::begin_unseen(env, to)?;
        tools::reshard(env, Path::new(ROOT), target.dir(), 1)?;
        target.publish()
    });
}

#[test]
fn a_file_that_appears_meanwhile_is_never_replaced() {
    for (name, is_published) in [("notes", true), ("history", false)] {
        let disk = source();
        let (env, file) = (env_of(2, &disk), Path::new(TO).join(name));
        let target = Target::begin(&env, Path::new(TO)).unwrap();
        salvage(&env, target.dir()).unwrap();
        disk.put_file(&file, &[1; 4096]);
        let before = disk.stat(&file).unwrap();
        assert_eq!(target.publish().is_ok(), is_published);
        assert_eq!((rows(&disk).is_ok(), disk.stat(&file).unwrap()), (is_published, before));
    }
}
