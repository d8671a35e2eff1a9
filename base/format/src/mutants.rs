//! Planted bugs, for checking that the tests would catch real bugs. A test activates one by name at run time.
//!
//! Only test builds of the workspace contain them: they need debug assertions and the feature `mutants`, which only a
//! dev-dependency of the unpublished explorer enables. In every other build, [`active`] is `false` at compile time.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// Planted bugs of large tables, each with its effect.
pub const LARGE: &[(&str, &str)] = &[
    ("block_seed_without_offset", "a block of a layer is accepted at any offset"),
    ("damage_falls_through", "a get that meets a damaged block goes on in older layers"),
    ("listed_before_log", "a spill is committed before the log of its rows is durable"),
    ("listed_before_sync", "a layer file is listed before it is synced"),
    ("checkpoint_skips_spill", "a checkpoint leaves the rows before its redo point in memtables"),
    ("merge_forgets_bound", "the inputs of a merge still count below its bound"),
    ("drops_delete_early", "a merge drops a delete although older layers remain"),
    ("drops_expired_early", "a merge drops an expired row although older layers remain"),
    ("spill_keeps_covered", "a spill writes rows that a later range mark of their memtable hides"),
    ("snapshot_forgets_replaced", "a memtable forgets the versions that it replaces"),
    ("snapshot_stops_at_newer", "a snapshot takes a newer row of a memtable for a delete"),
    ("check_trusts_spilled", "a commit trusts a read that is older than the memtables"),
    ("check_forgets_marks", "a commit overlooks range marks"),
    ("copy_served_early", "a copy of a large table is complete without the log of its scan"),
    ("follower_passes_load", "readers of the log pass the bulk load of a large table"),
    ("check_skips_layers", "`check` does not read layer files"),
];

/// Planted bugs of readers beside a writer, each with its effect.
pub const READERS: &[(&str, &str)] = &[
    ("reader_blames_growth", "a reader takes a log that grows during its scan for damaged"),
    ("reader_ignores_damage", "a reader ends the log at a damaged flush that others follow"),
    ("reader_trusts_page_map", "a reader compares slots with the map of an earlier checkpoint"),
    ("reader_misses_segments", "a reader ignores the segments that are newer than its manifest"),
    ("reader_ignores_waves", "a reader reads each log to its end, whatever the others have"),
    (
        "reader_ignores_catalogues",
        "a reader accepts shards that differ by several changes of tables",
    ),
    ("reader_passes_load", "a reader accepts a bulk load whose layer its manifest lacks"),
    (
        "reader_misses_rename",
        "a reader of some tables lacks one that was renamed during its second pass",
    ),
    ("reader_overlooks_writer", "a reader keeps an opening during which a writer has started"),
    ("reader_blames_disk", "a reader reports a file that the writer has given up as damaged"),
    ("refresh_ignores_log", "a refresh looks for changes only in the manifests"),
    ("writer_ignores_pins", "a writer removes and reuses the files that a reader needs"),
    ("writer_cuts_pinned_end", "a writer truncates a void flush that a reader needs"),
    ("writer_fills_disk", "a writer keeps the files of readers on a full disk"),
];

/// Planted bugs that only the rules of Windows show, each with its effect.
pub const WINDOWS: &[(&str, &str)] = &[
    ("sync_through_reader", "an opening syncs a segment through a handle that only reads"),
    ("removal_keeps_name", "a file is deleted under its own name, which it keeps while it is open"),
    ("moves_open_directory", "a follower replaces its copy only by renames of whole directories"),
];

/// Planted bugs of waves, each with its effect.
pub const WAVES: &[(&str, &str)] = &[
    ("batch_spans_waves", "the parts of a batch are in different waves"),
    ("full_buffer_keeps_wave", "a full flush does not end its wave"),
    ("write_ignores_counter", "a write joins the open flush of a wave that has ended"),
    (
        "wave_skips_open_flushes",
        "a wave that a full flush has ended lacks the open flushes of other shards",
    ),
    ("position_names_only_parts", "the position of a wave leaves out the shards without a part"),
    (
        "part_is_durable_alone",
        "a part counts as durable before the other parts of its wave are synced",
    ),
    ("next_wave_does_not_wait", "a wave is written before the one before it is durable"),
    ("opening_keeps_partial_wave", "an opening keeps the parts of an incomplete wave"),
    ("opening_tests_once", "an opening keeps a part that needs one which it has dropped"),
    ("epoch_erases_nothing", "records that a later epoch has cut off are kept"),
    (
        "manifest_counts_own_restart",
        "a manifest counts a restart flush before the other shards have written theirs",
    ),
    ("failure_spares_other_shards", "the other shards of a failed wave go on accepting writes"),
    ("parts_have_own_times", "the parts of a wave have different times"),
    (
        "follower_applies_part_alone",
        "a follower applies a part before it has the others of its wave",
    ),
    ("follower_splits_part", "a follower's own wave may end within a part of the leader's"),
    ("copy_ends_within_wave", "a new copy is complete although its shards are at different waves"),
    ("catalogue_joins_wave", "a change of the catalogue follows other records of its wave"),
];

