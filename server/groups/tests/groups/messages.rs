//! Groups of different releases talk to each other, so no line of `messages.txt` may change. A new message adds a line.

use slotcask_format::Reason;
use slotcask_groups::{
    Answer, Ended, Ending, Group, GroupId, HashSlots, Incoming, MoveId, Node, Outgoing, Report,
    Request, Row, Stage, Standing, State, Step, Table,
};
use std::fmt::Debug;

const ID: MoveId =
    MoveId { origin: 1, generation: 2, source: GroupId(3), target: GroupId(4), epoch: 5 };
const CLUSTER: u128 = 6 << 64 | 7;

fn hash_slots() -> HashSlots {
    HashSlots::new([(8, 9), (300, 400)]).unwrap()
}

fn outgoing() -> Outgoing {
    let (hash_slots, stage) = (hash_slots(), Stage::Copying);
    Outgoing { id: ID, hash_slots, stage, began_ms: 10, changed_ms: 11 }
}

fn incoming() -> Incoming {
    Incoming { id: ID, hash_slots: hash_slots(), chunks: 12, is_complete: true }
}

fn group(standing: Standing) -> Group {
    let node = Node { id: 13, address: "a:1".into(), host: "h".into(), port: 14, is_up: true };
    Group { id: GroupId(15), cluster: CLUSTER, standing, users: 16, nodes: vec![node] }
}

fn state() -> State {
    let mut state = State::first(Some(CLUSTER));
    state.known.groups = vec![group(Standing::Serving)];
    state.known.removed = vec![GroupId(17)];
    (state.version, state.origin, state.generation, state.last_epoch) = (18, 19, 20, 21);
    (state.outgoing, state.incoming) = (Some(outgoing()), Some(incoming()));
    (state.is_held, state.strays, state.strays_version) = (true, hash_slots(), 22);
    state.history =
        vec![Ended { outgoing: outgoing(), ending: Ending::Failed, reason: "r".into() }];
    state
}

fn report(standing: Standing, is_full: bool) -> Box<Report> {
    Box::new(Report {
        origin: 23,
        generation: 24,
        own: group(standing),
        is_empty: !is_full,
        silent: vec![GroupId(25)],
        last_epoch: 26,
        outgoing: is_full.then(outgoing),
        incoming: is_full.then(incoming),
        known: is_full.then(|| state().known),
    })
}

fn requests() -> Vec<Request> {
    let (id, cluster) = (ID, CLUSTER);
    let mut steps = vec![
        Step::Look { digest: None },
        Step::Look { digest: Some(27) },
        Step::Hear { report: report(Standing::Held, true) },
        Step::Silence { group: GroupId(28) },
        Step::Found { cluster },
        Step::Join { cluster, report: report(Standing::Restored, false) },
        Step::Leave { cluster },
        Step::Move { target: GroupId(29), hash_slots: hash_slots() },
        Step::Begin { id, hash_slots: hash_slots(), now_ms: 30 },
        Step::Take { id, hash_slots: hash_slots(), given_ms: 31 },
        Step::Purge { version: 32, is_last: false },
        Step::Hold { cluster, generation: 33 },
        Step::Resume { cluster, generation: 34, origin: 35, known: state().known },
        Step::Claim { cluster, id: GroupId(36), report: report(Standing::Silent, false) },
    ];
    let stages = [Stage::Requested, Stage::Copying, Stage::Closing, Stage::Frozen, Stage::Given];
    steps.extend(stages.map(|stage| Step::Advance { epoch: 37, stage }));
    let endings = [Ending::Success, Ending::Failed, Ending::Cancelled];
    steps.extend(endings.map(|ending| Step::End { epoch: 38, ending, reason: "why".into() }));
    let rows = vec![
        Row { table: Table::Meta, key: "m".into(), value: None, expires_ms: None },
        Row { table: Table::Parts, key: "p".into(), value: Some(Vec::new()), expires_ms: None },
        Row { table: Table::Keys, key: "k".into(), value: Some("v".into()), expires_ms: Some(39) },
    ];
    let chunk = Request { step: Step::Chunk { id, number: 40, is_last: true }, rows };
    steps.into_iter().map(|step| Request { step, rows: Vec::new() }).chain([chunk]).collect()
}

/// Checks that the samples have their golden bytes, and that only these bytes decode to them.
fn pin<T: Debug + PartialEq>(
    name: &str,
    samples: &[T],
    encode: fn(&T) -> Vec<u8>,
    decode: fn(&[u8]) -> Result<T, Reason>,
) {
    let hex = |sample| String::from_iter(encode(sample).iter().map(|it| format!("{it:02x}")));
    let found: Vec<_> = samples.iter().map(|it| format!("{name} {}", hex(it))).collect();
    let golden: Vec<_> =
        include_str!("messages.txt").lines().filter(|it| it.starts_with(name)).collect();
    assert!(found == golden, "this build encodes:\n{}\n", found.join("\n"));
    for sample in samples {
        let bytes = encode(sample);
        assert_eq!(decode(&bytes).as_ref(), Ok(sample));
        assert!(decode(&[&bytes[..], &[0]].concat()).is_err(), "a byte after {sample:?}");
        for len in 0..bytes.len() {
            assert!(decode(&bytes[..len]).is_err(), "{len} bytes of {sample:?}");
        }
    }
}

#[test]
fn requests_keep_their_bytes() {
    pin("request", &requests(), Request::encode, Request::decode);
}

#[test]
fn answers_keep_their_bytes() {
    let answers = [
        Answer::Done { report: None },
        Answer::Done { report: Some(report(Standing::Serving, true)) },
        Answer::Later { reason: "soon".into() },
        Answer::Refused { reason: "no".into() },
    ];
    pin("answer", &answers, Answer::encode, Answer::decode);
}

#[test]
fn a_state_keeps_its_bytes() {
    pin("state", &[state()], State::encode, State::decode);
}

#[test]
fn bad_fields_are_refused() {
    let unknown = |what, found| Some(Reason::Unknown { what, found });
    assert_eq!(Answer::decode(b"G1\x04").err(), unknown("Answer", 4));
    assert_eq!(Answer::decode(b"G1\x01\x02").err(), unknown("flag", 2));
    assert_eq!(Answer::decode(b"G1\x02\x01\0\0\0\xff").err(), unknown("text", 0));
    assert_eq!(Request::decode(b"\0\x0d\x11").err(), unknown("Step", 17));
    let rows = Request::decode(b"\0\x0d\x01\0\x02\0\0\0\0\0\0\0");
    assert_eq!(rows, Err(Reason::Range { what: "items", found: 2, max: 1 }));
    let unsorted = [&b"\0\x0d\x07"[..], &[0; 8], &[2, 0, 0, 0, 5, 0, 5, 0, 1, 0, 1, 0], &[0; 4]];
    assert_eq!(Request::decode(&unsorted.concat()).err(), unknown("hash slots", 0));
}
