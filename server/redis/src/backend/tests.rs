//! Pins the bytes that members exchange. Members of different releases share a cluster, so no line of `golden.txt` may
//! change. A new kind of message adds a line.

use crate::backend::format::{self, Answer, Head, Kind, Watched};
use crate::commands::waiting::Wait;
use crate::effects::notice::{Notice, Ticket};
use crate::keyspace::tables::Slot;
use crate::keyspace::timers::Timer;
use crate::keyspace::view::Sweep;
use crate::receipts::Verdict;
use crate::waiters::wire::{Asking, Waiting};
use slotcask_format::Reason;
use slotcask_resp::Arguments;
use std::time::Duration;

const TICKET: Ticket = Ticket { since_us: 1, member: 2, client: 3 };

/// Compares `frames` with the lines of `golden.txt` that begin with `name`.
fn compare(name: &str, frames: impl IntoIterator<Item = Vec<u8>>) {
    let hex = |frame: Vec<u8>| String::from_iter(frame.iter().map(|it| format!("{it:02x}")));
    let found: Vec<_> = frames.into_iter().map(|it| format!("{name} {}", hex(it))).collect();
    let golden: Vec<_> =
        include_str!("golden.txt").lines().filter(|it| it.starts_with(name)).collect();
    assert!(found == golden, "this build encodes:\n{}\n", found.join("\n"));
}

fn watched() -> Watched {
    Watched { run: "1f".into(), keys: vec![(0, "k".into(), Some(4)), (15, Vec::new(), None)] }
}

#[test]
fn heads_keep_their_bytes() {
    let asking = Asking { ticket: TICKET, next_s: 5, ..Asking::default() };
    let timers = vec![Timer { slot: Slot::of_keys(6), key: "h".into() }];
    let kinds = [
        Kind::Each,
        Kind::Exec(watched()),
        Kind::Watch,
        Kind::Sweep(vec![(7, Sweep::From(8)), (9, Sweep::Alive), (10, Sweep::Gone)]),
        Kind::Attempt(Asking { is_again: true, ..asking }),
        Kind::Attempt(Asking { is_dry: true, receipt: Some(11 << 64 | 12), ..asking }),
        Kind::Attempt(Asking { receipt: Some(13), confirms: Some(14), ..asking }),
        Kind::Settle,
        Kind::Verdicts(vec![(15, Verdict::Confirm), (16, Verdict::Return), (17, Verdict::Expire)]),
        Kind::Renew(vec![18, 19]),
        Kind::Bookmark("row".into()),
        Kind::ExpireFields { count: 20, timers },
    ];
    let mut heads = Vec::from(kinds.map(|kind| Head { kind, ..Head::default() }));
    let callers = [(None, 0), (Some(3), 0), (None, 21), (Some(15), u64::MAX)];
    heads.extend(callers.map(|(db, user)| Head { resp3: true, db, user, kind: Kind::Each }));
    compare("head", heads.iter().map(Head::encode));
    for head in heads {
        let bytes = head.encode();
        for len in 0..bytes.len() {
            assert!(format::decode(&bytes[..len]).is_err(), "{len} bytes of {head:?}");
        }
        assert_eq!(format::decode(&bytes).unwrap().0, head);
    }
}

#[test]
fn a_request_keeps_its_bytes() {
    let head = Head { resp3: true, db: Some(3), user: 4, kind: Kind::Each };
    let mut request = head.encode();
    format::add_command(&mut request, Arguments::new(b"getk", &[(0, 3), (3, 4)]));
    request.push(format::NEWER_COMMANDS);
    let request = format::with_writer(&request, 5);
    let (found, commands) = format::decode(&request).unwrap();
    assert_eq!((found, commands.len(), format::writer(&request)), (head, 1, Some(5)));
    compare("request", [request]);
}

#[test]
fn answers_keep_their_bytes() {
    let waits = |is_behind, wait| Answer {
        waiting: Some(Waiting { since_us: 6, is_behind, wait }),
        ..Answer::default()
    };
    let pop = Wait { keys: vec!["a".into(), "b".into()], timeout: None, takes: true, again: None };
    let (timeout, again) = (Some(Duration::from_millis(7)), Some(vec!["xread".into(), Vec::new()]));
    let read = Wait { keys: vec!["s".into()], timeout, takes: false, again };
    let (replies, messages) = ("+OK\r\n".into(), vec![8]);
    let answers = [
        Answer { done: 2, replies, watched: watched(), messages, ..Answer::default() },
        Answer { has_receipt: true, ..Answer::default() },
        Answer { is_held: true, ..Answer::default() },
        waits(true, None),
        waits(false, Some(pop)),
        waits(true, Some(read)),
    ];
    compare("answer", answers.iter().map(Answer::encode));
    for answer in answers {
        assert_eq!(Answer::decode(&answer.encode()), Ok(answer));
    }
}

#[test]
fn notices_keep_their_bytes() {
    let notices = [
        Notice::Wake(15, Some(b"k")),
        Notice::Wake(3, None),
        Notice::Call(TICKET),
        Notice::Left(TICKET),
        Notice::AskAgain(7),
        Notice::Held,
        Notice::TlsPort(b"a:1", 8),
    ];
    let mut messages = Vec::new();
    notices.iter().for_each(|notice| notice.add_to(&mut messages));
    assert_eq!(Notice::all_in(&messages).collect::<Vec<_>>(), notices);
    compare("notices", [messages]);
}

#[test]
fn bad_heads_are_refused() {
    let refusal = |request: &[u8]| format::decode(request).map(drop).unwrap_err();
    let unknown = |what, found| Reason::Unknown { what, found };
    assert_eq!(refusal(&[0, 13]), unknown("kind of a request", 13));
    assert_eq!(refusal(&[0, 4, 0, 4, 0, 1]), unknown("kind of a request", 4));
    assert_eq!(refusal(&[0, 4, 16, 1]), unknown("database", 16));
    assert_eq!(refusal(&[&[0, 9, 1, 0, 0, 0][..], &[3; 17]].concat()), unknown("verdict", 3));
    for list in [&[0, 2, 0, 0, 0, 0][..], &[0, 5], &[0, 9], &[0, 10], &[0, 12, 0, 0, 0, 0]] {
        let found = refusal(&[list, &[0xff; 4]].concat());
        assert!(matches!(found, Reason::Range { found: 0xffff_ffff, max: 0, .. }), "{found:?}");
    }
}
