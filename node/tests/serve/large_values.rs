//! Values with parts: builds, the sweeper, eviction, readers beside writers, and other servers. `random_commands` compares the
//! answers with Redis.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, create_keys, leader_and_follower, run, wait_until};
use crate::power_cuts::{Running, open};
use crate::replicated::await_answer;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::cluster::Application;
use slotcask_redis::{Backend, Evaluator};
use slotcask_testing::wait::Stop;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Runtime;

/// The words of `each` for these numbers, which replace `#`.
fn words(each: &str, numbers: Range<usize>) -> String {
    numbers.map(|number| each.replace('#', &format!("{number:06}"))).collect::<Vec<_>>().join(" ")
}

/// Writes a hash `h`, a set `s`, a sorted set `z` and a list `l` of `len` elements, and a long string `t`.
fn fill(client: &mut Client, len: usize) {
    for (command, each) in
        [("HSET h", "f# v#"), ("SADD s", "m#"), ("ZADD z", "1# m#"), ("RPUSH l", "i#")]
    {
        assert_eq!(client.ask(&format!("{command} {}", words(each, 0..len))), format!(":{len}"));
    }
    assert_eq!(client.ask(&format!("APPEND t {}", "t".repeat(30_000))), ":30000");
}

/// Reads the last element of each value of [`fill`].
fn assert_filled(client: &mut Client, len: usize) {
    let last = len - 1;
    let questions = format!(
        "HGET h f{last:06},SISMEMBER s m{last:06},ZRANK z m{last:06},LINDEX l {last},GETRANGE t -1 -1"
    );
    let answers: Vec<_> = questions.split(',').map(|question| client.ask(question)).collect();
    assert_eq!(answers.join(" "), format!("'v{last:06}' :1 :{last} 'i{last:06}' 't'"));
}

/// Bytes of all keys and parts.
fn size(client: &mut Client) -> usize {
    client.field("INFO memory", "used_memory_dataset")
}

fn await_size_below(client: &mut Client, max: usize) {
    wait_until("the sweep", || size(client) < max);
}

/// A server whose transactions have at most 256 KiB.
fn with_small_log(place: &Place) -> Server {
    create_keys(&place.db(), &["--log-size", "2M"]);
    Server::start(&place.db(), &[])
}

#[test]
fn the_parts_of_a_key_go_however_the_key_goes() {
    let (_server, mut client) = Server::with_client(&[]);
    fill(&mut client, 2000);
    assert!(size(&mut client) > 150_000);
    client.all_succeed(&[
        "DEL h",
        "SET s text",
        "PEXPIRE z 1",
        "RENAME l moved",
        "MOVE moved 5",
        "RENAME s t",
    ]);
    await_size_below(&mut client, 30_000);
    client.ask("SELECT 5");
    assert_eq!(client.ask("LRANGE moved 0 -1"), format!("[{}]", words("'i#'", 0..2000)));
    assert_eq!(client.ask("FLUSHDB"), "OK");
    await_size_below(&mut client, 100);
}

#[test]
fn values_survive_a_kill_and_a_sweep_goes_on_after_it() {
    let place = Place::new();
    let (mut server, mut client) = place.serve(&[]);
    fill(&mut client, 2000);
    let filled = size(&mut client);
    assert_eq!([client.ask("COPY z gone"), client.ask("SET gone text")], [":1", "OK"]);
    server.kill();
    let server = Server::start(&place.db(), &[]);
    await_size_below(&mut server.client(), filled + 100);
    assert_filled(&mut server.client(), 2000);
}

