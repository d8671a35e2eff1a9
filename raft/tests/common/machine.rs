//! A replicated store, compared with a model of its contents.

use super::Random;
use bytes::Bytes;
use slotcask::Options;
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::machine::{Ack, Applied, Handler, SnapshotPolicy, StateMachine};
use slotcask_raft::store::{Command, Expected, Operation, Payload, Reply, StoreMachine};
use slotcask_raft::{Entry, Error, LogId, Result};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

pub type Handled = Handler<StoreMachine>;
/// Contents of a store.
pub type Contents = BTreeMap<(String, Bytes), Bytes>;

const TABLES: [&str; 2] = ["a", "b"];

pub fn open(disk: &SimDisk) -> Result<Handled> {
    let env = env_of(9, disk);
    let options = Options::new().background(false).segment_size(16 << 10).log_size(128 << 10);
    let machine = StoreMachine::open(&env, "/machine", options)?;
    Handler::new(&env, machine, "/snapshots", SnapshotPolicy::never())
}

pub fn fresh() -> (SimDisk, Handled) {
    let disk = SimDisk::new(SimOptions::default());
    let handler = open(&disk).unwrap();
    (disk, handler)
}

pub fn command(index: u64, time_ms: u64, operations: Vec<Operation>) -> Entry {
    let command = Command { time_ms, operations };
    Entry::new(LogId::new(1, index), Payload::Command(command.encode()).encode())
}

