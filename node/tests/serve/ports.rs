//! A server has three ports. A connection to the wrong one gets an error that identifies the port.

use crate::common::{Place, Server, assert_has, json, leader_and_follower, wait_for, wait_until};
use crate::replicated::{await_answer, lead, lead_with_a};
use std::io::BufRead;

#[test]
fn a_port_that_was_not_meant_says_what_it_is_for() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.at("db"), "127.0.0.1:0", &[]);
    let mut watched = Server::start(&place.at("watched"), &["--metrics", "127.0.0.1:0"]);
    let metrics = crate::pages::pages_of(&mut watched);
    let metrics = metrics.as_str();

    let clients = leader.address.to_string();
    for (address, option) in [(clients.as_str(), "--listen"), (metrics, "--metrics")] {
        let follower = Server::start(&place.at(option), &["--leader-addr", address]);
        let error = wait_for("the follower to say why it has no leader", || {
            let status = follower.status();
            status["last_error"].as_str().map(str::to_owned)
        });
        assert_has(&error, &[address, option, "--replicate"]);
    }
    // As in Redis, the `REPLICAOF` command itself succeeds.
    let turned = Server::start(&place.at("turned"), &[]);
    let (host, port) = metrics.rsplit_once(':').unwrap();
    await_answer(turned.address, &format!("REPLICAOF {host} {port}"), "OK");
    wait_until("the cause to be named", || {
        let info = turned.client().ask_or_end("INFO replication");
        let is_named = info.contains("slotcask_last_error:") && info.contains("--replicate");
        is_named && info.contains("master_link_status:down\r\n")
    });
    for (address, option) in [(replicate.as_str(), "--replicate"), (metrics, "--metrics")] {
        let error = &json(&["status", address], 2)["error"];
        assert!(error["what"].as_str().unwrap().contains(option), "{error}");
        assert!(error["help"].as_str().unwrap().contains("--listen"), "{error}");
    }
}

#[test]
fn a_follower_says_where_its_own_followers_connect() {
    let place = Place::new();
    let (_leader, replicate) = lead_with_a(&place.at("first"));
    let options = ["--leader-addr", &replicate, "--replicate", "127.0.0.1:0"];
    let mut follower = Server::start(&place.at("second"), &options);
    let mut line = String::new();
    follower.output.read_line(&mut line).unwrap();
    let address = line.trim().strip_prefix("followers connect to ").expect("the second line");
    await_answer(follower.address, "GET a", "'1'");
    assert_eq!(follower.status()["replicate"], address);
}

/// `ROLE` and `INFO` report the client port, so Redis tools pass that port to `REPLICAOF`.
#[test]
fn replicaof_takes_the_port_for_clients() {
    let place = Place::new();
    let (leader, follower, replicate) = leader_and_follower(&place);
    let replicaof = |server: &Server| format!("REPLICAOF 127.0.0.1 {}", server.address.port());
    assert!(follower.client().ask(&replicaof(&leader)).starts_with("OK Already connected"));
    let alone = Server::start(&place.at("alone"), &[]);
    follower.client().refuses(&replicaof(&alone), "-ERR ", "--replicate");
    assert_has(&leader.client().ask(&replicaof(&follower)), &["follows this server"]);
    assert_eq!(follower.status()["leader"], *replicate);

    // Test both without and with an existing copy.
    let third = Server::start(&place.at("third"), &["--leader-addr", &alone.address.to_string()]);
    for (number, to) in [&follower, &leader].into_iter().enumerate() {
        assert_eq!(third.client().ask(&replicaof(to)), "OK");
        assert_eq!(leader.client().ask(&format!("SET b {number}")), "OK");
        await_answer(third.address, "GET b", &format!("'{number}'"));
    }
    wait_until("the third server to follow the leader", || third.status()["leader"] == *replicate);
}
