//! Pins the bytes that members exchange. Members of different releases share a cluster, so no line of `golden.txt` may
//! change. A new kind of message adds a line.

use crate::cluster::change::Change;
use crate::cluster::copies::Copies;
use crate::cluster::leader::batch::Batch;
use crate::cluster::leader::job::{Job, Kind};
use crate::cluster::leader::lessor::Lessor;
use crate::cluster::wire::message::{Answer, Claim, Hello, Message, Outcome, Probed};
use crate::cluster::wire::request::{self as own, End, Life, Place, Put, Read, Refusal};
use crate::consensus::adapter::{entry_of, id_of, sole_member, vote_of};
use crate::consensus::roster::Logs;
use crate::consensus::wire::{Appended, Request, Response};
use crate::ids::{Entry, LogId, Vote};
use crate::machine::{Ack, Applied, Chunk, ImageFile, SnapshotMeta};
use crate::store::{Digest, Head, Payload, Stamp, Write, WriteSet, Writes};
use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use slotcask::{CaskOptions, LeaseId, Options};
use slotcask_format::field::Field;
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use std::fmt::Debug;
use std::ops::Bound;

const HEAD: Head = Head {
    after: Stamp { run: 1, number: 2 },
    stamp: Stamp { run: 3, number: 4 },
    term: 5,
    time_ms: 6,
};

/// Compares `frames` with the lines of `golden.txt` that begin with `group`.
fn compare(group: &str, frames: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    let hex = |frame: &[u8]| frame.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let found: Vec<_> =
        frames.into_iter().map(|frame| format!("{group} {}", hex(frame.as_ref()))).collect();
    let lines = include_str!("golden.txt").lines();
    let golden: Vec<_> = lines.filter(|line| line.split(' ').next() == Some(group)).collect();
    assert!(found == golden, "this build encodes:\n{}\n", found.join("\n"));
}

/// Checks that the samples have their golden bytes, and that these bytes decode to the samples.
fn pin<T: Debug, B: AsRef<[u8]>, E: Debug>(
    group: &str,
    samples: &[T],
    encode: impl Fn(&T) -> B,
    decode: impl Fn(&[u8]) -> Result<T, E>,
) {
    compare(group, samples.iter().map(&encode));
    for sample in samples {
        let decoded = decode(encode(sample).as_ref()).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{sample:?}"));
    }
}

fn lease(id: u64) -> LeaseId {
    LeaseId::new(id).unwrap()
}

fn change(key: &'static str, life: Option<(bool, End)>) -> own::Change {
    let value = life.map(|(keeps, end)| Put { bytes: "value".into(), expiry: Life { keeps, end } });
    own::Change { table: "t".into(), key: key.into(), value }
}

#[test]
fn raft_requests_and_responses() {
    let vote = vote_of(Vote { committed: true, ..Vote::new(3, 1) }).unwrap();
    let (id, logs) = (|index| Some(id_of(LogId::new(2, index))), Logs::from([(1, [7; 16])]));
    let members = sole_member(1, "a:1").unwrap();
    let payloads =
        [Payload::Nothing, Payload::Command("x".into()), Payload::Members(members.clone())];
    let entries = (5..).zip(payloads).map(|(index, payload)| {
        entry_of(&Entry { id: LogId::new(2, index), payload: payload.encode() }).unwrap()
    });
    let entries = entries.collect();
    let last = LogId::new(2, 9);
    let meta = SnapshotMeta {
        id: [4; 16],
        applied: Applied { last: Some(last), members: Some((last, members)) },
        created_ms: 5,
        files: vec![ImageFile { name: "file".into(), len: 4, checksum: 6 }],
    };
    let transferred = VoteRequest::new(vote_of(Vote::new(4, 2)).unwrap(), None);
    let requests = [
        Request::Vote { pre: false, request: transferred, is_transfer: true },
        Request::Vote { pre: true, request: VoteRequest::new(vote, id(9)), is_transfer: false },
        Request::Append(AppendEntriesRequest {
            vote,
            prev_log_id: id(4),
            entries,
            leader_commit: id(3),
        }),
        Request::Offer { vote, meta },
        Request::Chunk(Chunk::new([1; 16], 3, 4096, "data".into())),
        Request::Install { vote },
        Request::Logs(logs.clone()),
        Request::Transfer(TransferLeaderRequest::new(vote, 8, id(9))),
        Request::Introduced(logs.clone(), Request::Install { vote }.into()),
    ];
    pin("raft-request", &requests, Request::encode, Request::decode);
    let responses = [
        Response::Vote(VoteResponse::new(vote, id(4), true)),
        Response::Append(Appended::Success),
        Response::Append(Appended::PartialSuccess(id(3))),
        Response::Append(Appended::Conflict),
        Response::Append(Appended::HigherVote(vote)),
        Response::Ack(Ack { next: 9, complete: true }),
        Response::Installed(vote),
        Response::Failed("no".into()),
        Response::Logs(logs.clone()),
        Response::Transferred,
        Response::Introduced(logs, Response::Transferred.into()),
    ];
    pin("raft-response", &responses, Response::encode, Response::decode);
}

