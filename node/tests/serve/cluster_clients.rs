//! Clients of a cluster whose leader changes: Sentinel, watches, messages and transactions.

use crate::clusters::Trio;
use crate::common::{Client, assert_has, create_keys, json, run, slotcask, stderr_of, wait_until};
use std::collections::BTreeSet;
use std::io::BufRead;

#[test]
fn sentinel_names_the_leader_and_tells_of_the_next_one() {
    let mut trio = Trio::with(&["--sentinel", "127.0.0.1:0", "--sentinel-name", "mymaster"]);
    let old = trio.leader(0);
    let other = (old + 1) % 3;
    let lines = (&mut trio.servers[other].output).lines();
    let address =
        lines.map(Result::unwrap).find_map(|line| line.strip_prefix("sentinel on ")?.parse().ok());
    let (mut sentinel, mut subscriber) =
        (Client::to(address.unwrap()), Client::to(address.unwrap()));
    let ports: Vec<u16> = trio.servers.iter().map(|server| server.address.port()).collect();
    let mut has = |command: &str, text: &str| {
        wait_until(text, || sentinel.ask(command).contains(text));
    };
    let name = "SENTINEL get-master-addr-by-name mymaster";
    has(name, &format!("['127.0.0.1' '{}']", ports[old]));
    has("ROLE", "['sentinel' ['mymaster']]");
    has("SENTINEL get-master-addr-by-name another", "nil");
    has("SENTINEL MASTERS", "'flags' 'master'");
    has("SENTINEL MASTERS", "'num-other-sentinels' '2'");
    has("SENTINEL SLAVES mymaster", &format!("'port' '{}'", ports[other]));
    has("SENTINEL SENTINELS mymaster", "'flags' 'sentinel'");
    has("GET key", "-ERR unknown command");
    assert!(trio.client(old).ask("ROLE").starts_with("['master'"));
    let role = trio.client(other).ask("ROLE");
    assert!(
        role.starts_with(&format!("['slave' '127.0.0.1' :{} 'connected'", ports[old])),
        "{role}"
    );
    assert!(trio.client(other).ask("INFO replication").contains("role:slave"));
    assert_eq!(subscriber.ask("SUBSCRIBE +switch-master"), "['subscribe' '+switch-master' :1]");
    trio.servers[old].child.kill().unwrap();
    // The first leader may be announced after the subscription.
    let is_next = |message: &String| !message.ends_with(&format!(" {}']", ports[old]));
    let message = std::iter::from_fn(|| subscriber.receive()).find(is_next).unwrap();
    assert!(
        message.starts_with(&format!(
            "['message' '+switch-master' 'mymaster 127.0.0.1 {} ",
            ports[old]
        ))
    );
    has(name, &format!("'{}']", message.trim_end_matches("']").rsplit(' ').next().unwrap()));
    has("SENTINEL REPLICAS mymaster", "slave,s_down,disconnected");
}