#[test]
fn commands_and_transactions_write_more_than_a_transaction_holds() {
    let place = Place::new();
    let server = with_small_log(&place);
    let mut client = server.client();
    fill(&mut client, 20_000);
    // Each of these changes nearly all buckets.
    assert_eq!(client.ask(&format!("HSET h {}", words("f# w#", 0..19_999))), ":0");
    assert_eq!(client.ask("ZREMRANGEBYRANK z 0 8999"), ":9000");
    let transaction =
        "MULTI,ZADD z 0 first,COPY z y,ZADD y 1 second,COPY y x,ZREM z first,ZRANGE x 0 2,EXEC";
    let answers: Vec<_> = transaction.split(',').map(|command| client.ask(command)).collect();
    assert_eq!(answers[7], "[:1 :1 :1 :1 :1 ['first' 'second' 'm009000']]");
    assert_eq!(client.ask("ZINTERSTORE both 3 x y z"), ":11000");
    assert_eq!(client.ask("HMGET h f000000 f019999"), "['w000000' 'v019999']");
    assert_eq!(client.ask("ZRANGE both 0 -1"), format!("[{}]", words("'m#'", 9000..20_000)));
    assert_eq!(client.ask("FLUSHALL"), "OK");
    await_size_below(&mut client, 1);
}

#[test]
fn set_takes_a_string_beyond_one_value() {
    let (_server, mut client) = Server::with_client(&[]);
    for end in ["0 EX 1000", "1 KEEPTTL"] {
        assert_eq!(client.ask(&format!("SET k {}{end}", "x".repeat(16 << 20))), "OK");
    }
    assert_eq!([client.ask("GETRANGE k -2 -1"), client.ask("PERSIST k")], ["'x1'", ":1"]);
}

#[test]
fn a_small_change_of_a_large_value_logs_little() {
    let place = Place::new();
    // The count below would include the growth of further logs.
    run(&["create", &place.db(), "--shards", "1"], 0);
    let (server, mut client) = place.serve(&[]);
    fill(&mut client, 10_000);
    assert_eq!(client.ask(&format!("SET whole {}", "x".repeat(1 << 20))), "OK");
    assert_eq!(client.ask("EXPIRE whole 1000"), ":1");
    assert_eq!(client.ask("SETBIT bits 4294967295 1"), ":0");
    let logged = || server.figure("io", "wchar");
    let changes = "APPEND t x,SETRANGE t 9 y,EXPIRE whole 999,SETBIT bits 7 1,EXPIRE z 999,RENAME z y,ZADD y 5 m,HDEL h f000007,LSET l 5000 x";
    let before = logged();
    changes
        .split(',')
        .for_each(|command| assert!(!client.ask(command).starts_with('-'), "{command}"));
    assert!(logged() - before < 9 * (16 << 10), "{}", logged() - before);
    assert_eq!(
        [client.ask("STRLEN whole"), client.ask("BITPOS bits 1 -9")],
        [":1048576", ":4294967295"]
    );
}

#[test]
fn readers_see_whole_commands_beside_writers() {
    let server = Server::fresh(&["--threads", "4"]);
    fill(&mut server.client(), 600);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for writer in 0..2 {
            let (mut client, is_over) = (server.client(), &is_over);
            scope.spawn(move || {
                for round in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    let (hash, set) = (
                        words(&format!("f# {writer}-{round}"), 0..600),
                        format!("{round} m{:06}", round * 7 % 600),
                    );
                    assert_eq!(
                        [
                            client.ask(&format!("HSET h {hash}")),
                            client.ask(&format!("ZADD z {set}"))
                        ],
                        [":0", ":0"]
                    );
                }
            });
        }
        let (mut client, _stop) = (server.client(), Stop(&is_over));
        wait_until("the first write", || client.ask("HGET h f000000").contains('-'));
        for question in ["HVALS h", "EVAL_RO return~redis.call('hvals','h') 0"].repeat(50) {
            let values = client.ask(question);
            let values: Vec<_> = values.trim_matches(['[', ']']).split(' ').collect();
            assert_eq!(values, [values[0]; 600]);
            assert_eq!(client.ask("ZCOUNT z 0 (9e9"), ":600");
        }
    });
}

