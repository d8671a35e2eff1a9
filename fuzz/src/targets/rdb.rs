//! Dumps of Redis, payloads of `RESTORE`, and the commands that an import receives.

use slotcask_import::{Reply, aof, replay};
use slotcask_rdb::{Dialect, Error, Item, Payload, PayloadWriter, Reader, Version, Writer};

/// Limit for strings.
const LEN_MAX: usize = 1 << 16;

/// A value without its footer. Its encoding must decode to the same items.
pub fn payload(data: &[u8]) -> bool {
    let Ok(payload) = Payload::without_footer(data, false) else { return false };
    let (mut writer, mut first) = (PayloadWriter::new(payload.kind(), Version::V11), Vec::new());
    let read = payload.timed_items(LEN_MAX, |item, at| {
        // Redis has 48 bits for a time, and 0 stands for none.
        first.push(format!("{item:?} {:?}", at.map(|at| at.clamp(1, (1 << 48) - 1))));
        writer.push_timed(item, at);
        Ok::<(), Error>(())
    });
    if read.is_err() {
        return false;
    }
    let (encoded, mut second) = (writer.finish(), Vec::new());
    let read = Payload::new(&encoded).and_then(|payload| {
        payload.timed_items(usize::MAX, |item, at| {
            second.push(format!("{item:?} {at:?}"));
            Ok(())
        })
    });
    read.expect("an encoded value decodes");
    assert_eq!(first, second);
    true
}

/// Returns a description of each key and item, and the length of each value. Passes them to `copy`, if it is given with
/// these lengths.
fn read(
    data: &[u8],
    len_max: usize,
    mut copy: Option<(&mut Writer<Vec<u8>>, &[u64])>,
) -> Result<(Vec<String>, Vec<u64>), Error> {
    let (mut reader, mut found, mut lens) = (Reader::new(data, len_max)?, Vec::new(), Vec::new());
    while let Some(key) = reader.next_key()? {
        found.push(format!("{key:?}"));
        if let Some((writer, known)) = &mut copy {
            writer.timed_key(&key, known[lens.len()], true).expect("the length is right");
        }
        let mut len = 0;
        reader.timed_items(|item, at| {
            found.push(format!("{item:?} {at:?}"));
            len += u64::from(!matches!(item, Item::State(_) | Item::Group(_)));
            if let Some((writer, _)) = &mut copy {
                writer.timed_item(item, at).expect("memory can be written");
            }
            Ok::<(), Error>(())
        })?;
        lens.push(len);
    }
    Ok((found, lens))
}

/// A file. A copy that the encoder writes must have the same keys and items.
pub fn file(data: &[u8]) -> bool {
    let Ok((found, lens)) = read(data, LEN_MAX, None) else { return false };
    let mut writer = Writer::timed(Vec::new(), Dialect::Valkey);
    read(data, LEN_MAX, Some((&mut writer, &lens))).expect("it was read before");
    let copy = writer.finish().expect("the lengths are right");
    assert_eq!(read(&copy, usize::MAX, None).expect("the copy decodes").0, found);
    true
}

/// An answer of a server. If it is a command, its translation must not grow by more than one expiry time.
pub fn commands(mut data: &[u8]) -> bool {
    let len = data.len();
    let Ok(reply) = Reply::read(&mut data) else { return false };
    if let Some(replay::Step::Write(words)) = reply.into_words().map(|it| replay::step(it, 1)) {
        assert!(words.iter().map(Vec::len).sum::<usize>() < len + 32);
    }
    true
}

/// A manifest, whose files must lie in its directory, or a log. The whole part of any log has the same transactions alone.
pub fn append_only(data: &[u8]) -> bool {
    if let Ok(names) = aof::manifest(data) {
        assert!(names.iter().all(|name| !name.contains(&b'/') && name != b".."));
        return true;
    }
    let read = |data: &[u8]| {
        let mut log = aof::Log::new(data);
        let all: Vec<_> = std::iter::from_fn(|| log.transaction().ok().flatten()).collect();
        (all, log.whole() as usize)
    };
    let (all, whole) = read(data);
    let is_accepted = whole == data.len() && !all.is_empty();
    assert_eq!(read(&data[..whole]), (all, whole));
    is_accepted
}
