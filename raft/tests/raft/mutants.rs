//! The tests catch every planted bug of the Raft log.

use crate::{crash, machine, planted};

planted::searches! {
    crash::a_log_is_one_of_its_states_after_every_power_loss {
        "raft_vote_not_logged" => "no state of this log",
        "raft_truncate_not_logged" => "was acknowledged, and the log is as of",
        "raft_purge_not_logged" => "no state of this log",
        "raft_purge_keeps_last" => "leaves a gap",
        "raft_commit_not_logged" => "no state of this log",
        "raft_tells_early" => "was acknowledged, and the log is as of",
        "raft_state_forgets_vote" => "opened once more: group",
        "raft_state_forgets_user_data" => "opened once more: group",
        "raft_reclaim_drops_laggards" => "no entry has index",
        "raft_reclaim_before_sync" => "its state record is missing",
        "raft_replay_passes_moved" => "expected entries from",
        "raft_replay_passes_truncations" => "expected index",
        "raft_state_forgets_purged" => "opened once more: group",
    }
    machine::entries_that_are_given_again_change_nothing {
        "raft_applies_twice" => "applied again",
    }
    machine::a_store_is_the_same_everywhere_whenever_the_power_went {
        "raft_row_apart" => "the store is not as of then",
    }
    machine::a_snapshot_is_taken_in_and_takes_the_place_of_the_store {
        "raft_takes_stale_snapshots" => "a leader that was replaced is heard",
        "raft_believes_chunks" => "a damaged chunk was taken",
    }
}