/// Planted bugs of the durable core, the fixed tables and the order of keys, each with its effect.
pub const CORE: &[(&str, &str)] = &[
    ("ack_before_sync", "a flush is acknowledged before its sync"),
    ("skip_log_sync", "the log is never synced"),
    ("skip_directory_sync", "a prepared segment's name is not made durable"),
    ("believe_torn_body", "a flush whose body does not match its checksum is accepted"),
    // Skipping the check of the previous flush's checksum is not listed, because no test could
    // detect it. Seeds by generation and offset, write-once locations and gapless sequences already
    // catch the same faults.
    (
        "append_to_found_segment",
        "recovery accepts what is above the watermark without rewriting it",
    ),
    ("trust_empty_tail", "an opening goes on from a flush without records that may not be synced"),
    (
        "trust_found_restart",
        "an opening drops what a restart voids, which a killed process did not sync",
    ),
    ("trust_found_names", "an opening builds on names that a killed process did not sync"),
    ("ignore_watermark", "a log that ends below its watermark is accepted"),
    ("ignore_flush_beyond", "a valid flush beyond the end of the chain is not looked for"),
    ("truncate_silently", "a truncated tail is not reported"),
    ("ignore_missing_segment", "a segment that the manifest lists may be missing"),
    ("ignore_cut_segment", "a segment may have lost its end"),
    ("tail_forgets_manifest", "the durable sequence that the manifest names proves nothing"),
    ("cut_last_block", "a segment that becomes a data file is cut into its last flush"),
    ("recycle_too_early", "segments leave the log before the checkpoint record is durable"),
    ("recycle_past_redo", "segments leave the log that recovery redoes"),
    ("floor_at_commit", "a checkpoint takes out segments that it did not tell of"),
    ("leave_with_idle_flush", "segments leave the log before their last flush is written"),
    ("redo_from_too_late", "recovery redoes from one record too late"),
    ("checkpoint_without_log", "a page is written before its log is durable"),
    ("checkpoint_without_page_sync", "the slot file is not synced before the checkpoint record"),
    ("checkpoint_skips_last_page", "a checkpoint forgets its last page"),
    // Skipping redo's comparison of sequences is not listed, because redo runs in order and the
    // newest record would win anyway.
    ("redo_forgets_deletes", "redo passes over deletes"),
    ("redo_forgets_range_deletes", "redo passes over range deletes"),
    ("redo_forgets_deadlines", "redo lets values stay that were to vanish"),
    ("deadline_not_cleared", "clearing a deadline writes nothing"),
    ("expired_is_visible", "a value whose deadline has passed is read until it is taken out"),
    ("accept_bad_slot", "a slot with a bad checksum counts as free, its page as good"),
    ("ignore_page_map", "pages are not compared with the page map"),
    ("map_in_place", "a map block overwrites its committed copy"),
    ("split_batch", "a batch may be split over two flushes"),
    ("reissue_sequence", "a sequence is given twice after a recovery"),
    ("restore_reuses_epochs", "a restored store gives the fencing tokens of the lost store again"),
    ("closed_time_stands", "a store that is ahead of the clock counts no time while it is closed"),
    ("skip_double_write", "torn page protection writes in place only"),
    (
        "trust_found_pages",
        "the double-write area is wiped before the pages that it protects are synced",
    ),
    ("poison_forgets", "a failed flush does not poison the shard"),
    ("retry_failed_sync", "a failed sync is tried again and believed"),
    ("spend_the_reserve", "puts take the segment that is kept for deletes"),
    ("drop_not_logged", "a drop is not written to the log"),
    ("delete_without_tombstone", "a delete leaves the slot on disk as it was"),
    ("forget_ddl_on_shard", "a catalogue change found on one shard is not completed on the others"),
    ("clear_keeps_slots", "recovery takes slots from before a clear"),
    ("range_includes_end", "a range delete removes the first key behind its range"),
    ("scan_skips_a_key", "a scan that copies more keys passes over one"),
    ("reader_skips_flush", "a reader of the log passes over a flush that it finds on disk"),
    ("reader_crosses_epoch", "a run of the log's reader holds records of two epochs"),
    ("reader_splits_batch", "a run of the log's reader ends in the middle of a batch"),
    ("reader_serves_unsynced", "a reader of the log is given what is not synced yet"),
];

