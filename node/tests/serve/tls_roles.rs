//! Connections with TLS stay open when the server changes its role.

use crate::addresses::free_address;
use crate::certificates::{Files, Secure};
use crate::common::{Server, encode, wait_for, wait_until};
use crate::loading::Opening;
use crate::replicated::lead_with_a;
use std::net::TcpStream;

/// Asks over one connection until the answer is `expected`.
#[track_caller]
fn ask_until(client: &mut Secure, command: &str, expected: &str) {
    wait_until(expected, || {
        let answer = client.ask(command);
        let is_early = ["-LOADING ", "-READONLY "].iter().any(|code| answer.starts_with(code));
        assert!(answer == expected || is_early, "{answer}");
        answer == expected
    });
}

#[test]
fn while_the_store_is_opened() {
    let (place, files) = Files::in_new_place();
    let holder = Server::start(&place.db(), &[]);
    let address = free_address();
    let text = address.to_string();
    let _server =
        Opening::start(&place.db(), &[&files.options()[2..], &["--tls-listen", &text]].concat());
    wait_for("the server to listen", || TcpStream::connect(address).ok());
    let (mut asking, mut sending) = (files.client(address), files.client(address));
    assert!(asking.ask("GET b").starts_with("-LOADING "));
    // The second half of a command arrives after the store has opened.
    let command = encode(&[b"SET", b"b", &[b'x'; 100_000]]);
    let (first, second) = command.split_at(50_000);
    sending.raw(first);
    drop(holder);
    ask_until(&mut asking, "SET a 1", "OK");
    sending.raw(second);
    assert_eq!(sending.receive().unwrap(), "OK");
}

#[test]
fn after_a_promotion() {
    let (place, files) = Files::in_new_place();
    let (leader, replicate) = lead_with_a(&place.db());
    let copy = place.at("copy");
    let follower =
        Server::start(&copy, &[&files.only()[..], &["--leader-addr", &replicate]].concat());
    let mut client = files.client(follower.address);
    ask_until(&mut client, "GET a", "'1'");
    drop(leader);
    assert_eq!(files.client(follower.address).ask("REPLICAOF NO ONE"), "OK");
    ask_until(&mut client, "SET b 2", "OK");
}
