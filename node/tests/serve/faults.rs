//! Faults between leader and follower. The status names the cause, retries are delayed, and other nodes are not
//! affected.

use crate::common::{
    Place, Server, create_keys, json, refusal, serve, slotcask, wait_for, wait_until,
};
use crate::replicated::{await_answer, follow, follow_with_a, lead, lead_with_a};
use std::process::Command;

/// Waits until the follower's status reports an error that contains `part`.
fn complaint(server: &Server, part: &str) -> serde_json::Value {
    wait_for(part, || {
        let status = server.status();
        let is_said = status["last_error"].as_str().is_some_and(|error| error.contains(part));
        is_said.then_some(status)
    })
}

#[test]
fn a_leader_that_cannot_be_found_is_named() {
    let place = Place::new();
    // A label of a host name has at most 63 characters, so the resolver refuses this one without a query.
    let unresolvable = format!("{}.invalid:7070", "a".repeat(64));
    let follower = follow(&place.at("copy"), &unresolvable);
    let status = complaint(&follower, "cannot be reached");
    assert!(status["last_error"].as_str().unwrap().contains(&unresolvable), "{status}");
    let tries = status["shards"][0]["reconnects"].as_u64().unwrap();
    // The delay grows with each retry. Without it, there would be thousands by now.
    assert!(tries < 10, "{status}");
}

#[test]
fn a_port_in_use_is_named() {
    let place = Place::new();
    let (_leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &[]);
    for option in ["--replicate", "--metrics"] {
        let error = refusal(&mut serve(&place.at("second"), &[option, &replicate]), 5);
        assert!(error.contains(&replicate) && error.contains("another port"), "{error}");
    }
}

#[test]
fn a_copy_of_another_store_is_refused_and_stays_as_it_is() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let good = follow_with_a(&place.at("good"), &replicate);
    let other = Server::start(&place.at("other"), &[]);
    assert_eq!(other.client().ask("SET a other"), "OK");
    drop(other);
    let other = follow(&place.at("other"), &replicate);
    let status = complaint(&other, "another one");
    assert_eq!(status["state"], "failed", "{status}");
    assert_eq!(other.client().ask("GET a"), "'other'");
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    await_answer(good.address, "GET a", "'2'");
}

#[test]
fn a_wrong_secret_is_named_on_both_sides_and_never_shown() {
    let place = Place::new();
    let (right, wrong) = ("the right secret, long enough", "a wrong secret, long enough");
    for (name, secret) in [("right", right), ("wrong", wrong)] {
        std::fs::write(place.at(name), secret).unwrap();
    }
    let secret = ["--secret-file", &place.at("right")];
    let (leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &secret);
    let options = ["--leader-addr", &replicate, "--secret-file", &place.at("wrong")];
    let follower = Server::start(&place.at("copy"), &options);
    let address = follower.address.to_string();
    let status = wait_for("the refusal", || {
        let status = json(&["status", &address, "--secret-file", &place.at("wrong")], 0);
        (!status["last_error"].is_null()).then_some(status)
    });
    let error = status["last_error"].as_str().unwrap();
    assert!(error.contains("secret") && !error.contains(wrong), "{status}");
    // A follower with the correct secret can connect.
    let options = ["--leader-addr", &replicate, "--secret-file", &place.at("right")];
    let good = Server::start(&place.at("good"), &options);
    wait_until("a follower with the right secret", || {
        let address = good.address.to_string();
        let status = json(&["status", &address, secret[0], secret[1]], 0);
        status["state"] == "following"
    });
    drop(leader);
}

/// A limit on the file size of the follower has the same effect as a full disk.
#[test]
fn a_follower_without_room_says_so_and_goes_on_when_there_is_some() {
    let place = Place::new();
    let (first, second) = (place.at("first"), place.at("second"));
    create_keys(&first, &["--shards", "1", "--log-size", "16M"]);
    let (leader, replicate) = lead_with_a(&first);
    // A POSIX shell counts blocks of 512 bytes: the limit is 64 KiB, and a segment needs 2 MiB.
    let mut limited = Command::new("sh");
    let script = "ulimit -f 128 && exec \"$0\" \"$@\"";
    limited.args(["-c", script, env!("CARGO_BIN_EXE_slotcask"), "serve", &second]);
    limited.args(["--listen", "127.0.0.1:0", "--leader-addr", &replicate]).env_remove("RUST_LOG");
    // Discard the error output, because the limit would also apply if it goes to a file.
    let full = Server::of(limited.stderr(std::process::Stdio::null()));
    let status = complaint(&full, "room");
    assert_eq!(status["state"], "copying", "{status}");
    // The leader and its other clients are not affected.
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    let good = follow(&place.at("good"), &replicate);
    await_answer(good.address, "GET a", "'2'");
    drop(full);
    let again = follow(&second, &replicate);
    await_answer(again.address, "GET a", "'2'");
    assert!(slotcask(&["status", &again.address.to_string()]).status().unwrap().success());
}