#[test]
fn messages_and_answers() {
    let (cluster, address) = ([7; 16], || "a:1".to_owned());
    let hello = |cluster, has_store| Hello {
        id: 3,
        address: address(),
        founders: vec![address(), "b:2".into()],
        cluster,
        has_store,
    };
    let requests = vec![(Kind::Own, "own".into()), (Kind::Application, "other".into())];
    let messages = [
        Message::Raft { cluster, target: 9, request: "x".into() },
        Message::Hello(hello(None, true)),
        Message::Run { cluster, requests },
        Message::Join(hello(Some(cluster), false)),
        Message::Change { cluster, change: Change::Add { address: address(), votes: true } },
        Message::Change { cluster, change: Change::Add { address: address(), votes: false } },
        Message::Change { cluster, change: Change::Remove { address: address() } },
        Message::Change { cluster, change: Change::Lead { address: address() } },
        Message::Probe { cluster, from: 4 },
        Message::Tell { cluster, messages: vec!["x".into(), Bytes::new()] },
        Message::Digest { cluster, index: 5 },
        Message::Claim(Claim { cluster, from: 4, address: address(), leads: true }),
        Message::Copies { cluster, index: 5, wanted: 2, within_ms: 9 },
        Message::Pass { request: "x".into() },
    ];
    pin("message", &messages, Message::encode, Message::decode);
    let done = Outcome::Done("x".into(), 8);
    let labels = [("a".into(), "b".into()), ("c".into(), String::new())].into();
    let answers = [
        Answer::Raft("x".into()),
        Answer::Hello(hello(Some(cluster), true)),
        Answer::Ran(vec![done, Outcome::NotDone, Outcome::Unknown, Outcome::DiskLow]),
        Answer::Joins(cluster),
        Answer::Refused("no".into()),
        Answer::Done,
        Answer::Probed(Probed { id: 1, wall_ms: 2, labels, is_stranger: true }),
        Answer::Digest(Digest { rows: 3, hash: 4 << 64 | 5 }),
        Answer::Later("soon".into()),
        Answer::Replaced,
        Answer::Copies(Copies { index: 5, count: 2, coming: 1 }),
    ];
    pin("answer", &answers, Answer::encode, Answer::decode);
}

#[test]
fn embedded_requests_and_answers() {
    let range = |span, descending| Place::Range { span, descending, limit: 3 };
    let places = [
        Place::Value("k".into()),
        Place::Expiry("l".into()),
        range((Bound::Excluded("a".into()), Bound::Unbounded), true),
        range((Bound::Unbounded, Bound::Included("z".into())), false),
    ];
    let reads = places.map(|place| Read { table: "t".into(), place, digest: 9 << 64 | 1 }).into();
    let writes = vec![
        change("a", None),
        change("b", Some((true, End::Never))),
        change("c", Some((false, End::After(1)))),
        change("d", Some((true, End::At(2)))),
        change("e", Some((false, End::With(lease(7))))),
    ];
    let (table, key, holder) = ("t".into(), "k".into(), "me".into());
    let requests = [
        own::Request::Barrier,
        own::Request::Digest,
        own::Request::Open { table: "t".into(), types: "u8 to u8".into() },
        own::Request::Commit { reads, writes },
        own::Request::Grant { lease: lease(7), ttl_ms: 5 },
        own::Request::Renew(lease(7)),
        own::Request::Revoke(lease(7)),
        own::Request::Leases(None),
        own::Request::Leases(Some(lease(7))),
        own::Request::Keys(lease(7)),
        own::Request::Lock { table, key, holder, lease: lease(7), ttl_ms: 5 },
    ];
    pin("embedded-request", &requests, own::Request::encode, own::Request::decode);
    compare("read-index", [[own::READ_INDEX]]);
    let answers = [
        Ok("body".into()),
        Err(Refusal::Conflict),
        Err(Refusal::NoSuchLease(lease(7))),
        Err(Refusal::LeaseExists(lease(7))),
        Err(Refusal::Deadline { deadline_ms: 1, now_ms: 2 }),
        Err(Refusal::TooLarge { size: 2, max: 1 }),
        Err(Refusal::Types("u8 to u8".into())),
        Err(Refusal::Failed("no".into())),
    ];
    pin("embedded-answer", &answers, own::Answer::encode, own::decode_answer);
}

