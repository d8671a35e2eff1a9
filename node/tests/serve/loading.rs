//! A server answers clients while it opens its store. In this test, another process has the store open, so that the
//! opening waits.

use crate::addresses::free_address;
use crate::common::{Client, Place, Server, encode, slotcask, wait_for, wait_until};
use crate::replicated::lead_with_a;
use std::net::{SocketAddr, TcpStream};
use std::process::Child;

/// A server that waits for the lock of its store, and its address.
pub struct Opening {
    child: Child,
    pub address: SocketAddr,
}

impl Opening {
    pub fn start(db: &str, options: &[&str]) -> Self {
        let address = free_address();
        let text = address.to_string();
        let mut command = slotcask(&["--wait", "3600", "serve", db, "--listen", &text]);
        let child = command.args(options).stdout(std::process::Stdio::null()).spawn().unwrap();
        wait_for("the server to listen", || TcpStream::connect(address).ok());
        Self { child, address }
    }

    fn ended(&mut self) -> std::process::ExitStatus {
        wait_for("the server to end", || self.child.try_wait().unwrap())
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn clients_are_told_to_come_back_and_orders_are_taken() {
    let place = Place::new();
    let secret = place.file("secret", "a secret");
    let _holder = Server::start(&place.db(), &[]);
    let mut server = Opening::start(&place.db(), &["--secret-file", &secret]);
    let mut client = Client::to(server.address);
    client.check_starts(&[
        ("PING", "-NOAUTH "),
        ("HELLO 3", "-NOAUTH "),
        ("HELLO 2 AUTH default wrong", "-WRONGPASS "),
        ("AUTH other a~secret", "-WRONGPASS "),
        ("AUTH default x a~secret", "-ERR syntax error"),
        ("HELLO 2 AUTH other a~secret", "-WRONGPASS "),
        ("HELLO 4 AUTH default a~secret", "-NOPROTO "),
        ("HELLO 3 AUTH default a~secret SETNAME me", "{'server' 'slotcask' "),
        ("RESET", "RESET"),
        ("ECHO a", "-NOAUTH "),
        ("AUTH a~secret", "OK"),
        ("ECHO a", "'a'"),
        ("COMMAND INFO ping", "[['ping' :-1 [stale fast] "),
        ("CLIENT SETINFO LIB-NAME test", "OK"),
        ("PING", "-LOADING "),
        ("GET a", "-LOADING "),
        ("INFO", "'# Persistence\r\nloading:1\r\n"),
        ("ROLE", "['master' :0 []]"),
        ("REPLICAOF a\r\nrole:master 1", "-ERR a  role:master:1 is not a valid leader address"),
        ("REPLICAOF NO ONE", "OK"),
        ("SHUTDOWN SAVE NOSAVE", "-ERR syntax error"),
        ("SHUTDOWN ABORT", "-ERR No shutdown in progress."),
    ]);
    client.send("SHUTDOWN");
    assert!(server.ended().success());
}

#[test]
fn a_signal_ends_the_server_and_the_store_opens_afterwards() {
    let place = Place::new();
    let holder = Server::start(&place.db(), &[]);
    assert_eq!(holder.client().ask("SET a 1"), "OK");
    let mut server = Opening::start(&place.db(), &[]);
    let pid = server.child.id().to_string();
    assert!(std::process::Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    assert!(server.ended().success());
    let server = Opening::start(&place.db(), &[]);
    assert!(Client::to(server.address).ask("GET a").starts_with("-LOADING "));
    drop(holder);
    wait_until("the store", || Client::to(server.address).ask_or_end("GET a") == "'1'");
}

#[test]
fn a_follower_without_a_copy_takes_orders() {
    let (mut server, mut client) = Server::with_client(&["--leader-addr", "127.0.0.1:1"]);
    assert!(client.ask("PING").starts_with("-LOADING "));
    assert!(client.ask("REPLICAOF NO ONE").starts_with("-ERR "));
    assert_eq!(client.ask("REPLICAOF 127.0.0.1 2"), "OK");
    wait_until("the other leader", || {
        let role = Client::to(server.address).ask_or_end("ROLE");
        role.starts_with("['slave' '127.0.0.1' :2 ")
    });
    server.client().send("SHUTDOWN");
    assert!(server.ended().success());
}

/// Repeats `GET` on one connection until the server returns the key.
#[track_caller]
fn ask_until_served(client: &mut Client, key: &str) {
    wait_until("the store", || {
        let answer = client.ask(&format!("GET {key}"));
        assert!(answer == "'1'" || answer.starts_with("-LOADING "), "{answer}");
        answer == "'1'"
    });
}

#[test]
fn a_connection_stays_when_the_store_has_been_opened() {
    let place = Place::new();
    let secret = place.file("secret", "a secret");
    let holder = Server::start(&place.db(), &[]);
    assert_eq!(holder.client().ask("SET a 1"), "OK");
    let server = Opening::start(&place.db(), &["--secret-file", &secret]);
    let (mut asking, mut sending) = (Client::to(server.address), Client::to(server.address));
    for client in [&mut asking, &mut sending] {
        assert!(client.ask("HELLO 3 AUTH default a~secret SETNAME me").starts_with('{'));
        assert!(client.ask("GET a").starts_with("-LOADING "));
    }
    assert_eq!(
        [sending.ask("SELECT 16"), sending.ask("SELECT 3")],
        ["-ERR DB index is out of range", "OK"]
    );
    // The second half of a command arrives after the store has opened.
    let command = encode(&[b"SET", b"b", &[b'x'; 100_000]]);
    let (first, second) = command.split_at(50_000);
    sending.raw(first);
    drop(holder);
    ask_until_served(&mut asking, "a");
    sending.raw(second);
    assert_eq!(sending.text(), "OK");
    assert_eq!([asking.ask("EXISTS b"), sending.ask("EXISTS b")], [":0", ":1"]);
    for client in [&mut asking, &mut sending] {
        // The connection also keeps its protocol version and its name.
        assert_eq!(client.ask("GET none"), "nil");
        assert_eq!(client.ask("CLIENT GETNAME"), "'me'");
    }
}

#[test]
fn a_connection_stays_when_a_follower_gets_its_copy() {
    let place = Place::new();
    let copy = place.at("copy");
    let follower = Server::start(&copy, &["--leader-addr", "127.0.0.1:1"]);
    let mut client = follower.client();
    assert!(client.ask("GET a").starts_with("-LOADING "));
    let (_leader, replicate) = lead_with_a(&place.db());
    // The server switches to another leader, and then serves the copy that it receives.
    let (host, port) = replicate.split_once(':').unwrap();
    assert_eq!(follower.client().ask(&format!("REPLICAOF {host} {port}")), "OK");
    ask_until_served(&mut client, "a");
}

#[test]
fn reset_selects_database_0_while_the_store_is_being_opened() {
    let place = Place::new();
    let holder = Server::start(&place.db(), &[]);
    assert_eq!(holder.client().ask("SET a 1"), "OK");
    let server = Opening::start(&place.db(), &[]);
    let mut client = Client::to(server.address);
    assert_eq!([client.ask("SELECT 3"), client.ask("RESET")], ["OK", "RESET"]);
    drop(holder);
    ask_until_served(&mut client, "a");
}

#[test]
fn a_muted_client_gets_no_answers_without_a_store() {
    let place = Place::new();
    let _holder = Server::start(&place.db(), &[]);
    let server = Opening::start(&place.db(), &[]);
    let mut client = Client::to(server.address);
    client.send("CLIENT REPLY SKIP");
    client.send("SET a 1");
    assert_eq!(client.ask("ECHO first"), "'first'");
    client.send_each(&["CLIENT REPLY OFF", "ECHO muted", "SET a 1"]);
    assert!(client.ask("CLIENT REPLY ON").starts_with("-LOADING "));
    assert_eq!(client.ask("ECHO last"), "'last'");
}

#[test]
fn a_member_that_waits_for_its_cluster_refuses_replicaof() {
    let place = Place::new();
    let secret = place.file("secret", "a secret that members share");
    let members = [(); 3].map(|()| free_address().to_string());
    let all = members.join(",");
    let options = ["--cluster", &all, "--advertise", &members[0], "--cluster-secret-file", &secret];
    let server = Opening::start(&place.db(), &options);
    let answer = Client::to(server.address).ask("REPLICAOF NO ONE");
    assert!(answer.starts_with("-ERR this server is a member"), "{answer}");
}

#[test]
fn a_server_that_awaits_its_copy_asks_users_to_come_back() {
    let place = Place::new();
    let secret = place.file("secret", "a secret that members share");
    let members = [(); 3].map(|()| free_address().to_string());
    let all = members.join(",");
    let member = ["--cluster", &all, "--advertise", &members[0], "--cluster-secret-file", &secret];
    for (name, role) in [("member", &member[..]), ("follower", &["--leader-addr", &members[1]])] {
        let options = [role, &["--secret-file", &secret]].concat();
        let server = Opening::start(place.path(name).to_str().unwrap(), &options);
        let mut client = Client::to(server.address);
        for (command, answer) in [
            ("AUTH app word", "-LOADING "),
            ("HELLO 3 AUTH app word", "-LOADING "),
            ("AUTH default word", "-WRONGPASS "),
            ("ECHO a", "-NOAUTH "),
        ] {
            let found = client.ask(command);
            assert!(found.starts_with(answer), "{name}, {command}: {found}");
        }
    }
}