/// Planted bugs of cask tables.
pub const CASK: &[(&str, &str)] = &[
    ("believe_hint", "a hint whose body does not match its checksum is accepted"),
    ("drop_tombstone_early", "a merge drops deletes that older files still need"),
    ("merge_copies_dead", "a merge copies records that nothing points to, and points to them"),
    ("merge_skips_sync", "the output of a merge is not synced"),
    (
        "merge_forgets_checkpoint",
        "the data files of a checkpoint in the middle of a merge are not listed",
    ),
    (
        "checkpoint_frees_merged",
        "a checkpoint between the steps of a merge gives files away that keydirs still point to",
    ),
    (
        "evacuation_ignores_merge",
        "a checkpoint in the middle of a merge drops deletes that its inputs still need",
    ),
    (
        "merge_compares_late",
        "a merge moves a key from where it stands by then, though it was overwritten after it was copied",
    ),
    (
        "merge_copies_dropped",
        "a table that is dropped in the middle of a merge is copied all the same, and its keys are moved",
    ),
    (
        "merge_removes_as_read",
        "a merge removes each of its inputs when it has read it, steps before its commit",
    ),
    ("merge_before_log", "a merge commits before the log that made its leavings dead is durable"),
    ("expired_vanishes", "a merge leaves no expiry for an expired record"),
    ("relocate_blindly", "a merge points keys to its copies although they were written meanwhile"),
    ("load_lowest_sequence", "the oldest record of a key wins at the opening"),
    // Skipping the keydir update for records that an opening rewrites is not listed: their old
    // segment was synced first, so the old location still works.
    ("clear_keeps_keys", "recovery takes keys of cask tables from before a clear"),
    ("hint_of_another_file", "a hint is not compared with its data file"),
    ("cask_redo_forgets_deletes", "redo passes over deletes of cask tables"),
    ("cask_redo_forgets_range_deletes", "redo passes over range deletes of cask tables"),
    ("hint_omits_range_deletes", "a hint lists no range deletes"),
    (
        "listing_omits_deletes",
        "deletes are not noted for the hint of the segment that they are written to",
    ),
    (
        "believe_part_of_listing",
        "what was noted of a segment is taken for all that it holds where records were written again by the opening",
    ),
    ("merge_drops_range_deletes", "a merge drops range deletes that older files still need"),
    ("merge_shortens_range_deletes", "a merge keeps a range delete for one of its keys only"),
    ("order_not_loaded", "an opening does not sort the keys that stand in data files"),
    ("compression_not_flagged", "a compressed value with a deadline is not marked as compressed"),
    (
        "believe_compressed_length",
        "a block that gives fewer bytes than its header says is accepted",
    ),
    ("cask_expired_is_visible", "a value whose deadline has passed is read until it is taken out"),
    ("expire_blindly", "what takes expired values out takes the key that was put meanwhile too"),
    (
        "evacuation_ignores_new_files",
        "deletes are dropped that a file needs which comes to be beside them",
    ),
    ("evacuation_drops_tombstones", "a segment without values leaves the log with its deletes"),
    ("merge_removes_too_early", "the inputs of a merge go before its commit"),
    ("merge_skips_directory_sync", "the names of the outputs of a merge are not made durable"),
    ("waking_keeps_mark", "a resumed log grows although its manifest says that it is closed"),
    ("waking_skips_sync", "a resumed log grows before the end of its closing is durable"),
    ("dead_file_forgets_tombstones", "a merge skips a dead file whose deletes hide older puts"),
    ("trust_found_end", "a data file is made of a segment with a flush that may not be synced"),
];