pub fn put(key: &str, value: &str) -> Operation {
    let (key, value) =
        (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    Operation::Put { table: "a".to_owned(), key, value, expires_ms: None }
}

pub fn swap(key: &str, expected: Option<&str>, value: Option<&str>) -> Operation {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let expected = expected.map_or(Expected::Absent, |value| Expected::Value(bytes(value)));
    Operation::CompareAndSwap {
        table: "a".to_owned(),
        key: bytes(key),
        expected,
        value: value.map(bytes),
    }
}

pub fn get(handler: &Handled, key: &str) -> Option<Bytes> {
    handler.machine().get("a", key.to_owned()).unwrap()
}

fn key(random: &mut Random) -> Bytes {
    Bytes::from(format!("key-{}", random.below(12)))
}

/// Random commands whose outcomes depend on earlier ones.
pub fn commands(seed: u64, count: u64) -> Vec<Entry> {
    let mut random = Random(seed);
    let mut entries = Vec::new();
    for index in 1..=count {
        let table = TABLES[random.below(2) as usize].to_owned();
        let (key, value) = (key(&mut random), Bytes::from(format!("{}", random.below(4))));
        let time_ms = 1000 + index * 10;
        let operation = match random.below(10) {
            0..=3 => Operation::Put {
                table,
                key,
                value,
                expires_ms: (random.below(3) == 0).then_some(time_ms + random.below(200)),
            },
            4 => Operation::Delete { table, key },
            5..=7 => {
                let expected = match random.below(3) {
                    0 => Expected::Absent,
                    _ => Expected::Value(Bytes::from(format!("{}", random.below(4)))),
                };
                Operation::CompareAndSwap { table, key, expected, value: Some(value) }
            }
            8 => {
                let end = Some(self::key(&mut random));
                Operation::DeleteRange { table, start: key, end }
            }
            _ => Operation::DeleteExpired { table },
        };
        entries.push(command(index, time_ms, vec![operation]));
    }
    entries
}

pub fn contents(handler: &Handled) -> Result<Contents> {
    let mut contents = Contents::new();
    for table in TABLES {
        for number in 0..12 {
            let key = Bytes::from(format!("key-{number}"));
            if let Some(value) = handler.machine().get(table, key.clone())? {
                contents.insert((table.to_owned(), key), value);
            }
        }
    }
    Ok(contents)
}

/// Contents after each entry, taken from a store without failures.
pub fn states(entries: &[Entry]) -> Vec<Contents> {
    let (_disk, handler) = fresh();
    let mut states = vec![Contents::new()];
    for entry in entries {
        handler.apply_chunk(std::slice::from_ref(entry)).unwrap();
        states.push(contents(&handler).unwrap());
    }
    states
}

fn applied(handler: &Handled) -> usize {
    handler.last_applied().map_or(0, |last| last.index as usize)
}

/// Simulates a power loss at every disk call, then applies all entries again, or only the missing ones. Either way, the
/// store must equal those of other nodes.
pub fn replay_after_power_loss(seed: u64) -> std::result::Result<(), String> {
    let entries = commands(seed, 40);
    let expected = states(&entries);
    let (disk, handler) = fresh();
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let taken = cuts.clone();
    disk.watch(move |disk| taken.lock().unwrap().push(disk));
    for (number, chunk) in entries.chunks(3).enumerate() {
        handler.apply_chunk(chunk).map_err(|error| error.to_string())?;
        if number % 4 == 3 {
            handler.machine().sync().map_err(|error| error.to_string())?;
        }
    }
    disk.unwatch();
    for (at, cut) in cuts.lock().unwrap().iter().enumerate() {
        for mut plan in
            [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(at as u64)]
        {
            let image = cut.crash(&mut plan);
            let again = open(&image).map_err(|error| format!("call {at}, {plan:?}: {error}"))?;
            let last = applied(&again);
            let found = contents(&again).map_err(|error| error.to_string())?;
            if found != expected[last] {
                return Err(format!(
                    "call {at}, {plan:?}: entry {last} is the last one applied, and the store is not as of then"
                ));
            }
            again.apply_chunk(&entries).map_err(|error| error.to_string())?;
            if contents(&again).map_err(|error| error.to_string())? != expected[entries.len()] {
                return Err(format!(
                    "call {at}, {plan:?}: from entry {last} on the store went another way"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that entries have no effect when they are applied a second time.
pub fn twice(handler: &Handled) -> std::result::Result<(), String> {
    let entries = [
        command(1, 0, vec![put("k", "A")]),
        command(2, 0, vec![swap("k", Some("B"), Some("C"))]),
        command(3, 0, vec![swap("k", Some("A"), Some("B"))]),
    ];
    let first = handler.apply_chunk(&entries).map_err(|error| error.to_string())?;
    let refused = Reply::Refused { operation: 0, found: Some(Bytes::from_static(b"A")) };
    let replies: Vec<Reply> =
        first.iter().map(|reply| Reply::decode(reply.as_ref().unwrap()).unwrap()).collect();
    let done = Reply::Done { removed: 0 };
    if replies != [done.clone(), refused, done] {
        return Err(format!("{replies:?}"));
    }
    let again = handler.apply_chunk(&entries[1..]).map_err(|error| error.to_string())?;
    match (again.as_slice(), get(handler, "k")) {
        ([None, None], Some(value)) if value == "B" => Ok(()),
        (again, value) => Err(format!("applied again: {again:?}, and the value is {value:?}")),
    }
}

/// Sends a snapshot over a connection that damages, repeats and drops chunks. A second leader takes over the transfer.
pub fn transfer(from: &Handled, to: &Handled) -> std::result::Result<Applied, String> {
    let text = |error: Error| error.to_string();
    let meta = from.create_snapshot().map_err(text)?;
    if meta.applied != from.machine().applied().map_err(text)? {
        return Err(format!("the label is {:?}", meta.applied));
    }
    let reader = from.load_snapshot(5).map_err(text)?.expect("one was made");
    let mut ack = to.offer_snapshot(5, &meta).map_err(text)?;
    let mut count = 0;
    while !ack.complete {
        count += 1;
        let mut chunk = reader.chunk(ack.next).map_err(text)?.expect("it is not complete");
        if count % 3 == 1 {
            // A damaged chunk must be requested again.
            let whole = chunk.clone();
            chunk.checksum ^= 4;
            let same = to.receive_chunk(&chunk).map_err(text)?;
            if same != ack {
                return Err(format!("a damaged chunk was taken: {same:?}"));
            }
            chunk = whole;
        }
        let before = ack;
        ack = to.receive_chunk(&chunk).map_err(text)?;
        let repeated = to.receive_chunk(&chunk).map_err(text)?;
        if repeated != ack || ack.next <= before.next {
            return Err(format!("a repeated chunk moved it from {ack:?} to {repeated:?}"));
        }
        if count == 2 {
            // Another leader continues with the same snapshot. Chunks of the former leader are refused.
            let taken_up = to.offer_snapshot(6, &meta).map_err(text)?;
            if taken_up != ack {
                return Err(format!("it does not go on where it was: {taken_up:?}"));
            }
            let late = to.receive_chunk(&chunk);
            if !matches!(late, Err(Error::StaleTerm { known: 6, given: 5 })) {
                return Err(format!("a leader that was replaced is heard: {late:?}"));
            }
            return transfer_rest(from, to, ack);
        }
    }
    install(to)
}

fn transfer_rest(
    from: &Handled,
    to: &Handled,
    mut ack: Ack,
) -> std::result::Result<Applied, String> {
    let text = |error: Error| error.to_string();
    let mut reader = from.load_snapshot(6).map_err(text)?.expect("it is still there");
    reader.seek(ack.next);
    for chunk in reader {
        ack = to.receive_chunk(&chunk.map_err(text)?).map_err(text)?;
    }
    if !ack.complete {
        return Err(format!("all was sent, and {ack:?}"));
    }
    install(to)
}

fn install(to: &Handled) -> std::result::Result<Applied, String> {
    let text = |error: Error| error.to_string();
    let received = to.finish_receiving().map_err(text)?;
    to.install(&received).map_err(text)
}
