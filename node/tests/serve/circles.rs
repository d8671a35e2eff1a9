//! Servers that follow themselves or each other get an error.

use crate::common::{Place, Server, serve, wait_until};
use crate::replicated::{await_answer, lead, lead_with_a, start_with_a};

#[test]
fn a_server_does_not_follow_itself() {
    let place = Place::new();
    let (server, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    let mut client = server.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    client.refuses(&format!("REPLICAOF 127.0.0.1 {}", port(&replicate)), "-ERR ", "itself");
    let refused = client.ask(&format!("REPLICAOF 127.0.0.1 {}", server.address.port()));
    assert!(refused.starts_with("-ERR ") && refused.contains("own clients"), "{refused}");
    assert_eq!(client.ask("SET a 2"), "OK");
}

#[test]
fn orders_hold_that_come_while_the_role_changes() {
    let place = Place::new();
    let (server, replicate) = lead_with_a(&place.db());
    let itself = format!("REPLICAOF 127.0.0.1 {}", port(&replicate));
    for next in ["REPLICAOF NO ONE", &itself] {
        assert_eq!(server.client().ask("REPLICAOF 127.0.0.1 1"), "OK");
        let answer = server.client().ask_or_end(next);
        assert!(answer == "OK" || answer.starts_with("-ERR "), "{next}: {answer}");
        if next == itself {
            await_answer(server.address, "REPLICAOF NO ONE", "OK");
        }
        await_answer(server.address, "SET a 2", "OK");
    }
}

#[test]
fn a_client_that_reads_nothing_does_not_delay_a_new_role() {
    let server = Server::fresh(&["--drain-timeout", "1h"]);
    assert_eq!(server.client().ask(&format!("SET big {}", "x".repeat(8 << 20))), "OK");
    let mut silent = server.client();
    (0..5).for_each(|_| silent.send("GET big"));
    assert_eq!(server.client().ask("REPLICAOF 127.0.0.1 1"), "OK");
    await_answer(server.address, "REPLICAOF NO ONE", "OK");
    await_answer(server.address, "SET a 1", "OK");
}

fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

/// The replication address of a server.
fn replicate(server: &Server) -> String {
    server.status()["replicate"].as_str().unwrap().to_owned()
}

/// Starts a leader and a chain of followers, each following the previous server.
fn chain(place: &Place, followers: usize) -> Vec<Server> {
    let path = |number: usize| place.at(&number.to_string());
    let (leader, mut address) = lead_with_a(&path(0));
    let mut servers = vec![leader];
    for number in 1..=followers {
        let options = ["--leader-addr", &address, "--replicate", "127.0.0.1:0"];
        let server = start_with_a(&path(number), &options);
        server.await_status("the follower to be followed", |status| {
            status["state"] == "following" && status["replicate"].is_string()
        });
        address = replicate(&server);
        servers.push(server);
    }
    servers
}

#[test]
fn a_leader_does_not_follow_its_followers() {
    for followers in 1..=3 {
        let place = Place::new();
        let servers = chain(&place, followers);
        let last = replicate(&servers[followers]);
        let order = format!("REPLICAOF 127.0.0.1 {}", port(&last));
        wait_until("the last one to know whom it follows", || {
            let refused = servers[0].client().ask(&order);
            refused.contains("slotcask switchover")
        });
        assert_eq!(servers[0].client().ask("SET a 2"), "OK", "{followers}");
        await_answer(servers[followers].address, "GET a", "'2'");
    }
}

/// Each of the two servers is configured to follow the other.
#[test]
fn a_leader_is_not_started_as_a_follower_of_its_follower() {
    let place = Place::new();
    let mut servers = chain(&place, 1);
    let (follower, leader) = (servers.pop().unwrap(), servers.pop().unwrap());
    let (address, db) = (replicate(&leader), &place.at("0"));
    drop(leader);
    let options = ["--leader-addr", &replicate(&follower), "--replicate", &address];
    let refused = serve(db, &options).output().unwrap();
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && error.contains("slotcask switchover"), "{error}");
    assert!(error.contains("start this server without --leader-addr"), "{error}");
    // The former leader's store can still be opened as a leader.
    let (leader, _) = lead(db, &address, &[]);
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    await_answer(follower.address, "GET a", "'2'");
}

/// The follower is down when its leader starts, so nobody can refuse the cycle in advance.
#[test]
fn a_circle_that_nobody_saw_coming_is_named_by_both() {
    let place = Place::new();
    let mut servers = chain(&place, 1);
    let (follower, leader) = (servers.pop().unwrap(), servers.pop().unwrap());
    let (first, second) = (replicate(&leader), replicate(&follower));
    drop((leader, follower));
    let options = ["--leader-addr", &first, "--replicate", &second];
    let leader = Server::start(&place.at("0"), &["--leader-addr", &second, "--replicate", &first]);
    let follower = Server::start(&place.at("1"), &options);
    for server in [&leader, &follower] {
        wait_until("the circle to be named", || {
            server.client().ask_or_end("INFO replication").contains("follow each other")
        });
    }
    // Either of them can lead.
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    await_answer(follower.address, "SET a 2", "OK");
    await_answer(leader.address, "GET a", "'2'");
}
