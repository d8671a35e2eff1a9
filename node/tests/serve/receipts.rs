//! Blocking pops of a cluster return their elements if the answer does not reach the client, and only then.

use crate::clusters::Trio;
use crate::common::{Client, Server, encode, run, wait_for, wait_until};
use socket2::SockRef;
use std::net::Shutdown;
use std::time::Duration;

/// Bytes of a value that no socket's buffers hold.
const FILLER: usize = 4 << 20;

/// Starts a cluster, and returns its leader and the other members.
fn cluster() -> (Trio, [usize; 3]) {
    let trio = Trio::new();
    let mut client = trio.client(trio.leader(0));
    // The first hash waits until all members are known to have this release.
    wait_until("the new types", || client.ask("HSET hash f v") == ":1");
    // Members that are short of processor time may elect another leader during so large a write.
    let answer = wait_for("the outcome of the filler", || {
        client.raw(&encode(&[b"SET", b"filler", &vec![b'x'; FILLER]]));
        Some(client.text()).filter(|answer| !answer.starts_with("-UNKNOWN"))
    });
    assert_eq!(answer, "OK");
    let leader = trio.leader(0);
    (trio, [0, 1, 2].map(|offset| (leader + offset) % 3))
}

#[track_caller]
fn await_answer(client: &mut Client, command: &str, expected: &str) {
    wait_until(&format!("{command} to answer {expected}"), || {
        std::thread::park_timeout(Duration::from_millis(10));
        client.ask(command) == expected
    });
}

/// Runs commands whose answers stay on the server until the returned client reads. The last one must empty the list `last`.
fn stall(server: &Server, commands: &[&str], last: &str) -> Client {
    let mut client = server.client();
    SockRef::from(&client.stream).set_recv_buffer_size(64 << 10).unwrap();
    ["GET filler"].iter().chain(commands).for_each(|command| client.send(command));
    // A member can apply a pop before it gets the leader's answer. The next command runs only after that answer.
    client.send(&format!("CLIENT SETNAME {last}"));
    let (mut other, name) = (server.client(), format!(" name={last} "));
    wait_until("the answers", || other.ask("CLIENT LIST").contains(&name));
    await_answer(&mut other, &format!("EXISTS {last}"), ":0");
    client
}

/// Pushes an item to a new list, and pops it for a client that does not read.
fn stalled_pop(server: &Server, key: &str) -> Client {
    assert_eq!(server.client().ask(&format!("RPUSH {key} job")), ":1");
    stall(server, &[&format!("BRPOP {key} 0")], key)
}

#[test]
fn a_client_that_leaves_before_its_answer_returns_the_elements() {
    let (trio, [leader, other, _]) = cluster();
    let mut client = trio.client(leader);
    client.all_succeed(&["RPUSH l a b c d e f", "ZADD z 1 a 2.5 b 3 c inf d", "RPUSH first x"]);
    client.all_succeed(&["RPUSH typed x", "RPUSH dated x", "EXPIREAT dated 9999999999"]);
    client.all_succeed(&["SELECT 1", "RPUSH flushed x", "SELECT 2", "RPUSH swapped x"]);
    client.raw(&encode(&[b"RPUSH", b"large", &vec![b'y'; 1 << 20]]));
    assert_eq!(client.text(), ":1");
    client.all_succeed(&["SELECT 0", "RPUSH last x"]);
    let lists = ["BLPOP first 0", "BLPOP l 0", "BRPOP l 0", "BLMPOP 0 1 l RIGHT COUNT 3"];
    let sets = ["BZPOPMAX z 0", "BZMPOP 0 1 z MIN COUNT 2", "BZPOPMIN z 0"];
    let keys = ["BLPOP typed 0", "BLPOP dated 0", "SELECT 1", "BLPOP flushed 0", "SELECT 2"];
    let rest = ["BLPOP swapped 0", "BLPOP large 0", "SELECT 0", "BLPOP last 0"];
    let stalled = stall(&trio.servers[other], &[&lists[..], &sets, &keys, &rest].concat(), "last");
    client.all_succeed(&["SET typed v", "ZADD z 7 c", "SELECT 1", "FLUSHDB", "SWAPDB 2 3"]);
    // The first pop returns last, and wakes this waiter.
    let mut waiter = trio.client(leader);
    waiter.send("BLPOP first 0");
    drop(stalled);
    assert_eq!(waiter.text(), "['first' 'x']");
    for (command, expected) in [
        ("DBSIZE", ":0"),
        ("SELECT 3", "OK"),
        ("LRANGE swapped 0 -1", "['x']"),
        ("LINDEX large 0", &format!("'{}'", "y".repeat(1 << 20))),
        ("SELECT 0", "OK"),
        ("LRANGE l 0 -1", "['a' 'b' 'c' 'd' 'e' 'f']"),
        ("ZRANGE z 0 -1 WITHSCORES", "['a' '1' 'b' '2.5' 'c' '7' 'd' 'inf']"),
        ("GET typed", "'v'"),
        ("EXPIRETIME dated", ":9999999999"),
    ] {
        assert_eq!(client.ask(command), expected, "{command}");
    }
    trio.compare();
}

