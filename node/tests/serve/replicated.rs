//! A leader and its follower in two processes.

use crate::common::{Client, PATIENCE, Place, Server, assert_begins, serve};
use std::io::BufRead;
use std::net::SocketAddr;

/// Starts a leader. Returns its address for followers.
pub fn lead(db: &str, at: &str, options: &[&str]) -> (Server, String) {
    let mut all = vec!["--replicate", at];
    all.extend(options);
    let mut server = Server::start(db, &all);
    let mut line = String::new();
    server.output.read_line(&mut line).expect("standard output can be read");
    let address = line.trim().strip_prefix("followers connect to ").expect("the second line");
    (server, address.to_owned())
}

pub fn follow(db: &str, leader: &str) -> Server {
    Server::start(db, &["--leader-addr", leader])
}

/// Starts a leader on a free port, and sets `a` to 1. Returns its address for followers.
#[track_caller]
pub fn lead_with_a(db: &str) -> (Server, String) {
    let (leader, replicate) = lead(db, "127.0.0.1:0", &[]);
    assert_eq!(leader.client().ask("SET a 1"), "OK");
    (leader, replicate)
}

/// Starts a server, and waits until it has the value of [`lead_with_a`].
#[track_caller]
pub fn start_with_a(db: &str, options: &[&str]) -> Server {
    let server = Server::start(db, options);
    await_answer(server.address, "GET a", "'1'");
    server
}

/// As [`start_with_a`], for a follower without other options.
#[track_caller]
pub fn follow_with_a(db: &str, leader: &str) -> Server {
    start_with_a(db, &["--leader-addr", leader])
}

/// Repeats a command until the expected answer arrives. Reconnects if the connection ends.
#[track_caller]
pub fn await_answer(address: SocketAddr, command: &str, expected: &str) {
    let mut last = None;
    let start = std::time::Instant::now();
    while last.as_deref() != Some(expected) {
        assert!(start.elapsed() < PATIENCE, "{command}: {last:?}, not {expected}");
        let mut client = Client::to(address);
        client.send(command);
        last = client.receive();
    }
}

#[test]
fn either_may_be_killed_and_the_follower_may_lead() {
    let place = Place::new();
    let (first, second) = (place.at("first"), place.at("second"));
    let (leader, address) = lead(&first, "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let follower = follow_with_a(&second, &address);
    assert_begins(&follower.client().ask("SET a 2"), "-READONLY ");
    assert_eq!(client.ask("SET b 2"), "OK");
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    assert_eq!(follower.client().ask("GET b"), "'2'");
    // Kill the follower, which then continues where it stopped.
    drop(follower);
    assert_eq!(client.ask("SET c 3"), "OK");
    let follower = follow(&second, &address);
    await_answer(follower.address, "GET c", "'3'");
    // Kill the leader, and start it again at the same address.
    drop((client, leader));
    let (leader, _) = lead(&first, &address, &[]);
    assert_eq!(leader.client().ask("SET d 4"), "OK");
    await_answer(follower.address, "GET d", "'4'");
    // Stop the leader for good, and promote the follower.
    drop(leader);
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    await_answer(follower.address, "SET e 5", "OK");
    await_answer(follower.address, "MGET a b c d e", "['1' '2' '3' '4' '5']");
    assert_begins(&follower.client().ask("ROLE"), "['master' ");
}

#[test]
fn writes_are_answered_when_followers_have_them() {
    let place = Place::new();
    let options = ["--sync-replicas", "1", "--replica-timeout", "200ms"];
    let (leader, address) = lead(&place.at("first"), "127.0.0.1:0", &options);
    // One error for all commands of a transaction.
    let mut client = leader.client();
    let mut transact = |commands: &[&str]| {
        for command in ["MULTI"].iter().chain(commands) {
            assert!(!client.ask(command).starts_with('-'), "{command}");
        }
        client.ask("EXEC")
    };
    let late = transact(&["SET a 0", "INCR a"]);
    assert!(late.starts_with("-UNKNOWN ") && late.contains("NOREPLICAS"), "{late}");
    // Clients repeat a command after NOREPLICAS, so it must not have run.
    let mut refusals = vec![transact(&["GET a", "INCR a"])];
    let script = "EVAL return(redis.pcall('INCR','a')) 0";
    refusals
        .extend(["INCR a", "DEL a", "BLPOP jobs 1", "FLUSHALL", script].map(|it| client.ask(it)));
    assert!(refusals.iter().all(|it| it.starts_with("-NOREPLICAS ")), "{refusals:?}");
    assert_eq!(client.ask("GET a"), "'1'");
    let follower = follow_with_a(&place.at("second"), &address);
    assert!(follower.client().ask("HELLO").contains("'role' 'replica'"));
    await_answer(leader.address, "SET b 2", "OK");
    assert_eq!(follower.client().ask("GET b"), "'2'");
}

#[test]
fn clears_and_writes_without_effect_are_answered_when_followers_have_them() {
    let place = Place::new();
    let db = place.db();
    let options = ["--sync-replicas", "1", "--replica-timeout", "20ms"];
    for commands in [
        &["FLUSHALL"][..],
        &["FLUSHDB"],
        &["MULTI", "FLUSHALL", "EXEC"],
        &["EVAL return(redis.call('FLUSHALL')) 0"],
        &["EVAL return(redis.call('EXISTS','job')) 0"],
        &["MULTI", "EVAL return(redis.call('EXISTS','job')) 0", "EXEC"],
        &["SELECT 5", "DEL job"],
        &["SELECT 6", "LPOP jobs"],
    ] {
        // After a timeout, a server refuses writes.
        let (leader, _) = lead(&db, "127.0.0.1:0", &options);
        let mut client = leader.client();
        assert_eq!(client.ask("EVAL_RO return(redis.call('EXISTS','job')) 0"), ":0");
        let answers: Vec<_> = commands.iter().map(|command| client.ask(command)).collect();
        assert!(answers[answers.len() - 1].starts_with("-UNKNOWN "), "{commands:?}: {answers:?}");
    }
}

#[test]
fn subscribers_of_a_follower_learn_of_expired_keys() {
    let place = Place::new();
    let (leader, follower, _) = crate::common::leader_and_follower(&place);
    let mut subscriber = follower.client();
    subscriber.ask("SUBSCRIBE __keyevent@0__:expired");
    assert_eq!(leader.client().ask("SET b 2 PX 1"), "OK");
    assert_eq!(subscriber.receive().unwrap(), "['message' '__keyevent@0__:expired' 'b']");
}

#[test]
fn a_backup_is_a_store() {
    let place = Place::new();
    let server = Server::start(&place.at("db"), &["--backups", &place.at("backups")]);
    assert_eq!(server.client().ask("SET a 1"), "OK");
    assert_eq!(server.client().ask("BGSAVE"), "Background saving started");
    server.await_part("the backup", "INFO persistence", "rdb_bgsave_in_progress:0\r");
    assert_eq!(server.client().ask("SET a 2"), "OK");
    let mut made = std::fs::read_dir(place.at("backups")).unwrap();
    let backup = made.next().expect("there is one").unwrap().path();
    let copy = Server::of(&mut serve(backup.to_str().unwrap(), &[]));
    assert_eq!(copy.client().ask("GET a"), "'1'");
}
