//! One server or cluster as the owner of all hash slots.

use super::Groups;
use crate::clusters::Trio;
use crate::common::{Client, Place, Server, run, serve};

const CROSS_SLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot";

fn has_all_hash_slots(server: &Server) {
    let (mut client, port) = (server.client(), server.address.port());
    let id = client.ask("CLUSTER MYID").replace('\'', "");
    assert_eq!(id.len(), 40);
    assert_eq!(
        client.ask("CLUSTER SLOTS"),
        format!("[[:0 :16383 ['127.0.0.1' :{port} '{id}' []]]]")
    );
    let nodes = client.ask("CLUSTER NODES");
    assert!(nodes.starts_with(&format!("'{id} 127.0.0.1:{port}@")), "{nodes}");
    assert!(nodes.ends_with(" myself,master - 0 0 0 connected 0-16383\n'"), "{nodes}");
    for (line, part) in [
        ("CLUSTER SHARDS", "['slots' [:0 :16383] 'nodes' [['id'"),
        ("CLUSTER INFO", "cluster_state:ok\r\n"),
        ("INFO", "cluster_enabled:1\r\n"),
        ("HELLO 2", "'mode' 'cluster'"),
        ("CLUSTER SETSLOT 1 STABLE", "--cluster-use-atomic-slot-migration"),
    ] {
        let answer = client.ask(line);
        assert!(answer.contains(part), "{line}: {answer}");
    }
    keeps_the_limits(&mut client);
}

fn keeps_the_limits(client: &mut Client) {
    client.check_starts(&[
        ("CLUSTER KEYSLOT x{a}", ":15495"),
        ("MSET {a}1 1 {a}2 2", "OK"),
        ("MSET a 1 b 2", CROSS_SLOT),
        ("EVAL return~1 2 a b", CROSS_SLOT),
        ("ZUNIONSTORE b 1 a", CROSS_SLOT),
        ("SORT a STORE b", CROSS_SLOT),
        ("XREAD STREAMS a b 0 0", CROSS_SLOT),
        ("BLPOP a b 0", CROSS_SLOT),
        ("WATCH a b", CROSS_SLOT),
        ("SSUBSCRIBE a b", CROSS_SLOT),
        ("SORT a BY {a}*", "[]"),
        ("SORT a GET x*", "-ERR BY and GET options of SORT denied"),
        ("SELECT 0", "OK"),
        ("SELECT 1", "-ERR SELECT is not allowed in cluster mode"),
        ("MOVE a 1", "-ERR MOVE is not allowed in cluster mode"),
        ("SWAPDB 0 1", "-ERR SWAPDB is not allowed in cluster mode"),
        ("COPY {a}1 {a}3 DB 1", "-ERR Copying to another database is not allowed"),
        ("MULTI", "OK"),
        ("SET a 1", "QUEUED"),
        ("SET b 1", "QUEUED"),
        ("EXEC", CROSS_SLOT),
        ("DBSIZE", ":2"),
        ("CLUSTER COUNTKEYSINSLOT 15495", ":2"),
        ("CLUSTER GETKEYSINSLOT 15495 1", "['{a}"),
        ("CLUSTER GETKEYSINSLOT 15495 0", "[]"),
        ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid or out of range slot"),
        ("READONLY", "OK"),
        ("MGET a b", CROSS_SLOT),
        ("ASKING", "OK"),
    ]);
}

#[test]
fn a_server_owns_all_hash_slots() {
    let server = Server::fresh(&["--redis-cluster"]);
    has_all_hash_slots(&server);
    let answer = server.client().ask("CLUSTER MEET 127.0.0.1 1 1");
    assert!(answer.ends_with("start this server with --cluster"), "{answer}");
}

#[test]
fn a_cluster_owns_all_hash_slots() {
    has_all_hash_slots(&Groups::apart(1).servers[0]);
}

#[test]
fn a_write_ends_the_stale_reads_of_its_connection() {
    let mut trio = Trio::unstarted();
    trio.options = vec!["--redis-cluster".to_owned()];
    trio.start_all();
    let mut client = trio.client((trio.leader(0) + 1) % 3);
    assert_eq!(client.ask("READONLY"), "OK");
    for turn in 1..=200 {
        assert_eq!(client.ask("INCR key"), format!(":{turn}"));
        assert_eq!(client.ask("GET key"), format!("'{turn}'"));
    }
}

#[test]
fn clients_get_the_announced_address() {
    let place = Place::new();
    let options = ["--redis-cluster", "--redis-cluster-announce", "db.example:7000"];
    let slots = Server::start(&place.db(), &options).client().ask("CLUSTER SLOTS");
    assert!(slots.starts_with("[[:0 :16383 ['db.example' :7000 "), "{slots}");
    for wrong in ["0.0.0.0:7000", "[::]:7000", "redis://db.example:7000"] {
        run(&["serve", &place.db(), "--redis-cluster", "--redis-cluster-announce", wrong], 2);
    }
}

#[test]
fn the_option_is_refused_while_other_databases_have_keys() {
    let place = Place::new();
    let (server, mut client) = place.serve(&[]);
    assert_eq!(client.ask("CLUSTER SLOTS"), "-ERR This instance has cluster support disabled");
    assert_eq!([client.ask("SELECT 3"), client.ask("MSET a 1 b 2")], ["OK", "OK"]);
    drop(server);
    let output = serve(&place.db(), &["--redis-cluster"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("the database 3 has keys"));
}
