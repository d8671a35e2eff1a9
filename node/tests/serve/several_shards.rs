//! Commands whose keys lie on several shards.

use crate::common::{
    Client, Place, Server, assert_has, create_keys, encode_line, json, run, wait_until,
};
use crate::redis_types_feature::follower_of_protocol;
use crate::replicated::{await_answer, follow, lead};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

pub fn four_shards() -> Place {
    let place = Place::new();
    create_keys(&place.db(), &["--shards", "4"]);
    place
}

/// Serves a store with four shards and without waves, as 0.3.0 has created it. Also returns a follower of that release.
pub fn beside_older_follower(db: &str) -> (Server, TcpStream) {
    let options = slotcask::Options::new().shards(4).independent_shards(true);
    options.open(db).unwrap().close().unwrap();
    let (server, replicate) = lead(db, "127.0.0.1:0", &[]);
    let follower = follower_of_protocol(11, &replicate);
    let is_connected = || server.client().ask("INFO replication").contains("connected_slaves:1");
    wait_until("the follower", is_connected);
    (server, follower)
}

/// One client repeatedly sets all keys to the same number. Readers never see two different numbers at once.
#[test]
fn a_reader_sees_a_write_to_several_shards_whole() {
    const KEYS: usize = 64;
    const WRITES: usize = 2000;
    let place = four_shards();
    let server = Server::start(&place.db(), &[]);
    let keys: Vec<String> = (0..KEYS).map(|key| format!("k{key}")).collect();
    let set = |number: usize| {
        let pairs = keys.iter().map(|key| format!(" {key} {number}"));
        format!("MSET{}", pairs.collect::<String>())
    };
    let mut writer = server.client();
    assert_eq!(writer.ask(&set(0)), "OK");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Send all writes in one pipeline.
            writer.raw(
                &(1..=WRITES).flat_map(|number| encode_line(&set(number))).collect::<Vec<_>>(),
            );
            (0..WRITES).for_each(|_| assert_eq!(writer.text(), "OK"));
        });
        let mut reader = server.client();
        let get = format!("MGET {}", keys.join(" "));
        scope.spawn(move || {
            let last = format!("'{WRITES}'");
            loop {
                let answer = reader.ask(&get);
                let numbers: Vec<&str> = answer.trim_matches(['[', ']']).split(' ').collect();
                assert!(
                    numbers.len() == KEYS && numbers.iter().all(|n| *n == numbers[0]),
                    "{answer}"
                );
                if numbers[0] == last {
                    break;
                }
            }
        });
    });
}

/// Each write gives all fields one number. The head of the hash may be applied before the parts on other shards.
#[test]
fn a_reader_never_sees_a_head_with_older_parts() {
    let place = four_shards();
    let (leader, address) = lead(&place.db(), "127.0.0.1:0", &[]);
    let follower = follow(&place.at("copy"), &address);
    let set = |key: usize, number: usize| {
        let fields = (0..300).map(|field| format!(" {field} {number:0100}"));
        format!("HSET {key}{}", fields.collect::<String>())
    };
    // A script reads no mark of batches, and its commit validates only the head.
    let script = "EVAL return~redis.call('hmget',KEYS[1],unpack(ARGV)) 1";
    let (mut writer, key, is_over) = (leader.client(), AtomicUsize::new(0), AtomicBool::new(false));
    (0..8).for_each(|key| assert_eq!(writer.ask(&set(key, 0)), ":300"));
    await_answer(follower.address, "DBSIZE", ":8");
    let read = |mut client: Client, command: &str| {
        while !is_over.load(Relaxed) {
            let line = format!("{command} {} 0 1 2 3 4 5 6 7", key.load(Relaxed));
            client.raw(&encode_line(&line).repeat(20));
            for answer in (0..20).map(|_| client.text()) {
                let values: Vec<_> = answer.trim_matches(['[', ']']).split(' ').collect();
                assert_eq!(values, [values[0]; 8], "{command}");
            }
        }
    };
    std::thread::scope(|scope| {
        for (server, command) in [(&leader, script), (&follower, "HMGET")] {
            let client = server.client();
            scope.spawn(move || read(client, command));
        }
        let written = (1..400).all(|number| {
            key.store(number / 50, Relaxed);
            writer.ask_or_end(&set(number / 50, number)) == ":0"
        });
        is_over.store(true, Relaxed);
        assert!(written);
    });
}

