//! The workloads, and the planted bugs that they catch.

use super::any::Kind::{Cask, Fixed, Large, OrderedCask, OrderedFixed, PackedCask, PackedLarge};
use super::life::{Life, Workload, run, weights};
use super::upkeep::with_atomic_writes;
use crate::common::tiny;
use crate::planted;
use slotcask::{Durability, Options};

/// The choice of a seed. Consecutive seeds take the choices in turn.
fn by<T: Copy, const N: usize>(seed: u64, choices: [T; N]) -> T {
    choices[seed as usize % N]
}

fn buffered(shards: u32, value_cache: u64) -> Options {
    tiny(shards).durability(Durability::Buffered).value_cache(value_cache)
}

/// Ascending keys of one length.
fn numbered(count: usize, len: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| format!("{number:0len$}").into()).collect()
}

/// A key that is very long, very short, or has a prefix in common with many others.
fn mixed_key(number: usize) -> Vec<u8> {
    match (number % 20, number / 20) {
        (0, rest) => [vec![b'k'; 1000 + rest % 5 * 500], vec![rest as u8 % 8]].concat(),
        (1, rest) => vec![0; rest % 6],
        (2..6, rest) => format!("{rest}").into(),
        (6..9, rest) => format!("user:0000:{rest:06}").into(),
        (_, rest) => format!("user:{rest:06}").into(),
    }
}

/// These keys are prefixes of each other, and some end in zeros.
fn nested_key(prefix_len: usize, mut number: usize) -> Vec<u8> {
    let mut key = vec![b'p'; prefix_len];
    while number > 0 {
        key.push([0, 1, b'a', 0xff][(number - 1) % 4]);
        number = (number - 1) / 4;
    }
    key
}

#[test]
fn each_kind_meets_each_operation() {
    run(4, |seed| Workload {
        options: tiny(by(seed, [1, 4])).value_cache(by(seed / 2, [0, 1 << 20])),
        tables: vec![Fixed(8, 24), OrderedFixed(8, 24), Cask, OrderedCask, Large],
        keys: numbered(120, 8),
        expiring_percent: 20,
        fill: 60,
        open_max: 3,
        weights: with_atomic_writes(weights! {
            8: put_run, 20: put_if_absent, 30: expire, 8: put_many, 8: long_batch, 8: delete_prefix,
            16: extract, 60: transact, 60: get + look_up, 20: range + short_ranges, 8: prefix + ends,
            4: pages, 16: compare_len, 8: snapshot, 4: drop_snapshot, 8: scan, 8: scan_snapshot,
            8: iterate, 8: iterate_map, 80: advance + write_ahead, 8: tick, 4: rotate, 4: clear,
            2: sync + cut_power, 2: reopen, 4: kill, 4: check_limits, 1: get_all,
        }),
        ..Workload::default()
    });
}

#[test]
fn a_cask_table_shares_its_log_with_a_fixed_table() {
    run(1, |_| Workload {
        tables: vec![Cask, Fixed(8, 64)],
        keys: numbered(300, 8),
        value_len: |random| random.usize(..700),
        steps: 10_000,
        weights: weights! {
            1800: put, 450: delete, 150: update, 150: put_if_absent, 30: get, 30: poll,
            10: checkpoint,
            1: merge + iterate_all + get_all + reopen + iterate_all + get_all + compare_len,
        },
        last: &[Life::check_limits, Life::merge, Life::reopen, Life::get_all, Life::compare_len],
        ..Workload::default()
    });
}

#[test]
fn ordered_tables_survive_range_deletes_and_crashes() {
    run(4, |seed| Workload {
        options: tiny(by(seed / 2, [1, 3])),
        tables: vec![by(seed, [OrderedFixed(6, 24), OrderedCask])],
        keys: numbered(400, 6),
        value_len: |random| random.usize(..500),
        expiring_percent: 12,
        weights: weights! {
            63: put, 15: delete, 8: tick, 10: delete_narrow_range, 2: delete_prefix, 4: poll,
            2: checkpoint, 1: rotate + checkpoint + checkpoint + merge, 1: reopen,
            1: sync + cut_power + scan_both_ways + get_all + ends + range + prefix + pages,
            1: scan_both_ways + get_all + ends + range + prefix + pages,
        },
        last: &[
            Life::scan_both_ways,
            Life::get_all,
            Life::ends,
            Life::range,
            Life::prefix,
            Life::pages,
        ],
        ..Workload::default()
    });
}

