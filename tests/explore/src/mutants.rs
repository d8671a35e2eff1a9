//! Planted bugs. The normal exploration must find each of them.

use crate::crash::{self, Budget};
use crate::tables::Tables;
use crate::{
    catalogue, copies, damage, interleave, io_error, killed, lengths, manifest, race, reader,
    replicate, resurrect,
};
use slotcask_format::mutants::{self, CASK, LARGE, REPLICATION};
use slotcask_io::sim::Profile;
use std::time::{Duration, Instant};

/// Result for a planted bug.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// Name of the bug.
    pub name: &'static str,
    /// Component with the bug.
    pub component: &'static str,
    /// Exploration that found the bug, if any.
    pub caught_by: Option<String>,
    /// Duration of the search.
    pub elapsed: Duration,
}

/// Parts of the exploration, in the order in which they search for a bug that has no assigned part. Slow ones come
/// last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Power loss at the end of all short workloads.
    Ends,
    /// As `Ends`, with a cask table and the directed workloads.
    EndsCask,
    /// Compressed values with wrong declared lengths.
    Lengths,
    /// Changes of the catalogue over two shards.
    Catalogue,
    /// Log readers during all kinds of events.
    Reader,
    /// Every order of up to three steps on one key.
    Resurrect,
    /// Processes that are killed in turn.
    Killed,
    /// As `Killed`, with a cask table.
    KilledCask,
    /// Flipped bits.
    Bitflip,
    /// Sectors and files in the wrong place.
    Misplace,
    /// Failing disk calls.
    IoError,
    /// As `IoError`, with a cask table.
    IoErrorCask,
    /// Power loss at every call.
    Crash,
    /// As `Crash`, with a cask table and directed workloads first.
    CrashCask,
    /// Power loss that turns blocks into garbage, with torn page protection.
    CrashProtected,
    /// Truncated manifests.
    Manifest,
    /// A writer during merges.
    Race,
    /// An operation inside another one.
    Interleave,
    /// A leader and its followers.
    Replication,
    /// Backups, first copies, restores and wrong clocks.
    Copies,
    /// As `Ends`, with large tables.
    EndsLarge,
    /// As `Resurrect`, on a large table.
    ResurrectLarge,
    /// As `Bitflip`, with large tables.
    BitflipLarge,
    /// As `Misplace`, with large tables.
    MisplaceLarge,
    /// As `Copies`, with large tables.
    CopiesLarge,
    /// As `Crash`, with large tables.
    CrashLarge,
}

/// The bugs in large tables that the tests of the library find.
const FOUND_ELSEWHERE: [&str; 5] = [
    "snapshot_forgets_replaced",
    "snapshot_stops_at_newer",
    "check_trusts_spilled",
    "check_forgets_marks",
    "check_skips_layers",
];

/// Lists the bugs that the explorer must find, with their effects.
pub fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    mutants::all().chain(LARGE.iter().copied().filter(|(name, _)| !FOUND_ELSEWHERE.contains(name)))
}

use Part::{
    Bitflip, BitflipLarge, Catalogue, Copies, CopiesLarge, Crash, CrashCask, CrashLarge,
    CrashProtected, Ends, EndsCask, EndsLarge, Interleave, IoError, IoErrorCask, Killed,
    KilledCask, Lengths, Manifest, Misplace, MisplaceLarge, Race, Reader, Replication, Resurrect,
    ResurrectLarge,
};

const PARTS: [Part; 26] = [
    Ends,
    EndsCask,
    Lengths,
    Catalogue,
    Reader,
    Resurrect,
    Killed,
    KilledCask,
    Bitflip,
    Misplace,
    IoError,
    IoErrorCask,
    Crash,
    CrashCask,
    CrashProtected,
    Manifest,
    Race,
    Interleave,
    Replication,
    Copies,
    EndsLarge,
    ResurrectLarge,
    BitflipLarge,
    MisplaceLarge,
    CopiesLarge,
    CrashLarge,
];

impl Part {
    /// Returns the command that runs a larger version of the same exploration.
    #[must_use]
    pub const fn command(self) -> &'static str {
        match self {
            Ends | Crash => "crash",
            EndsCask | CrashCask => "crash --component cask",
            CrashProtected => "crash --profile 4k --protected",
            Lengths => "lengths",
            Catalogue => "catalogue",
            Reader => "reader",
            Resurrect => "resurrect",
            Killed => "killed",
            KilledCask => "killed --component cask",
            Bitflip => "bitflip",
            Misplace => "misplace",
            IoError => "io-error",
            IoErrorCask => "io-error --component cask",
            Manifest => "manifest",
            Race => "race",
            Interleave => "interleave",
            Replication => "replication",
            Copies => "copies",
            EndsLarge | CrashLarge => "crash --large",
            ResurrectLarge => "resurrect --large",
            BitflipLarge => "bitflip --large",
            MisplaceLarge => "misplace --large",
            CopiesLarge => "copies --large",
        }
    }
}

