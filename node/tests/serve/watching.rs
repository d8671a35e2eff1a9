//! Clients that receive changes: Redis keyspace notifications, and `slotcask watch` through a server.

use crate::common::{Server, refusal, slotcask};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

fn db(dir: &tempfile::TempDir) -> String {
    dir.path().join("db").to_str().unwrap().to_owned()
}

#[test]
fn keyspace_and_expired_events() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&db(&dir), &[]);
    let (mut writer, mut all, mut one) = (server.client(), server.client(), server.client());
    assert_eq!(all.ask("PSUBSCRIBE __keyspace@0__:*"), "['psubscribe' '__keyspace@0__:*' :1]");
    one.send("SUBSCRIBE __keyevent@0__:expired __keyspace@0__:b");
    assert_eq!(one.receive().unwrap(), "['subscribe' '__keyevent@0__:expired' :1]");
    assert_eq!(one.receive().unwrap(), "['subscribe' '__keyspace@0__:b' :2]");
    writer.ask_each(&["SET a 1", "SET b 2", "DEL b"]);
    assert_eq!(writer.ask("SET c 3 PX 1"), "OK");
    let mut told: Vec<String> = (0..6).map(|_| all.receive().unwrap()).collect();
    // Keys of different shards arrive in any order.
    told.sort();
    let expected = ["a' 'set", "b' 'del", "b' 'set", "c' 'expire", "c' 'expired", "c' 'set"]
        .map(|text| format!("['pmessage' '__keyspace@0__:*' '__keyspace@0__:{text}']"));
    assert_eq!(told, expected);
    let mut told: Vec<String> = (0..3).map(|_| one.receive().unwrap()).collect();
    told.sort();
    let expected = [
        "['message' '__keyevent@0__:expired' 'c']",
        "['message' '__keyspace@0__:b' 'del']",
        "['message' '__keyspace@0__:b' 'set']",
    ];
    assert_eq!(told, expected);
    // In protocol version 2, a subscribed client cannot send other commands until it unsubscribes.
    assert!(one.ask("GET a").starts_with("-ERR Can't execute 'get'"));
    assert_eq!(one.ask("PING"), "['pong' '']");
    assert_eq!(one.ask("UNSUBSCRIBE __keyspace@0__:b"), "['unsubscribe' '__keyspace@0__:b' :1]");
    assert_eq!(one.ask("UNSUBSCRIBE"), "['unsubscribe' '__keyevent@0__:expired' :0]");
    assert_eq!(one.ask("UNSUBSCRIBE"), "['unsubscribe' nil :0]");
    assert_eq!(one.ask("GET a"), "'1'");
}

#[test]
fn events_that_are_switched_off_are_not_sent() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&db(&dir), &[]);
    let (mut writer, mut all) = (server.client(), server.client());
    assert_eq!(all.ask("PSUBSCRIBE __key*__:*"), "['psubscribe' '__key*__:*' :1]");
    assert_eq!(writer.ask("CONFIG SET notify-keyspace-events Kg"), "OK");
    assert_eq!(writer.ask("SET a 1"), "OK");
    assert_eq!(writer.ask("DEL a"), ":1");
    let message = "['pmessage' '__key*__:*' '__keyspace@0__:a' 'del']";
    assert_eq!(all.receive().unwrap(), message);
    assert_eq!(writer.ask("SET a 2"), "OK");
    assert_eq!(writer.ask("DEL a"), ":1");
    assert_eq!(all.receive().unwrap(), message);
}

#[test]
fn the_command_line_watches_through_the_port() {
    let dir = tempfile::tempdir().unwrap();
    let db = db(&dir);
    let server = Server::start(&db, &[]);
    let (address, mut writer) = (server.address.to_string(), server.client());
    assert_eq!(writer.ask("SET user:1 one"), "OK");
    let watch = |arguments: &[&str]| {
        let mut command = slotcask(&["watch", &address, "keys"]);
        command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().unwrap()
    };
    let mut child = watch(&["--json", "--prefix", "user:", "--previous", "--count", "2"]);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let parse = |line: String| serde_json::from_str::<serde_json::Value>(&line).unwrap();
    assert_eq!(parse(lines.next().unwrap())["event"], "created");
    writer.ask_each(&["SET other x", "SET user:1 two", "DEL user:1"]);
    let (put, delete) = (parse(lines.next().unwrap()), parse(lines.next().unwrap()));
    assert_eq!(
        (&put["event"], &put["value"], &put["previous"]),
        (&"put".into(), &"two".into(), &"one".into())
    );
    assert_eq!((&delete["event"], &delete["previous"]), (&"delete".into(), &"two".into()));
    assert!(child.wait().unwrap().success() && lines.next().is_none());
    // Continue from the saved position.
    let rest =
        watch(&["--from", put["position"].as_str().unwrap(), "--prefix", "user:", "--count", "1"]);
    assert_eq!(
        String::from_utf8(rest.wait_with_output().unwrap().stdout).unwrap(),
        "delete\tuser:1\n"
    );
    // The server has the directory open, so the command must use its address.
    let said = refusal(&mut slotcask(&["--wait", "0", "watch", &db, "keys"]), 5);
    assert!(said.contains("slotcask watch HOST:PORT"), "{said}");
}

#[test]
fn the_command_line_watches_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let db = db(&dir);
    let run = |arguments: &[&str]| {
        let output = slotcask(arguments).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    run(&["create", &db, "--table", "t", "--kind", "cask"]);
    run(&["put", &db, "t", "a", "1"]);
    run(&["del", &db, "t", "a"]);
    // The log has at least the last change. No further change can follow, so the command ends.
    let (code, events) = run(&["watch", &db, "t"]);
    assert!(code == Some(0) && events.ends_with("delete\ta\n"), "{code:?} {events}");
    assert_eq!(run(&["watch", &db, "t", "--from", "elsewhere"]).0, Some(2));
}

#[test]
fn a_refused_secret_is_an_error_of_usage() {
    let server = Server::fresh(&[]);
    let mut watch = slotcask(&["watch", &server.address.to_string(), "keys"]);
    assert_eq!(watch.env("SLOTCASK_SECRET", "abc").output().unwrap().status.code(), Some(2));
}
