//! Keyspace events by command name, in all databases and on every kind of server.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, create_keys, encode_line, leader_and_follower, run};

/// Commands, and the events that Redis sends for them, as `database:key name`.
const SCRIPT: &[(&str, &[&str])] = &[
    ("SET s 1", &["0:s set"]),
    ("INCR s", &["0:s incrby"]),
    ("SET s 1 EX 100", &["0:s set", "0:s expire"]),
    ("SET s 2 KEEPTTL", &["0:s set"]),
    ("APPEND s x", &["0:s append"]),
    ("PERSIST s", &["0:s persist"]),
    ("MSETEX 2 a 1 b 2 EX 100", &["0:a expire", "0:a set", "0:b expire", "0:b set"]),
    ("SET a 3 IFEQ 2", &[]),
    ("DELEX a IFEQ 1", &["0:a del"]),
    ("DELIFEQ b 2", &["0:b del"]),
    ("MSET a 1 b 2", &["0:a set", "0:b set"]),
    ("SET a 2 EXAT 1", &["0:a del"]),
    ("MSETEX 2 a 3 b 3 EXAT 1", &["0:b del"]),
    ("XADD x ACKED MAXLEN 0 1 f v", &["0:x xadd", "0:x xtrim"]),
    ("XADD x 2 f v", &["0:x xadd"]),
    ("XDELEX x IDS 1 1", &[]),
    ("XDELEX x IDS 1 2", &["0:x xdel"]),
    ("DELEX x", &["0:x del"]),
    ("HSET h f 1", &["0:h hset"]),
    ("HDEL h none", &[]),
    ("HDEL h f", &["0:h hdel", "0:h del"]),
    ("SELECT 3", &[]),
    ("SADD t a", &["3:t sadd"]),
    ("MOVE t 15", &["3:t move_from", "15:t move_to"]),
    ("SET s 1", &["3:s set"]),
    ("SWAPDB 3 4", &[]),
    ("SELECT 4", &[]),
    ("DEL s", &["4:s del"]),
    ("MULTI", &[]),
    ("RPUSH l a", &[]),
    ("INCR l", &[]),
    ("RPOP l", &[]),
    ("EXEC", &["4:l rpush", "4:l rpop", "4:l del"]),
    ("MSET a 1 b 2", &["4:a set", "4:b set"]),
    ("MULTI", &[]),
    ("FLUSHDB", &[]),
    ("SET b 3", &[]),
    ("EXEC", &["4:b set"]),
    (
        "EVAL redis.call('zadd',KEYS[1],1,'m')~redis.call('pexpire',KEYS[1],1) 1 z",
        &["4:z zadd", "4:z expire", "4:z expired"],
    ),
];

const PATTERN: &str = "__keyspace@*";

fn subscribe(server: &Server, classes: &str) -> Client {
    let mut client = server.client();
    assert_eq!(client.ask(&format!("CONFIG SET notify-keyspace-events {classes}")), "OK");
    client.ask(&format!("PSUBSCRIBE {PATTERN}"));
    client
}

#[track_caller]
fn expect(subscriber: &mut Client, event: &str) {
    let (database, rest) = event.split_once(':').unwrap();
    let (key, name) = rest.split_once(' ').unwrap();
    let message = format!("['pmessage' '{PATTERN}' '__keyspace@{database}__:{key}' '{name}']");
    assert_eq!(subscriber.text(), message);
}

fn run_script(writer: &Server, listeners: &[&Server]) {
    let mut subscribers: Vec<Client> = listeners.iter().map(|it| subscribe(it, "KA")).collect();
    let mut client = writer.client();
    for (command, events) in SCRIPT {
        let answer = client.ask(command);
        assert!(!answer.starts_with('-'), "{command}: {answer}");
        for subscriber in &mut subscribers {
            events.iter().for_each(|event| expect(subscriber, event));
        }
    }
}

#[test]
fn events_have_the_names_of_redis_on_any_number_of_shards() {
    for shards in ["1", "4"] {
        let place = Place::new();
        create_keys(&place.db(), &["--shards", shards]);
        let server = Server::start(&place.db(), &[]);
        run_script(&server, &[&server]);
        for table in ["keys.meta", "keys.parts"] {
            let answer = server.client().ask(&format!("SLOTCASK.WATCH {table}"));
            assert!(answer.contains("belongs to the server"), "{answer}");
        }
    }
}