/// Lists the planted bugs with their effects and the commands that find them.
#[must_use]
pub fn table() -> String {
    let row =
        |(name, breaks)| format!("{name:<32} {breaks} (caught by {})\n", catcher(name).command());
    all().map(row).collect()
}

/// Returns the part of the exploration that finds a bug. The search begins there.
#[must_use]
pub fn catcher(name: &str) -> Part {
    match name {
        "copy_finds_tables_by_name"
        | "catalogue_skips_followers"
        | "restore_reuses_epochs"
        | "change_never_gives_way"
        | "closed_time_stands" => Copies,
        "block_seed_without_offset" => MisplaceLarge,
        "damage_falls_through" => BitflipLarge,
        "drops_delete_early" | "drops_expired_early" | "spill_keeps_covered" => ResurrectLarge,
        "copy_served_early" | "follower_passes_load" => CopiesLarge,
        _ if component(name) == "large tables" => EndsLarge,
        _ if component(name) == "replication" => Replication,
        "trust_found_restart" | "trust_found_names" => Killed,
        "believe_torn_body"
        | "ignore_flush_chain"
        | "truncate_silently"
        | "accept_bad_slot"
        | "ignore_flush_beyond"
        | "tail_forgets_manifest"
        | "believe_hint" => Bitflip,
        "ignore_watermark"
        | "ignore_missing_segment"
        | "ignore_cut_segment"
        | "ignore_page_map"
        | "hint_of_another_file" => Misplace,
        "append_to_found_segment"
        | "trust_empty_tail"
        | "poison_forgets"
        | "retry_failed_sync"
        | "spend_the_reserve" => IoError,
        "trust_found_end" => IoErrorCask,
        "skip_double_write" | "trust_found_pages" => CrashProtected,
        "forget_ddl_on_shard" => Catalogue,
        "relocate_blindly"
        | "floor_at_commit"
        | "recycle_past_redo"
        | "leave_with_idle_flush"
        | "merge_compares_late"
        | "merge_copies_dropped" => Interleave,
        "believe_compressed_length" => Lengths,
        "reader_skips_flush"
        | "reader_crosses_epoch"
        | "reader_splits_batch"
        | "reader_serves_unsynced"
        | "checkpoint_frees_merged" => Reader,
        "cut_last_block"
        | "drop_tombstone_early"
        | "hint_omits_range_deletes"
        | "listing_omits_deletes"
        | "merge_drops_range_deletes"
        | "merge_shortens_range_deletes" => Resurrect,
        "cask_redo_forgets_deletes"
        | "cask_redo_forgets_range_deletes"
        | "cask_expired_is_visible"
        | "compression_not_flagged"
        | "expire_blindly"
        | "expired_vanishes"
        | "believe_part_of_listing"
        | "evacuation_drops_tombstones"
        | "evacuation_ignores_new_files"
        | "load_lowest_sequence"
        | "merge_copies_dead"
        | "merge_forgets_checkpoint"
        | "clear_keeps_keys"
        | "order_not_loaded"
        | "range_includes_end" => EndsCask,
        "merge_skips_sync"
        | "merge_before_log"
        | "merge_removes_as_read"
        | "evacuation_ignores_merge"
        | "merge_removes_too_early"
        | "merge_skips_directory_sync" => CrashCask,
        "recycle_too_early"
        | "checkpoint_without_log"
        | "checkpoint_without_page_sync"
        | "map_in_place"
        | "split_batch"
        | "drop_not_logged"
        | "clear_keeps_slots"
        | "skip_directory_sync" => Crash,
        _ => Ends,
    }
}

/// Activates a planted bug. Returns false if the build has none.
#[must_use]
pub fn pick(name: Option<&str>) -> bool {
    #[cfg(slotcask_mutants)]
    {
        slotcask_format::mutants::pick(name);
        true
    }
    #[cfg(not(slotcask_mutants))]
    {
        let _ = name;
        false
    }
}