/// Planted bugs of leaders and followers.
pub const REPLICATION: &[(&str, &str)] = &[
    ("acknowledge_unsynced", "a follower says to have durable what it has not synced"),
    (
        "acknowledge_new_copy",
        "a follower says to have durable what stands in a copy that is not whole yet",
    ),
    (
        "catalogue_skips_followers",
        "creations, clears, drops and revocations are acknowledged without waiting for followers",
    ),
    ("new_copy_confirms_receipt", "a copy that is not served yet counts for the level `received`"),
    (
        "receipt_is_durable",
        "a follower that has only applied a write counts for the level `durable`",
    ),
    ("leader_ignores_window", "a leader sends more than its follower has room for"),
    ("barrier_grants_room", "a shard that waits at a barrier lets its leader send ever more"),
    (
        "frame_answers_last_ack",
        "a follower takes each frame of a stream for the answer to its last Ack",
    ),
    (
        "heartbeat_comes_early",
        "a leader sends a heartbeat before the time that its follower counts on",
    ),
    ("count_restarts", "a follower that starts again counts as one more"),
    (
        "epoch_passes_alone",
        "a shard of a follower begins an epoch that other shards have not reached",
    ),
    (
        "change_passes_alone",
        "a shard of a follower changes the catalogue before other shards have reached that",
    ),
    (
        "change_never_gives_way",
        "shards of a follower wait for each other for ever, where the leader stopped in a change of the catalogue",
    ),
    ("epoch_not_written", "an epoch of the leader is not written to the history of its follower"),
    ("stream_beyond_cut", "a follower goes on with records that a promotion left out"),
    ("promote_at_first_write", "a promoted store begins its epoch when somebody writes"),
    ("forget_aside", "what a former leader had alone is removed"),
    ("image_without_log", "an image lacks what was written while it was read"),
    ("copy_at_first_shard", "a new copy takes its place when the first of its shards is whole"),
    ("copy_keeps_history", "the live records that a copy began with count as kept history"),
    ("copy_forgets_epochs", "a new copy keeps the history of epochs that it was made with"),
    (
        "copy_finds_tables_by_name",
        "a copy drops the rows of a table whose name a slower shard has given to an older table",
    ),
    ("copy_expires", "a follower takes out what has expired by its own clock"),
    ("copy_without_deadlines", "values on a follower do not vanish"),
    ("copy_skips_dropped", "records that change nothing on a follower take no sequence there"),
];

/// Planted bugs of leases. `tests/library/calls/leases.rs` catches them.
pub const LEASE: &[(&str, &str)] = &[
    ("lease_renewal_forgotten", "a renewal gives a lease no more time"),
    ("lease_revives", "a lease whose time has passed is renewed"),
    ("lease_ignores_pins", "a lease is ended while a value is being attached to it"),
    ("lease_ends_by_wall_clock", "leases go by a clock that is set"),
    ("lease_removes_blindly", "a key that was put again without the lease is removed with it"),
    ("lease_row_stays", "a lease that has ended is there again after the next opening"),
    (
        "lease_unknown_to_shard",
        "a shard is not told of the lease that a value on it is attached to",
    ),
    ("lease_slot_not_listed", "a value that had a time to live is not found when its lease ends"),
    ("lease_loses_time", "after an opening a lease has half of its time"),
];

/// Planted bugs of the Raft log, which the crate's own exploration catches (`raft/tests/raft/mutants.rs`).
pub const RAFT: &[(&str, &str)] = &[
    ("raft_vote_not_logged", "a vote is kept in memory only"),
    ("raft_truncate_not_logged", "a truncation is kept in memory only"),
    ("raft_purge_not_logged", "a purge is kept in memory only"),
    ("raft_purge_keeps_last", "a purge beyond the end leaves the last id where it was"),
    ("raft_commit_not_logged", "how far a group is committed is kept in memory only"),
    ("raft_tells_early", "a flush is said to be durable when it was asked for"),
    ("raft_state_forgets_vote", "the state that is written again has no vote"),
    ("raft_state_forgets_user_data", "the state that is written again has no user data"),
    ("raft_reclaim_drops_laggards", "segments leave the log with entries that a group needs"),
    ("raft_reclaim_before_sync", "segments leave the log before what was written again is durable"),
    ("raft_replay_passes_moved", "an opening passes over entries that were written again"),
    ("raft_applies_twice", "entries that were applied are applied again"),
    ("raft_row_apart", "what was applied is written in a flush behind that of its batch"),
    ("raft_takes_stale_snapshots", "a leader that was replaced may send a snapshot"),
    ("raft_replay_passes_truncations", "an opening passes over truncations"),
    ("raft_state_forgets_purged", "the state that is written again does not say what was purged"),
    ("raft_believes_chunks", "a damaged chunk of a snapshot is taken"),
];

