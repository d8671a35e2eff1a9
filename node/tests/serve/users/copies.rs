//! The users reach every copy of the store, and no earlier release.

use super::{Port, log_in};
use crate::clusters::Trio;
use crate::common::{Client, PATIENCE, Place, Server, leader_and_follower, run, wait_until};
use crate::replicated::{await_answer, lead};
use slotcask_replication::position::{EpochId, FollowerId, Position};
use slotcask_replication::wire::{Ack, Frame, SyncRequest};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

const APP: &str = "ACL SETUSER app on >word ~app:* +@read +@write (+get ~a)";

#[track_caller]
fn check_app(address: SocketAddr) {
    let mut client = log_in(address, "app");
    client.gets("GET app:1", "nil");
    client.gets("GET b", "-NOPERM ");
}

fn has_feature(dir: &str) -> bool {
    slotcask_redis::Users::are_in(&slotcask_io::Env::system(Default::default()), Path::new(dir))
}

#[test]
fn followers_backups_and_resharded_stores_have_the_users() {
    let place = Place::new();
    let path = |name| place.at(name);
    let (leader, follower, replicate) = leader_and_follower(&place);
    let mut admin = leader.client();
    admin.gets("ACL SETUSER app +nonsense", "-ERR Error in ACL SETUSER");
    assert_eq!((admin.say("ACL DELUSER app"), has_feature(&path("first"))), (":0".into(), false));
    admin.ok(APP);
    admin.ok("ACL SETUSER gone on >word +ping");
    admin.ok("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru");
    admin.ok("FLUSHALL");
    admin.ok("CONFIG SET maxmemory 0");
    assert_eq!([admin.say("KEYS *"), admin.say("DBSIZE")], ["[]", ":0"]);
    assert!(!admin.say("SLOTCASK.EXPORT 11").contains("app"));
    let late = Server::start(&path("late"), &["--leader-addr", &replicate]);
    for copy in [&follower, &late] {
        await_answer(copy.address, "AUTH gone word", "OK");
        check_app(copy.address);
    }
    follower.client().gets("ACL SETUSER other", "-READONLY ");
    let mut gone = log_in(follower.address, "gone");
    admin.gets("ACL DELUSER gone", ":1");
    assert_eq!(gone.receive(), None);

    drop(leader);
    follower.client().ok("REPLICAOF NO ONE");
    await_answer(follower.address, "ACL SETUSER other", "OK");
    check_app(follower.address);
    // The first process recovers the killed store.
    let mut restarted = Server::start(&path("first"), &[]);
    restarted.terminate();
    run(&["backup", &path("first"), &path("backup")], 0);
    run(&["restore", &path("backup"), &path("restored")], 0);
    run(&["reshard", &path("first"), &path("resharded"), "--shards", "3"], 0);
    run(&["salvage", &path("first"), &path("salvaged")], 0);
    assert!(!run(&["stat", &path("first")], 0).contains("users"));
    for name in ["first", "restored", "resharded", "salvaged"] {
        assert!(has_feature(&path(name)), "{name}");
        let server = Server::start(&path(name), &[]);
        check_app(server.address);
        let mut admin = server.client();
        (0..4).for_each(|at| admin.ok(&format!("ACL SETUSER user{at}")));
        admin.gets("ACL USERS", "['app' 'default' 'user0' ");
    }
}

#[test]
fn a_follower_of_protocol_7_delays_the_first_user_and_is_then_refused() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    let connect = || {
        let request = SyncRequest {
            protocol_min: 1,
            protocol_max: 7,
            shard: 0,
            store: None,
            follower: FollowerId { node: [1; 16], nonce: 1 },
            history: EpochId::default(),
            position: Position::default(),
        };
        let ack = Frame::Ack(Ack { applied: 0, durable: 0, room: 0, wait_ms: 0 });
        let mut stream = TcpStream::connect(&replicate).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&[Frame::SyncRequest(request).encode(), ack.encode()].concat()).unwrap();
        stream
    };
    let (older, mut admin) = (connect(), leader.client());
    wait_until("the follower", || admin.say("INFO").contains("connected_slaves:1"));
    admin.gets(APP, "-ERR users need this release on all followers");
    assert!(!has_feature(&place.db()));
    drop(older);
    await_answer(leader.address, "ACL SETUSER app", "OK");
    let mut refusal = Vec::new();
    // The leader may reset the connection, because it has not read the Ack.
    let _ = connect().read_to_end(&mut refusal);
    assert!(String::from_utf8_lossy(&refusal).contains("has users"));
}

