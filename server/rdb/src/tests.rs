//! Decodes values that real servers have dumped, and damaged ones.

use crate::{Cause, Error, Item, Key, Kind, Payload, PayloadWriter, Reader, Version, Writer};

/// Returns the payload with this release and name.
fn sample(name: &str) -> Vec<u8> {
    let mut lines = include_str!("samples.txt").lines();
    let text = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    let mut parts = text.split("\\x");
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].bytes());
    }
    bytes
}

fn show(item: Item<'_>) -> String {
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    match item {
        Item::String(bytes) | Item::Element(bytes) => text(bytes),
        Item::Scored(member, score) => format!("{}={score}", text(member)),
        Item::Field(field, value) => format!("{}={}", text(field), text(value)),
        Item::Entry(id, words) => format!("{}-{}:{}", id.ms, id.sequence, text(&words.join(&b','))),
        Item::State(it) => format!("added={},deleted={}", it.entries_added, it.max_deleted_id.ms),
        Item::Group(group) => {
            let consumers = group.consumers.iter().map(|consumer| {
                let ids: Vec<u64> = consumer.pending.iter().map(|it| it.id.ms).collect();
                format!(",{}{ids:?}", text(&consumer.name))
            });
            let consumers: String = consumers.collect();
            format!(
                "{}@{},{:?}{consumers}",
                text(&group.name),
                group.last_id.ms,
                group.entries_read
            )
        }
    }
}

fn items(payload: Result<Payload<'_>, Error>) -> Result<String, Error> {
    let mut all = Vec::new();
    payload?.items(1 << 22, |item| {
        all.push(show(item));
        Ok::<(), Error>(())
    })?;
    Ok(all.join(" "))
}

fn keys(file: &[u8]) -> Result<Vec<Key>, Error> {
    let mut reader = Reader::new(file, 1 << 20)?;
    std::iter::from_fn(|| reader.next_key().transpose()).collect()
}

#[test]
fn values_of_each_release_are_read() {
    let list = format!("a 7 -100 3000 -30000 8000000 2000000000 9000000000000 {}", "x".repeat(70));
    let stream = "1-5:f,a 3-0:g,c,h,4 added=3,deleted=2 grp@2,Some(2),ann[1, 2]";
    for (names, expected) in [
        (&["6.2 list", "7.2 list"][..], &*list),
        (&["6.2 ints", "7.2 ints"], "-70000 1 5"),
        (&["6.2 set", "7.2 set"], "a"),
        (&["6.2 hash", "7.2 hash", "8.8 persisted", "valkey persisted"], "a=1 b=two"),
        (&["6.2 zset", "7.2 zset"], "a=-inf b=1.5 c=3"),
        (&["6.2 s"], "1-5:f,a 3-0:g,c,h,4 added=2,deleted=0 grp@2,None,ann[1, 2]"),
        (&["7.2 s", "8.8 s"], stream),
    ] {
        for name in names {
            assert_eq!(items(Payload::new(&sample(name))).unwrap(), expected, "{name}");
        }
    }
    let released = items(Payload::new(&sample("8.8 p"))).unwrap();
    assert!(released.ends_with("grp@1,Some(1),ann[],[1]"), "{released}");
    for (value, expected) in [
        (&b"\x09\x0f\x02\x01a\x01\x02b..\x01c\x01\x00d\xff"[..14], None),
        (b"\x09\x0e\x02\x01a\x01\x02b..\x01c\x01\x00d\xff", Some("a=b c=d")),
        (b"\x03\x02\x01a\x031.5\x01b\xfe", Some("a=1.5 b=inf")),
        (b"\x03\x01\x01a\xfd", None),
        (b"\x00\xc3\x06\x07\x01ab\x60\x01", None),
        (b"\x00\xc3\x05\x07\x01ab\x60\x01", Some("abababa")),
    ] {
        assert_eq!(items(Payload::without_footer(value, false)).ok().as_deref(), expected);
    }
}

