//! Transactions: queued commands run as one, or not at all.

use crate::common::{Client, Place, Server, assert_begins, assert_has, create_keys, wait_until};
use std::process::Command;

#[test]
fn queued_commands_run_at_exec() {
    let (_server, [mut client, mut other]) = Server::with_clients(&[]);
    client.check(&[
        ("MULTI", "OK"),
        ("SET a 1", "QUEUED"),
        ("INCR a", "QUEUED"),
        ("EXPIRE a 100", "QUEUED"),
        ("TTL a", "QUEUED"),
        ("DEL a b", "QUEUED"),
        ("APPEND a x", "QUEUED"),
        ("PING", "QUEUED"),
        ("GET a", "QUEUED"),
    ]);
    assert_eq!(other.ask("GET a"), "nil");
    assert_eq!(client.ask("EXEC"), "[OK :2 :1 :100 :1 :1 PONG 'x']");
    other.check(&[("GET a", "'x'"), ("TTL a", ":-1")]);
}

#[test]
fn an_error_of_one_command_does_not_undo_the_others() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask_each(&["MULTI", "SET a x", "INCR a", "SETRANGE a -1 x", "SET b 2"]);
    let expected =
        "[OK -ERR value is not an integer or out of range -ERR offset is out of range OK]";
    assert_eq!(client.ask("EXEC"), expected);
    client.check(&[("MGET a b", "['x' '2']")]);
}

#[test]
fn a_refused_command_aborts_all() {
    let (_server, mut client) = Server::with_client(&[]);
    for refused in ["GET", "nonsense", "SHUTDOWN", "DISCARD x"] {
        client.check(&[("MULTI", "OK"), ("SET a 1", "QUEUED")]);
        assert!(client.ask(refused).starts_with("-ERR "), "{refused}");
        let aborted = "-EXECABORT Transaction discarded because of previous errors.";
        client.check(&[("SET a 2", "QUEUED"), ("EXEC", aborted), ("GET a", "nil")]);
    }
    let reason =
        "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command";
    let without = "-ERR EXEC without MULTI";
    client.check(&[("MULTI", "OK"), ("EXEC x", reason), ("EXEC", without)]);
    let discarded = [("MULTI", "OK"), ("SET a 1", "QUEUED"), ("DISCARD", "OK"), ("GET a", "nil")];
    client.check(&discarded);
}

#[test]
fn exec_runs_nothing_after_a_watched_key_changed() {
    let (_server, [mut client, mut other]) = Server::with_clients(&[]);
    for (before, change) in [
        ("SET k 1", "SET k 1"),
        ("SET k 1", "DEL k"),
        ("SET k 1", "EXPIRE k 100"),
        ("SET k 1", "FLUSHALL"),
        ("DEL k", "SET k 1"),
    ] {
        client.ask(before);
        client.check(&[("WATCH other k", "OK")]);
        other.ask(change);
        client.check(&[("MULTI", "OK"), ("SET done 1", "QUEUED"), ("EXEC", "nil")]);
        // The keys are no longer watched.
        client.check(&[("MULTI", "OK"), ("EXEC", "[]"), ("GET done", "nil")]);
    }
    // A refused EXEC keeps the watched keys.
    client.check(&[("WATCH k", "OK"), ("EXEC", "-ERR EXEC without MULTI"), ("SET k 2", "OK")]);
    client.check(&[("MULTI", "OK"), ("SET done 1", "QUEUED"), ("EXEC", "nil")]);
    // A key that was created and deleted again counts as changed.
    client.check(&[("DEL k", ":1"), ("WATCH k", "OK")]);
    other.check(&[("MSET k 1 l 1", "OK"), ("DEL k", ":1")]);
    client.check(&[("MULTI", "OK"), ("SET done 1", "QUEUED"), ("EXEC", "nil")]);
    // An expiry is a change, too, if it comes after the WATCH.
    let mut ttl_ms = 50;
    wait_until("a watch of a living key", || {
        ttl_ms *= 2;
        let set = format!("SET k 1 PX {ttl_ms}");
        client.check(&[("UNWATCH", "OK"), (&set, "OK"), ("WATCH k", "OK")]);
        other.ask("GET k") == "'1'"
    });
    wait_until("the key to expire", || other.ask("GET k") == "nil");
    client.check(&[("MULTI", "OK"), ("SET done 1", "QUEUED"), ("EXEC", "nil")]);
    // Changes to other keys, or to keys that are no longer watched, do not abort the transaction.
    client.check(&[("WATCH k", "OK"), ("SET x 1", "OK"), ("MULTI", "OK"), ("EXEC", "[]")]);
    client.check(&[("WATCH k", "OK"), ("SET k 1", "OK"), ("UNWATCH", "OK")]);
    client.check(&[("MULTI", "OK"), ("EXEC", "[]")]);
}

