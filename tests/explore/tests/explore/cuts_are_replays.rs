//! A crash point recorded in a complete run must equal the disk of a replay that stops at the same event.

use slotcask_explore::cuts::{Cut, cuts_of, play, replay};
use slotcask_explore::model::{Model, State};
use slotcask_explore::script::{EXHAUSTIVE, script};
use slotcask_explore::tables::Tables;
use slotcask_explore::verdict::open;
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, Profile};

/// All properties of a disk that explorations use.
fn facts(disk: &SimDisk) -> (u64, u64, Vec<u64>, String) {
    let mut plans = vec![CrashPlan::keep_none(), CrashPlan::keep_all()];
    plans.extend((0..4).map(CrashPlan::random));
    let images = plans.iter_mut().map(|plan| disk.crash(plan).image_hash()).collect();
    (disk.io_count(), disk.trace_hash(), images, format!("{:?}", disk.pending_summary()))
}

/// Checks that the durable states are equal. In a replay, the interrupted call returns an error, and later calls fail
/// too, so the last accepted states may differ. `next` is the durable state after the interrupted call.
fn assert_same(cut: &Cut, replayed: &Cut, next: usize, what: &str) {
    assert_eq!(facts(&cut.disk), facts(&replayed.disk), "{what}");
    let ((durable, accepted), (expected, attempted)) =
        (cut.model.position(), replayed.model.position());
    // A drop or a checkpoint succeeds even if the power fails while it removes files.
    assert!([durable, next].contains(&expected), "{what}: {durable} or {next}, {expected}");
    assert!(attempted + 1 >= accepted, "{what}: {accepted} accepted, {attempted} in the replay");
}

#[test]
fn every_cut_of_a_script_is_a_replay_that_stops_there() {
    for (number, tables, profile, protected) in [
        (0, Tables::Fixed, Profile::Sector512, false),
        (EXHAUSTIVE - 1, Tables::Fixed, Profile::Sector512, false),
        (EXHAUSTIVE + 3, Tables::Fixed, Profile::Block4k, true),
        (EXHAUSTIVE + 5, Tables::Cask, Profile::Sector512, false),
    ] {
        let script = script(number, tables);
        let played = play(&script, profile, protected);
        assert!(played.cuts.len() > 20);
        for (stop, cut) in played.cuts.iter().enumerate() {
            let replayed = replay(&script, stop as u64, profile, protected);
            let durable = |cut: &Cut| cut.model.position().0;
            let mut later = played.cuts[stop..].iter().map(durable);
            let next = later.find(|next| *next > durable(cut)).unwrap_or(durable(cut));
            assert_same(cut, &replayed, next, &format!("script {number}, stop {stop}"));
        }
    }
}

#[test]
fn every_cut_of_a_recovery_is_an_opening_that_stops_there() {
    let script = script(EXHAUSTIVE + 1, Tables::Fixed);
    let played = play(&script, Profile::Sector512, false);
    let cut = &played.cuts[played.cuts.len() / 2];
    let image = cut.disk.crash(&mut CrashPlan::keep_all());
    let model = Model::new(State::default());
    let disk = image.fork();
    let (cuts, opened) = cuts_of(&disk, &model, || open(&disk, false));
    assert!(opened.is_ok());
    assert!(cuts.len() > 5);
    for (stop, cut) in (0..).zip(&cuts) {
        let stopped = image.fork();
        stopped.stop_after(stop);
        assert!(open(&stopped, false).is_err());
        assert_eq!(facts(&cut.disk), facts(&stopped), "stop {stop} of the recovery");
    }
}