#[test]
fn requests_and_answers_about_whole_tables() {
    let (a, b) = (|| "a".to_owned(), || "b".to_owned());
    let requests: [(_, &[u8]); 5] = [
        (own::Request::Guard { guard: a(), migration: b() }, b"\x0c\x01\0\0\0a\x01\0\0\0b"),
        (own::Request::Clear(a()), b"\x0d\x01\0\0\0a"),
        (own::Request::Drop(a()), b"\x0e\x01\0\0\0a"),
        (own::Request::Rename { from: a(), to: b() }, b"\x0f\x01\0\0\0a\x01\0\0\0b"),
        (own::Request::Unguard(a()), b"\x10\x01\0\0\0a"),
    ];
    for (request, bytes) in requests {
        assert_eq!(request.encode(), bytes, "{request:?}");
    }
    assert_eq!([Place::Pass.encode(), Place::Types.encode()], [[4], [5]]);
    assert_eq!(Refusal::Guarded(a()).encode(), b"\x09\x01\0\0\0a");
    assert_eq!(Refusal::NoSuchTable(a()).encode(), b"\x0a\x01\0\0\0a");
}

#[test]
fn files_of_a_member() {
    use crate::{cluster::identity::Identity, consensus::roster::Roster, machine::files};
    let (address, founded) = ("a:1".into(), vec![(3, "a:1".into()), (4, "b:2".into())]);
    let identity = Identity { id: 3, address, cluster: Some([7; 16]), founded, has_store: true };
    pin("identity", &[identity], Identity::encode, Identity::decode);
    let (env, dir) = (env_of(1, &SimDisk::new(SimOptions::default())), "/s".as_ref());
    env.disk.create_dir(dir).unwrap();
    Roster::open(&env, dir, 1, [1; 16]).unwrap().learn(&Logs::from([(2, [2; 16])])).unwrap();
    compare("roster", [&files::read_small(&env, dir, "members").unwrap().unwrap()[..72]]);
}

#[test]
fn write_sets() {
    let (mut set, mut more) = (WriteSet::new(), WriteSet::new());
    set.expire("a", b"old");
    more.clear("a");
    more.put("a", b"k", b"v", None);
    more.put("a", b"l", b"", Some(9));
    more.create_ordered("b");
    more.delete("b", b"k");
    more.digest();
    set.append(more);
    let frames = [set.encode(HEAD), WriteSet::new().encode(HEAD)];
    compare("write-set", &frames);
    let writes = vec![
        Write::Table("a"),
        Write::Expire { key: b"old" },
        Write::Table("a"),
        Write::Clear,
        Write::Put { key: b"k", value: b"v", expires_ms: None },
        Write::Put { key: b"l", value: b"", expires_ms: Some(9) },
        Write::Ordered("b"),
        Write::Delete { key: b"k" },
        Write::Digest,
    ];
    assert_eq!(Writes::decode(&frames[0]), Ok(Writes { head: HEAD, writes }));
    assert_eq!(Writes::decode(&frames[1]), Ok(Writes { head: HEAD, writes: Vec::new() }));
}

/// The entry has each write of each accepted request in order, with the rows of types, leases and locks.
#[test]
fn entry_and_answers_of_an_embedded_batch() {
    let env = env_of(1, &SimDisk::new(SimOptions::default()));
    let store = Options::new().log_size(1 << 20).background(false).open_in(env, "/s").unwrap();
    store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap().put("b", "old").unwrap();
    let commit = |writes| own::Request::Commit { reads: Vec::new(), writes };
    let put = |key, end| change(key, Some((false, end)));
    let (table, key, holder) = ("t".into(), "lock".into(), "me".into());
    let requests = [
        own::Request::Open { table: "new".into(), types: "u8 to u8".into() },
        own::Request::Grant { lease: lease(7), ttl_ms: 3_600_000 },
        commit(vec![put("c", End::With(lease(7))), put("a", End::After(9)), change("b", None)]),
        commit(vec![put("a", End::Never), put("refused", End::With(lease(9)))]),
        commit(vec![change("a", Some((true, End::Never))), change("missing", None)]),
        own::Request::Lock { table, key, holder, lease: lease(8), ttl_ms: 3_600_000 },
        own::Request::Keys(lease(7)),
        own::Request::Renew(lease(7)),
        own::Request::Revoke(lease(7)),
    ];
    let forwarded = requests.clone().map(|it| Job::Encoded(it.encode().into()));
    for jobs in [forwarded, requests.map(|it| Job::Own(it.into()))] {
        let mut lessor = Lessor::of(&store).unwrap();
        let batch = Batch::new(&store, &mut lessor, (HEAD.term, HEAD.time_ms), 1 << 20);
        let evaluated = batch.run(&jobs, false);
        compare("batch", evaluated.answers.into_iter().chain([evaluated.writes.encode(HEAD)]));
    }
}
