//! The rules of a move, for rows and for clients.

use super::{A, B, Groups};
use crate::common::{Client, wait_for, wait_until};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

const READS: [&str; 9] = [
    "GET {a}string",
    "PEXPIRETIME {a}string",
    "ZRANGE {a}zset 0 -1 WITHSCORES",
    "LRANGE {a}list 0 -1",
    "HGET {a}hash lasting",
    "HPEXPIRETIME {a}hash FIELDS 2 lasting brief",
    "XRANGE {a}stream - +",
    "XPENDING {a}stream workers",
    "STRLEN {a}long",
];

fn fill(client: &mut Client) {
    let many = |item: fn(u32) -> String| Vec::from_iter((1..=3000).map(item)).join(" ");
    for line in [
        "SET {a}string text EX 10000",
        &format!("ZADD {{a}}zset {}", many(|at| format!("{at} member{at}"))),
        &format!("RPUSH {{a}}list {}", many(|at| format!("item-of-a-list{at}"))),
        "HSET {a}hash lasting 1 brief 2",
        "HEXPIRE {a}hash 10000 FIELDS 1 brief",
        "XADD {a}stream 1-1 field value",
        "XGROUP CREATE {a}stream workers 0",
        "XREADGROUP GROUP workers one STREAMS {a}stream >",
        "SETRANGE {a}long 3000000 end",
        "SET b stays",
    ] {
        let answer = client.ask(line);
        assert!(!answer.starts_with('-'), "{line}: {answer}");
    }
}

#[test]
fn all_types_move_both_ways_and_leave_no_row() {
    let mut groups = Groups::apart(2);
    fill(&mut groups.client(0));
    groups.add(1);
    let read = |at| READS.map(|line| groups.ask(at, line));
    let before = read(0);
    let mut events = [0, 1].map(|at| groups.client(at));
    for client in &mut events {
        assert_eq!(client.ask("CONFIG SET notify-keyspace-events KA"), "OK");
        client.ask("PSUBSCRIBE __keyspace*");
    }
    groups.shift(0, 1, (A, A));
    assert_eq!((read(1), groups.ask(0, "KEYS *")), (before, "['b']".to_owned()));
    // The first group must not keep the parts that the second one deletes.
    assert_eq!(groups.ask(1, "ZREMRANGEBYRANK {a}zset 10 2000"), ":1991");
    assert!(events[1].text().ends_with("'zremrangebyrank']"));
    let before = read(1);
    groups.shift(1, 0, (A, A));
    assert_eq!(read(0), before);
    groups.await_answer(1, "DBSIZE", ":0");
    // The sweeper finds an arrived hash.
    assert_eq!(groups.ask(0, "HPEXPIRE {a}hash 1 FIELDS 1 brief"), "[:1]");
    assert!(events[0].text().ends_with("'hexpire']") && events[0].text().ends_with("'hexpired']"));
    groups.shift(0, 1, (0, 0));
    let [first, second] = [0, 1].map(|at| groups.check(at));
    assert!(first["parts"].as_u64() > Some(0), "{first}");
    assert_eq!([&first["parts_to_sweep"], &second["parts"]], [0, 0], "{second}");
}

#[test]
fn clients_with_state_turn_to_the_new_owner() {
    let groups = Groups::new(2);
    let [mut waiter, mut reader, mut subscriber, mut tracker, mut queuer, mut watcher] =
        [0; 6].map(|at| groups.client(at));
    waiter.send("BLPOP a 0");
    reader.send("XREAD BLOCK 0 STREAMS {a}stream $");
    assert_eq!(subscriber.ask("SSUBSCRIBE a"), "['ssubscribe' 'a' :1]");
    tracker.ask("HELLO 3");
    assert_eq!([tracker.ask("CLIENT TRACKING ON"), tracker.ask("GET {a}cached")], ["OK", "nil"]);
    assert_eq!([queuer.ask("MULTI"), queuer.ask("SET {a}queued 1")], ["OK", "QUEUED"]);
    assert_eq!(watcher.ask("WATCH {a}watched"), "OK");
    wait_until("two waiters", || groups.ask(0, "INFO clients").contains("blocked_clients:2"));
    groups.shift(0, 1, (A, A));
    let moved = groups.moved(A, 1);
    assert_eq!([waiter.text(), reader.text(), queuer.ask("EXEC")], [&*moved; 3]);
    assert_eq!([subscriber.text(), subscriber.ask("GET b")], ["['sunsubscribe' 'a' :0]", "nil"]);
    assert_eq!(tracker.text(), ">['invalidate' nil]");
    assert_eq!([groups.ask(1, "SET {a}watched 1"), groups.ask(1, "DEL {a}watched")], ["OK", ":1"]);
    groups.shift(1, 0, (A, A));
    let answers = ["MULTI", "SET {a}watched 2", "EXEC"].map(|line| watcher.ask(line));
    assert_eq!(answers, ["OK", "QUEUED", "nil"]);
}

