//! `--unixsocket`: the life of its file, and its clients over changes of role.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, assert_fails, json, serve, wait_until};
use crate::replicated::lead_with_a;
use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

fn connect(path: &str) -> Client {
    Client::over(OwnedFd::from(UnixStream::connect(path).expect("the server listens")).into())
}

/// Starts a server that listens only on `socket`.
fn start(db: &str, socket: &str, options: &[&str]) -> Server {
    let mut command = serve(db, &["--listen", "none", "--unixsocket", socket]);
    let mut child = command.args(options).stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let mut server = Server { child, output, address: ([127, 0, 0, 1], 0).into(), place: None };
    let mut line = String::new();
    server.output.read_line(&mut line).unwrap();
    assert_eq!(line, format!("listening on {socket}\n"));
    server
}

#[test]
fn a_socket_serves_with_a_secret_and_is_removed_at_the_end() {
    let place = Place::new();
    let (socket, secret) = (place.at("a b.sock"), place.file("secret", "secret"));
    let mut server =
        start(&place.db(), &socket, &["--unixsocketperm", "660", "--secret-file", &secret]);
    assert_eq!(std::fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o660);
    let (mut client, mut other) = (connect(&socket), connect(&socket));
    assert!(client.ask("SET a 1").starts_with("-NOAUTH"));
    assert_eq!([client.ask("AUTH secret"), client.ask("SET a 1")], ["OK", "OK"]);
    assert_eq!(
        client.ask("CONFIG GET unixsocket*"),
        format!("['unixsocket' '{socket}' 'unixsocketperm' '660']")
    );
    let (info, address) = (client.ask("CLIENT INFO"), socket.replace(' ', "_") + ":0");
    assert!(
        info.contains(&format!(" addr={address} laddr={address} ")) && info.contains(" flags=U "),
        "{info}"
    );
    assert_eq!(other.ask("AUTH secret"), "OK");
    assert_eq!(client.ask(&format!("CLIENT KILL LADDR {address}")), ":1");
    assert_eq!(other.receive(), None);
    assert_eq!(json(&["status", &socket, "--secret-file", &secret], 0)["role"], "leader");
    server.stop();
    assert!(!place.path("a b.sock").exists());
}

#[test]
fn only_the_socket_of_an_ended_server_is_replaced() {
    let place = Place::new();
    let (socket, file) = (place.at("socket"), place.file("notes", "text"));
    let first = start(&place.db(), &socket, &[]);
    for (path, code, reason) in [
        (&socket, 5, "another process listens there"),
        (&file, 2, "this file is not a socket"),
        (&place.at("no/socket"), 2, "an existing directory"),
        (&place.at(&"x".repeat(108)), 2, "1 to 107 bytes"),
        (&place.at("a\nb"), 2, "control characters"),
    ] {
        assert_fails(&mut serve(&place.at("other"), &["--unixsocket", path]), code, &[reason]);
    }
    assert_eq!(std::fs::read_to_string(file).unwrap(), "text");
    assert_eq!(connect(&socket).ask("SET a 1"), "OK");
    drop(first);
    assert!(place.path("socket").exists(), "a killed server leaves its file");
    let _second = start(&place.db(), &socket, &[]);
    assert_eq!(connect(&socket).ask("GET a"), "'1'");
}

#[test]
fn a_client_stays_through_a_copy_and_a_promotion() {
    let place = Place::new();
    let (_leader, replicate) = lead_with_a(&place.db());
    let socket = place.at("socket");
    let _follower = start(&place.at("copy"), &socket, &["--leader-addr", &replicate]);
    let mut client = connect(&socket);
    wait_until("the copy", || client.ask("GET a") == "'1'");
    assert_eq!(connect(&socket).ask("REPLICAOF NO ONE"), "OK");
    wait_until("the promotion", || client.ask("INCR a") == ":2");
}

#[test]
fn a_member_forwards_the_commands_of_its_socket() {
    let mut trio = Trio::new();
    let socket = trio.place.at("socket");
    drop(trio.servers.remove(2));
    trio.options = vec!["--unixsocket".to_owned(), socket.clone()];
    let _member = trio.start(2, "127.0.0.1:0");
    wait_until("a leader", || connect(&socket).ask_or_end("SET a 1") == "OK");
    assert_eq!(trio.client(0).ask("GET a"), "'1'");
}

#[cfg(target_os = "linux")]
#[test]
fn a_command_that_waits_for_the_backlog_outlasts_a_suspension() {
    let place = Place::new();
    let socket = place.at("full.sock");
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    socket2::SockRef::from(&listener).listen(0).unwrap();
    let _queued = connect(&socket);
    let mut command = crate::common::slotcask(&["watch", &socket, "keys"]);
    let child = command.stderr(Stdio::piped()).spawn().unwrap();
    let id = child.id().to_string();
    for (state, signal) in [(") S ", "-STOP"), (") T ", "-CONT")] {
        wait_until("the state of the command", || {
            let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap();
            // On a busy machine, the command may have timed out.
            stat.contains(state) || stat.contains(") Z ")
        });
        std::process::Command::new("kill").args([signal, &id]).status().unwrap();
    }
    drop(listener);
    let text = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(text.contains("Connection refused") || text.contains("did not answer"), "{text}");
}
