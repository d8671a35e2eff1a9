//! A resharded copy can be opened only once it is complete. The test cuts the power at every disk call.

use crate::common::{ROOT, b, store_with, table, tiny};
use slotcask::{Error, Options, tools};
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, env_of};
use std::path::Path;

const TO: &str = "/copy";
const ROWS: u64 = 50;

fn source() -> SimDisk {
    let (store, disk) = store_with(1, tiny(2));
    let (slots, pages) = (table(&store, "slots"), store.cask("pages").unwrap());
    for n in 0..ROWS {
        slots.put(b(n), b(n)).unwrap();
        pages.put(b(n), b(n)).unwrap();
    }
    store.close().unwrap();
    disk
}

fn reshard(disk: &SimDisk) -> slotcask::Result<tools::ReshardReport> {
    tools::reshard(&env_of(2, disk), Path::new(ROOT), Path::new(TO), 3)
}

#[test]
fn an_interrupted_copy_is_no_store() {
    let disk = source();
    let before = disk.io_count();
    assert_eq!(reshard(&disk).unwrap().rows, 2 * ROWS);
    let events = disk.io_count() - before;
    assert!(events > 20, "{events}");
    let mut refused = 0;
    for stop in 0..=events {
        let disk = source();
        disk.stop_after(disk.io_count() + stop);
        let is_done = reshard(&disk).is_ok();
        for mut plan in [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(stop)] {
            let image = disk.crash(&mut plan);
            let options = Options::new().create(false).background(false).huge_pages(false);
            match options.open_in(env_of(3, &image), TO) {
                Ok(copy) => {
                    assert_eq!(copy.shard_count(), 3);
                    let (slots, pages) = (copy.open_table("slots"), copy.open_cask("pages"));
                    let (slots, pages) = (slots.unwrap(), pages.unwrap());
                    for n in 0..ROWS {
                        assert_eq!(slots.get(b(n)).unwrap().as_deref(), Some(&b(n)[..]), "{stop}");
                        assert_eq!(pages.get(b(n)).unwrap().as_deref(), Some(&b(n)[..]), "{stop}");
                    }
                }
                Err(error) => {
                    assert!(!is_done, "cut at {stop}: {error}");
                    refused += 1;
                }
            }
        }
    }
    assert!(refused > events, "{refused}");
}

#[test]
fn what_is_there_is_not_touched() {
    let disk = source();
    reshard(&disk).unwrap();
    let error = reshard(&disk).unwrap_err();
    assert!(matches!(error, Error::NotAStore { .. }), "{error}");
    let error = tools::reshard(&env_of(2, &disk), Path::new(ROOT), Path::new("/other"), 0);
    assert!(matches!(error, Err(Error::Options { option: "shards", .. })), "{error:?}");
}