#[test]
fn removing_an_expiry_time_that_is_not_there_changes_no_watched_key() {
    let (_server, mut client) = Server::with_client(&[]);
    for (command, result) in [("GETEX k PERSIST", "[]"), ("GETEX k EX 100", "nil")] {
        client.check(&[("SET k 1", "OK"), ("WATCH k", "OK"), (command, "'1'")]);
        client.check(&[("MULTI", "OK"), ("EXEC", result)]);
    }
}

#[test]
fn commands_for_all_keys_see_the_transaction() {
    let (_server, mut client) = Server::with_client(&[]);
    client.check(&[("MSET a 1 b 2", "OK"), ("MULTI", "OK")]);
    for command in ["SET c 3", "DEL a", "DBSIZE", "KEYS c", "KEYS a", "SCAN 0 MATCH c"] {
        client.check(&[(command, "QUEUED")]);
    }
    client.check(&[("EXEC", "[OK :1 :2 ['c'] [] ['0' ['c']]]"), ("MULTI", "OK")]);
    for command in ["SET d 4", "FLUSHALL", "GET b", "SET e 5", "DBSIZE", "RANDOMKEY", "TTL e"] {
        client.check(&[(command, "QUEUED")]);
    }
    client.check(&[("EXEC", "[OK OK nil OK :1 'e' :-1]"), ("KEYS *", "['e']")]);
}

#[test]
fn both_versions_of_the_protocol_have_a_null_for_exec() {
    let (_server, mut client) = Server::with_client(&[]);
    for version in ["2", "3"] {
        client.ask(&format!("HELLO {version}"));
        client.ask_each(&["WATCH k", "INCR k", "MULTI"]);
        assert_eq!(client.ask("EXEC"), "nil");
    }
}

#[test]
fn the_queue_has_a_limit() {
    let (_server, mut client) = Server::with_client(&["--request-max", "10K"]);
    let set = format!("SET a {}", "x".repeat(4000));
    client.check(&[("MULTI", "OK"), (&set, "QUEUED"), (&set, "QUEUED")]);
    let limit = "-ERR a transaction has at most 10240 bytes (--request-max)";
    client.check(&[(&set, limit), (&set, "QUEUED")]);
    assert!(client.ask("EXEC").starts_with("-EXECABORT "));
    client.check(&[("GET a", "nil"), ("MULTI", "OK"), (&set, "QUEUED"), ("EXEC", "[OK]")]);
}

/// `DBSIZE` makes the transaction run again with other writers excluded.
#[test]
fn a_new_version_of_the_protocol_holds_from_its_command_on() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask_each(&["HELLO 3", "MULTI", "CONFIG GET databases", "HELLO 2", "DBSIZE"]);
    assert_begins(&client.ask("EXEC"), "[{'databases' '16'} ['server' ");
}

/// Every transaction increments two counters and moves an amount. It is atomic for readers, and across a kill of the
/// server.
#[test]
fn transactions_are_whole_for_others_and_after_a_kill() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask("MSET a 0 b 0 sum 0"), "OK");
    let address = server.address;
    let write = move || {
        let (mut client, mut done) = (Client::to(address), 0);
        for command in
            ["MULTI", "INCR a", "INCR b", "MSET x {done} y {done}", "EXEC"].iter().cycle()
        {
            client.raw(format!("{}\r\n", command.replace("{done}", &done.to_string())).as_bytes());
            match client.receive() {
                Some(answer) if *command == "EXEC" => {
                    assert!(answer.starts_with("[:"), "{answer}");
                    done += 1;
                }
                Some(_) => {}
                None => return done,
            }
        }
        unreachable!("the cycle has no end")
    };
    let writers: Vec<_> = (0..3).map(|_| std::thread::spawn(write)).collect();
    let mut reader = server.client();
    for _ in 0..2000 {
        let answer = reader.ask("MGET a b");
        let (a, b) = answer.trim_matches(['[', ']']).split_once(' ').expect("two values");
        assert_eq!(a, b);
    }
    let killed = Command::new("kill").args(["-9", &server.child.id().to_string()]).status();
    assert!(killed.expect("there is kill").success());
    server.ended();
    let done: u64 = writers.into_iter().map(|writer| writer.join().expect("it ends")).sum();
    let (_server, mut client) = place.serve(&[]);
    let (a, b) = (client.ask("GET a"), client.ask("GET b"));
    let count: u64 = a.trim_matches('\'').parse().expect("a number");
    // A writer may not have received its last answer.
    assert!(a == b && (done..=done + 3).contains(&count), "{a} {b} {done}");
    assert_eq!(client.ask("GET x"), client.ask("GET y"));
}

