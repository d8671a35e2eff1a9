//! Reads of a cluster run beside the leader's batches, and a write with an unknown outcome gets an error.

use crate::clusters::Trio;
use crate::common::{Client, encode_line, wait_until};
use crate::relays::Link;
use slotcask_testing::wait::Stop;
use std::sync::atomic::{AtomicBool, Ordering};

const FOREVER: &str = "while~true~do~end";

fn kill_script(trio: &Trio, running: &mut Client) {
    let mut killer = trio.client(0);
    wait_until("a running script", || killer.ask("SCRIPT KILL") == "OK");
    assert!(running.text().contains("Script killed"));
}

#[test]
fn long_scripts_delay_no_reader_and_long_reads_no_writer() {
    let trio = Trio::with(&["--script-time", "600s"]);
    let mut long = trio.client((trio.leader(0) + 1) % 3);
    assert_eq!(long.ask("SET key old EX 1000"), "OK");
    let sha = long.ask("SCRIPT LOAD return~redis.call('get','key')").replace('\'', "");
    long.send(&format!("EVAL redis.call('set','key','new')~{FOREVER} 0"));
    let by_sha = format!("EVALSHA_RO {sha} 0");
    for at in 0..3 {
        let reads = ["GET key", "KEYS *", "DBSIZE", "RANDOMKEY", "MULTI", "EXISTS key", "EXEC"];
        let expected = ["'old'", "['key']", ":1", "'key'", "OK", "QUEUED", "[:1]"];
        assert_eq!(trio.client(at).pipeline(&reads), expected);
        let on_leader = trio.client(at).pipeline(&["SCAN 0", &by_sha]);
        assert_eq!(on_leader, ["['0' ['key']]", "'old'"]);
    }
    kill_script(&trio, &mut long);
    long.send(&format!("EVAL_RO {FOREVER} 0"));
    for at in 0..3 {
        let commands = ["SET key 1", "KEYS *", "INCR key", "GET key", "KEYS no*", "TTL key"];
        let expected = ["OK", "['key']", ":2", "'2'", "[]", ":-1"];
        assert_eq!(trio.client(at).pipeline(&commands), expected);
    }
    kill_script(&trio, &mut long);
}

#[test]
fn reads_see_transactions_whole_and_no_expired_value() {
    let (trio, stop) = (Trio::steady(), AtomicBool::new(false));
    let mut writer = trio.client(0);
    assert_eq!(writer.ask("MSET a 0 b 0"), "OK");
    std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        for at in 0..3 {
            let (mut reader, stop) = (trio.client(at), &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let answers = reader.pipeline(&["GET a", "GET b", "MGET a b", "DBSIZE"]);
                    let words = answers[..3].iter().flat_map(|answer| answer.split('\''));
                    let seen: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
                    assert!(seen.len() == 4 && seen.is_sorted(), "{answers:?}");
                    assert!(seen[2] == seen[3] && answers[3] == ":2", "{answers:?}");
                }
            });
        }
        for value in 1..30 {
            let set = format!("MSET a {value} b {value}");
            let answers = writer.pipeline(&["MULTI", "FLUSHALL", &set, "EXEC"]);
            assert_eq!(answers[3], "[OK OK]");
            assert_eq!(trio.client(value % 3).ask("GET b"), format!("'{value}'"));
        }
    });
    for (at, read, expected) in [(0, "GET soon", "nil"), (1, "KEYS s*", "[]"), (2, "DBSIZE", ":2")]
    {
        let mut client = trio.client(at);
        assert_eq!(client.ask("PSETEX soon 1 x"), "OK");
        let answered = std::time::Instant::now();
        wait_until("the expiry time", || answered.elapsed().as_millis() > 2);
        assert_eq!(client.ask(read), expected);
    }
}

#[test]
fn a_member_that_lags_passes_reads_to_the_leader() {
    let trio = Trio::relayed();
    let leader = trio.leader(0);
    let behind = (leader + 1) % 3;
    let mut client = trio.client(behind);
    assert_eq!(client.ask("SET key old"), "OK");
    trio.relays.as_ref().unwrap().set(Link::Cut, |_, to| to == behind);
    assert_eq!(trio.client(leader).ask("SET key new"), "OK");
    assert_eq!(client.pipeline(&["GET key", "KEYS *"]), ["'new'", "['key']"]);
}

#[test]
fn a_lost_leader_gives_errors_and_closes_no_connection() {
    let trio = Trio::new();
    let leader = trio.leader(0);
    let near = (leader + 1) % 3;
    let requests: [&[&str]; 4] = [
        &["INCR a", "INCR a"],
        &["MULTI", "INCR b", "EXEC"],
        &["EVAL return~redis.call('incr','c') 0"],
        &["BLPOP list 0"],
    ];
    let mut clients = requests.map(|_| trio.client(near));
    assert_eq!(clients[0].ask("RPUSH list item"), ":1");
    // A paused leader still accepts connections, so the member cannot tell what it has received.
    trio.servers[leader].signal("STOP");
    for (client, commands) in clients.iter_mut().zip(requests) {
        client.raw(&commands.iter().flat_map(|command| encode_line(command)).collect::<Vec<_>>());
    }
    let mut unknown = 0;
    for (client, commands) in clients.iter_mut().zip(requests) {
        // A command that has not left its member runs on the next leader.
        for command in commands {
            let answer = client.receive().expect(command);
            unknown += usize::from(answer.starts_with("-UNKNOWN "));
        }
    }
    assert!(unknown > 0);
}
