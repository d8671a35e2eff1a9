//! A whole layer file on the simulated disk, between an older and a newer layer, read as `check`, gets and cursors do.
//!
//! An input is a length (u8), that many bytes of the manifest's tag 3, and the file without its last zeros.

use super::layer::{BLOCKS, body_of, field_of, golden_tables, reseal_at, tables_of};
use crate::place::{GENERATION, SHARD, STORE, TABLE};
use crate::target::Outcome;
use slotcask_format::compressed::LZ4_RATIO_MAX;
use slotcask_format::layer::filter::{Filter, filter_hash};
use slotcask_format::layer::index::Index;
use slotcask_format::layer::state::{FileState, LargeState, LayerState};
use slotcask_format::layer::{BlockKind, LayerBlockHeader, encode_block, layer_seed};
use slotcask_format::round_up;
use slotcask_format::span::{KeySpan, successor};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions, sim_env};
use slotcask_large::{
    Cursor, Home, Host, LargeError, Layers, Loader, Part, Row, Settings, Sizes, verify,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of keys that are read one by one.
const GETS: usize = 12;
const OLDER: [Row<'static>; 3] = [put(b"a"), put(b"user:10"), put(b"user:8")];
const NEWER: [Row<'static>; 2] = [Row::delete(b"user:2"), put(b"user:33")];

/// Value and expiry time by key.
type Rows = BTreeMap<Vec<u8>, (Option<Vec<u8>>, u64)>;

const fn put(key: &[u8]) -> Row<'_> {
    Row { key, value: Some(b"of another layer"), expires_ms: 0 }
}

fn owned(row: Row<'_>) -> (Vec<u8>, (Option<Vec<u8>>, u64)) {
    (row.key.to_vec(), (row.value.map(<[u8]>::to_vec), row.expires_ms))
}

fn span(start: &[u8], end: &[u8]) -> KeySpan {
    KeySpan { start: start.to_vec(), end: Some(end.to_vec()) }
}

fn home(env: slotcask_io::Env) -> Arc<Home> {
    Home::new(Settings {
        env,
        dir: "/shard".into(),
        store: STORE,
        shard: SHARD,
        sizes: Sizes { memtable: 4096, file: 4096, block: 64 },
        memory: Some(1 << 20),
        shards: 1,
        cache: 1 << 20,
        threads: false,
    })
}

/// The result, if there is one. The disk works, so each failure must blame the file.
fn valid<T>(result: Result<T, LargeError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(LargeError::Corrupt { .. }) => None,
        Err(error) => panic!("damage was reported as another error: {error}"),
    }
}

/// Puts a layer of one file with one block on the disk.
fn neighbour(
    (home, disk): (&Home, &SimDisk),
    generation: u64,
    rows: &[Row<'_>],
    marks: &[KeySpan],
) -> LayerState {
    let (seed, mut bytes) = (layer_seed(STORE, SHARD, generation), Vec::new());
    let mut append = |kind, body: &[u8]| {
        let end = bytes.len() + LayerBlockHeader::SIZE + body.len();
        let padding = if kind == BlockKind::Filter { round_up(end) - end } else { 0 };
        encode_block((seed, bytes.len() as u64), kind, body, padding as u16, &mut bytes);
        bytes.len() as u32
    };
    let (mut index, index_offset) = (Index::default(), append(BlockKind::Rows, &body_of(rows)));
    index.push(b"", index_offset);
    index.marks = marks.to_vec();
    let filter_offset = append(BlockKind::Index, &index.encode());
    let hashes: Vec<u64> = rows.iter().map(|row| filter_hash(row.key)).collect();
    let size = append(BlockKind::Filter, Filter::build(&hashes, 12).body());
    disk.put_file(&home.path(generation), &bytes);
    let (rows, marks) = (rows.len() as u32, marks.len() as u32);
    let file = FileState {
        generation,
        index_offset,
        filter_offset,
        size,
        rows,
        marks,
        ..Default::default()
    };
    LayerState { hides: 0, files: vec![file] }
}

/// All rows of a cursor; `None` after an error. Even in a damaged file, keys keep their order and their range.
fn scan(mut cursor: Cursor, range: &KeySpan, descending: bool) -> Option<Rows> {
    let mut rows = Rows::new();
    while valid(cursor.advance())? {
        let row = cursor.row();
        let is_next = match descending {
            true => rows.first_key_value().is_none_or(|(before, _)| row.key < before.as_slice()),
            false => rows.last_key_value().is_none_or(|(before, _)| row.key > before.as_slice()),
        };
        assert!(is_next && range.contains(row.key), "a cursor returned a key out of order");
        rows.extend([owned(row)]);
    }
    Some(rows)
}

/// Any file gives rows or `Corrupt`, in bounded memory. If `verify` finds no damage, gets and cursors return exactly
/// the rows that it has found, merged with those of the other layers.
pub fn target(data: &[u8]) -> Outcome {
    let Some((state, blocks)) = split(data) else { return Outcome::Rejected };
    let disk = SimDisk::new(SimOptions::default());
    let (home, mut bytes) = (home(env_of(1, &disk)), blocks.to_vec());
    bytes.resize(round_up(blocks.len()), 0);
    disk.put_file(&home.path(GENERATION), &bytes);
    let newer_marks = [span(b"user:15", b"user:18"), span(b"user:31", b"user:34")];
    let layers = vec![
        neighbour((&home, &disk), GENERATION + 1, &OLDER, &[]),
        LayerState { hides: 0, files: vec![state] },
        neighbour((&home, &disk), GENERATION + 2, &NEWER, &newer_marks),
    ];
    let layers = Layers::of(&home, &LargeState { table: TABLE, spilled: 1, layers });

    let (mut own, mut is_damaged) = (Vec::new(), false);
    let marks = verify::<LargeError>(
        &layers.list[1].pieces[0],
        &mut |row| {
            own.push(owned(row));
            Ok(())
        },
        &mut |error| is_damaged = valid::<()>(Err(error)).is_none(),
    );
    let marks = marks.expect("damage goes to the callback");
    assert!(marks.is_some() || is_damaged, "a damaged index was not reported");
    assert!(own.is_sorted_by(|one, next| one.0 < next.0), "verified keys do not ascend");
    let some = own.iter().step_by(1 + own.len() / GETS).map(|(key, _)| key.as_slice());
    let keys = some.chain(OLDER.iter().chain(&NEWER).map(|row| row.key));
    let keys: Vec<Vec<u8>> = keys.flat_map(|key| [key.to_vec(), successor(key)]).collect();

    let mut model = Rows::from(OLDER.map(owned));
    for (marks, rows) in
        [(marks.unwrap_or_default(), own), (newer_marks.into(), NEWER.map(owned).into())]
    {
        model.retain(|key, _| !marks.iter().any(|mark| mark.contains(key)));
        model.extend(rows);
    }
    for key in &keys {
        let found = valid(layers.get(key, |row| owned(row).1));
        let expected = model.get(key).cloned().unwrap_or_default();
        assert!(is_damaged || found == Some(expected), "a get and `verify` disagree");
    }
    let view = Part::new(&home, false, layers.clone()).view();
    for range in [KeySpan::default(), span(b"user:12", b"user:5\0")] {
        let mut expected = model.clone();
        expected.retain(|key, _| range.contains(key));
        for (cursor, descending) in
            [(layers.cursor(&range), false), (view.cursor(&range, true), true)]
        {
            let found = scan(cursor, &range, descending);
            assert!(
                is_damaged || found.as_ref() == Some(&expected),
                "a cursor and `verify` disagree"
            );
        }
    }
    assert!(home.memory_bytes() <= (LZ4_RATIO_MAX * blocks.len() + 8192) as u64);
    (!is_damaged).into()
}

/// The manifest's entry and the blocks. Like an opening, it refuses a file that is shorter than listed.
fn split(data: &[u8]) -> Option<(FileState, &[u8])> {
    let (len, rest) = data.split_first()?;
    let (field, blocks) = rest.split_at_checked((*len).into())?;
    let state = tables_of(field)?.first()?.files().next()?.clone();
    let fits = state.generation == GENERATION && state.size as usize <= round_up(blocks.len());
    fits.then_some((state, blocks))
}

/// Repairs the checksums of all blocks.
pub fn reseal(data: &mut [u8]) {
    let start = data.first().map_or(0, |len| 1 + usize::from(*len));
    let blocks = data.get_mut(start..).unwrap_or_default();
    let (mut bytes, mut at) = (blocks.to_vec(), 0);
    bytes.resize(round_up(blocks.len()), 0);
    while let Some(size) =
        reseal_at(at as u64, &mut bytes[at..]).filter(|size| *size > LayerBlockHeader::SIZE)
    {
        at += size;
    }
    let len = at.min(blocks.len());
    blocks[..len].copy_from_slice(&bytes[..len]);
}

fn input(state: FileState, file: &[u8]) -> Vec<u8> {
    let layers = vec![LayerState { hides: 0, files: vec![state] }];
    let field = field_of(&[LargeState { table: TABLE, spilled: 1, layers }]);
    let len = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    [&[field.len() as u8], &field[..], &file[..len]].concat()
}

/// The golden file, whole and clipped, and files of the writer with and without compression.
pub fn seeds() -> Vec<Vec<u8>> {
    let whole = golden_tables()[0].layers[1].files[0].clone();
    let clipped = FileState { is_clipped: true, span: span(b"user:11", b"z"), ..whole.clone() };
    let golden = BLOCKS.concat();
    vec![input(whole, &golden), input(clipped, &golden), written(1, false), written(20, true)]
}

struct OneFile;

impl Host for OneFile {
    fn generation(&mut self) -> u64 {
        GENERATION
    }

    fn make_room(&mut self, _: u64) -> bool {
        false
    }

    fn goes_on(&mut self) -> bool {
        true
    }
}

fn written(value_len: usize, compresses: bool) -> Vec<u8> {
    let (env, disk) = sim_env(1, SimOptions::default());
    let home = home(env);
    home.settings.env.disk.create_dir(&home.settings.dir).expect("a simulated disk has room");
    let mut loader = Loader::new(&Part::new(&home, compresses, Layers::default()));
    for number in 10..40 {
        let (key, value) = (format!("user:{number}"), vec![b'v'; value_len]);
        let row = Row { key: key.as_bytes(), value: Some(&value), expires_ms: 0 };
        loader.push(&row, &mut OneFile).expect("a simulated disk has room");
    }
    let files = loader.finish(&mut OneFile).expect("a simulated disk has room");
    let bytes = disk.read_all(&home.path(GENERATION)).expect("it was written");
    input(files.pieces[0].state.clone(), &bytes)
}
