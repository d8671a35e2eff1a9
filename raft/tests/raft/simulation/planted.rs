//! The simulation catches every planted bug of Raft nodes.

use super::{backlog, batches, troubles};
use crate::planted;

planted::searches! {
    troubles::the_offer_of_a_copy_confirms_no_deposed_leader {
        "offer_answered_without_openraft" => "the old leader gave a stale value",
    }
    troubles::a_panic_stops_its_node {
        "node_ignores_panics" => "a panic went unnoticed",
    }
    backlog::a_backlog_is_applied_in_bounded_memory {
        "backlog_read_at_once" => "bytes were held",
    }
    troubles::lost_requests_do_not_stall_a_copy {
        "lost_request_stalls_copy" => "not healed",
    }
    troubles::a_full_follower_makes_room {
        "full_follower_keeps_entries" => "no answer in time",
    }
    troubles::a_full_former_leader_drops_its_entries {
        "full_log_hides_conflict" => "not healed",
    }
    troubles::a_full_former_leader_gets_a_snapshot {
        "full_log_hides_conflict" => "not healed",
    }
    troubles::a_node_on_an_old_copy_stops {
        "old_copy_takes_part" => "it takes part",
    }
    troubles::a_slow_member_stops_no_write {
        "purge_waits_for_slow_member" => "the Raft log of the leader is full",
    }
    troubles::logs_fit_small_disks {
        "purge_ignores_disk" => "No space left on device" | "is not the leader",
    }
    troubles::a_full_log_has_its_own_error {
        "full_log_stops_node" => "the log is full",
    }
    troubles::a_half_connected_leader_lets_the_majority_elect_another {
        "leader_without_majority_goes_on" => "works as a leader after",
    }
    troubles::a_leader_that_gets_no_answers_lets_the_majority_elect_another {
        "leader_without_majority_goes_on" => "works as a leader after",
    }
    troubles::a_damaged_leader_hands_over {
        "damaged_leader_stays" => "works as a leader after",
    }
    troubles::a_leader_whose_store_hangs_hands_over {
        "stalled_leader_stays" => "works as a leader after",
    }
    troubles::a_slow_installation_needs_one_copy {
        "copy_sent_during_install" => "copies were offered",
    }
    troubles::distant_members_confirm_reads_while_idle {
        "heartbeat_interval_is_its_timeout" => "a read has failed",
    }
    troubles::distant_members_serve_and_elect {
        "vote_takes_two_round_trips" => "works as a leader after" | "two round trips",
    }
    troubles::a_new_node_may_take_a_snapshot {
        "empty_snapshot_stops_node" => "raft is shutting down",
    }
    troubles::a_node_without_room_refuses_a_copy {
        "copy_fills_disk" => "the node has stopped",
    }
    troubles::a_node_with_a_lost_disk_elects_no_leader {
        "lost_log_votes" => "it takes part" | "violation",
    }
    batches::a_void_batch_voids_those_that_have_read_its_writes {
        "batch_outlives_predecessor" => "answers from a void batch",
        "reader_ignores_predecessor" => "answers from a void batch",
    }
    batches::a_leader_that_cannot_commit_refuses_requests {
        "stuck_leader_holds_requests" => "without a first entry answered Err(Elapsed",
    }
}
