//! Clients that wait for followers need no thread, and each write gets its own answer.

use crate::common::{Client, Server, wait_for};
use crate::replicated::{await_answer, follow, lead};

fn path(dir: &tempfile::TempDir, name: &str) -> String {
    dir.path().join(name).to_str().unwrap().to_owned()
}

#[test]
fn many_waiting_clients_delay_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--drain-timeout", "1h"];
    let (mut leader, _) = lead(&path(&dir, "db"), "127.0.0.1:0", &options);
    // More clients than the runtime has threads.
    let mut waiting: Vec<Client> = (0..600).map(|_| leader.client()).collect();
    for client in &mut waiting {
        client.send("INCR a");
        client.send("WAIT 1 0");
    }
    waiting.iter_mut().for_each(|client| assert!(client.text().starts_with(':')));
    assert_eq!(leader.client().ask("PING"), "PONG");
    wait_for("all to be counted", || {
        leader.client().ask("INFO clients").contains("blocked_clients:600\r").then_some(())
    });
    assert_eq!(leader.client().ask("GET a"), "'600'");
    // On shutdown, the server answers with the current number of followers instead of waiting.
    leader.signal("TERM");
    assert!(leader.ended().success());
    waiting.iter_mut().for_each(|client| assert_eq!(client.text(), ":0"));
}

/// A client that pipelines `PING` after `WAIT` gets no answer before the timeout of `WAIT`.
#[test]
fn without_followers_wait_lasts_until_its_timeout() {
    let place = crate::common::Place::new();
    let server = Server::start(&place.db(), &[]);
    let mut client = server.client();
    assert_eq!(client.ask("WAIT 0 0"), ":0");
    client.send("WAIT 1 0");
    wait_for("the client to wait", || {
        server.client().ask("INFO clients").contains("blocked_clients:1\r").then_some(())
    });
    assert_eq!(server.client().ask("WAIT 1 1"), ":0");
}

#[test]
fn each_write_that_followers_lack_has_an_error_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--sync-replicas", "1", "--replica-timeout", "300ms"];
    let (leader, address) = lead(&path(&dir, "db"), "127.0.0.1:0", &options);
    let mut client = leader.client();
    for round in 1..=2 {
        client.raw(b"PING\r\nINCR a\r\nINCR a\r\nGET a\r\nINCR a\r\nINCR\r\nECHO end\r\n");
        let expected = ["PONG", "-NOREPLICAS", "-NOREPLICAS", "", "-NOREPLICAS", "-ERR", "'end'"];
        let answers = expected.map(|_| client.text());
        for (answer, expected) in answers.iter().zip(expected) {
            assert!(answer.starts_with(expected), "{answers:?}");
        }
        assert_eq!(answers[3], format!("'{}'", 3 * round - 1), "{answers:?}");
    }
    // The same connection can be used when a follower is there.
    let follower = follow(&path(&dir, "copy"), &address);
    await_answer(follower.address, "GET a", "'6'");
    wait_for("a confirmed write", || (client.ask("SET b 1") == "OK").then_some(()));
    assert_eq!(follower.client().ask("GET b"), "'1'");
}

#[test]
fn wait_counts_followers_that_are_connected() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, address) = lead(&path(&dir, "db"), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let follower = follow(&path(&dir, "copy"), &address);
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    drop(follower);
    wait_for("the leader to notice", || (client.ask("WAIT 1 1") == ":0").then_some(()));
}