/// Planted bugs of Raft nodes and of their upkeep. The simulation of clusters catches them (`raft/tests/raft/simulation`).
pub const CONSENSUS: &[(&str, &str)] = &[
    (
        "offer_answered_without_openraft",
        "a follower answers a needless snapshot with the sender's vote",
    ),
    ("empty_snapshot_stops_node", "a node stops if it takes a snapshot before its first entry"),
    ("stuck_leader_holds_requests", "requests wait until a new leader has committed an entry"),
    ("batch_outlives_predecessor", "a batch is applied although the one before it was void"),
    ("reader_ignores_predecessor", "a batch without writes answers from one that was void"),
    ("copy_fills_disk", "a follower accepts a snapshot that it has no room to install"),
    ("lost_log_votes", "a node that has lost its log takes part under its old id"),
    ("node_ignores_panics", "a node goes on after a panic of one of its tasks"),
    ("backlog_read_at_once", "all entries that wait to be applied are read into memory at once"),
    ("purge_waits_for_slow_member", "a purge waits until a slow follower has the entries"),
    ("purge_ignores_disk", "the log grows to its size limit on a smaller disk"),
    ("full_log_stops_node", "a leader proposes commands until its log refuses them"),
    ("leader_without_majority_goes_on", "a leader without a majority keeps sending heartbeats"),
    ("damaged_leader_stays", "a leader with a damaged store does not hand over"),
    ("stalled_leader_stays", "a leader whose store applies no entries does not hand over"),
    ("copy_sent_during_install", "a follower gets another snapshot while it installs the first"),
    (
        "heartbeat_interval_is_its_timeout",
        "a heartbeat fails if its answer comes after the next is due",
    ),
    ("vote_takes_two_round_trips", "a candidate exchanges rosters before it asks for a vote"),
    ("full_log_hides_conflict", "a follower with a full log does not compare it with the leader's"),
    ("full_follower_keeps_entries", "a follower with a full log does not purge it"),
    ("lost_request_stalls_copy", "a lost request delays a snapshot by a minute"),
    ("old_copy_takes_part", "a node goes on although it lacks entries that it had acknowledged"),
];

/// Planted bugs of a member's store and reads. The model in `raft/tests/raft/clusters/reads.rs` catches them.
pub const MEMBER: &[(&str, &str)] = &[
    ("member_store_takes_writes", "the store of a member takes writes that no entry has"),
    ("member_reads_before_applying", "a read does not wait for the entry of its read index"),
    (
        "member_reads_expired",
        "a read uses the time of the last entry, though values have expired since",
    ),
];

/// Planted bugs of a cluster's members. `raft/tests/raft/clusters/recovery.rs` catches them.
pub const FOUNDING: &[(&str, &str)] = &[
    ("founder_ignores_contact", "an empty member founds a cluster although its old one probes it"),
    ("second_cluster_ignores_claim", "a cluster that a lost disk has caused serves on"),
    ("old_members_outlive_reset", "members of a replaced cluster run beside the new one"),
    ("leader_awaits_join", "the leader replaces an empty member only if that member asks"),
    ("add_trusts_the_list", "an addition succeeds if the address is listed, whoever runs there"),
    ("reset_continues_term", "a new cluster repeats the terms that its source has missed"),
    ("connection_trusts_name", "a connection to the wrong member is kept"),
];

/// Planted bugs of transactions. `tests/library/calls/transactions.rs` catches them, not the explorer.
pub const TRANSACT: &[(&str, &str)] = &[
    ("transact_trusts_reads", "a transaction does not compare what it read"),
    (
        "transact_compares_early",
        "what was read is compared before the lock is taken under which the writes go",
    ),
    ("transact_compares_presence", "a value that was overwritten counts as the one that was read"),
    ("transact_forgets_missing", "a key that was not there is not compared"),
    ("transact_forgets_ranges", "keys that came into a range that was read are not noticed"),
    ("transact_time_runs", "a value expires between two reads of a transaction"),
    (
        "transact_read_set_forgets_ranges",
        "a long transaction misses a new key in a range that it read",
    ),
    ("transact_reads_past_writes", "a transaction does not read what it wrote itself"),
    ("transact_answers_early", "a transaction returns before it is durable"),
];