/// Explores with each planted bug whose index is a multiple of `every`, or only with the one named `only`. Passes each
/// result to `show`.
#[must_use]
pub fn run(
    every: usize,
    only: Option<&str>,
    seconds: u64,
    mut show: impl FnMut(&Outcome),
) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (at, (name, _)) in all().enumerate() {
        if !at.is_multiple_of(every.max(1)) || only.is_some_and(|only| only != name) {
            continue;
        }
        let started = Instant::now();
        let _ = pick(Some(name));
        let first = catcher(name);
        let others = PARTS.into_iter().filter(|part| *part != first);
        let caught_by = std::iter::once(first).chain(others).find_map(|part| {
            std::panic::catch_unwind(|| hunt(part, seconds))
                .unwrap_or_else(|_| Some("a panic".to_owned()))
                .map(|what| format!("{part:?}: {what}"))
        });
        let _ = pick(None);
        let outcome =
            Outcome { name, component: component(name), caught_by, elapsed: started.elapsed() };
        show(&outcome);
        outcomes.push(outcome);
    }
    outcomes
}

/// Returns the component with a bug.
#[must_use]
pub fn component(name: &str) -> &'static str {
    let is_in = |bugs: &[(&str, &str)]| bugs.iter().any(|(known, _)| *known == name);
    if is_in(CASK) {
        "cask tables"
    } else if is_in(LARGE) {
        "large tables"
    } else if is_in(REPLICATION) {
        "replication"
    } else {
        "durable core"
    }
}

fn hunt(part: Part, seconds: u64) -> Option<String> {
    let strings = |profile, protected, tables| Budget {
        states: 1,
        time: Duration::from_secs(seconds / 2),
        seed: 1,
        profile,
        protected,
        part: (7, 41),
        tables,
    };
    let first = |tally: crash::Tally| tally.violations.into_iter().next();
    let crash = |profile, protected, tables| {
        // Run short sequences first, then long random workloads. Each finds bugs that the other misses.
        let strings = strings(profile, protected, tables);
        let random = Budget { states: u64::MAX, part: (crash::EXHAUSTIVE, 1), ..strings };
        let directed = Budget { time: Duration::from_secs(seconds), ..strings };
        let founding = Budget { part: (0, crash::EXHAUSTIVE), ..strings };
        let explored = |budget: &Budget| first(crash::explore(budget, |_| {}));
        explored(&founding)
            .or_else(|| first(crash::directed_whole(&directed)))
            .or_else(|| explored(&strings))
            .or_else(|| explored(&random))
    };
    match part {
        Ends => crash::ends(&strings(Profile::Sector512, false, Tables::Fixed)),
        EndsCask => crash::ends(&strings(Profile::Sector512, false, Tables::Cask)),
        Lengths => lengths::run().1,
        Catalogue => catalogue::run(false).1,
        Reader => reader::run(60, 1).violation,
        Resurrect => resurrect::run(3, 1, None, false).2.into_iter().next(),
        Killed => killed::run(Tables::Fixed, 15).violation,
        KilledCask => killed::run(Tables::Cask, 15).violation,
        Bitflip => damage::run(6000, 11, false, false).silent.into_iter().next(),
        Misplace => damage::run(12_000, 12, true, false).silent.into_iter().next(),
        IoError => io_error::run(6, 8_000, Tables::Fixed).violations.into_iter().next(),
        IoErrorCask => io_error::run(8, 8_000, Tables::Cask).violations.into_iter().next(),
        Crash => crash(Profile::Sector512, false, Tables::Fixed),
        CrashCask => crash(Profile::Sector512, false, Tables::Cask),
        CrashProtected => crash(Profile::Block4k, true, Tables::Fixed),
        Manifest => manifest::run(30, 4, 13, false).violation,
        Interleave => interleave::run(0, 1, 500, None, false).violation,
        Replication => replicate::run(400, 1, false).violation,
        Copies => copies::run(40, 1, false),
        EndsLarge => crash::ends(&strings(Profile::Sector512, false, Tables::Large)),
        ResurrectLarge => resurrect::run(3, 1, None, true).2.into_iter().next(),
        BitflipLarge => damage::run(3000, 11, false, true).silent.into_iter().next(),
        MisplaceLarge => damage::run(1000, 12, true, true).silent.into_iter().next(),
        // With even seeds, only large tables can differ.
        CopiesLarge => (1..=30).find_map(|half| copies::Scenario::LargeCopies.run(1, 2 * half)),
        CrashLarge => crash(Profile::Sector512, false, Tables::Large),
        Race => (1..=8).find_map(|seed| race::run(20_000, seed, false).1),
    }
}
