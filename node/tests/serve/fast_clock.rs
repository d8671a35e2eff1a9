//! A store whose time is ahead of the clock must not drop values whose expiry time is still to come.

use crate::common::{Place, Server, encode};
use slotcask_rdb::{Item, Kind, PayloadWriter, Version};

#[test]
fn a_time_that_has_passed_only_for_the_store_is_refused() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    assert_eq!([server.client().ask("SET k v"), server.client().ask("HSET h f v")], ["OK", ":1"]);
    server.signal("TERM");
    server.ended();
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let mark = slotcask_format::file_name::clock_mark(now_ms + 3_600_000, now_ms);
    place.file(&format!("db/{mark}"), "");
    let server = Server::start(&place.db(), &[]);
    let (mut client, soon_ms) = (server.client(), now_ms + 1_800_000);
    for line in [
        "SET k new PXAT @",
        "MSETEX 1 k new PXAT @",
        "GETEX k PXAT @",
        "PEXPIREAT k @",
        "HPEXPIREAT h @ FIELDS 1 f",
        "HGETEX h PXAT @ FIELDS 1 f",
        "HSETEX h PXAT @ FIELDS 1 f new",
    ] {
        let answer = client.ask(&line.replace('@', &soon_ms.to_string()));
        assert!(answer.starts_with("-ERR ") && answer.contains("--reset-time"), "{line}: {answer}");
    }
    let mut payload = PayloadWriter::new(Kind::String, Version::V11);
    payload.push(Item::String(b"new"));
    let (time, payload) = (soon_ms.to_string(), payload.finish());
    client.raw(&encode(&[b"RESTORE", b"k", time.as_bytes(), &payload, b"ABSTTL", b"REPLACE"]));
    assert!(client.text().contains("--reset-time"));
    for (line, answer) in [
        ("GET k", "'v'"),
        ("HGET h f", "'v'"),
        ("HEXPIRE h 0 FIELDS 1 f", "[:2]"),
        ("EXPIRE k 600", ":1"),
        (&format!("PEXPIREAT k {}", now_ms + 7_200_000), ":1"),
        (&format!("PEXPIREAT k {now_ms}"), ":1"),
        ("EXISTS k h", ":0"),
    ] {
        assert_eq!(client.ask(line), answer, "{line}");
    }
}
