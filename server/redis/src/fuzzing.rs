//! Entry points for the fuzz targets of the server's decoders. Each returns whether it accepted the input, and panics
//! if an accepted input violates a property.

use crate::acl::catalogue;
use crate::backend::format::{self, Answer, Kind};
use crate::effects::notice::Notice;
use crate::keyspace::notes;
use crate::keyspace::receipt::Receipt;
use crate::rules::user::{Parsing, User};
use crate::rules::{file, rows};
use crate::sweeper::bookmark::Bookmark;
use crate::types::value::{self, Value};
use bytes::BytesMut;
use slotcask_collections::hyperloglog::{HyperLogLog, Union};
use slotcask_lua::{Guard, Library};
use slotcask_resp::{Next, ProtocolError, Reader, Replies, RequestLimits};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Limit for requests, values and answers.
const SIZE_MAX: usize = 1 << 16;

type Commands = Vec<Vec<Vec<u8>>>;

/// Parses a stream that arrives `step` bytes at a time. The flag is true if the stream ends after a command.
fn commands(stream: &[u8], step: usize) -> (Commands, Result<bool, ProtocolError>) {
    let limits = RequestLimits { arguments: 64, size: SIZE_MAX, trusted: true };
    let (mut reader, mut found) = (Reader::default(), Vec::new());
    let (mut begin, mut end) = (0, 0);
    loop {
        match reader.next(&stream[begin..end], &limits) {
            Ok(Next::Command(arguments, len)) => {
                assert!(!arguments.is_empty() && len > 0);
                found.push(arguments.from(0).map(<[u8]>::to_vec).collect());
                begin += len;
            }
            Ok(Next::Nothing(len)) => begin += len,
            Ok(Next::Incomplete(_)) if end == stream.len() => return (found, Ok(begin == end)),
            Ok(Next::Incomplete(missing)) => {
                assert!((1..=SIZE_MAX + 2).contains(&missing));
                end = stream.len().min(end + step);
            }
            Err(error) => return (found, Err(error)),
        }
    }
}

/// Requests of a client. The result must not depend on how the network splits them.
#[must_use]
pub fn resp(data: &[u8]) -> bool {
    let whole = commands(data, data.len());
    for (hint, words) in slotcask_resp::peek(data).zip(&whole.0) {
        assert_eq!(hint, words[..2]);
    }
    assert_eq!(whole, commands(data, 1 + data.len() / 256));
    whole.1 == Ok(true)
}

/// A row of keyspace events. Encoding its events must give the same events.
#[must_use]
pub fn notes(data: &[u8]) -> bool {
    let Some(events) = notes::decode(data) else { return false };
    let encoded = notes::encode(events.iter().copied(), data.len()).expect("the row does not grow");
    assert!(notes::decode(&encoded) == Some(events));
    true
}

/// The receipt of a blocking pop. It has only one encoding.
#[must_use]
pub fn receipt(data: &[u8]) -> bool {
    let Some((receipt, elements)) = Receipt::decode(data) else { return false };
    let mut row = receipt.begin(data.len());
    assert!(elements.into_iter().all(|element| row.add(element)));
    assert_eq!(row.finish().as_deref(), Some(data));
    true
}

/// The bookmark of the sweeper. It has only one encoding.
#[must_use]
pub fn bookmark(data: &[u8]) -> bool {
    Bookmark::decode(data).inspect(|bookmark| assert_eq!(bookmark.encode(), data)).is_some()
}

/// Asserts that the row of a user gives the same user.
fn check_user(user: &User) {
    let again = rows::decode(&user.name, &rows::encode(user)).expect("an encoded user decodes");
    assert_eq!((again.id, again.describe()), (user.id, user.describe()));
    assert_eq!(again.is_unlimited(), user.is_unlimited());
}

/// The row of a user.
#[must_use]
pub fn user_row(data: &[u8]) -> bool {
    catalogue::install();
    rows::decode("user", data).inspect(check_user).is_some()
}