/// The subscriber's watch reads the logs of the shards in any order.
#[test]
fn events_beside_a_swap_name_the_database_of_their_write() {
    let place = four_shards();
    let server = Server::start(&place.db(), &[]);
    let (mut client, mut subscriber) = (server.client(), server.client());
    subscriber.ask("PSUBSCRIBE __keyevent@*__:set");
    let round =
        |round| (0..8).map(move |key| format!("SET {round}:{key} 1")).chain(["SWAPDB 0 1".into()]);
    client.raw(&(0..50).flat_map(round).flat_map(|line| encode_line(&line)).collect::<Vec<_>>());
    for _ in 0..50 * 8 {
        assert_has(&subscriber.text(), &["'__keyevent@0__:set'"]);
    }
}

/// The limit has room for four values, wherever their heads lie.
#[test]
fn eviction_takes_the_coldest_large_values_of_all_shards() {
    let place = four_shards();
    let server =
        Server::start(&place.db(), &["--maxmemory", "1M", "--maxmemory-policy", "volatile-ttl"]);
    let (mut client, items) = (server.client(), format!(" {}", "x".repeat(1000)).repeat(200));
    for key in 0..12 {
        let push = format!("RPUSH {key}{items}");
        client.ask_each(&["MULTI", &push, &format!("EXPIRE {key} {}", 1000 + key)]);
        assert_eq!(client.ask("EXEC"), "[:200 :1]");
        await_answer(server.address, "DBSIZE", &format!(":{}", 4.min(key + 1)));
    }
    assert_eq!(client.ask("EXISTS 8 9 10 11"), ":4");
}

#[test]
fn an_earlier_store_gets_waves_only_for_a_write_that_needs_them() {
    let pairs: String = (0..16).map(|key| format!(" k{key} 1")).collect();
    let (item, text) = ("x".repeat(40_000), "x".repeat(9 << 20));
    for (spanning, answer) in [
        (format!("EVAL redis.call('flushall')~redis.call('mset',unpack(ARGV)) 0{pairs}"), "nil"),
        (format!("MSET{pairs}"), "OK"),
        (format!("HSET h0 second {item}"), ":1"),
        (format!("SET text {text}"), "OK"),
    ] {
        let place = Place::new();
        let write_single_keys = |server: &Server| {
            let mut clients = [(); 8].map(|()| server.client());
            let lines = [
                "INCR n#".to_owned(),
                format!("HSET h# first {item}"),
                "HSETEX h# PX 1 FIELDS 1 brief 1".to_owned(),
                "RPUSH l# a b".to_owned(),
                "BLPOP l# 1".to_owned(),
                "MGET n0 n1 n2 n3".to_owned(),
            ];
            for line in lines {
                for (at, client) in clients.iter_mut().enumerate() {
                    client.send(&line.replace('#', &at.to_string()));
                }
                let answers = clients.each_mut().map(Client::text);
                assert!(answers.iter().all(|it| !it.starts_with('-')), "{line:.30}: {answers:?}");
            }
            await_answer(server.address, "HLEN h7", ":1");
        };
        let has_waves = |server: Server| {
            drop(server);
            slotcask::Store::open(place.db()).unwrap().has_waves()
        };
        let (server, follower) = beside_older_follower(&place.db());
        write_single_keys(&server);
        server.client().refuses(&spanning, "-ERR", "follower first");
        assert_eq!(server.client().ask("DBSIZE"), ":24");
        drop((server, follower));

        let server = Server::start(&place.db(), &[]);
        write_single_keys(&server);
        assert!(!has_waves(server));
        let server = Server::start(&place.db(), &[]);
        assert_eq!(server.client().ask(&spanning), answer);
        assert!(has_waves(server));
        run(&["check", &place.db()], 0);
    }
}

#[test]
fn stat_and_info_tell_whether_a_store_has_waves() {
    for (independent, flag) in [(true, 0), (false, 1)] {
        let place = Place::new();
        let options = slotcask::Options::new().shards(4).independent_shards(independent);
        options.open(place.db()).unwrap().close().unwrap();
        assert_eq!(run(&["stat", &place.db()], 0).contains("in waves"), !independent);
        assert_eq!(json(&["stat", &place.db()], 0)["waves"] == true, !independent);
        let server = Server::start(&place.db(), &[]);
        assert_has(&server.client().ask("INFO persistence"), &[&format!("slotcask_waves:{flag}")]);
    }
}