#[test]
fn unsupported_values_name_their_cause() {
    for name in ["8.8 hash", "8.8 big", "valkey hash", "valkey big"] {
        let error = items(Payload::new(&sample(name))).unwrap_err();
        assert!(matches!(error.cause, Cause::FieldExpiry), "{name}: {error}");
    }
    let error = items(Payload::new(&sample("8.8 arr"))).unwrap_err();
    assert_eq!(error.cause.to_string(), "arrays are not supported");
    for (file, expected) in [
        (&b"REDIS0016\xff"[..], "RDB version 16 is not supported"),
        (b"VALKEY081\xff", "RDB version 81 is not supported"),
        (b"name,value\n", "it is not a Redis dump"),
        (b"", "it is not a Redis dump"),
        (b"REDIS0004\xff*1\r\n", "more bytes follow"),
        (b"REDIS0009\x63\x01k", "the type code 99 is unknown"),
        (b"REDIS0009\xff12345678", "the checksum is wrong"),
        (
            b"REDIS0009\xfe\x02\x07\x03doc\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03",
            "ReJSON-RL belongs to a module, and modules are not supported (key \"doc\" of database 2",
        ),
        (b"REDIS0009\x00\x01k\x81\x7f\0\0\0\0\0\0\0", "the limit is 1048576"),
        (b"REDIS0009\x01\x01k\x81\x7f\0\0\0\0\0\0\0\x01a", "truncated"),
    ] {
        let error = keys(file).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// The expected bytes come from Redis 7.0.15.
#[test]
fn strings_have_the_bytes_of_redis() {
    let encode = |value: &[u8]| {
        let mut writer = PayloadWriter::new(Kind::String, Version::V10);
        writer.push(Item::String(value));
        writer.finish()
    };
    assert_eq!(encode(b"123"), b"\x00\xc0{\n\x00H\xe2S\xe1\x00zg\xb9");
    assert_eq!(encode(b"abc"), b"\x00\x03abc\n\x00\xd9\xac0=Ar\xa2\xe2");
    let numbers = "0 127 -128 128 32767 32768 -32769 2147483647 2147483648 +1 01 -0".split(' ');
    let long = [0, 1, 63, 64, 16_383, 16_384, 100_000].map(|len| "x".repeat(len));
    for value in numbers.chain(long.iter().map(String::as_str)) {
        assert_eq!(items(Payload::new(&encode(value.as_bytes()))).unwrap(), value);
    }
}

#[test]
fn entries_of_all_sizes_come_back() {
    let (mut writer, mut expected) = (PayloadWriter::new(Kind::Stream, Version::V11), Vec::new());
    for (len, ms) in (0..200).chain(4090..4100).chain(16_375..16_385).zip(1u64..) {
        let id = crate::StreamId { ms: ms.pow(8), sequence: u64::MAX / ms };
        let (field, value) = ([b'a' + (ms % 3 / 2) as u8], vec![b'x'; len]);
        let words = [&field[..], &value];
        writer.push(Item::Entry(id, &words));
        expected.push(show(Item::Entry(id, &words)));
    }
    let expected = expected.join(" ") + " added=220,deleted=0";
    assert!(items(Payload::new(&writer.finish())).unwrap() == expected);
}

#[test]
fn every_cut_and_every_flipped_bit_of_a_file_is_refused() {
    let key = Key { database: 15, name: b"k".into(), kind: Kind::Stream, expires_at_ms: Some(7) };
    let (mut writer, stream) = (Writer::new(Vec::new(), Version::V11), sample("7.2 s"));
    writer.key(&key, 2).unwrap();
    let copy = |item: Item<'_>| writer.item(item).map_err(Box::<dyn std::error::Error>::from);
    Payload::new(&stream).unwrap().items(1000, copy).unwrap();
    let file = writer.finish().unwrap();
    assert_eq!(keys(&file).unwrap(), [key]);
    for len in 5..file.len() {
        let error = keys(&file[..len]).unwrap_err();
        assert!(matches!(error.cause, Cause::Truncated), "{len}: {error}");
    }
    for bit in 0..8 * file.len() {
        let mut damaged = file.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(keys(&damaged).is_err(), "{bit}");
    }
}

#[test]
fn a_wrong_length_is_not_written() {
    let key = Key { database: 0, name: b"k".into(), kind: Kind::Set, expires_at_ms: None };
    let mut writer = Writer::new(Vec::new(), Version::V9);
    writer.key(&key, 2).unwrap();
    writer.item(Item::Element(b"a")).unwrap();
    assert_eq!(writer.finish().unwrap_err().to_string(), "a value of length 2 has 1 items");
}

#[test]
fn functions_and_data_of_modules_are_skipped() {
    let file = b"REDIS0012\xfa\x09redis-ver\x038.0\xf5\x01f\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\
        \x02\x02\x05\x01x\x00\xf4\x01\x01\x00\xfd\x02\0\0\0\xf8\x01\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let mut reader = Reader::new(&file[..], 100).unwrap();
    assert_eq!(reader.next_key().unwrap().unwrap().expires_at_ms, Some(2000));
    assert_eq!(reader.next_key().unwrap(), None);
    let skipped = reader.into_skipped();
    assert_eq!((skipped.functions, skipped.field("redis-ver")), (1, Some("8.0")));
    assert_eq!(skipped.modules, ["ReJSON-RL"]);
}

#[test]
fn times_of_fields_are_read_and_written_in_both_dialects() {
    for name in ["8.8 hash", "8.8 big", "valkey hash", "valkey big"] {
        let (bytes, mut fields) = (sample(name), Vec::new());
        let read = Payload::new(&bytes).unwrap().timed_items(1 << 20, |item, at| {
            let Item::Field(field, value) = item else { panic!("{item:?}") };
            fields.push((at, field.to_vec(), value.to_vec()));
            Ok::<(), Error>(())
        });
        read.unwrap();
        // The fields without a time come first, so the payload must change its form.
        fields.push((None, b"plain".to_vec(), b"12".to_vec()));
        fields.sort();
        assert!(fields.last().unwrap().0 > Some(1_600_000_000_000), "{name}");
        let all = || fields.iter().map(|(at, field, value)| (Item::Field(field, value), *at));
        let mut expected = all().chain(all()).chain(all());
        let mut compare = |item: Item<'_>, at| {
            assert_eq!(Some((item, at)), expected.next(), "{name}");
            Ok::<(), Error>(())
        };
        let mut payload = PayloadWriter::new(Kind::Hash, Version::V10);
        all().for_each(|(item, at)| payload.push_timed(item, at));
        Payload::new(&payload.finish()).unwrap().timed_items(1 << 20, &mut compare).unwrap();
        for dialect in [crate::Dialect::Redis, crate::Dialect::Valkey] {
            let mut writer = Writer::timed(Vec::new(), dialect);
            let key =
                Key { database: 0, name: b"h".to_vec(), kind: Kind::Hash, expires_at_ms: None };
            writer.timed_key(&key, fields.len() as u64, true).unwrap();
            all().for_each(|(item, at)| writer.timed_item(item, at).unwrap());
            let file = writer.finish().unwrap();
            let mut reader = Reader::new(&file[..], 1 << 20).unwrap();
            assert_eq!(reader.next_key().unwrap(), Some(key));
            reader.timed_items(&mut compare).unwrap();
            assert_eq!(reader.next_key().unwrap(), None);
        }
        assert_eq!(expected.next(), None);
    }
}