#[test]
fn no_write_and_no_job_is_lost_while_a_hash_slot_goes_back_and_forth() {
    let (groups, is_over) = (Groups::new(2), AtomicBool::new(false));
    // Sends a command until the owner has run it.
    let routed = || {
        let (mut clients, mut at) = ([groups.client(0), groups.client(1)], 0);
        move |line: &str| loop {
            match clients[at].ask(line) {
                answer if answer.starts_with("-MOVED") => at = 1 - at,
                answer if answer.starts_with("-TRYAGAIN") => {}
                answer => break answer,
            }
        }
    };
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let (mut ask, mut count) = (routed(), 0);
            while !is_over.load(Ordering::Relaxed) {
                count += 1;
                assert_eq!(ask("INCR {a}counter"), format!(":{count}"));
                assert_eq!(ask(&format!("ZADD {{a}}zset {count} {count:0>200}")), ":1");
                assert!(ask(&format!("RPUSH {{a}}jobs {count}")).starts_with(':'));
            }
            ask("RPUSH {a}jobs end");
            assert_eq!(ask("ZCOUNT {a}zset -inf +inf"), format!(":{count}"));
            count
        });
        let worker = scope.spawn(|| {
            let mut ask = routed();
            let jobs = std::iter::repeat_with(|| ask("BLPOP {a}jobs 0"));
            Vec::from_iter(jobs.take_while(|job| !job.ends_with("'end']")))
        });
        let moves =
            scope.spawn(|| (0..6).for_each(|turn| groups.shift(turn % 2, 1 - turn % 2, (A, A))));
        let moved = moves.join();
        is_over.store(true, Ordering::Relaxed);
        let jobs = (1..=producer.join().unwrap()).map(|job| format!("['{{a}}jobs' '{job}']"));
        assert_eq!(worker.join().unwrap(), Vec::from_iter(jobs));
        moved.unwrap();
    });
}

#[test]
fn commands_on_a_member_alone_wait_for_an_arriving_hash_slot() {
    let groups = Groups::new(2);
    for (turn, (line, answer)) in
        [("SPUBLISH a text", ":0"), ("GET a", "nil")].into_iter().enumerate()
    {
        let (from, mut client) = (turn % 2, groups.client(1 - turn % 2));
        assert_eq!(client.ask("READONLY"), "OK");
        groups.begin_move(from, 1 - from, (A, A));
        let first = wait_for("the move", || {
            Some(client.ask(line)).filter(|it| *it != groups.moved(A, from))
        });
        assert_eq!(first, answer);
        groups.await_move(from, "success");
    }
}

/// Begins a move that cannot end, because a client does not read the answer to its pop. Returns that client.
pub(super) fn stall(groups: &Groups) -> Client {
    let (mut client, mut slow) = (groups.client(0), groups.client(0));
    assert_eq!(client.ask("SETRANGE {a}long 15000000 end"), ":15000003");
    assert_eq!([client.ask("RPUSH {a}jobs 1 2"), client.ask("SET {a}key 1")], [":2", "OK"]);
    slow.send("GET {a}long");
    slow.send("BLPOP {a}jobs 0");
    groups.await_answer(0, "LLEN {a}jobs", ":1");
    let before: u64 = groups.ask(1, "DBSIZE")[1..].parse().unwrap();
    groups.begin_move(0, 1, (A, A));
    groups.await_answer(1, "DBSIZE", &format!(":{}", before + 3));
    slow
}

#[test]
fn a_move_waits_for_open_receipts_and_hides_its_rows() {
    let groups = Groups::new(2);
    let slow = stall(&groups);
    for (line, answer) in [("KEYS *", "[]"), ("SCAN 0 COUNT 100", "['0' []]"), ("RANDOMKEY", "nil")]
    {
        assert_eq!(groups.ask(1, line), answer);
    }
    assert!(groups.ask(1, "FLUSHALL").starts_with("-ERR this group receives hash slots"));
    assert_eq!([groups.ask(0, "SET {a}key 2"), groups.ask(0, "RPUSH {a}other 1")], ["OK", ":1"]);
    assert_eq!(groups.ask(0, "BLPOP {a}other 0"), "['{a}other' '1']");
    drop(slow);
    groups.await_move(0, "success");
    assert_eq!(
        [groups.ask(1, "LRANGE {a}jobs 0 -1"), groups.ask(1, "GET {a}key")],
        ["['1' '2']", "'2'"]
    );
}

#[test]
fn a_flush_or_an_operator_aborts_a_move() {
    for (line, state, value) in
        [("FLUSHALL", "failed", "nil"), ("CLUSTER CANCELSLOTMIGRATIONS", "cancelled", "'1'")]
    {
        let groups = Groups::new(2);
        let _slow = stall(&groups);
        assert_eq!(groups.ask(0, line), "OK");
        groups.await_move(0, state);
        groups.await_answer(1, "DBSIZE", ":0");
        assert_eq!(
            [groups.ask(0, "GET {a}key"), groups.ask(1, "GET {a}key")],
            [value, &groups.moved(A, 0)]
        );
        groups.shift(0, 1, (B, B));
    }
}

#[test]
fn each_key_that_expires_around_a_move_has_one_event() {
    const KEYS: usize = 2000;
    let groups = Groups::new(2);
    let mut subscribers = [0, 1].map(|at| groups.client(at));
    for client in &mut subscribers {
        assert_eq!(client.ask("CONFIG SET notify-keyspace-events Ex"), "OK");
        client.ask("SUBSCRIBE __keyevent@0__:expired");
    }
    // One key expires in each millisecond.
    let fill = format!("for~n=1,{KEYS}~do~redis.call('set','{{a}}'..n,1,'px',n)~end");
    assert_eq!(groups.ask(0, &format!("EVAL {fill} 1 a")), "nil");
    for turn in 0..3 {
        groups.shift(turn % 2, 1 - turn % 2, (A, A));
    }
    groups.shift(0, 1, (B, B));
    let mut keys = Vec::new();
    for (at, (mut client, last)) in subscribers.into_iter().zip(["c", "b"]).enumerate() {
        // This key's event follows all others.
        groups.await_answer(at, "DBSIZE", ":0");
        assert_eq!(groups.ask(at, &format!("SET {last} 1 PX 1")), "OK");
        let events = std::iter::repeat_with(|| client.text());
        keys.extend(events.take_while(|it| !it.ends_with(&format!("'{last}']"))));
    }
    let count = keys.len();
    assert_eq!((count, BTreeSet::from_iter(keys).len()), (KEYS, KEYS));
}
