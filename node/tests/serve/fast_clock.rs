//! A store whose time is ahead of the clock must not end values before their dates. The scenario `groups clocks`
//! covers clusters.

use crate::addresses::free_address;
use crate::common::{Client, Place, Server, assert_has, encode, json, run, serve, slotcask, stop};
use crate::large_tables::refused;
use slotcask_rdb::{Item, Kind, PayloadWriter, Version};
use std::collections::BTreeSet;

/// Each gives the key `k` or the field `f` of `h` the date `@`.
const DATED: [&str; 7] = [
    "SET k v PXAT @",
    "MSETEX 1 k v PXAT @",
    "GETEX k PXAT @",
    "PEXPIREAT k @",
    "HPEXPIREAT h @ FIELDS 1 f",
    "HGETEX h PXAT @ FIELDS 1 f",
    "HSETEX h PXAT @ FIELDS 1 f v",
];

fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

/// Makes a store that has `k` and `h`, and has run under a clock that was an hour ahead.
fn ahead() -> Place {
    ahead_with("1")
}

fn ahead_with(shards: &str) -> Place {
    let place = Place::new();
    run(&["create", &place.db(), "--shards", shards], 0);
    let now_ms = now_ms();
    let mark = slotcask_format::file_name::clock_mark(now_ms + 3_600_000, now_ms);
    place.file(&format!("db/{mark}"), "");
    let server = Server::start(&place.db(), &[]);
    assert_eq!([server.client().ask("SET k v"), server.client().ask("HSET h f v")], ["OK", ":1"]);
    stop(server);
    place
}

/// Gives `k` a date by `RESTORE`, and `f` one in its payload. Returns both answers.
fn restore(client: &mut Client, date_ms: u64) -> [String; 2] {
    let [mut string, mut hash] =
        [Kind::String, Kind::Hash].map(|it| PayloadWriter::new(it, Version::V11));
    string.push(Item::String(b"v"));
    hash.push_timed(Item::Field(b"f", b"v"), Some(date_ms));
    [("k", date_ms, string), ("h", 0, hash)].map(|(key, date_ms, payload)| {
        let (date, payload) = (date_ms.to_string(), payload.finish());
        let words = [b"RESTORE", key.as_bytes(), date.as_bytes(), &payload, b"ABSTTL", b"REPLACE"];
        client.raw(&encode(&words));
        client.text()
    })
}

/// Checks the date of `k` or `f`, and that it lives until then.
#[track_caller]
fn assert_dated(client: &mut Client, is_field: bool, date_ms: u64) {
    let lines = match is_field {
        true => ["HPEXPIRETIME h FIELDS 1 f", "HPTTL h FIELDS 1 f"],
        false => ["PEXPIRETIME k", "PTTL k"],
    };
    let [shown, left] =
        lines.map(|it| client.ask(it).trim_matches(['[', ':', ']']).parse::<u64>().unwrap());
    assert_eq!(shown, date_ms);
    assert!((now_ms() + left).abs_diff(date_ms) < 600_000, "{left} ms are left");
}