/// Planted bugs of snapshots. `tests/library/models/tables/` catches them, not the explorer.
pub const SNAPSHOT: &[(&str, &str)] = &[
    ("snapshot_forgets_past", "a snapshot does not find rows that were replaced"),
    ("snapshot_forgets_removed", "a snapshot does not find keys that were removed"),
    (
        "snapshot_slots_turn_live",
        "a loop over a fixed table reads current rows once its snapshot ends",
    ),
    (
        "snapshot_records_turn_live",
        "a loop over a cask table reads current rows once its snapshot ends",
    ),
    ("snapshot_keys_turn_live", "a loop over a map reads current rows once its snapshot ends"),
    ("snapshot_gap_too_wide", "a scan skips the old key below a run of new keys"),
    ("snapshot_notes_once", "a row that is kept for one snapshot is not kept for later ones"),
    ("snapshot_file_reused", "a log segment is written again while a snapshot reads from it"),
    ("snapshot_splits_batch", "a snapshot sees a batch without its last record"),
];

/// Planted bugs of the log's memory. `tests/library/models/` catches them, not the explorer.
pub const MEMORY: &[(&str, &str)] = &[
    ("image_of_another_file", "a place is looked for in the memory of any file"),
    ("image_of_failed_flush_goes", "records leave memory although their flush failed"),
    ("image_leaves_nothing", "records that are read often leave memory with their part of the log"),
    ("image_mixes_flushes", "a record is looked for in the first of several flushes side by side"),
    ("image_without_padding", "a merge is given flushes from memory without their padding"),
];

/// Planted bugs of the read-ahead of scans. `tests/library/models/tables/` catches them, not the explorer.
pub const AHEAD: &[(&str, &str)] = &[
    ("ahead_trusts_old_place", "a scan uses a record that was read ahead and replaced since"),
    ("ahead_skips_unflushed", "a scan that reads ahead passes over values that are not on disk"),
];

/// Planted bugs of sorted files and bulk loads. `tests/library/cask/sorted_files.rs` catches them.
pub const SORTED: &[(&str, &str)] = &[
    ("believe_block", "a block of rows that does not match its checksum is accepted"),
    ("rows_seed_without_offset", "a block of rows is valid at any offset of its file"),
    ("key_list_names_next_row", "a key list names the row after that of each key"),
    ("keys_used_before_verified", "an opening uses a key list before it has verified all of it"),
    ("merge_loses_sorted_file", "a merge does not complete its last sorted file"),
    ("load_skips_directory_sync", "a load record names a file whose name is not durable"),
    ("load_ignores_writes", "a file is loaded although its table was written meanwhile"),
    ("load_ignores_snapshots", "a file is loaded although a snapshot is open"),
    ("load_keeps_history", "readers of the log pass a load record"),
    ("load_owes_no_sequences", "an image has more rows than its shard has used sequences"),
    ("load_is_durable_early", "a loaded row counts as durable before its load record is"),
    ("load_not_redone", "an opening passes over a load record"),
    ("load_not_listed", "a load record leaves the log, and the manifest lacks its file"),
];

/// Planted bugs of the pages of ordered cask tables, and of merges in key order.
/// `tests/library/models/tables/` and `tests/library/cask/ordered_pages.rs` catch them.
pub const PAGES: &[(&str, &str)] = &[
    ("page_prefix_stays", "a page takes a key that lacks the prefix of the others"),
    ("page_move_loses_expiry", "a row loses its expiry time when its page is filled anew"),
    ("page_evicted_reads_empty", "an evicted value is read as an empty one"),
    (
        "page_pack_keeps_separator",
        "rows move to the page before, and are looked for in the old one",
    ),
    ("page_return_ignores_location", "a value returns to its page although it was replaced"),
    ("page_copy_ignores_changes", "a scan gives a row that has changed since it was copied"),
    ("page_trusts_stale_row", "a row that was removed by its hash is read from its page"),
    ("page_snapshot_ignores_sequence", "a scan at a snapshot gives newer values from pages"),
    ("group_stays_on_page", "ascending keys of a group are all put in the page of the first"),
    ("run_ignores_snapshots", "a group of changes keeps no versions for a snapshot"),
    ("pop_takes_expired", "a pop returns a value that has expired"),
    ("head_trusts_key", "an opening takes a damaged key from the start of a large record"),
    ("merge_loses_last_run", "a merge forgets the records that it has gathered for sorting"),
];

/// Planted bugs of streams, and of the threads that help a shard. `tests/library/faults/streams.rs` catches them.
pub const LOAD: &[(&str, &str)] = &[
    ("stream_outgrows_spare", "a flush is larger than the spare in which an opening rewrites it"),
    ("stream_keeps_its_end", "the last flush of a stream is not written within the flush interval"),
    ("merge_outlives_its_end", "the copying thread keeps a merge that was cancelled"),
    (
        "stream_leaves_empty_flush",
        "a flush without records is left to the flusher, which waits for records",
    ),
];

