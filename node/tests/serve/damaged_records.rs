//! Damaged records are logged and counted once each. `SCAN` and `KEYS` still work; only commands for the damaged keys
//! fail.

use crate::common::{
    Client, Place, Server, assert_cause, create_keys, json, run, serve, slotcask, wait_for,
};
use crate::replicated::{await_answer, follow, lead};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// The segment that holds `bytes`, and their offset.
fn place_of(db: &str, bytes: &[u8]) -> (PathBuf, u64) {
    let found = std::fs::read_dir(Path::new(db).join("shard-000")).unwrap().find_map(|entry| {
        let path = entry.unwrap().path();
        let held = std::fs::read(&path).ok()?;
        let at = held.windows(bytes.len()).position(|window| window == bytes)?;
        Some((path, at as u64))
    });
    found.expect("a file has the bytes")
}

/// Changes a byte while the server runs.
fn damage(db: &str, bytes: &[u8]) {
    let (path, at) = place_of(db, bytes);
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"!", at).unwrap();
}

fn keys_of(client: &mut Client, command: &str) -> usize {
    client.ask(command).matches("'key").count()
}

#[test]
fn they_cost_nothing_but_themselves() {
    let place = Place::new();
    create_keys(&place.db(), &["--shards", "1"]);
    let mut command = serve(&place.db(), &["--value-cache", "0"]);
    let mut server = Server::of(command.stderr(Stdio::piped()));
    let mut client = server.client();
    client.all_ok((10..30).map(|number| format!("SET key{number} value{number}")));
    damage(&place.db(), b"value13");
    damage(&place.db(), b"key17value17");
    for _ in 0..2 {
        for key in ["key13", "key17"] {
            client.refuses(&format!("GET {key}"), "-ERR ", "corrupt at ");
        }
    }
    // One of the damaged records still has an intact key, which is listed.
    assert_eq!(keys_of(&mut client, "KEYS *"), 19);
    assert_eq!(keys_of(&mut client, "SCAN 0 COUNT 100"), 19);
    // A flush within a transaction could not delete the other one.
    let refusal = client.ask("EVAL redis.call('flushdb')redis.call('set','a',1) 0");
    assert!(refusal.contains("a key is damaged"), "{refusal}");
    assert_eq!(client.ask("GET key14"), "'value14'");
    server.signal("KILL");
    server.ended();
    let log = BufReader::new(server.child.stderr.take().unwrap());
    let lines = log.lines().filter(|line| line.as_ref().unwrap().contains("is damaged"));
    assert_eq!(lines.count(), 2);
    let checked = slotcask(&["check", &place.db()]).output().unwrap();
    let text = String::from_utf8(checked.stdout).unwrap();
    assert!(text.contains("2 damages found"), "{text}");
}

#[test]
fn backups_and_copies_fail_only_while_the_damaged_record_is_live() {
    let place = Place::new();
    let options = ["--value-cache", "0", "--backups", &place.at("backups")];
    let (server, replicate) = lead(&place.db(), "127.0.0.1:0", &options);
    let (mut client, address) = (server.client(), server.address.to_string());
    client.all_ok((10..30).map(|number| format!("SET key{number} value{number} EX 9000")));
    // A backup moves the records out of the log.
    run(&["backup", &address, "whole"], 0);
    damage(&place.db(), b"value13");
    damage(&place.db(), b"value17");
    assert_eq!(client.ask("SET key13 new"), "OK");
    assert_cause(&["backup", &address, "refused"], 3, "\"key17\"");
    assert!(run(&["status", &address], 0).contains("1 damaged record found"));
    let follower = follow(&place.at("copy"), &replicate);
    wait_for("the follower to name the damage", || {
        let status = follower.status();
        status["last_error"].as_str()?.contains("key17").then_some(())
    });

    assert_eq!(client.ask("DEL key17"), ":1");
    run(&["backup", &address, "mended"], 0);
    let restored = Server::start(&place.at("backups/mended"), &[]);
    for copy in [&follower, &restored] {
        await_answer(copy.address, "DBSIZE", ":19");
        let mut client = copy.client();
        assert_eq!(client.ask("MGET key12 key13 key17 key29"), "['value12' 'new' nil 'value29']");
        assert!(client.ask("TTL key29").starts_with(":8") || client.ask("TTL key29") == ":9000");
    }
}

#[test]
fn a_backup_reports_damage_in_dead_records() {
    let place = Place::new();
    let server = Server::start(&place.db(), &["--backups", place.path("to").to_str().unwrap()]);
    let (mut client, address) = (server.client(), server.address.to_string());
    assert_eq!(client.ask("MSET key1 value1 key2 value2"), "OK");
    run(&["backup", &address, "whole"], 0);
    damage(&place.db(), b"value1");
    assert_eq!(client.ask("SET key1 new"), "OK");
    for name in ["first", "second"] {
        run(&["backup", &address, name], 0);
        assert_eq!(json(&["status", &address], 0)["shards"][0]["damaged_records"], 1);
    }
    assert_eq!(run(&["get", &place.at("to/second"), "keys", "key2"], 0), "value2\n");
}