#[test]
fn a_single_server_keeps_the_dates_of_its_clients() {
    let place = ahead();
    let server = Server::start(&place.db(), &[]);
    let (mut client, mut date_ms) = (server.client(), 0);
    for minutes in [30, 120] {
        for line in DATED {
            date_ms = now_ms() + minutes * 60_000;
            client.ask(&line.replace('@', &date_ms.to_string()));
            assert_dated(&mut client, line.starts_with('H'), date_ms);
        }
        date_ms += 1;
        assert_eq!(restore(&mut client, date_ms), ["OK", "OK"]);
        [false, true].into_iter().for_each(|it| assert_dated(&mut client, it, date_ms));
    }
    let claim = format!("XCLAIM s g c 0 1-1 TIME {} FORCE", now_ms() - 1_200_000);
    ["XADD s 1-1 a b", "XGROUP CREATE s g 0", &claim]
        .into_iter()
        .for_each(|it| drop(client.ask(it)));
    run(&["redis", "export", &server.address.to_string(), &place.at("live")], 0);
    stop(server);
    let shown = json(&["ttl", &place.db(), "keys", "k", "--at", &date_ms.to_string()], 0);
    assert_eq!(shown["deadline_ms"], date_ms);
    run(&["redis", "export", &place.db(), &place.at("closed")], 0);
    // The dates survive a restart, and the way through a dump to a store without a lead and back.
    for (dump, dir) in
        [(None, "db"), (Some("live"), "a"), (Some("closed"), "b"), (Some("live"), "db")]
    {
        let server = Server::start(&place.at(dir), &[]);
        if let Some(dump) = dump {
            json(&["redis", "import", &place.at(dump), &server.address.to_string(), "--flush"], 0);
        }
        [false, true].into_iter().for_each(|it| assert_dated(&mut server.client(), it, date_ms));
        // The entry was delivered 20 minutes ago.
        let is_idle =
            |ms| server.client().ask(&format!("XPENDING s g IDLE {ms} - + 1")).contains("1-1");
        assert_eq!([600_000, 1_800_000].map(is_idle), [true, false]);
        let past = format!("PEXPIREAT k {}", now_ms() - 1000);
        assert_eq!([&*past, "EXISTS k"].map(|it| server.client().ask(it)), [":1", ":0"]);
        stop(server);
    }
}

#[test]
fn a_follower_takes_the_time_of_its_leader_and_keeps_it_when_it_leads() {
    let (place, replicate) = (ahead(), free_address().to_string());
    let leader = Server::start(&place.db(), &["--replicate", &replicate]);
    let other = free_address().to_string();
    let options = ["--leader-addr", &replicate, "--replicate", &other];
    let follower = Server::start(&place.at("follower"), &options);
    crate::replicated::await_answer(follower.address, "GET k", "'v'");
    let date_ms = now_ms() + 600_000;
    assert_eq!(leader.client().ask(&format!("SET k dated PXAT {date_ms}")), "OK");
    crate::replicated::await_answer(follower.address, "GET k", "'dated'");
    assert_near(&follower, date_ms);
    run(&["switchover", &follower.address.to_string()], 0);
    crate::replicated::await_answer(follower.address, "SET new v EX 600", "OK");
    assert_near(&follower, date_ms);
    crate::replicated::await_answer(leader.address, "GET new", "'v'");
}

/// Checks that `k` lives until about `date_ms`.
#[track_caller]
fn assert_near(server: &Server, date_ms: u64) {
    let left: u64 = server.client().ask("PTTL k")[1..].parse().unwrap();
    assert!((now_ms() + left).abs_diff(date_ms) < 60_000, "{left} ms are left");
}

#[test]
fn a_former_leader_that_is_ahead_of_its_successor_keeps_its_values() {
    [false, true].into_iter().for_each(follow_and_lead_after_a_fast_clock);
}

fn follow_and_lead_after_a_fast_clock(has_lost_write: bool) {
    let (place, replicate) = (Place::new(), free_address().to_string());
    let leader = Server::start(&place.db(), &["--replicate", &replicate]);
    assert_eq!(leader.client().ask("SET k v"), "OK");
    let other = free_address().to_string();
    let options = ["--leader-addr", &replicate, "--replicate", &other];
    let successor = Server::start(&place.at("follower"), &options);
    crate::replicated::await_answer(successor.address, "GET k", "'v'");
    stop(leader);
    assert_eq!(successor.client().ask("REPLICAOF NO ONE"), "OK");
    // The former leader has run under a clock that is ahead.
    let mark = slotcask_format::file_name::clock_mark(now_ms() + 3_600_000, now_ms());
    place.file(&format!("db/{mark}"), "");
    if has_lost_write {
        let alone = Server::start(&place.db(), &[]);
        assert_eq!(alone.client().ask("SET lost v"), "OK");
        stop(alone);
    }

    let date_ms = now_ms() + 600_000;
    crate::replicated::await_answer(successor.address, &format!("SET k new PXAT {date_ms}"), "OK");
    let former = Server::start(&place.db(), &["--leader-addr", &other]);
    crate::replicated::await_answer(former.address, "GET k", "'new'");
    assert_eq!(former.client().ask("REPLICAOF NO ONE"), "OK");
    crate::replicated::await_answer(former.address, "SET more v", "OK");
    assert_near(&former, date_ms);
    assert_eq!(former.client().ask("SLOTCASK HEALTH").contains("aside"), has_lost_write);
}