#[test]
fn a_client_that_closes_during_its_pop_returns_the_element_unless_it_reads_on() {
    let (trio, [leader, other, _]) = cluster();
    let (mut client, mut subscriber) = (trio.client(leader), trio.client(leader));
    // A new leader lets no blocking command take an item at first, and a client that has closed its side does not wait.
    client.all_succeed(&["RPUSH jobs first a b", "BLPOP jobs 0"]);
    client.all_succeed(&["CONFIG SET notify-keyspace-events Kl"]);
    subscriber.ask("SUBSCRIBE __keyspace@0__:jobs");
    // The command leaves together with the end of the stream.
    let corked = || {
        let mut popper = trio.client(other);
        SockRef::from(&popper.stream).set_tcp_cork(true).unwrap();
        popper.send("BRPOP jobs 0");
        popper
    };
    let mut half_closed = corked();
    half_closed.stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(half_closed.text(), "['jobs' 'b']");
    drop(corked());
    for event in ["rpop", "rpop", "rpush"] {
        assert_eq!(subscriber.text(), format!("['message' '__keyspace@0__:jobs' '{event}']"));
    }
    assert_eq!(client.ask("LRANGE jobs 0 -1"), "['a']");
}

/// The next leader returns the pop of a killed one, but not the earlier pops that were answered, or still will be.
fn the_leader_is_killed() {
    let (mut trio, [leader, other, third]) = cluster();
    let mut client = trio.client(other);
    client.all_succeed(&["RPUSH answered job"]);
    assert_eq!(client.ask("BLPOP answered 0"), "['answered' 'job']");
    let mut slow = stalled_pop(&trio.servers[third], "slow");
    let _lost = stalled_pop(&trio.servers[leader], "lost");
    trio.servers[leader].child.kill().unwrap();
    await_answer(&mut client, "LRANGE lost 0 -1", "['job']");
    assert_eq!(slow.text().len(), FILLER + 2);
    assert_eq!(slow.text(), "['slow' 'job']");
    assert_eq!(client.ask("DEL answered slow"), ":0");
}

/// A member that comes back does not send the answer whose element has returned. A member that stops confirms its pops.
fn members_pause_and_stop() {
    let (mut trio, [leader, paused, heir]) = cluster();
    let mut client = trio.client(leader);
    client.all_succeed(&["RPUSH answered a b"]);
    assert_eq!(client.ask("BLPOP answered 0"), "['answered' 'a']");
    run(&["switchover", &trio.servers[heir].address.to_string()], 0);
    client.send("BLPOP answered 0");
    client.send("SHUTDOWN");
    assert_eq!(client.text(), "['answered' 'b']");
    assert!(trio.servers[leader].ended().success());
    trio.servers[leader] = trio.start(leader, "127.0.0.1:0");

    let (mut late, mut client) = (stalled_pop(&trio.servers[paused], "late"), trio.client(heir));
    trio.servers[paused].signal("STOP");
    await_answer(&mut client, "LRANGE late 0 -1", "['job']");
    trio.servers[paused].signal("CONT");
    assert_eq!(std::iter::from_fn(|| late.receive()).nth(1), None);
    assert_eq!([client.ask("DEL answered"), client.ask("LLEN late")], [":0", ":1"]);
}

/// Both scenarios mostly wait for the expiry of a receipt, so they share a test.
#[test]
fn only_the_unsent_pops_of_a_silent_member_return() {
    std::thread::scope(|scope| {
        scope.spawn(the_leader_is_killed);
        members_pause_and_stop();
    });
}
