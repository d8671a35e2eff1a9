//! `MONITOR`, `LATENCY`, and the descriptions of commands.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, wait_until};

/// A script that outlasts its first attempt, and so runs twice.
const SLOW: &str = "EVAL redis.call('incr','n')~for~i=1,3e6~do~end 0";

fn monitor(mut client: Client) -> Client {
    assert_eq!(client.ask("MONITOR"), "OK");
    client
}

/// Reads lines up to that of `ECHO end`, without their times and quotes. The client's address becomes `client`.
fn lines(monitor: &mut Client, client: &mut Client) -> Vec<String> {
    client.ask("ECHO end");
    let address = client.stream.local_addr().unwrap().to_string();
    let all = std::iter::repeat_with(|| {
        let line = monitor.text();
        let (time, rest) = line.split_once(' ').unwrap();
        assert!(time.parse::<f64>().unwrap() > 1e9 && time.split('.').nth(1).unwrap().len() == 6);
        rest.replace(&address, "client").replace('"', "")
    });
    all.take_while(|line| !line.ends_with("ECHO end")).collect()
}

#[test]
fn a_monitor_sees_each_command_once_and_no_secret() {
    let place = Place::new();
    let server = Server::start(&place.db(), &["--secret-file", &place.file("secret", "hidden")]);
    let (mut client, mut watcher) = (server.client(), server.client());
    assert!(watcher.ask("MONITOR").starts_with("-NOAUTH"));
    watcher.ask("AUTH hidden");
    let mut watcher = monitor(watcher);
    client.ask_each(&[
        "GET refused",
        "AUTH hidden",
        "HELLO 2 AUTH default hidden",
        "HELLO 2 hidden",
        "AUHT hidden",
        "CONFIG SET requirepass hidden",
        "SET a é\r\n\\'",
        "MULTI",
        "GET a",
        "EVAL redis.call('ping') 0",
        "EXEC",
        SLOW,
        "SELECT 2",
        "BLPOP list 0.01",
    ]);
    let expected = [
        "[0 client] AUTH (redacted)",
        "[0 client] HELLO 2 AUTH (redacted) (redacted)",
        "[0 client] HELLO 2 (redacted)",
        r"[0 client] SET a \xc3\xa9\r\n\\'",
        "[0 client] MULTI",
        "[0 client] GET a",
        "[0 client] EVAL redis.call('ping') 0",
        "[0 lua] ping",
        "[0 client] EXEC",
        &format!("[0 client] {}", SLOW.replace('~', " ")),
        "[0 lua] incr n",
        "[2 client] SELECT 2",
        "[2 client] BLPOP list 0.01",
    ];
    assert_eq!(lines(&mut watcher, &mut client), expected);
    assert!(client.ask("CLIENT LIST").contains(" flags=O "));
    watcher.send("RESET");
    wait_until("the answer", || watcher.text() == "RESET");
    assert!(!client.ask("CLIENT LIST").contains(" flags=O "));
    assert_eq!(watcher.ask("AUTH hidden"), "OK");
}

#[test]
fn a_member_shows_its_own_clients_and_the_leader_the_commands_of_scripts() {
    let trio = Trio::steady();
    let (leader, other) = (trio.leader(0), (trio.leader(0) + 1) % 3);
    let [mut on_leader, mut on_other] = [leader, other].map(|at| monitor(trio.client(at)));
    let mut client = trio.client(other);
    let commands = [
        "SET a 1",
        "GET a",
        "MULTI",
        "INCR a",
        "EXEC",
        "BLPOP b 0.01",
        "EVAL redis.call('del','a') 0",
    ];
    commands.iter().for_each(|command| drop(client.ask(command)));
    assert_eq!(lines(&mut on_other, &mut client), commands.map(|it| format!("[0 client] {it}")));
    assert_eq!(lines(&mut on_leader, &mut trio.client(leader)), ["[0 lua] del a"]);
    assert_eq!(client.ask("WAITAOF 1 2 0"), "[:1 :2]");
}

#[test]
fn latency_counts_calls_and_records_spikes() {
    let (_server, mut client) = Server::with_client(&[]);
    // The script ends when the clock has advanced by 20 ms.
    let spike = "EVAL local~function~now()~local~t=redis.call('time')~return~t[1]*1e6+t[2]~end~local~t=now()~while~now()<t+2e4~do~end 0";
    client.ask(spike);
    assert_eq!(client.ask("LATENCY LATEST"), "[]");
    assert_eq!(client.ask("CONFIG SET latency-monitor-threshold 20"), "OK");
    client.ask(spike);
    assert!(client.ask("LATENCY LATEST").starts_with("[['command' :"));
    assert!(client.ask("LATENCY HISTORY command").starts_with("[[:"));
    assert!(client.ask("LATENCY GRAPH command").starts_with("'command - high "));
    assert!(client.ask("LATENCY DOCTOR").contains("\ncommand: "));
    assert_eq!(client.ask("CONFIG SET latency-monitor-threshold 0"), "OK");
    assert_eq!(
        [client.ask("LATENCY RESET other"), client.ask("LATENCY RESET command")],
        [":0", ":1"]
    );
    assert!(client.ask("LATENCY GRAPH command").starts_with("-ERR No samples"));

    client.ask_each(&["GET a", "GET", "EVAL redis.call('get','a')~redis.call('get','b') 0"]);
    let histogram = client.ask("LATENCY HISTOGRAM GET nonsense set");
    assert!(
        histogram.starts_with("['get' ['calls' :3 'histogram_usec' [:")
            && histogram.ends_with(" :3]]]"),
        "{histogram}"
    );
    assert_eq!(client.ask("CONFIG SET latency-tracking-info-percentiles 100~0.5"), "OK");
    let info = client.ask("INFO latencystats");
    let longest =
        info.split("latency_percentiles_usec_eval:p100=").nth(1).unwrap().split(",p0.5=").next();
    assert!(longest.unwrap().parse::<f64>().unwrap() >= 20_000.0, "{info}");
    client.ask("CONFIG RESETSTAT");
    assert_eq!(client.ask("LATENCY HISTOGRAM get"), "[]");
}

#[test]
fn commands_have_the_flags_keys_and_categories_of_redis() {
    let (_server, mut client) = Server::with_client(&[]);
    for (name, expected) in [
        ("get", ":2 [readonly fast] :1 :1 :1 [@read @string @fast]"),
        ("spublish", ":3 [pubsub stale fast] :1 :1 :1 [@pubsub @fast]"),
        ("time", ":1 [loading stale fast] :0 :0 :0 [@fast]"),
        ("keys", ":2 [readonly] :0 :0 :0 [@keyspace @read @slow @dangerous]"),
        (
            "eval_ro",
            ":-3 [readonly noscript stale skip_monitor no_mandatory_keys movablekeys] :0 :0 :0 [@slow @scripting]",
        ),
    ] {
        assert_eq!(
            client.ask(&format!("COMMAND INFO {name}")),
            format!("[['{name}' {expected} [] [] []]]")
        );
    }
    assert_eq!(
        client.ask("ACL CAT transaction"),
        client.ask("COMMAND LIST FILTERBY ACLCAT transaction")
    );
    assert_eq!(client.ask("COMMAND GETKEYS ZUNIONSTORE a 2 b c WEIGHTS 1 2"), "['a' 'b' 'c']");
    assert_eq!(client.ask("COMMAND LIST FILTERBY PATTERN MSET*"), "['mset' 'msetnx' 'msetex']");
    assert_eq!([client.ask("SET a 1"), client.ask("WAITAOF 1 0 0")], ["OK", "[:1 :0]"]);
}
