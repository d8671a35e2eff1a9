//! TLS connections behave like plain ones.

use crate::certificates::Files;
use crate::common::{Place, Server};
use std::io::BufRead;
use std::net::SocketAddr;

/// Starts a server with both kinds of connections. Returns its address for TLS.
pub fn both(place: &Place, files: &Files, options: &[&str]) -> (Server, SocketAddr) {
    let mut server = Server::start(&place.db(), &[&files.options()[..], options].concat());
    let mut line = String::new();
    server.output.read_line(&mut line).unwrap();
    let address =
        line.trim().strip_prefix("listening on ").and_then(|rest| rest.strip_suffix(" with TLS"));
    (server, address.expect("the second line has the address for TLS").parse().unwrap())
}

#[test]
fn commands_and_messages() {
    let (place, files) = Files::in_new_place();
    let (server, address) = both(&place, &files, &["--metrics", "0"]);
    let (mut client, mut plain) = (files.client(address), server.client());
    assert!(client.ask("HELLO 3 SETNAME me").contains("'proto' :3"));
    assert_eq!(client.ask("SET a 1"), "OK");
    assert_eq!(plain.ask("GET a"), "'1'");
    let list = plain.ask("CLIENT LIST");
    let line = list.lines().find(|line| line.contains("name=me")).unwrap();
    assert!(line.contains(&format!("addr={} laddr={address} ", client.local_address())), "{line}");
    assert_eq!(client.ask("CONFIG GET tls-port"), format!("{{'tls-port' '{}'}}", address.port()));
    assert_eq!(plain.ask("CONFIG GET port"), format!("['port' '{}']", server.address.port()));

    let mut subscriber = files.client(address);
    assert_eq!(subscriber.ask("SUBSCRIBE __keyspace@0__:b"), "['subscribe' '__keyspace@0__:b' :1]");
    assert_eq!(client.ask("SET b 1"), "OK");
    assert_eq!(subscriber.receive().unwrap(), "['message' '__keyspace@0__:b' 'set']");
}

#[test]
fn with_tls_alone() {
    let (place, files) = Files::in_new_place();
    let server = Server::start(&place.db(), &files.only());
    let mut client = files.client(server.address);
    assert_eq!(client.ask("CONFIG GET port"), "['port' '0']");
    assert!(client.ask("INFO server").contains(&format!("tcp_port:{}\r", server.address.port())));
}

/// The client sends all commands before it reads, and the answers exceed all buffers between it and the server.
#[test]
fn a_pipeline_that_is_larger_than_all_buffers() {
    let (place, files) = Files::in_new_place();
    let server = Server::start(&place.db(), &files.only());
    let mut client = files.client(server.address);
    let value = "v".repeat(1 << 20);
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    client.raw(&b"GET k\r\n".repeat(40));
    client.raw(&b"PING\r\n".repeat(20_000));
    client.end_commands();
    for _ in 0..40 {
        assert_eq!(client.receive().unwrap().len(), value.len() + 2);
    }
    for _ in 0..20_000 {
        assert_eq!(client.receive().unwrap(), "PONG");
    }
    assert_eq!(client.receive(), None);
}

/// The server stops while a client has not read its answers yet.
#[test]
fn answers_arrive_although_the_server_ends() {
    let (place, files) = Files::in_new_place();
    let mut server = Server::start(&place.db(), &files.only());
    let mut client = files.client(server.address);
    let value = "v".repeat(1 << 20);
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    client.raw(&b"GET k\r\n".repeat(20));
    client.raw(b"SHUTDOWN\r\n");
    for _ in 0..20 {
        assert_eq!(client.receive().unwrap().len(), value.len() + 2);
    }
    assert_eq!(client.receive(), None);
    assert_eq!(server.ended().code(), Some(0));
}