#[test]
fn ordered_tables_are_emptied_piece_by_piece() {
    run(6, |seed| Workload {
        options: tiny(by(seed, [1, 3, 20])),
        tables: vec![by(seed, [OrderedFixed(4, 8), OrderedCask])],
        keys: numbered(600, 4),
        value_len: |_| 8,
        steps: 4100,
        weights: weights! {
            390: put, 8: pop + poll, 4: extract + poll, 8: ends + poll, 1: scan_both_ways,
        },
        last: &[Life::pop_all],
        ..Workload::default()
    });
}

#[test]
fn repeated_short_ranges_follow_writes_and_merges() {
    run(2, |seed| Workload {
        options: tiny(by(seed, [1, 3])),
        tables: vec![OrderedCask],
        keys: (0..2000).map(|n| format!("{n:0len$}", len = 4 + n % 2).into()).collect(),
        value_len: |random| if random.u32(..40) == 0 { 700 } else { random.usize(..90) },
        expiring_percent: 12,
        fill: 2000,
        steps: 4200,
        weights: weights! {
            720: short_ranges, 100: put, 14: delete, 1: checkpoint, 1: checkpoint + merge,
        },
        ..Workload::default()
    });
}

/// With little memory, pages are split, packed and evicted.
#[test]
fn pages_keep_their_rows() {
    run(24, |seed| {
        let shards = by(seed, [2, 1, 1, 1, 1]);
        let options = buffered(shards, by(seed, [16 << 10, 0, 64 << 10, 4 << 20]));
        Workload {
            options: options.segment_size(256 << 10).log_size(u64::from(shards) * (6 << 18)),
            tables: vec![OrderedCask],
            keys: (0..10_000).map(mixed_key).collect(),
            value_len: |random| {
                if random.u32(..12) == 0 { random.usize(..3000) } else { random.usize(..200) }
            },
            expiring_percent: 20,
            stride: 2,
            weights: weights! {
                615: put, 10: put_many, 15: long_batch, 120: delete, 140: get + look_up + range,
                30: scan, 60: advance + write_ahead + advance + write_ahead, 7: pop + pop,
                14: tick + pop + pop, 2: delete_range, 4: extract, 15: poll, 6: snapshot,
                4: drop_snapshot, 7: rotate + checkpoint + merge, 3: reopen,
            },
            last: &[Life::scan_both_ways],
            ..Workload::default()
        }
    });
}

/// With little memory, indexes and filters come and go.
#[test]
fn large_tables_survive_kills() {
    run(10, |seed| {
        let prefix_len = by(seed / 2, [0, 7, 0, 20]);
        Workload {
            options: tiny(by(seed, [1, 4])),
            large_memories: &[0, 2 << 10, 1 << 20],
            tables: vec![by(seed, [PackedLarge, Large, Large, Large, Large])],
            keys: (0..by(seed / 3, [90, 700, 12])).map(|n| nested_key(prefix_len, n)).collect(),
            value_len: |random| [0, 8, 8, 8, 60, 60, 700][random.usize(..7)],
            expiring_percent: 16,
            open_max: 3,
            stride: 7,
            steps: 3000,
            weights: with_atomic_writes(weights! {
                2: reopen, 4: kill, 8: tick, 68: range, 34: scan, 17: snapshot, 34: transact,
            }),
            checks: &[Life::get, Life::advance],
            last: &[Life::checkpoint, Life::merge, Life::check_estimate],
            ..Workload::default()
        }
    });
}

#[test]
fn scans_that_read_ahead_show_what_is_there() {
    run(40, |seed| Workload {
        options: buffered(by(seed, [1, 1, 1, 4]), by(seed, [0, 8 << 10, 40 << 10])),
        tables: vec![OrderedCask],
        keys: numbered(700, 7),
        value_len: |random| random.usize(4..104),
        fill: 700,
        open_max: 2,
        steps: 3400,
        weights: weights! {
            210: put, 70: delete, 280: write_ahead, 200: advance,
            3: checkpoint, 3: rotate, 3: merge, 3: sync,
            2: snapshot + scan + scan_snapshot, 1: reopen + snapshot + scan + scan_snapshot,
        },
        ..Workload::default()
    });
}

