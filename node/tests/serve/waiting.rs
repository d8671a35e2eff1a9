//! Clients that wait for followers need no thread, and each write gets its own answer.

use crate::common::{Client, Place, Server, create_keys, wait_until};
use crate::replicated::{await_answer, follow, lead};

#[test]
fn many_waiting_clients_delay_nobody() {
    let place = Place::new();
    let options = ["--drain-timeout", "1h"];
    let (mut leader, _) = lead(&place.at("db"), "127.0.0.1:0", &options);
    // More clients than the runtime has threads.
    let mut waiting: Vec<Client> = (0..600).map(|_| leader.client()).collect();
    for client in &mut waiting {
        client.send("INCR a");
        client.send("WAIT 1 0");
    }
    waiting.iter_mut().for_each(|client| assert!(client.text().starts_with(':')));
    assert_eq!(leader.client().ask("PING"), "PONG");
    leader.await_part("all to be counted", "INFO clients", "blocked_clients:600\r");
    assert_eq!(leader.client().ask("GET a"), "'600'");
    // On shutdown, the server answers with the current number of followers instead of waiting.
    leader.stop();
    waiting.iter_mut().for_each(|client| assert_eq!(client.text(), ":0"));
}

/// A client that pipelines `PING` after `WAIT` gets no answer before the timeout of `WAIT`.
#[test]
fn without_followers_wait_lasts_until_its_timeout() {
    let (server, mut client) = Server::with_client(&[]);
    assert_eq!(client.ask("WAIT 0 0"), ":0");
    client.send("WAIT 1 0");
    server.await_part("the client to wait", "INFO clients", "blocked_clients:1\r");
    assert_eq!(server.client().ask("WAIT 1 1"), ":0");
}

#[test]
fn each_write_that_followers_lack_has_an_error_of_its_own() {
    let place = Place::new();
    let options = ["--sync-replicas", "1", "--replica-timeout", "300ms"];
    let (leader, address) = lead(&place.at("db"), "127.0.0.1:0", &options);
    let mut client = leader.client();
    // The first writes run and time out. Later ones do not run.
    for error in ["-UNKNOWN", "-NOREPLICAS"] {
        client.raw(b"PING\r\nINCR a\r\nINCR a\r\nGET a\r\nINCR a\r\nINCR\r\nECHO end\r\n");
        let expected = ["PONG", error, error, "", error, "-ERR", "'end'"];
        let answers = expected.map(|_| client.text());
        for (answer, expected) in answers.iter().zip(expected) {
            assert!(answer.starts_with(expected), "{answers:?}");
        }
        assert_eq!(answers[3], if error == "-UNKNOWN" { "'2'" } else { "'3'" }, "{answers:?}");
    }
    // The same connection can be used when a follower is there.
    let follower = follow(&place.at("copy"), &address);
    await_answer(follower.address, "GET a", "'3'");
    wait_until("a confirmed write", || client.ask("SET b 1") == "OK");
    assert_eq!(follower.client().ask("GET b"), "'1'");
}

/// With several shards, each may be confirmed by another follower first.
#[test]
fn wait_ends_only_when_one_follower_has_all_shards() {
    let place = Place::new();
    let db = place.at("db");
    create_keys(&db, &["--shards", "8"]);
    let (leader, address) = lead(&db, "127.0.0.1:0", &["--sync-level", "received"]);
    let _followers = ["first", "second"].map(|name| follow(&place.at(name), &address));
    await_answer(leader.address, "WAIT 2 1000", ":2");
    let write = |writer: usize, mut client: Client| {
        for at in 0..40 {
            assert_eq!(client.ask(&format!("SET key-{writer}-{at} 1")), "OK");
            assert_ne!(client.ask("WAIT 1 60000"), ":0");
            assert!(!client.ask("WAITAOF 1 1 60000").ends_with(":0]"));
        }
    };
    std::thread::scope(|scope| {
        for (writer, client) in (0..8).map(|writer| (writer, leader.client())) {
            scope.spawn(move || write(writer, client));
        }
    });
}

#[test]
fn wait_counts_followers_that_are_connected() {
    let place = Place::new();
    let (leader, address) = lead(&place.at("db"), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let follower = follow(&place.at("copy"), &address);
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    drop(follower);
    wait_until("the leader to notice", || client.ask("WAIT 1 1") == ":0");
}
