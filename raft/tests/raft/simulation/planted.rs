//! The simulation finds every planted bug of Raft nodes. Requires a build with `RUSTFLAGS="--cfg slotcask_mutants"`.

use super::troubles::Trouble;
use slotcask_format::mutants::{CONSENSUS, pick};

/// The trouble that reveals a planted bug.
fn trouble_of(name: &str) -> Trouble {
    match name {
        "offer_answered_without_openraft" => Trouble::DeposedSender,
        "node_ignores_panics" => Trouble::Panic,
        "backlog_read_at_once" => Trouble::Backlog,
        "purge_waits_for_slow_member" => Trouble::SlowMember,
        "purge_ignores_disk" => Trouble::SmallDisk,
        "full_log_stops_node" => Trouble::FullLog,
        "leader_without_majority_goes_on" => Trouble::PartialPartition,
        "leader_without_majority_retries" => Trouble::OneWayPartition,
        "damaged_leader_stays" => Trouble::DamagedLeader,
        "stalled_leader_stays" => Trouble::StalledLeader,
        "copy_sent_during_install" => Trouble::SlowInstall,
        "heartbeat_interval_is_its_timeout" | "vote_takes_two_round_trips" => Trouble::Distance,
        "empty_snapshot_stops_node" => Trouble::EarlySnapshot,
        "copy_fills_disk" => Trouble::NoRoomForCopy,
        "lost_log_votes" => Trouble::LostDisk,
        _ => panic!("no trouble is meant to reveal {name}"),
    }
}

fn hunt(name: &str, seed: u64) -> Result<(), String> {
    match name {
        "stuck_leader_holds_requests" => super::simulate(super::batches::stuck_leader(seed)),
        _ => trouble_of(name).run(seed),
    }
}

#[test]
fn every_planted_bug_is_caught() {
    crate::alone::alone(|| {
        let mut missed = Vec::new();
        for (name, what) in CONSENSUS {
            pick(Some(name));
            let caught = super::seeds(3).find_map(|seed| hunt(name, seed).err());
            pick(None);
            match caught {
                Some(how) => println!("{name}: {}", how.lines().next().unwrap_or_default()),
                None => missed.push(format!("{name}: {what}")),
            }
        }
        assert!(missed.is_empty(), "{missed:#?}");
    });
}