/// Planted bugs of watches. The tests of `engine/watch/` and `tests/library/models/watch.rs` catch them, not the
/// explorer.
pub const WATCH: &[(&str, &str)] = &[
    ("watch_drops_when_full", "what finds a full queue is dropped"),
    (
        "watch_resumes_too_late",
        "a watcher that was refused a batch goes on behind its first record",
    ),
    ("watch_repeats_batch", "a watch that begins in the middle of a batch is told all of it"),
    ("watch_splits_batch", "a batch is put into the queue in two parts"),
    ("watch_begins_late", "a watch begins one record too late"),
    (
        "watch_skips_what_is_gone",
        "a hub that is behind the log goes on at its end and says nothing",
    ),
    ("watch_progress_of_those_behind", "a watcher that is behind is told how far the hub is"),
    ("watch_ends_at_first_drop", "a watch ends when the first shard has dropped the table"),
    ("watch_range_delete_misses_ranges", "a range delete is told to those alone who watch one key"),
    ("watch_remembers_cleared", "values from before a clear count as what later puts replace"),
    ("watch_queue_without_end", "a queue takes more than its bound"),
    (
        "store_scan_is_not_settled",
        "a scan that is watched on leaves out what was written beside it",
    ),
    (
        "store_merge_expires_silently",
        "a merge takes expired values of a watched table out, and logs nothing",
    ),
    ("store_expires_by_hash", "expired keys of a watched cask table are logged by their hashes"),
    (
        "store_forgets_what_was_replaced",
        "a put over a value of a cask table counts as the first one",
    ),
];

/// Planted bugs of the server's large values and rounds.
pub const COLLECTIONS: &[(&str, &str)] = &[
    ("build_without_owner", "a build writes its parts before their owner row"),
    ("sweep_owner_first", "a sweep deletes the owner row in its first step"),
    ("round_answers_before_sync", "a round answers its writes without a sync"),
    ("round_runs_twice", "the commands of a committed round run again"),
    (
        "round_keeps_failed_changes",
        "a command that leaves its round keeps its changes to collections",
    ),
];

/// Planted bugs of indexes, queues and migrations.
pub const LAYERS: &[(&str, &str)] = &[
    ("entry_outlives_row", "the entries of an index do not get the expiry time of their row"),
    ("build_before_guard", "a build reads the rows while writers do not maintain the index yet"),
    ("ack_ignores_attempt", "an acknowledgement succeeds although another worker has the job"),
    ("cursor_commits_alone", "a migration commits its cursor before the rows that it covers"),
];

/// Planted bugs of encrypted files. The tests of `base/crypt/` catch them; `backup_in_plain` is caught by
/// `tests/library/encryption.rs`.
pub const ENCRYPTION: &[(&str, &str)] = &[
    ("header_not_synced", "a file grows before its header is durable"),
    (
        "trust_found_header",
        "an empty file grows behind a header that a killed process did not sync",
    ),
    ("torn_header_is_damage", "a file whose creation was interrupted is refused"),
    ("lend_without_header", "the reserve releases no space for the header of a new file"),
    ("rewrap_without_sync", "a rotation writes both copies of a header before it syncs"),
    ("rewrap_fixed_order", "a rotation overwrites the only valid copy of a header first"),
    ("zeros_decrypted", "reserved space is read as random bytes"),
    ("piece_decrypted_twice", "a read in pieces decrypts the earlier pieces again"),
    ("stat_shows_header", "the length of a file includes its header"),
    ("one_header", "the second copy of a header is not read"),
    ("same_file_key", "all files have the same key"),
    ("backup_in_plain", "the backup of an encrypted store is not encrypted"),
];

