//! A page write torn at a sector boundary. Redo repairs the slots that it changed; any other damage is corruption.

use crate::common::{Rig, options, schema};
use slotcask_io::sim::{CrashPlan, Profile};

/// A checkpointed table of three pages, in which each slot has changed since, with a second checkpoint in progress.
fn in_flight(key_len: u32, value_len: u32) -> Rig {
    let mut rig = Rig::new(Profile::Sector512, schema(key_len, value_len, 5000), options());
    let count = 3 * rig.layout().slots_per_page as u64;
    rig.put_all(0..count, 0);
    rig.checkpoint().unwrap();
    rig.put_all((0..count).step_by(2), 1000);
    rig.delete(1);
    let (mut checkpoint, _) = rig.begin();
    while rig.batch(&mut checkpoint).unwrap() {}
    rig
}

#[test]
fn at_every_sector_old_or_new() {
    for (key_len, value_len) in [(16, 64), (5, 900), (16, 9000)] {
        let writes = in_flight(key_len, value_len).disk.pending_summary().writes;
        assert!(!writes.is_empty(), "nothing is in flight");
        for (index, write) in writes.iter().enumerate() {
            for units in 0..=write.units {
                for plan in [CrashPlan::tear_write, CrashPlan::tear_suffix] {
                    let rig = in_flight(key_len, value_len);
                    let disk = rig.disk.crash(&mut plan(index, units));
                    let last = rig.last();
                    let context = format!("value {value_len}, write {index} torn at {units}");
                    rig.wreck(disk, last).open_and_compare(&context);
                }
            }
        }
    }
}

#[test]
fn a_torn_slot_without_a_record_is_corruption() {
    let mut rig = Rig::small();
    let slot = rig.put(1, 1).unwrap();
    rig.put(2, 2).unwrap();
    rig.checkpoint().unwrap();
    let at = rig.slot_at(slot);
    rig.disk.flip_bit(&rig.slots_path(), (at + 40) * 8);
    let corruption = rig.close().corruption();
    assert_eq!((corruption.what, corruption.at), ("slot", u64::from(slot)));
    assert_eq!(
        (corruption.table, corruption.shard),
        (crate::common::TABLE, crate::common::IDENT.shard)
    );
}

#[test]
fn a_record_for_a_neighbour_does_not_excuse_a_damaged_slot() {
    let mut rig = Rig::small();
    let slot = rig.put(1, 1).unwrap();
    rig.put(2, 2).unwrap();
    rig.checkpoint().unwrap();
    rig.put(2, 3).unwrap();
    rig.disk.flip_bit(&rig.slots_path(), (rig.slot_at(slot) + 40) * 8);
    let corruption = rig.close().corruption();
    assert_eq!((corruption.what, corruption.at), ("slot", u64::from(slot)));
}

#[test]
fn a_record_for_the_damaged_slot_repairs_it_and_the_disk() {
    let mut rig = Rig::small();
    let slot = rig.put(1, 1).unwrap();
    rig.checkpoint().unwrap();
    rig.put(1, 2).unwrap();
    rig.disk.flip_bit(&rig.slots_path(), (rig.slot_at(slot) + 40) * 8);
    let (mut rig, report) = rig.close().open_and_compare("redone");
    assert_eq!((report.slots_damaged, report.records_redone), (1, 1));
    rig.checkpoint().unwrap();
    let (_, report) = rig.close().open_and_compare("repaired");
    assert_eq!(report.slots_damaged, 0);
}
