//! The sweeper's list and bookmark: it reads nothing without a reason, and misses no removal.

use crate::clusters::Trio;
use crate::common::{
    Client, Place, Server, field, json, leader_and_follower, run, stop, wait_for, wait_until,
};
use crate::replicated::await_answer;

/// Number of the lists that [`fill`] writes, and a lower bound on the bytes of the parts of each.
const LISTS: usize = 300;
const LIST_SIZE: usize = 3000;

/// A counter of the sweeper's thread.
fn sweeper_count(server: &Server, file: &str, name: &str) -> u64 {
    let thread = wait_for("the sweeper", || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", server.child.id())).unwrap();
        let mut paths = threads.flatten().map(|thread| thread.path());
        paths.find(|it| std::fs::read(it.join("comm")).is_ok_and(|name| name == b"sweeper\n"))
    });
    field(&std::fs::read_to_string(thread.join(file)).unwrap(), name)
}

/// Returns the bytes that the sweeper has read, after it has slept some more times.
pub fn read_at_rest(server: &Server) -> u64 {
    let sleeps = || sweeper_count(server, "status", "voluntary_ctxt_switches");
    let mut seen = (sleeps(), sweeper_count(server, "io", "rchar"));
    wait_for("the sweeper to rest", || {
        let now = (sleeps(), sweeper_count(server, "io", "rchar"));
        seen = if now.1 == seen.1 { seen } else { now };
        (now.0 >= seen.0 + 3).then_some(now.1)
    })
}

fn fill(client: &mut Client) {
    // Small commands keep the entries of a cluster short.
    for key in 1..=LISTS {
        assert_eq!(client.ask(&format!("RPUSH {key} {}", "x".repeat(LIST_SIZE))), ":1");
    }
}

pub fn info(client: &mut Client, name: &str) -> usize {
    client.field("INFO", name)
}

pub fn size(client: &mut Client) -> usize {
    info(client, "used_memory_dataset")
}

/// Waits until the parts of `count` lists are gone.
fn await_sweeps(client: &mut Client, filled: usize, count: usize) {
    wait_until("the sweeps", || size(client) <= filled - count * LIST_SIZE);
}

/// Returns the bytes of the keys of a stopped store with lists.
fn filled(place: &Place) -> usize {
    let server = Server::start(&place.db(), &[]);
    fill(&mut server.client());
    let filled = size(&mut server.client());
    read_at_rest(&server);
    stop(server);
    filled
}

#[test]
fn a_start_reads_nothing_and_later_removals_are_still_swept() {
    let place = Place::new();
    let filled = filled(&place);
    // The first of these servers is killed.
    assert_eq!(read_at_rest(&Server::start(&place.db(), &[])) / 16_000, 0);
    let (server, mut client) = place.serve(&[]);
    // A write before the sweeper's start counts as one of the last server, and causes a scan.
    read_at_rest(&server);
    assert_eq!(client.ask("SET new key"), "OK");
    assert_eq!(read_at_rest(&server) / 16_000, 0);
    client.all_succeed(&["SET 1 text", "DEL 2", "PEXPIRE 3 1", "RENAME 4 5", "COPY 6 7 REPLACE"]);
    await_sweeps(&mut client, filled, 4);
    read_at_rest(&server);
    stop(server);
    let checked = json(&["check", &place.db()], 0);
    assert!(checked["collections"] == LISTS - 4 && checked["parts_to_sweep"] == 0, "{checked}");
}

/// The index shows no difference between a head and a string of its size.
#[test]
fn a_string_of_any_size_frees_the_parts_of_its_key() {
    let place = Place::new();
    filled(&place);
    let (_server, mut client) = place.serve(&[]);
    client.all_ok((1..=LISTS).map(|key| format!("SET {key} {}", "s".repeat(key))));
    wait_until("the sweeps", || size(&mut client) < LISTS * 250);
}

#[test]
fn a_list_that_one_transaction_creates_and_replaces_is_swept() {
    let place = Place::new();
    let filled = filled(&place);
    let (_server, mut client) = place.serve(&[]);
    let script = "redis.call('rpush','brief',('x'):rep(9000))~redis.call('set','brief',1)";
    assert_eq!(client.ask(&format!("EVAL {script} 0")), "nil");
    await_sweeps(&mut client, filled + 100, 0);
}