#[test]
fn eviction_covers_all_databases_and_frees_parts() {
    let (_server, mut client) =
        Server::with_client(&["--maxmemory", "400K", "--maxmemory-policy", "allkeys-lru"]);
    for key in 0..60 {
        client.ask(&format!("SELECT {}", key % 2));
        assert_eq!(client.ask(&format!("RPUSH l{key} {}", words("item#", 0..1500))), ":1500");
    }
    await_size_below(&mut client, 410 << 10);
    assert!(size(&mut client) > 100_000, "the cache keeps some keys");
    assert_eq!(client.ask("CONFIG SET maxmemory 50000 maxmemory-policy noeviction"), "OK");
    assert!(client.ask("RPUSH more item").starts_with("-OOM"));
}

#[test]
fn a_lone_list_does_not_outgrow_maxmemory() {
    let server = Server::fresh(&["--maxmemory", "200K", "--maxmemory-policy", "volatile-lru"]);
    let (mut client, mut subscriber) = (server.client(), server.client());
    let push = format!("RPUSH queue {}", "x".repeat(9000));
    // The list has no time to live, although its table has counted one. Only the other database has a key to evict.
    client.all_succeed(&["SET gone 1 EX 999", "DEL gone", "SET other 1 EX 999", "MOVE other 1"]);
    let mut accepted = (0..30).filter(|_| !client.ask(&push).starts_with("-OOM")).count();
    wait_until("a refusal", || {
        let is_refused = client.ask("RPUSH queue x").starts_with("-OOM");
        accepted += usize::from(!is_refused);
        is_refused
    });
    assert!(!client.ask("INFO keyspace").contains("db1"));
    subscriber.ask("SUBSCRIBE __keyevent@0__:evicted");
    assert_eq!(client.ask("CONFIG SET notify-keyspace-events Ee maxmemory 100000"), "OK");
    assert_eq!(client.ask("LLEN queue"), format!(":{accepted}"));
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "OK");
    assert_eq!(subscriber.text(), "['message' '__keyevent@0__:evicted' 'queue']");
    await_size_below(&mut client, 1000);
}

#[test]
fn an_idle_database_yields_to_a_growing_one() {
    let server = Server::fresh(&["--maxmemory", "400K", "--maxmemory-policy", "allkeys-lru"]);
    let (mut idle, mut busy) = (server.client(), server.client());
    let fill = |client: &mut Client, keys: std::ops::Range<usize>| {
        let pairs: Vec<_> = keys.map(|key| format!("{key} {}", "v".repeat(900))).collect();
        assert_eq!(client.ask(&format!("MSET {}", pairs.join(" "))), "OK");
    };
    assert_eq!(busy.ask("SELECT 1"), "OK");
    fill(&mut busy, 0..100);
    fill(&mut idle, 0..300);
    let len = |client: &mut Client| client.ask("DBSIZE")[1..].parse::<usize>().unwrap();
    let mut next = 100;
    wait_until("the idle database to shrink", || {
        next += 1;
        fill(&mut busy, next..next + 1);
        len(&mut idle) < 230
    });
}

#[test]
fn eviction_keeps_its_share_of_more_keys_than_one_look_covers() {
    let (_server, mut client) = Server::with_client(&["--script-time", "1m"]);
    for first in [0, 8000, 16_000] {
        let script =
            format!("for~i={first},{first}+7999~do~redis.call('rpush',i,('x'):rep(2100))~end");
        assert_eq!(client.ask(&format!("EVAL {script} 0")), "nil");
    }
    let half = size(&mut client) / 2;
    assert_eq!(
        client.ask(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {half}")),
        "OK"
    );
    await_size_below(&mut client, half + 1);
    let kept: usize = client.ask("DBSIZE")[1..].parse().unwrap();
    assert!(kept > 11_000, "{kept}");
}

#[test]
fn a_read_of_one_key_never_sees_the_middle_of_a_script() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let script = "EVAL for~i=1,200~do~redis.call('set','a',i)~end~redis.call('set','a',1) 0";
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut reader in [leader.client(), follower.client()] {
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    reader.raw(&b"GET a\r\n".repeat(500));
                    (0..500).for_each(|_| assert_eq!(reader.receive().unwrap(), "'1'"));
                }
            });
        }
        let (mut writer, _stop) = (leader.client(), Stop(&is_over));
        (0..100).for_each(|_| assert_eq!(writer.ask(script), "nil"));
    });
}

