//! The hint of a data file.

use crate::place::{GENERATION, SHARD, STORE, seal};
use crate::target::Outcome;
use slotcask_cask::{
    Cache, CaskIdent, Expiring, FileFigures, KeyHash, KeyPlace, Loaded, Location, TableToLoad,
    load, name_of,
};
use slotcask_format::Seed;
use slotcask_format::file_name::ShardFile;
use slotcask_format::hint::{
    HINT_MAGIC, HINT_STRIPES, HintEntry, HintHeader, HintIdent, HintTables, decode_hint,
    encode_hint,
};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::RecordKind;
use slotcask_format::sorted::{ROW_CODE_MIN, block_of};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};

/// Identity of the data file to which the golden hint belongs.
pub const IDENT: HintIdent = HintIdent {
    store: STORE,
    shard: SHARD,
    generation: GENERATION,
    data_end: 16_384,
    data_checksum: 0x1234_5678_9abc_def0,
};

/// An accepted hint is sorted, points into its data file, fits no other file, and is the same after it is encoded
/// again. An opening, which reads hints as streams, accepts the same hints.
pub fn target(file: &[u8]) -> Outcome {
    // Whole blocks behind the hint are its key list, which has its own target.
    let header = HintHeader::decode(&IDENT, file).ok().filter(|_| file.len().is_multiple_of(4096));
    let data = header.and_then(|it| file.get(..it.size() as usize)).unwrap_or(file);
    let Ok(tables) = decode_hint(&IDENT, data) else {
        assert!(open(file, None).is_none(), "an opening accepted a damaged hint");
        return Outcome::Rejected;
    };
    check_opening(file, &tables);
    assert!(tables.is_sorted_by(|a, b| a.0 < b.0));
    for (_, entries) in &tables {
        assert!(entries.is_sorted_by_key(HintEntry::rank));
        for entry in entries {
            assert!(entry.stripe.get() < HINT_STRIPES);
            // A row of a sorted file has a position in place of an offset.
            let at = u64::from(entry.offset_8.get()) * 8;
            let offset = if entry.size_code >= ROW_CODE_MIN { block_of(at).0 } else { at };
            assert!(offset < IDENT.data_end);
        }
    }
    let others = [
        HintIdent { generation: GENERATION + 1, ..IDENT },
        HintIdent { data_end: IDENT.data_end + 4096, ..IDENT },
        HintIdent { data_checksum: 1, ..IDENT },
        HintIdent { shard: SHARD + 1, ..IDENT },
    ];
    for other in others {
        assert!(decode_hint(&other, data).is_err(), "a hint of another file was accepted");
    }
    let again = encode_hint(&IDENT, &tables);
    let is_short = |hint: &[u8]| HintHeader::decode(&IDENT, hint).is_ok_and(|it| it.is_short());
    // A reader accepts both forms of entries, whichever a writer would choose.
    let is_same = match is_short(&again) == is_short(data) {
        true => again == data,
        false => decode_hint(&IDENT, &again).is_ok_and(|found| found == tables),
    };
    assert!(is_same, "a hint changed when it was written again");
    Outcome::Accepted
}

/// Ignores the records that expire.
struct Unwatched;

impl Expiring for Unwatched {
    fn add(&mut self, _: u32, _: u64, _: KeyPlace) {}
    fn clear(&mut self) {}
}

/// Loads a table from a hint. The data file is empty, so a damaged hint cannot be rebuilt, and the result is `None`.
fn open(hint: &[u8], table: Option<u32>) -> Option<Loaded> {
    let ident = CaskIdent { store: STORE, shard: SHARD, dir: "/shard".into(), map: false };
    let file = DataFileState {
        generation: GENERATION,
        origin: DataOrigin::Merged,
        end: IDENT.data_end,
        frame_checksum: IDENT.data_checksum,
        records: hint.len() as u64,
        sequence_min: 0,
        sequence_max: 0,
        epoch_min: 0,
        epoch_max: 0,
    };
    let disk = SimDisk::new(SimOptions::default());
    disk.put_file(&ident.dir.join(name_of(GENERATION, file.origin).name()), &[]);
    disk.put_file(&ident.dir.join(ShardFile::Hint(GENERATION).name()), hint);
    let tables = table.into_iter().map(|table| (table, TableToLoad::default())).collect();
    let (env, cache) = (env_of(1, &disk), Cache::new(0, false));
    load(
        (&env, &ident),
        &[file],
        (&tables, false),
        (0, &cache),
        &|_, _| true,
        1,
        &mut None::<Unwatched>,
    )
    .ok()
}

/// An opening counts all entries of a valid hint, and finds each key of the last table whose newest record is a put.
fn check_opening(hint: &[u8], tables: &HintTables) {
    let last = tables.last();
    let loaded = open(hint, last.map(|(table, _)| *table)).expect("an opening accepts the hint");
    let figures = FileFigures { live_bytes: 0, live_records: 0, ..loaded.files[&GENERATION].1 };
    assert_eq!(figures, FileFigures::of(GENERATION, tables));
    let Some((table, entries)) = last else { return };
    let same_key = |a: &HintEntry, b: &HintEntry| (a.stripe, a.stored) == (b.stripe, b.stored);
    for versions in entries.chunk_by(same_key) {
        let newest = &versions[versions.len() - 1];
        // No two records of a key have the same sequence in a real hint.
        if versions.iter().filter(|entry| entry.sequence == newest.sequence).count() == 1 {
            let hash = KeyHash { stripe: newest.stripe.get(), stored: newest.stored.get() };
            let offset = u64::from(newest.offset_8.get()) * 8;
            let at = Location::with_code(GENERATION, offset, newest.size_code);
            let at = at.filter(|_| newest.kind == RecordKind::Put as u8);
            assert_eq!(loaded.keydirs[table].get(hash), at);
        }
    }
}

/// Repairs both checksums.
pub fn reseal(data: &mut [u8]) {
    if data.len() < HintHeader::SIZE {
        return;
    }
    let seed =
        Seed::store(STORE).narrow(HINT_MAGIC, u64::from(SHARD)).narrow(HINT_MAGIC, GENERATION);
    let body = seed.checksum(&data[HintHeader::SIZE..]);
    data[56..64].copy_from_slice(&body.to_le_bytes());
    seal(seed, &mut data[..HintHeader::SIZE]);
}