/// A file of `ACL LOAD`, which has the rules of `ACL SETUSER`.
#[must_use]
pub fn user_file(data: &[u8]) -> bool {
    catalogue::install();
    file::parse(data, Parsing::default()).inspect(|all| all.values().for_each(check_user)).is_ok()
}

/// A list in the table. Any bytes, stored as a string, must stay that string.
#[must_use]
pub fn stored_value(data: &[u8]) -> bool {
    assert_eq!(Value::decode(&value::encode_string(data)), Value::String(data));
    let Value::List(items) = Value::decode(data) else { return false };
    assert!(items.map(|item| item.len() + 4).sum::<usize>() < data.len());
    true
}

/// A string that a client passes off as a HyperLogLog. It must stay valid, and count the same in both encodings.
#[must_use]
pub fn hyperloglog(data: &[u8]) -> bool {
    // Mutations rarely reach the length of a dense string.
    let len = if data.get(4) == Some(&0) { 12_304 } else { data.len() };
    let string = data.iter().copied().cycle().take(len).collect();
    let Ok(mut counter) = HyperLogLog::decode(string) else { return false };
    let (mut dense, mut union) = (counter.clone(), Union::default());
    dense.make_dense();
    for element in data.chunks(5).take(20) {
        assert_eq!(counter.add(element, 100), dense.add(element, 100));
    }
    assert_eq!(HyperLogLog::decode(counter.as_bytes().to_vec()).as_ref(), Ok(&counter));
    assert!(counter.registers() == dense.registers() && counter.count() == dense.count());
    union.add(&counter);
    dense.merge(&union, 100);
    assert_eq!(union.count(), dense.count());
    true
}

/// Commands that a member forwards to the leader (first byte 0), or their answer (1).
#[must_use]
pub fn forwarded(data: &[u8]) -> bool {
    match data {
        [0, request @ ..] => format::decode(request).is_ok_and(|(head, commands)| {
            let first = commands.iter(request).next().filter(|words| !words.is_empty());
            if let (Kind::Each, Some(words)) = (&head.kind, first) {
                assert_eq!(format::first_name(request), Some(words.get(0)));
            }
            let mut encoded = head.encode();
            commands.iter(request).for_each(|words| _ = format::add_command(&mut encoded, words));
            let (same_head, same) = format::decode(&encoded).expect("an encoded request decodes");
            assert_eq!((same_head, same.len()), (head, commands.len()));
            let mut pairs = commands.iter(request).zip(same.iter(&encoded));
            assert!(pairs.all(|(first, second)| first.from(0).eq(second.from(0))));
            true
        }),
        [1, answer @ ..] => Answer::decode(answer).is_ok_and(|answer| {
            assert!(crate::effects::messages(&answer.messages).count() <= answer.messages.len());
            for notice in Notice::all_in(&answer.messages) {
                let mut encoded = Vec::new();
                notice.add_to(&mut encoded);
                assert!(Notice::all_in(&encoded).eq([notice]));
            }
            assert_eq!(Answer::decode(&answer.encode()), Ok(answer));
            true
        }),
        _ => false,
    }
}

/// Runs a script as `EVAL` does. Every command of the script answers with the same string. Returns the encoded answer;
/// `None` if the script does not compile, or exceeds a limit.
#[must_use]
pub fn script(text: &[u8], arguments: &[&[u8]], time_max: Duration) -> Option<Vec<u8>> {
    static LIBRARY: LazyLock<Library> =
        LazyLock::new(|| Library::new(Duration::MAX, 16 << 20, |_| true));
    let script = LIBRARY.add(text, true).ok()?;
    let mut interpreter = LIBRARY.lend().expect("there is memory for an interpreter");
    interpreter.compile(&script).ok()?;
    let guard = Guard::new(Instant::now() + time_max);
    let answer = BytesMut::from("$5\r\nvalue\r\n");
    let outcome =
        interpreter.run(&script, &[], arguments, &guard, &mut |_, _| Some(answer.clone()));
    let mut replies = Replies::new(SIZE_MAX);
    replies.begin();
    let is_whole = outcome.ok()?.write(&mut replies, SIZE_MAX, &guard).ok()?;
    is_whole.then(|| replies.buffer().to_vec())
}
