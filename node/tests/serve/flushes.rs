//! Transactions and scripts that flush a database and also write.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, run};
use crate::large_transactions::create_small;
use crate::replicated::{await_answer, follow, lead};
use crate::several_shards::four_shards;
use slotcask_testing::wait::Stop;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const FILL: &str = "MSET a 1 b 1 c 1 d 1 exported 1 f 1";

/// [`FILL`] with 200 further keys, which differ from round to round.
fn fill(round: usize) -> String {
    FILL.to_owned() + &String::from_iter((0..200).map(|at| format!(" {round}-{at} 1")))
}

/// Commands, and their answers after any [`fill`].
const READS: &[(&str, &str)] = &[
    ("GET a", "'1'"),
    ("MGET a f", "['1' '1']"),
    ("DBSIZE", ":206"),
    ("KEYS [c]", "['c']"),
    ("EVAL_RO return{redis.call('GET','a'),redis.call('GET','f')} 0", "['1' '1']"),
];
const WRITES: &[(&str, &str)] = &[("SETNX b 2", ":0"), ("RENAMENX c d", ":0")];

fn transaction(client: &mut Client, commands: &[&str]) -> String {
    assert_eq!(client.ask("MULTI"), "OK");
    commands.iter().for_each(|command| assert_eq!(client.ask(command), "QUEUED"));
    client.ask("EXEC")
}

/// Flushes and fills the database again and again, while other clients expect the same answers all the time.
fn refill_beside(writer: &mut Client, others: &[(SocketAddr, &[(&str, &str)])]) {
    let is_done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(is_done);
        for (address, commands) in others {
            for (command, expected) in *commands {
                let mut client = Client::to(*address);
                scope.spawn(move || {
                    while !is_done.load(Relaxed) {
                        assert_eq!(client.ask(command), *expected, "{command} at {address}");
                    }
                });
            }
        }
        let mut exporter = Client::to(others[0].0);
        scope.spawn(move || {
            while !is_done.load(Relaxed) {
                // A member's flush may end the export's snapshot, but must not leave it empty.
                let piece = exporter.ask("SLOTCASK.EXPORT 11");
                assert!(piece.starts_with('-') || piece.contains("exported"), "{piece}");
                assert_eq!(exporter.ask("RESET"), "RESET");
            }
        });
        for round in 1..=40 {
            assert_eq!(transaction(writer, &["FLUSHDB", &fill(round)]), "[OK OK]");
        }
    });
}

#[test]
fn neither_leader_nor_follower_shows_the_flush_without_the_writes() {
    for place in [Place::new(), four_shards()] {
        let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
        let follower = follow(&place.at("follower"), &replicate);
        let mut writer = leader.client();
        assert_eq!(writer.ask(&fill(0)), "OK");
        await_answer(follower.address, "MGET a f", "['1' '1']");
        let others = [(leader.address, READS), (leader.address, WRITES), (follower.address, READS)];
        refill_beside(&mut writer, &others);
    }
}

#[test]
fn no_member_shows_the_flush_without_the_writes() {
    let trio = Trio::steady();
    let at = trio.leader(0);
    let mut writer = trio.client(at);
    assert_eq!(writer.ask(&fill(0)), "OK");
    let address = |at: usize| trio.servers[at % 3].address;
    refill_beside(&mut writer, &[(address(at), READS), (address(at + 1), READS)]);
}

#[test]
fn only_the_writes_after_the_flush_remain() {
    for place in [Place::new(), four_shards()] {
        let (server, mut client) = place.serve(&[]);
        let long = format!("RPUSH long{}", format!(" {:0200}", 0).repeat(100));
        client.all_succeed(&[FILL, "EXPIRE a 1000", "EXPIRE b 1000", &long, "COPY c other DB 1"]);
        let commands =
            ["INCR c", "SET early 1", "FLUSHALL", "INCR a", "SET b 2 KEEPTTL", "RPUSH long x"];
        assert_eq!(transaction(&mut client, &commands), "[:2 OK OK :1 OK :1]");
        drop((client, server));
        let (server, mut client) = place.serve(&[]);
        client.check(&[
            ("DBSIZE", ":3"),
            ("MGET a b c early", "['1' '2' nil nil]"),
            ("TTL a", ":-1"),
            ("TTL b", ":-1"),
            ("LRANGE long 0 -1", "['x']"),
            ("SELECT 1", "OK"),
            ("DBSIZE", ":0"),
        ]);
        drop((client, server));
        run(&["check", &place.db()], 0);
    }
}