/// A request may leave the leader's queue during a build, and the answers behind it would then reach other clients.
#[test]
fn a_leader_runs_a_build_only_for_the_first_request() {
    let (store, runtime) = (open(&SimDisk::new(SimOptions::default())), Runtime::new().unwrap());
    let mut running = Running::start(&store, Backend::Local(None), &runtime);
    assert_eq!(running.ask(&format!("RPUSH long {}", words("item#", 0..1000))), ":1000");
    let request = |kind: u8, line: &str| {
        let mut bytes =
            [[0, kind].as_slice(), &(line.split(' ').count() as u32).to_le_bytes()].concat();
        for word in line.split(' ') {
            bytes.extend((word.len() as u32).to_le_bytes().iter().chain(word.as_bytes()));
        }
        bytes.into()
    };
    let evaluator = Evaluator::default();
    evaluator.serve(&running.0);
    let evaluated =
        evaluator.run(&store, &[request(3, "WATCH w"), request(1, "COPY long copy")], 1 << 20);
    assert_eq!((evaluated.answers.len(), evaluated.writes.is_empty()), (1, true));
}

#[test]
fn a_follower_has_the_values_and_the_sweeps() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let mut client = leader.client();
    client.ask("SELECT 3");
    fill(&mut client, 2000);
    assert_eq!([client.ask("SWAPDB 0 3"), client.ask("GET a")], ["OK", "'1'"]);
    await_answer(follower.address, "EXISTS a h", ":1");
    await_answer(follower.address, "EXISTS a", ":0");
    assert_filled(&mut follower.client(), 2000);
    assert_eq!(client.ask("FLUSHALL"), "OK");
    await_size_below(&mut follower.client(), 1);
}

#[test]
fn a_cluster_builds_and_sweeps_also_under_a_new_leader() {
    let trio = Trio::new();
    let (leader, mut client) = (trio.leader(0), trio.client(0));
    let transaction =
        ["MULTI", "SELECT 9", "SET k 9", "EXEC", "GET k"].map(|command| client.ask(command));
    assert_eq!(transaction[3..], ["[OK OK]", "'9'"]);
    fill(&mut client, 2000);
    let filled = size(&mut trio.client(leader));
    assert_eq!(client.ask(&format!("RPUSH long {}", words(&"#".repeat(500), 0..1500))), ":1500");
    assert_eq!([client.ask("COPY long copy DB 0"), client.ask("DEL long")], [":1", ":1"]);
    let heir = (leader + 1) % 3;
    run(&["switchover", &trio.servers[heir].address.to_string()], 0);
    let mut other = trio.client(heir);
    assert_eq!(other.ask("LINDEX copy -1"), format!("'{}'", "001499".repeat(500)));
    assert_eq!([other.ask("FLUSHDB"), other.ask("SWAPDB 0 9")], ["OK", "OK"]);
    for member in 0..3 {
        await_size_below(&mut trio.client(member), filled + 1);
        assert_filled(&mut trio.client(member), 2000);
    }
    trio.compare();
}

#[test]
fn a_collection_on_several_shards_grows_beyond_one_value() {
    let place = Place::new();
    create_keys(&place.db(), &["--shards", "4"]);
    let (_server, mut client) = place.serve(&[]);
    fill(&mut client, 2000);
    for command in ["HSET h field", "SADD s", "ZADD z inf", "RPUSH l"] {
        let answer = client.ask(&format!("{command} {}", "x".repeat(60_000)));
        assert!(answer.starts_with(':'), "{answer}");
    }
    assert_eq!([client.ask("HLEN h"), client.ask("LLEN l")], [":2001", ":2001"]);
    // This string exceeds a segment of four shards, but not of one.
    for command in ["SET long #", "MSET a 1 long #", "SET long # KEEPTTL"] {
        assert_eq!(client.ask(&command.replace('#', &"x".repeat(9 << 20))), "OK");
    }
    assert_eq!(client.ask("STRLEN long"), ":9437184");
    assert_filled(&mut client, 2000);
}
