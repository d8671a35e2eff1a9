//! Clients stay connected or keep sending while a server changes its role. Each command either gets its answer or does
//! not run.

use crate::common::{Place, Server, json, leader_and_follower, run, wait_until};
use crate::replicated::{await_answer, follow_with_a, lead, lead_with_a};

#[test]
fn a_client_of_a_follower_stays_when_it_is_promoted() {
    let place = Place::new();
    let (_leader, replicate) = lead_with_a(&place.db());
    let follower = follow_with_a(&place.at("copy"), &replicate);
    let mut client = follower.client();
    assert!(client.ask("SET a 2").starts_with("-READONLY "));
    // A follower allows reads in transactions, and refuses writes as soon as they are queued.
    client.check(&[("MULTI", "OK"), ("GET a", "QUEUED"), ("EXEC", "['1']")]);
    assert_eq!(client.ask("MULTI"), "OK");
    assert!(client.ask("SET a 2").starts_with("-READONLY "));
    assert!(client.ask("EXEC").starts_with("-EXECABORT "));
    assert_eq!((client.ask("MULTI"), client.ask("GET a")), ("OK".into(), "QUEUED".into()));
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    wait_until("the follower to lead", || follower.client().ask("SET b 1") == "OK");
    assert_eq!(client.ask("EXEC"), "['1']", "the transaction is not forgotten");
    assert_eq!(client.ask("SET a 2"), "OK");
}

/// Sentinel sends all these commands at once, and checks the role afterwards.
#[test]
fn sentinel_promotes_a_follower() {
    let place = Place::new();
    let (_leader, replicate) = lead_with_a(&place.db());
    let follower = follow_with_a(&place.at("copy"), &replicate);
    let mut sentinel = follower.client();
    for command in ["MULTI", "SLAVEOF NO ONE", "CONFIG REWRITE", "CLIENT KILL TYPE normal", "EXEC"]
    {
        sentinel.raw(format!("{command}\r\n").as_bytes());
    }
    await_answer(follower.address, "SET a 2", "OK");
}

#[test]
fn a_leader_that_follows_leaves_no_write_without_its_answer() {
    let (server, mut client) = Server::with_client(&[]);
    let mut writer = client.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        let increments = b"INCR n\r\n".repeat(100);
        while std::io::Write::write_all(&mut writer, &increments).is_ok() {}
    });
    assert_eq!(client.text(), ":1");
    assert_eq!(server.client().ask("REPLICAOF 127.0.0.1 1"), "OK");
    let mut answered = 1;
    while let Some(answer) = client.receive() {
        answered += 1;
        assert_eq!(answer, format!(":{answered}"));
    }
    sending.join().unwrap();
    await_answer(server.address, "GET n", &format!("'{answered}'"));
}

#[test]
fn a_client_that_reads_late_gets_its_answers_from_the_next_role() {
    let server = Server::fresh(&["--answer-timeout", "1h", "--drain-timeout", "1h"]);
    let value = "v".repeat(1 << 20);
    let mut client = server.client();
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    client.raw(&b"GET k\r\n".repeat(30));
    server.await_part("all answers to be written", "INFO commandstats", "cmdstat_get:calls=30,");
    assert_eq!(server.client().ask("REPLICAOF 127.0.0.1 1"), "OK");
    wait_until("the server to follow", || {
        server.client().ask_or_end("ROLE").starts_with("['slave' ")
    });
    let mut count = 0;
    while let Some(answer) = client.receive() {
        assert_eq!(answer.len(), value.len() + 2);
        count += 1;
    }
    assert_eq!(count, 30);
}

#[test]
fn a_promotion_beside_a_running_leader_names_it() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let address = follower.address.to_string();
    wait_until("the follower to know its leader", || {
        json(&["status", &address], 0)["leader_clients"].is_string()
    });
    let said = run(&["promote", &address, "--accept-loss"], 0);
    assert!(said.contains(&format!("former leader {} still runs", leader.address)), "{said}");
}

/// The former leader follows a copy that lacks its last write, before that copy is promoted.
#[test]
fn a_refused_follower_goes_on_once_its_leader_is_promoted() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    drop(follower);
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    drop(leader);
    let (copy, _) = lead(&place.at("second"), "127.0.0.1:0", &[]);
    await_answer(copy.address, "GET a", "'1'");
    let replicate = copy.status()["replicate"].as_str().unwrap().to_owned();
    let former = Server::start(&place.at("first"), &["--leader-addr", &replicate]);
    await_answer(former.address, "GET a", "'2'");
    wait_until("the former leader to fail", || former.status()["state"] == "failed");
    let replicaof = format!("REPLICAOF {}", replicate.replace(':', " "));
    assert_eq!(former.client().ask(&replicaof), "OK");
    await_answer(former.address, "GET a", "'2'");
    wait_until("the second refusal", || former.status()["state"] == "failed");
    run(&["promote", &copy.address.to_string(), "--accept-loss"], 0);
    await_answer(former.address, "GET a", "'1'");
}

#[test]
fn a_switchover_takes_any_name_of_the_follower() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    run(&["switchover", "nonsense"], 2);
    let names =
        [format!("localhost:{}", follower.address.port()), leader.address.port().to_string()];
    for (name, server) in names.iter().zip([&follower, &leader]) {
        wait_until("it to follow", || {
            server.client().ask_or_end("INFO replication").contains("master_link_status:up")
        });
        let said = json(&["switchover", name], 0);
        assert_eq!(said["left"], serde_json::json!([]), "{said}");
        await_answer(server.address, "SET a 2", "OK");
    }
}
