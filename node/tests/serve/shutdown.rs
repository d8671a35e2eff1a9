//! A leader that is stopped waits until its followers have received all records.

use crate::common::{Place, Server, json, wait_until};
use crate::replicated::{await_answer, follow_with_a, lead};

/// Creates a leader with a stopped follower that lacks a record.
fn behind(place: &Place) -> (Server, Server) {
    let (leader, replicate) =
        lead(&place.at("leader"), "127.0.0.1:0", &["--shutdown-timeout", "60s"]);
    assert_eq!(leader.client().ask("SET a 1"), "OK");
    let follower = follow_with_a(&place.at("follower"), &replicate);
    assert_eq!(leader.client().ask("WAIT 1 0"), ":1");
    follower.signal("STOP");
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    (leader, follower)
}

#[test]
fn shutdown_waits_for_followers_and_tells_them_where_it_ended() {
    let place = Place::new();
    let (mut leader, follower) = behind(&place);
    leader.client().send("SHUTDOWN");
    await_loading(&leader);
    assert_eq!(leader.child.try_wait().unwrap(), None, "it waits");
    follower.signal("CONT");
    assert_eq!(leader.ended().code(), Some(0));
    assert_eq!(follower.client().ask("GET a"), "'2'");
    let address = follower.address.to_string();
    let told = follower.await_status("the follower to hear that the leader ended", |status| {
        status["state"] == "connecting"
    });
    assert_eq!(
        (&told["shards"][0]["leader_ended"], &told["loss"]),
        (&true.into(), &().into()),
        "{told}"
    );
    // The leader reported the last position, so the number of missing records is known.
    assert_eq!(json(&["promote", &address, "--dry-run"], 0)["missing"], 0);
}

#[test]
fn shutdown_now_waits_for_nobody() {
    let place = Place::new();
    let (mut leader, follower) = behind(&place);
    leader.client().send("SHUTDOWN NOW");
    assert_eq!(leader.ended().code(), Some(0));
    follower.signal("CONT");
}

#[test]
fn a_shutdown_that_waits_can_be_aborted() {
    let place = Place::new();
    let (leader, follower) = behind(&place);
    leader.client().send("SHUTDOWN");
    await_loading(&leader);
    assert_eq!(leader.client().ask("SHUTDOWN ABORT"), "OK");
    await_answer(leader.address, "SET a 3", "OK");
    follower.signal("CONT");
    await_answer(follower.address, "GET a", "'3'");
}

#[test]
fn a_transaction_that_ends_without_a_store_forgets_its_watched_keys() {
    let place = Place::new();
    let (leader, follower) = behind(&place);
    let mut clients = [leader.client(), leader.client()];
    for client in &mut clients {
        assert_eq!([client.ask("WATCH a"), client.ask("MULTI")], ["OK", "OK"]);
    }
    leader.client().send("SHUTDOWN");
    await_loading(&leader);
    assert_eq!(clients[0].ask("DISCARD"), "OK");
    assert!(clients[1].ask("EXEC").starts_with("-LOADING "));
    assert_eq!(leader.client().ask("SHUTDOWN ABORT"), "OK");
    await_answer(leader.address, "SET a 3", "OK");
    follower.signal("CONT");
    for client in &mut clients {
        assert_eq!(["MULTI", "GET a", "EXEC"].map(|it| client.ask(it)), ["OK", "QUEUED", "['3']"]);
    }
}

/// Waits until the connections of clients have ended, and the server waits for its follower.
fn await_loading(leader: &Server) {
    wait_until("clients to be told to come back", || {
        leader.client().ask_or_end("GET a").starts_with("-LOADING the server ends")
    });
}
