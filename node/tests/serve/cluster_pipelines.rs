//! Over slow links, a cluster's leader runs commands on top of batches that are not committed yet.

use crate::clusters::Trio;
use crate::common::{Client, Server, wait_until};
use crate::relays::Link;
use std::time::Duration;

const CLIENTS: u64 = 8;

/// Runs `work` for each of several clients of a leader with slow links, and returns all results.
fn on_distant_leader<T: Send>(work: impl Fn(u64, Client) -> Vec<T> + Sync) -> Vec<T> {
    let mut trio = Trio::unstarted();
    // A long heartbeat keeps a busy machine from electing another leader.
    trio.options = ["--cluster-heartbeat", "500ms"].map(str::to_owned).into();
    let trio = trio.started_with_relays();
    let leader = trio.leader(0);
    wait_until("all types", || trio.client(leader).ask("HSETEX ready EX 900 FIELDS 1 f v") == ":1");
    assert_eq!(trio.client(leader).ask("DEL ready"), ":1");
    trio.relays.as_ref().unwrap().set(Link::Slow(Duration::from_millis(10)), |_, _| true);
    let results = std::thread::scope(|scope| {
        let start = |number| {
            let (work, client) = (&work, trio.client(leader));
            scope.spawn(move || work(number, client))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    trio.compare();
    results
}

/// Commands on a few shared keys, whose answers depend only on their order.
fn commands(random: u64) -> Vec<String> {
    let (n, long) = (random >> 12 & 63, "x".repeat(3000));
    let far = 4_000_000_000_000 + n;
    let line = match random % 40 {
        0..4 => format!("SET s {n} PXAT {far} GET"),
        4..9 => "INCR s;PEXPIRETIME s".to_owned(),
        9 => "PERSIST s".to_owned(),
        10..12 => "DEL s".to_owned(),
        12..18 => format!("RPUSH l {n}{long} {n};LINDEX l -3;LSET l 0 {n}"),
        18..20 => "LPOP l;LLEN l".to_owned(),
        20..26 => format!("HSET h {n} {long};HINCRBY h count 1;HLEN h"),
        26..28 => format!("HPEXPIREAT h {far} FIELDS 1 count;HPEXPIRETIME h FIELDS 1 count"),
        28..31 => format!("GETRANGE b 0 3;STRLEN b;SET b {n}{}", long.repeat(20 + n as usize % 3)),
        31..34 => format!("ZINCRBY z 1 {};ZRANGE z 0 -1 WITHSCORES", n % 4),
        34 => format!("SET new-{random} 1"),
        35 if n % 2 == 0 => "EVAL return~redis.pcall('dbsize') 0".to_owned(),
        35 => "DBSIZE".to_owned(),
        36..38 => "COPY s s DB 1".to_owned(),
        38 => "SWAPDB 1 2".to_owned(),
        _ => "RENAME l other;COPY other l".to_owned(),
    };
    line.split(';').map(str::to_owned).collect()
}

/// Runs commands in a transaction that takes the next number of the key `order`. Returns that number, and the whole answer.
fn numbered(client: &mut Client, commands: &[String]) -> (u64, String) {
    assert_eq!([client.ask("MULTI"), client.ask("INCR order")], ["OK", "QUEUED"]);
    commands.iter().for_each(|command| assert_eq!(client.ask(command), "QUEUED"));
    let answer = client.ask("EXEC");
    let number = answer.strip_prefix("[:").and_then(|rest| rest.split(' ').next()?.parse().ok());
    (number.unwrap_or_else(|| panic!("{answer}")), answer)
}

#[test]
fn overlapping_batches_answer_as_a_single_server_does() {
    let mut history = on_distant_leader(|mut random, mut client| {
        let step = |_| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let commands = commands(random >> 33);
            (numbered(&mut client, &commands), commands)
        };
        (0..60).map(step).collect()
    });
    history.sort();
    let (_single, mut client) = Server::with_client(&[]);
    for (answer, commands) in history {
        let names: Vec<_> = commands.iter().map(|it| &it[..it.len().min(30)]).collect();
        assert_eq!(answer, numbered(&mut client, &commands), "{names:?}");
    }
}

#[test]
fn the_expiry_of_an_old_value_spares_the_uncommitted_new_one() {
    on_distant_leader(|number, mut client| {
        let step = |step| {
            // Some of these values expire while the next write is under way.
            assert_eq!(client.ask(&format!("SET key-{number} old PX {}", 25 + 8 * step)), "OK");
            assert_eq!(client.ask(&format!("SET key-{number} new")), "OK");
            assert_eq!(client.ask(&format!("APPEND key-{number} !")), ":4");
        };
        (0..20).map(step).collect()
    });
}

#[test]
fn exec_notices_an_uncommitted_write_of_a_watched_key() {
    let mut written = on_distant_leader(|_, mut client| {
        let step = |_| {
            assert_eq!(client.ask("WATCH count"), "OK");
            let next = client.ask("GET count").trim_matches('\'').parse().unwrap_or(0) + 1;
            assert_eq!(
                [client.ask("MULTI"), client.ask(&format!("SET count {next}"))],
                ["OK", "QUEUED"]
            );
            (client.ask("EXEC") == "[OK]").then_some(next)
        };
        (0..15).filter_map(step).collect::<Vec<u32>>()
    });
    written.sort_unstable();
    assert!(
        !written.is_empty() && written.iter().copied().eq(1..=written.len() as u32),
        "{written:?}"
    );
}

#[test]
fn an_exec_that_must_wait_for_earlier_batches_keeps_its_watch() {
    on_distant_leader(|number, mut client| {
        let step = |step| {
            assert_eq!(client.ask(&format!("WATCH key-{number}-{step}")), "OK");
            client.ask_each(&["MULTI", "DBSIZE", &format!("SET key-{number}-{step} 1")]);
            assert_ne!(client.ask("EXEC"), "nil");
        };
        (0..5).map(step).collect()
    });
}
