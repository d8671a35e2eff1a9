//! The required feature `redis_types`: which stores get it, and which followers and members delay it.
//! `tests/scenarios/upgrade` checks the same with the binary of an earlier release.

use crate::clusters::Trio;
use crate::common::{PATIENCE, Place, Server, leader_and_follower, run, wait_until};
use crate::replicated::{await_answer, lead};
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_format::superblock::{FEATURE_REDIS_TYPES, Superblock};
use slotcask_replication::position::{EpochId, FollowerId, Position};
use slotcask_replication::wire::{Ack, Frame, SyncRequest};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

fn has_feature(dir: impl AsRef<Path>) -> bool {
    let bytes = std::fs::read(dir.as_ref().join(SUPERBLOCK)).unwrap();
    Superblock::decode_file(&bytes).unwrap().0.features_required.get() & FEATURE_REDIS_TYPES != 0
}

#[test]
fn the_feature_comes_with_the_first_new_type_and_reaches_every_copy() {
    let place = Place::new();
    let path = |name| place.at(name);
    let (mut leader, follower, replicate) = leader_and_follower(&place);
    let mut client = leader.client();
    assert_eq!([client.ask("RPUSH l a"), client.ask("HGET h f")], [":1", "nil"]);
    await_answer(follower.address, "LLEN l", ":1");
    assert!(!has_feature(path("first")) && !has_feature(path("second")));

    assert_eq!(client.ask("HSET h f v"), ":1");
    let late = Server::start(&path("late"), &["--leader-addr", &replicate]);
    await_answer(follower.address, "HGET h f", "'v'");
    await_answer(late.address, "HGET h f", "'v'");
    leader.terminate();
    run(&["backup", &path("first"), &path("backup")], 0);
    run(&["reshard", &path("first"), &path("resharded"), "--shards", "1"], 0);
    run(&["salvage", &path("first"), &path("salvaged")], 0);
    for name in ["first", "second", "late", "backup", "resharded", "salvaged"] {
        assert!(has_feature(path(name)), "{name}");
    }
    assert!(!run(&["stat", &path("first")], 0).contains("redis-types"));
}

/// Asks for a copy, as a follower of an earlier release does.
pub fn follower_of_protocol(protocol_max: u16, replicate: &str) -> TcpStream {
    let request = SyncRequest {
        protocol_min: 1,
        protocol_max,
        shard: 0,
        store: None,
        follower: FollowerId { node: [1; 16], nonce: 1 },
        history: EpochId::default(),
        position: Position::default(),
    };
    let ack = Ack { applied: 0, durable: 0, room: 0, wait_ms: 0 };
    let mut stream = TcpStream::connect(replicate).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
        .write_all(&[Frame::SyncRequest(request).encode(), Frame::Ack(ack).encode()].concat())
        .unwrap();
    stream
}

#[test]
fn a_follower_of_protocol_5_delays_the_feature_and_is_then_refused() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    let connect = || follower_of_protocol(5, &replicate);
    let older = connect();
    wait_until("the follower", || client.ask("INFO replication").contains("connected_slaves:1"));
    assert!(client.ask("HSET h f v").contains("upgrade"));
    assert_eq!([client.ask("MULTI"), client.ask("SET h v")], ["OK", "QUEUED"]);
    assert!(client.ask("SADD s m").contains("upgrade"));
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    let answers = ["MULTI", "SET h v", "MOVE h 1", "EXEC"].map(|line| client.ask(line));
    assert!(answers[3].starts_with('-') && answers[3].contains("upgrade"), "{answers:?}");
    assert!(
        client
            .ask("EVAL redis.call('set','h',1)~redis.pcall('hset','g',1,1) 0")
            .contains("upgrade")
    );
    assert_eq!([client.ask("RPUSH l a"), client.ask("EXISTS h")], [":1", ":0"]);
    drop(older);
    await_answer(leader.address, "HSET h f v", ":1");
    let mut refusal = Vec::new();
    // The leader may reset the connection, because it has not read the Ack.
    let _ = connect().read_to_end(&mut refusal);
    assert!(String::from_utf8_lossy(&refusal).contains("update the follower"));
}

#[test]
fn a_member_that_is_down_delays_the_feature_only_if_its_release_is_unknown() {
    let mut trio = Trio::new();
    let upgraded = |trio: &Trio, at| Path::new(&trio.db(at)).join("upgraded");
    let knows_both = |at| std::fs::read(upgraded(&trio, at)).is_ok_and(|list| list[0] == 2);
    wait_until("the first probes", || (0..2).all(knows_both));
    let stop_all = |trio: &mut Trio| trio.servers.clear();
    let start_two = |trio: &mut Trio| {
        trio.servers = std::thread::scope(|scope| {
            let trio = &*trio;
            let starting = [0, 1].map(|at| scope.spawn(move || trio.start(at, "127.0.0.1:0")));
            starting.map(|server| server.join().unwrap()).into()
        });
        await_answer(trio.servers[0].address, "SET a 1", "OK");
    };
    stop_all(&mut trio);
    let lists = [0, 1].map(|at| std::fs::read(upgraded(&trio, at)).unwrap());
    (0..2).for_each(|at| std::fs::remove_file(upgraded(&trio, at)).unwrap());
    start_two(&mut trio);
    let refusal = trio.client(0).ask("SADD s m");
    assert!(refusal.contains(&trio.members[2]) && refusal.contains("upgrade"), "{refusal}");
    for mut client in [trio.client(0), trio.client(1)] {
        let answers = ["MULTI", "SET a 2", "SADD s m", "EXEC"].map(|line| client.ask(line));
        assert!(
            answers[3].starts_with("-EXECABORT") && client.ask("GET a") == "'1'",
            "{answers:?}"
        );
        assert!(
            client
                .ask("EVAL redis.call('set','a',2)~redis.call('sadd','s',1) 0")
                .contains("upgrade")
        );
        assert_eq!(client.ask("GET a"), "'1'");
    }

    stop_all(&mut trio);
    (0..2).for_each(|at| std::fs::write(upgraded(&trio, at), &lists[at]).unwrap());
    start_two(&mut trio);
    assert_eq!([trio.client(0).ask("SADD s m"), trio.client(1).ask("SCARD s")], [":1", ":1"]);
    let store = |at| Path::new(&trio.db(at)).join("data/store-0");
    wait_until("both stores", || (0..2).all(|at| has_feature(store(at))));
}