#[test]
fn keys_of_several_shards() {
    let place = Place::new();
    create_keys(&place.db(), &["--shards", "4"]);
    let (_server, mut client) = place.serve(&[]);
    let keys: Vec<String> = (0..20).map(|key| format!("k{key}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} 1")).collect();
    client.check(&[(&format!("MSETNX {}", pairs.join(" ")), ":1")]);
    client.check(&[(&format!("MSETNX new 1 {}", pairs.join(" ")), ":0"), ("GET new", "nil")]);
    client.check(&[(&format!("MSET {}", pairs.join(" ")), "OK")]);
    let all = format!("[{}]", vec!["'1'"; 20].join(" "));
    client.check(&[(&format!("MGET {}", keys.join(" ")), &all), ("MULTI", "OK")]);
    keys.iter().for_each(|key| drop(client.ask(&format!("SET {key} 2"))));
    client.check(&[("EXEC", &format!("[{}]", vec!["OK"; 20].join(" ")))]);
    client.check(&[(&format!("MGET {}", keys.join(" ")), &all.replace('1', "2"))]);
    client.check(&[("MULTI", "OK"), ("INCR k1", "QUEUED"), ("GET k1", "QUEUED")]);
    client.check(&[("EXEC", "[:3 '3']"), (&format!("DEL {}", keys.join(" ")), ":20")]);
    client.check(&[("DBSIZE", ":0")]);
}

/// The transaction reads a key, removes all keys, and puts a key that expires before the commit. A rerun would not find
/// the first key.
#[test]
fn a_time_that_passes_during_a_transaction_does_not_repeat_it() {
    let (_server, mut client) = Server::with_client(&[]);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let soon = now.as_millis() + 500;
    let wait = format!(
        "EVAL repeat~local~t=redis.call('time')~until~t[1]*1000+t[2]/1000>{soon}~return~'over' 0"
    );
    let put = format!("SET b 1 PXAT {soon}");
    client.check(&[("SET a 1", "OK"), ("MULTI", "OK")]);
    for command in ["GET a", "FLUSHALL", &put, "SET c 1", &wait] {
        client.check(&[(command, "QUEUED")]);
    }
    client.check(&[("EXEC", "['1' OK OK OK 'over']"), ("MGET a b c", "[nil nil '1']")]);
}

/// `DBSIZE` makes the transaction run again with other writers excluded.
#[test]
fn commands_of_a_transaction_count_once() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask_each(&["MULTI", "GET a", "GET a", "DBSIZE", "EXEC"]);
    let stats = client.ask("INFO commandstats");
    assert_has(
        &stats,
        &["cmdstat_get:calls=2,", "cmdstat_dbsize:calls=1,", "cmdstat_exec:calls=1,"],
    );
}

#[test]
fn writes_beyond_the_limit_of_a_transaction_are_refused_with_its_name() {
    let (_server, mut client) = Server::with_client(&[]);
    let value = vec![b'x'; 12 << 20];
    client.raw(&crate::common::encode(&[b"MSET", b"a", &value, b"b", &value, b"c", &value]));
    let answer = client.text();
    assert!(answer.starts_with("-ERR a batch or transaction of 377"), "{answer}");
    assert!(answer.contains("which is 32 MiB, or a segment of the log"), "{answer}");
    client.check(&[("EXISTS a b c", ":0"), ("SET a 1", "OK")]);
}