#[test]
fn a_cluster_needs_all_releases_for_the_first_user_and_keeps_it_over_a_failover() {
    let mut trio = Trio::new();
    let file =
        trio.place.file("users", "user app on >word ~app:* +@read\nuser ops on >word +@all\n");
    trio.servers.clear();
    trio.options = vec!["--acl-file".to_owned(), file];
    for at in 0..2 {
        // The member may not have written the file yet.
        let _ = std::fs::remove_file(Path::new(&trio.db(at)).join("upgraded-redis-users"));
    }
    trio.servers = std::thread::scope(|scope| {
        let trio = &trio;
        let starting = [0, 1].map(|at| scope.spawn(move || trio.start(at, "127.0.0.1:0")));
        starting.map(|server| server.join().unwrap()).into()
    });
    await_answer(trio.servers[0].address, "SET a 1", "OK");
    let refusal = trio.client(0).say(APP);
    assert!(
        refusal.contains("need this release") && refusal.contains(&trio.members[2]),
        "{refusal}"
    );

    trio.servers.push(trio.start(2, "127.0.0.1:0"));
    let other = (trio.leader(0) + 1) % 3;
    await_answer(trio.servers[other].address, "ACL LOAD", "OK");
    (0..3).for_each(|at| check_app(trio.servers[at].address));
    trio.compare();
    let mut admin = trio.client(other);
    admin.ok("MULTI");
    admin.gets("ACL DELUSER app", "-ERR Command not allowed inside a transaction");

    // One member is enough for a recovery, although the leader runs the commands.
    trio.client(other).ok("ACL SETUSER default off -@all");
    drop(trio.servers.remove(other));
    trio.options.push("--acl-recover".to_owned());
    trio.servers.insert(other, trio.start(other, "127.0.0.1:0"));
    await_answer(trio.servers[other].address, "ACL SETUSER default on +@all", "OK");

    let leader = trio.leader(other);
    drop(trio.servers.remove(leader));
    for server in &trio.servers {
        await_answer(server.address, "SET a 2", "OK");
        check_app(server.address);
        assert_eq!(Client::to(server.address).say("ACL USERS"), "['app' 'default' 'ops']");
    }
}

#[test]
fn a_member_that_missed_the_closing_of_default_admits_nobody_for_good() {
    let trio = Trio::new();
    await_answer(trio.servers[0].address, "ACL SETUSER ops on >word +@all allkeys", "OK");
    await_answer(trio.servers[2].address, "AUTH ops word", "OK");
    let leader = trio.leader(0);
    let (away, mut ops) = ((leader + 1) % 3, log_in(trio.servers[leader].address, "ops"));
    let mut early = trio.client(away);
    early.gets("PING", "PONG");
    trio.servers[away].signal("STOP");
    ops.ok("ACL SETUSER default >word");
    // The member finds this command before it has applied the change.
    early.write(&super::words("SET k anonymous"));
    trio.servers[away].signal("CONT");
    assert!(early.read().starts_with("-NOAUTH"));
    wait_until("the change", || early.say("PING").starts_with("-NOAUTH"));
    ops.gets("GET k", "nil");
    early.ok("AUTH word");
    early.ok("SET k known");
    // As in Redis, the connection that closes `default` stays.
    ops.ok("ACL SETUSER default nopass");
    let lines = ["ACL SETUSER default off", "ACL SETUSER other", "SET k own"].map(str::to_owned);
    trio.client(leader).all_get(&lines, "OK");
}

#[test]
fn a_lost_row_of_default_does_not_open_the_store() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    server.client().ok("ACL SETUSER ops on >word +@all");
    server.terminate();
    let store = slotcask::Store::open(place.db()).unwrap();
    let users = store.open_cask(slotcask_format::superblock::REDIS_USERS_TABLE).unwrap();
    users.delete("user default").unwrap();
    store.close().unwrap();
    let server = Server::start(&place.db(), &[]);
    await_answer(server.address, "AUTH ops word", "OK");
    server.client().gets("GET k", "-NOAUTH");
}