/// Planted bugs of archives. The explorer catches them; `archive_uncommitted_entry` is caught
/// by `raft/tests/raft/clusters/archives.rs`.
pub const ARCHIVE: &[(&str, &str)] = &[
    ("base_used_before_its_end", "a restore uses a base that ended after the time of the restore"),
    (
        "restore_without_barriers",
        "a restore finds tables by name, although its shards do not wait for each other",
    ),
    ("done_before_parts", "a base counts before its last parts are confirmed"),
    ("log_released_before_confirmation", "the store may drop log whose upload is not confirmed"),
    ("hole_is_the_end", "a restore takes a lost chunk for the end of the archive"),
    ("claim_without_listing", "an archiver does not look for rivals after it has put its line"),
    ("retention_drops_needed_base", "retention removes the base that the oldest kept time needs"),
    ("epoch_repeats", "a restored store may begin an epoch that the archive has already"),
    ("archive_uncommitted_entry", "a leader archives entries that no majority has"),
    ("archive_in_plain", "the archive of an encrypted store is not encrypted"),
    ("moment_within_wave", "the moment of a chunk does not end its wave"),
    ("chunk_ends_within_wave", "a full chunk ends between the parts of a wave"),
    ("parts_have_own_dates", "a step of the clock gives the parts of a wave different dates"),
    ("restore_skips_late_wave", "a restore leaves out a wave, and applies a later one"),
    ("restore_lacks_later_waves", "a restored store has no waves if its base had none"),
    ("backup_lacks_later_waves", "a backup has no waves if its source got them meanwhile"),
    ("tools_keep_partial_wave", "`check`, `dump` and `salvage` keep an incomplete wave"),
];

/// Planted bugs of the ownership of hash slots, each with its effect.
pub const GROUPS: &[(&str, &str)] = &[
    ("target_first", "the target owns the hash slots once it has the last chunk"),
    ("source_takes_back", "the source aborts a move after its decision"),
    ("target_times_out", "the target drops a move whose source is silent"),
    ("no_freeze", "the source accepts writes while it sends the last rows"),
    ("no_move_id", "the target accepts the steps of another move"),
    ("no_chunk_number", "the target accepts chunks in any order"),
    ("restored_group_serves", "a restored group serves the hash slots that it had at that time"),
    ("empty_group_serves", "a group without a state serves all hash slots as soon as it starts"),
    ("old_files_serve", "a group serves by its stored state as soon as it starts"),
    (
        "lone_reads_never_end",
        "a simulated member without a leader answers `READONLY` reads for ever",
    ),
];

/// All lists of planted bugs.
pub const LISTS: &[&[(&str, &str)]] = &[
    CORE,
    CASK,
    REPLICATION,
    LEASE,
    RAFT,
    CONSENSUS,
    MEMBER,
    FOUNDING,
    TRANSACT,
    SNAPSHOT,
    MEMORY,
    AHEAD,
    PAGES,
    SORTED,
    LOAD,
    WATCH,
    COLLECTIONS,
    LAYERS,
    ENCRYPTION,
    ARCHIVE,
    LARGE,
    GROUPS,
    WAVES,
    READERS,
    WINDOWS,
];

/// Whether this build contains the planted bugs.
pub const ARE_BUILT: bool = cfg!(all(feature = "mutants", debug_assertions));

const NONE: usize = usize::MAX;

/// The active bug, as `row * LISTS.len() + list`. A lock or a stronger ordering here could hide races from the tests.
static PICKED: AtomicUsize = AtomicUsize::new(NONE);
static WAS_REACHED: AtomicBool = AtomicBool::new(false);

/// Activates the planted bug with this name for the whole process, or none.
///
/// # Panics
///
/// Panics if no list has the name, or if this build has no planted bugs.
pub fn pick(name: Option<&str>) {
    let picked = name.map_or(NONE, |name| {
        if !ARE_BUILT {
            panic!("this build has no planted bugs: use `cargo test --workspace`");
        }
        let found = LISTS.iter().enumerate().find_map(|(list, bugs)| {
            Some(bugs.iter().position(|(known, _)| *known == name)? * LISTS.len() + list)
        });
        found.unwrap_or_else(|| panic!("no planted bug is named {name}"))
    });
    PICKED.store(picked, Relaxed);
    WAS_REACHED.store(false, Relaxed);
}

/// Returns whether the code of the active bug has run since [`pick`]. If not, a failure has another cause.
#[must_use]
pub fn was_reached() -> bool {
    WAS_REACHED.load(Relaxed)
}

/// Returns whether the planted bug `name` is active.
#[cfg(all(feature = "mutants", debug_assertions))]
#[must_use]
pub fn active(name: &str) -> bool {
    let picked = PICKED.load(Relaxed);
    let is_active = picked != NONE && LISTS[picked % LISTS.len()][picked / LISTS.len()].0 == name;
    if is_active && !was_reached() {
        WAS_REACHED.store(true, Relaxed);
    }
    is_active
}

/// Always returns false, because this build has no planted bugs.
#[cfg(not(all(feature = "mutants", debug_assertions)))]
#[must_use]
#[inline(always)]
pub const fn active(_name: &str) -> bool {
    false
}