#[test]
fn a_server_that_has_kept_its_lead_needs_no_reset() {
    let place = ahead();
    let server = Server::start(&place.db(), &[]);
    let report = json(&["health", &server.address.to_string()], 0);
    assert_eq!(report["verdict"], "healthy");
    stop(server);
    assert_has(&run(&["repair", &place.db(), "--reset-time"], 1), &["3600 s later"]);
}

#[test]
fn a_store_that_is_ahead_founds_a_cluster_only_if_nothing_would_expire_late() {
    for line in ["EXPIRE k 600", "HEXPIRE h 600 FIELDS 1 f", "PING"] {
        let place = ahead();
        let server = Server::start(&place.db(), &[]);
        assert!(!server.client().ask(line).starts_with('-'));
        stop(server);
        let (db, to) = (place.db(), place.at("member"));
        let (address, secret) =
            (free_address().to_string(), place.file("secret", "a secret that members share"));
        let member = ["--cluster", &address, "--cluster-secret-file", &secret];
        if line != "PING" {
            let marks = || std::fs::read_dir(&db).unwrap().map(|it| it.unwrap().file_name());
            let before = BTreeSet::from_iter(marks());
            let reason = "values would expire 3600 s late";
            refused(slotcask(&["cluster", "reset", &db, &to, &address]), reason);
            refused(serve(&db, &member), reason);
            assert_eq!(BTreeSet::from_iter(marks()), before, "a refusal keeps the lead");
            run(&["repair", &db, "--reset-time", "--yes"], 0);
        }
        crate::replicated::await_answer(Server::start(&db, &member).address, "GET k", "'v'");
    }
}

#[test]
fn a_restored_store_that_is_ahead_founds_a_cluster_which_keeps_no_lead() {
    let place = ahead_with("2");
    let (backup, member) = (place.at("backup"), place.at("member"));
    run(&["backup", &place.db(), &backup], 0);
    let founded =
        slotcask(&["cluster", "reset", &backup, &member, "127.0.0.1:1"]).output().unwrap();
    let said = String::from_utf8_lossy(&founded.stderr);
    assert!(founded.status.success() && said.contains("3600 s late"), "{said}");
    // With a mark, verbs that read the member's store would hide values an hour early.
    let names = std::fs::read_dir(place.path("member/data/store-0")).unwrap();
    let mut names = names.map(|it| it.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.find(|it| it.starts_with("clock-")), None);
}

#[test]
fn only_the_expiry_times_of_a_former_cluster_may_come_late_in_a_new_one() {
    let place = ahead();
    let [backup, member, left, again] =
        ["backup", "member", "left", "again"].map(|it| place.at(it));
    run(&["ttl", &place.db(), "keys", "k", "--set", "600s"], 0);
    run(&["backup", &place.db(), &backup], 0);
    refused(slotcask(&["cluster", "reset", &backup, &member, "127.0.0.1:1"]), "3600 s late");
    run(&["repair", &backup, "--reset-time", "--yes"], 0);
    run(&["cluster", "reset", &backup, &member, "127.0.0.1:1"], 0);
    run(&["cluster", "leave", &member, &left], 0);
    let mark = slotcask_format::file_name::clock_mark(now_ms() + 3_600_000, now_ms());
    place.file(&format!("left/{mark}"), "");
    let founded = slotcask(&["cluster", "reset", &left, &again, "127.0.0.1:1"]).output().unwrap();
    let said = String::from_utf8_lossy(&founded.stderr);
    assert!(founded.status.success() && said.contains("3600 s late"), "{said}");
}

#[test]
fn the_ids_of_a_stream_follow_the_clock() {
    let place = ahead();
    let server = Server::start(&place.db(), &[]);
    let id = server.client().ask("XADD s * a b");
    let id_ms: u64 = id.trim_matches('\'').split('-').next().unwrap().parse().unwrap();
    assert!(id_ms.abs_diff(now_ms()) < 600_000, "{id}");
}