/// An earlier release is such a writer too: it leaves the bookmark as it is.
#[test]
fn removals_without_a_sweeper_are_found_after_the_bookmark() {
    let place = Place::new();
    let filled = filled(&place);
    for (count, words) in [(1, &["put", "1", "text"][..]), (2, &["del", "2"])] {
        run(&[&[words[0], &place.db(), "keys"], &words[1..]].concat(), 0);
        let server = Server::start(&place.db(), &[]);
        await_sweeps(&mut server.client(), filled, count);
        stop(server);
    }
}

#[test]
fn a_store_without_a_bookmark_is_scanned_once() {
    let place = Place::new();
    let filled = filled(&place);
    let store = slotcask::Store::open(place.db()).unwrap();
    store.open_cask("keys").unwrap().put("1", "text").unwrap();
    let meta = store.open_cask("keys.meta").unwrap();
    assert!(meta.contains("swept").unwrap());
    meta.delete("swept").unwrap();
    drop(meta);
    store.close().unwrap();
    let server = Server::start(&place.db(), &[]);
    await_sweeps(&mut server.client(), filled, 1);
    stop(server);
    assert_eq!(read_at_rest(&Server::start(&place.db(), &[])) / 16_000, 0);
}

#[test]
fn a_key_that_expires_between_two_servers_is_swept() {
    let place = Place::new();
    let filled = filled(&place);
    let server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask("PEXPIRE 1 2000"), ":1");
    stop(server);
    let store = slotcask::Options::new().read_only(true).open(place.db()).unwrap();
    let keys = store.open_cask("keys").unwrap();
    wait_until("the expiry", || keys.get("1").unwrap().is_none());
    drop((keys, store));
    await_sweeps(&mut Server::start(&place.db(), &[]).client(), filled, 1);
}

#[test]
fn a_promoted_follower_sweeps_for_its_killed_leader() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let mut client = leader.client();
    fill(&mut client);
    let filled = size(&mut client);
    read_at_rest(&leader);
    assert_eq!(client.ask("MSET 1 text 2 text"), "OK");
    await_answer(follower.address, "TYPE 2", "string");
    drop(leader);
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    await_answer(follower.address, "SET 3 text", "OK");
    await_sweeps(&mut follower.client(), filled, 3);
}

#[test]
fn a_new_leader_of_a_cluster_reads_nothing_and_sweeps() {
    let mut trio = Trio::with(&["--cluster-heartbeat", "500ms"]);
    let leader = trio.leader(0);
    wait_until("the new types", || trio.client(leader).ask("HSET hash f v") == ":1");
    fill(&mut trio.client(leader));
    let filled = size(&mut trio.client(leader));
    let mut applied = (0, 0);
    wait_until("a log at rest", || {
        read_at_rest(&trio.servers[leader]);
        applied = (applied.1, info(&mut trio.client(leader), "raft_applied"));
        applied.0 == applied.1
    });
    // A restart empties the heir's cache.
    let heir = (leader + 1) % 3;
    trio.servers[heir].terminate();
    trio.servers[heir] = trio.start(heir, "127.0.0.1:0");
    run(&["switchover", &trio.servers[heir].address.to_string()], 0);
    assert_eq!(read_at_rest(&trio.servers[heir]) / 300_000, 0);
    assert_eq!(trio.client(heir).ask("MSET 1 text 2 text"), "OK");
    trio.servers[heir].signal("KILL");
    await_sweeps(&mut trio.client(leader), filled, 2);
}

#[test]
fn the_parts_of_a_removed_key_cause_no_refusal_and_no_eviction() {
    for policy in ["noeviction", "allkeys-lru"] {
        let (server, mut client) = Server::with_client(&["--maxmemory-policy", policy]);
        let push = format!("RPUSH big {}", vec!["x".repeat(1000); 2000].join(" "));
        assert_eq!([client.ask("SET a 1"), client.ask("SET b 1")], ["OK", "OK"]);
        for removal in ["DEL big", "SET big text"] {
            assert_eq!(client.ask("CONFIG SET maxmemory 0"), "OK");
            client.ask("DEL big other");
            wait_until("the sweep", || size(&mut client) < 1000);
            assert_eq!(client.ask(&push), ":2000");
            let max = size(&mut client) + 1000;
            assert_eq!(client.ask(&format!("CONFIG SET maxmemory {max}")), "OK");
            read_at_rest(&server);
            let text = "t".repeat(500_000);
            let commands = [removal, &format!("SET other {text}"), "SET c 1"];
            client.raw(&commands.map(crate::common::encode_line).concat());
            let answers = commands.map(|_| client.text());
            assert_eq!(answers[1..], ["OK", "OK"], "{policy}, {removal}");
            assert_eq!(info(&mut client, "evicted_keys"), 0, "{policy}, {removal}");
        }
    }
}