#[test]
fn deletes_beyond_a_batch_are_refused_and_a_flush_without_writes_is_not() {
    let place = Place::new();
    create_small(&place.db());
    let (_server, mut client) = place.serve(&[]);
    for group in 0..10 {
        let pairs = String::from_iter((0..200).map(|at| format!(" {group}-{at:0200} 1")));
        assert_eq!(client.ask(&format!("MSET{pairs}")), "OK");
    }
    let refusal = transaction(&mut client, &["FLUSHDB", FILL]);
    assert!(refusal.starts_with("-ERR") && refusal.ends_with("flush on its own"), "{refusal}");
    assert_eq!(client.ask("DBSIZE"), ":2000");
    assert_eq!(transaction(&mut client, &[FILL, "FLUSHDB"]), "[OK OK]");
    assert_eq!(client.ask("DBSIZE"), ":0");
}

#[test]
fn deletes_that_nearly_fill_a_batch_send_no_events() {
    let place = Place::new();
    create_small(&place.db());
    let server = Server::start(&place.db(), &[]);
    let (mut client, mut subscriber) = (server.client(), server.client());
    (0..24).for_each(|round| assert_eq!(client.ask(&fill(round)), "OK"));
    assert_eq!(subscriber.ask("CONFIG SET notify-keyspace-events KA"), "OK");
    subscriber.ask("PSUBSCRIBE __keyspace@*");
    assert_eq!(transaction(&mut client, &["FLUSHDB", "HSET h f 1"]), "[OK :1]");
    assert_eq!(subscriber.text(), "['pmessage' '__keyspace@*' '__keyspace@0__:h' 'hset']");
}

#[test]
fn a_flush_of_the_leader_fails_no_read_of_a_follower() {
    let place = four_shards();
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    let follower = follow(&place.at("follower"), &replicate);
    let (mut writer, is_done) = (leader.client(), &AtomicBool::new(false));
    assert_eq!(writer.ask(FILL), "OK");
    await_answer(follower.address, "GET a", "'1'");
    std::thread::scope(|scope| {
        let _stop = Stop(is_done);
        for commands in [["GET a", "DBSIZE"], ["GET a", "KEYS *"]] {
            let mut client = follower.client();
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    let seen = transaction(&mut client, &commands);
                    assert!(!seen.contains("ERR"), "{seen}");
                }
            });
        }
        for _ in 0..100 {
            assert_eq!([FILL, "FLUSHDB", "WAIT 1 0"].map(|it| writer.ask(it)), ["OK", "OK", ":1"]);
        }
    });
}

#[test]
fn a_reader_of_two_databases_sees_both_flushed_or_neither() {
    let place = four_shards();
    let server = Server::start(&place.db(), &[]);
    let (mut writer, is_done) = (server.client(), &AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = Stop(is_done);
        let mut client = server.client();
        scope.spawn(move || {
            while !is_done.load(Relaxed) {
                let seen = transaction(&mut client, &["SELECT 0", "GET a", "SELECT 1", "GET a"]);
                assert!(["[OK '1' OK '1']", "[OK nil OK nil]"].contains(&&*seen), "{seen}");
            }
        });
        for _ in 0..40 {
            let fill = ["SELECT 0", "SET a 1", "SELECT 1", "SET a 1"];
            assert_eq!(transaction(&mut writer, &fill), "[OK OK OK OK]");
            assert_eq!(writer.ask("FLUSHALL"), "OK");
        }
    });
}

/// A member applies each entry in this way.
#[test]
fn no_backup_lies_between_a_clear_and_the_writes_of_its_step() {
    let place = Place::new();
    let store = slotcask::Store::open(place.db()).unwrap();
    let (table, is_done) = (store.cask("keys").unwrap(), AtomicBool::new(false));
    table.put("a", "1").unwrap();
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                let refill = || store.clear_table("keys").and_then(|()| table.put("a", "1"));
                store.in_one_step(refill).unwrap();
            }
        });
        for number in 0..8 {
            let path = place.path(&format!("backup-{number}"));
            store.backup(&path).unwrap();
            assert_eq!(slotcask::Store::open(path).unwrap().open_cask("keys").unwrap().len(), 1);
        }
    });
}