#[test]
fn a_scan_misses_no_key_when_the_leader_changes() {
    let trio = Trio::new();
    let other = (trio.leader(0) + 1) % 3;
    let mut client = trio.client(other);
    let pairs: String = (0..300).map(|number| format!(" k{number} v")).collect();
    assert_eq!(client.ask(&format!("MSET{pairs}")), "OK");
    let (mut cursor, mut keys) = ("0".to_owned(), BTreeSet::new());
    for page in 0.. {
        if page == 1 {
            run(&["switchover", &trio.servers[other].address.to_string()], 0);
        }
        let answer = client.ask(&format!("SCAN {cursor} COUNT 100"));
        let mut words = answer.split('\'').skip(1).step_by(2).map(str::to_owned);
        cursor = words.next().unwrap();
        keys.extend(words);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(keys.len(), 300);
}

#[test]
fn watch_notices_a_key_that_was_created_and_deleted() {
    let trio = Trio::steady();
    let (mut watcher, mut writer) = (trio.client(0), trio.client(1));
    for (writes, expected) in [(&["SET a 1", "DEL a"][..], "nil"), (&["SET b 1"], "[nil]")] {
        assert_eq!(watcher.ask("WATCH a"), "OK");
        writes.iter().for_each(|write| drop(writer.ask(write)));
        assert_eq!([watcher.ask("MULTI"), watcher.ask("GET a")], ["OK", "QUEUED"]);
        assert_eq!(watcher.ask("EXEC"), expected);
    }
    watcher.ask("MULTI");
    assert!(watcher.ask("CLIENT SETNAME x").starts_with("-ERR a transaction of a cluster cannot"));
}

#[test]
fn a_member_without_a_majority_reports_that_and_sends_clients_away() {
    let mut trio = Trio::new();
    let mut subscriber = trio.client(0);
    subscriber.ask("SUBSCRIBE news");
    assert_eq!(trio.client(0).ask("SET key value"), "OK");
    for at in [1, 2] {
        trio.servers[at].child.kill().unwrap();
    }
    assert_eq!(subscriber.receive(), None);
    trio.servers[0].kill();
    trio.servers[0] = trio.start(0, "127.0.0.1:0");
    let status = json(&["cluster", "status", &trio.servers[0].address.to_string()], 0);
    assert!(status["leader"].is_null() && status["members"][2].is_object(), "{status}");
    let mut client = trio.client(0);
    // The connection closes only after the last answer of a pipeline.
    client.raw(b"SET key other\r\nPING\r\nGET key\r\n");
    let answers = [client.text(), client.text(), client.text()];
    let codes = answers.each_ref().map(|answer| answer.split(' ').next().unwrap());
    assert_eq!(codes, ["-TRYAGAIN", "PONG", "-TRYAGAIN"]);
    assert_eq!(client.receive(), None);
}

#[test]
fn the_data_of_a_killed_member_has_all_its_writes() {
    let mut trio = Trio::new();
    let leader = trio.leader(0);
    let mut client = trio.client(leader);
    for number in 1..=50 {
        assert_eq!(client.ask("INCR count"), format!(":{number}"));
    }
    let synced = |trio: &Trio| {
        let status = json(&["cluster", "status", &trio.servers[leader].address.to_string()], 0);
        status["members"].as_array().unwrap().iter().all(|member| member["lag"] == 0)
    };
    wait_until("the last entry in each log", || synced(&trio));
    // The store syncs once a second, so only the Raft log has the last writes.
    trio.servers[leader].kill();
    let plain = format!("{}-plain", trio.db(leader));
    run(&["cluster", "leave", &trio.db(leader), &plain], 0);
    assert_eq!(run(&["get", &plain, "keys", "count"], 0).trim(), "50");
}

#[test]
fn published_messages_reach_all_members() {
    let trio = Trio::steady();
    let mut subscribers: Vec<Client> = (0..3).map(|at| trio.client(at)).collect();
    for subscriber in &mut subscribers {
        subscriber.ask("SUBSCRIBE news");
        subscriber.ask("SUBSCRIBE __keyevent@0__:expired");
    }
    let mut client = trio.client((trio.leader(0) + 1) % 3);
    assert_eq!(client.ask("PUBLISH news plain"), ":1");
    client.ask_each(&[
        "MULTI",
        "PUBLISH news discarded",
        "DISCARD",
        "MULTI",
        "PUBLISH news queued",
        "EXEC",
    ]);
    client.ask("EVAL return~redis.call('publish','news','script') 0");
    assert_eq!(client.ask("SET soon 1 PX 200"), "OK");
    for subscriber in &mut subscribers {
        let mut messages: Vec<String> = (0..4).map(|_| subscriber.text()).collect();
        messages.retain(|message| message != "['message' '__keyevent@0__:expired' 'soon']");
        assert_eq!(
            messages,
            ["plain", "queued", "script"].map(|text| format!("['message' 'news' '{text}']"))
        );
    }
    assert_eq!(client.ask("DBSIZE"), ":0");
}

#[test]
fn after_a_new_leader_watches_go_on_and_exec_answers_nil() {
    let mut trio = Trio::new();
    let old = trio.leader(0);
    let addresses: Vec<String> =
        trio.servers.iter().map(|server| server.address.to_string()).collect();
    let mut client = trio.client((old + 1) % 3);
    assert_eq!(client.ask("MSET a 1 b 2"), "OK");
    assert_eq!(client.ask("WATCH a"), "OK");
    let seen =
        run(&["--json", "watch", &addresses[old], "keys", "--from", "oldest", "--count", "1"], 0);
    let last: serde_json::Value = serde_json::from_str(seen.lines().last().unwrap()).unwrap();
    assert_eq!(last["key"], "a");
    trio.servers[old].kill();
    assert_eq!(["MULTI", "SET a 3", "EXEC"].map(|command| client.ask(command))[2], "nil");
    assert_eq!(client.ask("DEL a"), ":1");
    let (other, position) = (&addresses[(old + 2) % 3], last["position"].as_str().unwrap());
    assert_eq!(
        run(&["watch", other, "keys", "--from", position, "--count", "2"], 0),
        "put\tb\t2\ndelete\ta\n"
    );
    let checked = json(&["cluster", "check", other], 1);
    let members = checked["members"].as_array().unwrap();
    assert_eq!(members.iter().filter(|member| member["rows"] == 1).count(), 2, "{checked}");
}

#[test]
fn a_backup_names_its_entry_and_its_restored_cluster_has_a_new_id() {
    let mut trio = Trio::unstarted();
    let path = |name: &str| trio.place.at(name);
    let (backups, backup, restored) = (path("backups"), path("backups/one"), path("db-3"));
    // The cluster begins with a store.
    create_keys(&trio.db(1), &[]);
    run(&["put", &trio.db(1), "keys", "old", "1"], 0);
    trio.options = vec!["--backups".to_owned(), backups];
    trio.start_all();
    let (mut client, address) = (trio.client(2), trio.servers[2].address.to_string());
    assert_eq!(["INCR old", "READONLY"].map(|command| client.ask(command)), [":2", "OK"]);
    wait_until("the copy of this member", || client.ask("GET old") == "'2'");
    run(&["backup", &address, "one"], 0);
    let first = json(&["cluster", "status", &address], 0);
    trio.servers.clear();
    trio.members.push(trio.members[0].clone());
    let entry =
        json(&["cluster", "reset", &backup, &restored, &trio.members[3]], 0)["entry"].as_u64();
    assert!(entry > Some(0) && entry <= first["applied"].as_u64(), "{entry:?}, {first}");
    let server = trio.start(3, "127.0.0.1:0");
    assert_eq!(server.client().ask("GET old"), "'2'");
    assert_ne!(
        json(&["cluster", "status", &server.address.to_string()], 0)["cluster"],
        first["cluster"]
    );
    let error = stderr_of(&mut slotcask(&["serve", &trio.db(4), "--sentinel", "127.0.0.1:0"]));
    assert_has(&error, &["give --cluster"]);
}