#[test]
fn a_new_key_is_announced_before_its_other_events() {
    let server = Server::fresh(&[]);
    let mut subscriber = subscribe(&server, "KAn");
    for (command, names) in [
        ("SET a 1 NX EX 100", ["new", "set", "expire"]),
        ("SETEX b 100 1", ["new", "set", "expire"]),
        ("MSETEX 1 c 1 EX 100", ["new", "expire", "set"]),
    ] {
        server.client().ask(command);
        let key = command.split(' ').find(|word| word.starts_with(char::is_lowercase)).unwrap();
        names.iter().for_each(|name| expect(&mut subscriber, &format!("0:{key} {name}")));
    }
}

#[test]
fn a_follower_has_the_events_of_a_leader_without_subscribers() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    run_script(&leader, &[&follower]);
}

#[test]
fn every_member_has_the_events() {
    let trio = Trio::steady();
    let writer = &trio.servers[(trio.leader(0) + 1) % 3];
    run_script(writer, &Vec::from_iter(&trio.servers));
}

#[test]
fn only_events_that_are_heard_and_not_implied_are_written() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let has_notes = |server: Server| {
        drop(server);
        run(&["stat", &place.db(), "--json"], 0).contains("keys.meta")
    };
    let mut client = server.client();
    assert_eq!(client.ask("INCR unheard"), ":1");
    let mut subscriber = subscribe(&server, "KA");
    client.ask_each(&["SET a 1 NX", "MSET b 1", "SET c 1 EX 100 GET", "DEL a"]);
    for event in ["0:a set", "0:b set", "0:c set", "0:c expire", "0:a del"] {
        expect(&mut subscriber, event);
    }
    assert!(!has_notes(server));
    let server = Server::start(&place.db(), &[]);
    let mut subscriber = subscribe(&server, "Kn$");
    for command in ["INCR b", "SET a 1", "SET a 2"] {
        server.client().ask(command);
    }
    for event in ["0:b incrby", "0:a new", "0:a set", "0:a set"] {
        expect(&mut subscriber, event);
    }
    assert!(has_notes(server));
    // The rows of events are not taken for those of a program, which would keep the new types out.
    assert_eq!(Server::start(&place.db(), &[]).client().ask("HSET h f 1"), ":1");
}

#[test]
fn a_table_of_a_program_gets_no_events() {
    let place = Place::new();
    run(&["create", &place.db(), "--table", "keys.meta", "--kind", "cask"], 0);
    run(&["put", &place.db(), "keys.meta", "a", "mine"], 0);
    let before = run(&["scan", &place.db(), "keys.meta"], 0);
    let server = Server::start(&place.db(), &[]);
    let mut subscriber = subscribe(&server, "KA");
    assert_eq!(server.client().ask("INCR n"), ":1");
    expect(&mut subscriber, "0:n set");
    assert_eq!(server.client().ask("SLOTCASK.WATCH keys.meta"), "OK");
    drop(server);
    assert_eq!(run(&["scan", &place.db(), "keys.meta"], 0), before);
}

/// The events exceed the limit for unread messages, at which a subscriber of `PUBLISH` is disconnected.
#[test]
fn a_subscriber_that_lags_catches_up_and_delays_no_other() {
    const COUNT: usize = 1500;
    let server = Server::fresh(&[]);
    let (mut slow, mut quick) = (subscribe(&server, "KA"), server.client());
    // Each pattern adds a message with the long key.
    let patterns: Vec<String> =
        (1..8).map(|stars| format!("{PATTERN}{}", "*".repeat(stars))).collect();
    patterns.iter().for_each(|pattern| drop(slow.ask(&format!("PSUBSCRIBE {pattern}"))));
    quick.ask("SUBSCRIBE __keyspace@0__:last");
    let (mut client, filler) = (server.client(), "k".repeat(4000));
    let commands = (0..COUNT).flat_map(|at| encode_line(&format!("SET {filler}{at} 1")));
    client.raw(&commands.collect::<Vec<u8>>());
    (0..COUNT).for_each(|_| assert_eq!(client.text(), "OK"));
    assert_eq!(client.ask("INCR last"), ":1");
    assert_eq!(quick.text(), "['message' '__keyspace@0__:last' 'incrby']");
    for at in (0..COUNT).flat_map(|at| [at; 8]) {
        assert!(slow.text().ends_with(&format!("k{at}' 'set']")), "{at}");
    }
    assert!(slow.text().ends_with("last' 'incrby']"));
}