/// Unordered cask tables read from the log's memory, which must stay within its limit.
#[test]
fn each_read_gives_the_last_value() {
    run(30, |seed| {
        let cache_max = by(seed, [0, 6 << 10, 64 << 10, 200 << 10, 1 << 20]);
        Workload {
            options: buffered(by(seed, [1, 1, 1, 4]), cache_max),
            tables: vec![Cask, PackedCask],
            // A tenth of the keys gets more than half of the operations.
            keys: [vec![numbered(12, 8); 10].concat(), numbered(120, 8)].concat(),
            value_len: |random| match random.u32(..40) {
                0 => random.usize(1000..8000),
                1..8 => random.usize(300..800),
                _ => random.usize(..120),
            },
            cache_max,
            weights: weights! {
                360: put, 40: delete, 360: get, 5: checkpoint, 5: rotate, 5: merge, 5: snapshot,
                5: drop_snapshot, 5: sync, 7: poll, 1: reopen,
            },
            checks: &[Life::check_limits],
            last: &[Life::get_all],
            ..Workload::default()
        }
    });
}

/// Every third life clears tables, and has so little memory for snapshots that many end.
#[test]
fn snapshots_show_one_moment() {
    run(60, |seed| {
        let is_tight = seed.is_multiple_of(3);
        let options = buffered(by(seed, [1, 1, 1, 4]), by(seed, [0, 64 << 10]));
        Workload {
            options: if is_tight { options.snapshot_size(4 << 10) } else { options },
            tables: vec![Fixed(8, 120), OrderedFixed(8, 120), Cask, OrderedCask],
            // More keys than an iterator reads at once.
            keys: numbered(200, 8),
            value_len: |_| 120,
            expiring_percent: 16,
            fill: 70,
            open_max: usize::MAX,
            stride: 60,
            ends_snapshots: is_tight,
            steps: 800,
            weights: weights! {
                64: put, 26: delete, 2: delete_range, 12: batch, 4: put_run,
                (u32::from(is_tight)): clear, 3: checkpoint, 3: rotate, 3: merge, 3: tick, 7: poll,
                10: snapshot, 10: drop_snapshot, 20: get + compare_len,
                3: scan_snapshot, 5: iterate, 2: iterate_map, 20: advance,
            },
            ..Workload::default()
        }
    });
}

planted::searches! {
    pages_keep_their_rows {
        "page_prefix_stays" => "a popped pair" | "keys to be loaded ascend",
        "page_move_loses_expiry" => "a limit of keys",
        "page_evicted_reads_empty" => "a range at" | "a popped pair",
        "page_pack_keeps_separator" => "a range at" | "the keys of a range",
        "page_copy_ignores_changes" => "the value of",
        "page_snapshot_ignores_sequence" => "a range at Some",
        "group_stays_on_page" => "a range at",
        "run_ignores_snapshots" => "a range at Some",
        "pop_takes_expired" => "a popped pair",
        "merge_loses_last_run" => "the file is not there" | "a range at None",
    }
    large_tables_survive_kills {
        "snapshot_forgets_replaced" => "a get at Some" | "a range at Some",
        "snapshot_stops_at_newer" => "a get at Some" | "a range at Some",
        "check_trusts_spilled" => "a commit overlooked",
    }
    scans_that_read_ahead_show_what_is_there {
        "ahead_trusts_old_place" => "the value of",
        "ahead_skips_unflushed" => "was passed over",
    }
    each_read_gives_the_last_value {
        "image_of_another_file" => "written for another place" | "checksum of the flush header",
        "image_mixes_flushes" => "expected magic" | "written for another place",
        "image_without_padding" => "checksum of the flush",
    }
    snapshots_show_one_moment {
        "snapshot_forgets_past" => "a get at Some" | "was passed over",
        "snapshot_forgets_removed" => "was passed over" | "a get at Some",
        "snapshot_slots_turn_live" => "the value of" | "was passed over",
        "snapshot_records_turn_live" => "the value of" | "was passed over",
        "snapshot_keys_turn_live" => "the value of" | "was passed over",
        "snapshot_gap_too_wide" => "was passed over",
        "snapshot_notes_once" => "the value of" | "was passed over" | "a get at Some",
        "snapshot_file_reused" => "corrupt at",
        "snapshot_splits_batch" => "the value of" | "was passed over",
    }
}
