//! A failed TLS connection gets a reason, or the reason is logged. Such clients do not lock out others.

use crate::certificates::{Authority, Files, Secure};
use crate::common::{Client, Place, Server, run, serve, wait_for};
use crate::tls::both;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;

/// The start of a handshake, without its end.
const HALF: &[u8] = &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc];

/// Connects, and begins a handshake that it does not finish.
fn unfinished(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("the server listens");
    stream.set_read_timeout(Some(crate::common::PATIENCE)).unwrap();
    // The server may have closed the connection already.
    let _ = stream.write_all(HALF);
    stream
}

/// Returns whether the server has closed the connection.
fn is_closed(stream: &mut TcpStream) -> bool {
    !matches!(stream.read(&mut [0; 64]), Ok(1..))
}

#[test]
fn the_wrong_port() {
    let (place, files) = Files::in_new_place();
    let mut command = serve(&place.db(), &files.options());
    let mut server = Server::of(command.stderr(Stdio::piped()));
    let mut line = String::new();
    server.output.read_line(&mut line).unwrap();
    let address = line.split_whitespace().nth(2).unwrap().parse().unwrap();
    let mut log = BufReader::new(server.child.stderr.take().unwrap()).lines().map(Result::unwrap);

    let mut plain = Client::to(address);
    let answer = plain.ask("PING");
    assert_eq!(answer, "-ERR this port is for connections with TLS (--tls-listen)");
    assert!(plain.receive().is_none());
    log.find(|line| line.contains("the client does not use TLS")).unwrap();

    assert!(Secure::to(server.address, &files.authority, None).is_err());
    log.find(|line| line.contains("the client uses TLS, and --listen is for")).unwrap();
    assert_eq!(files.client(address).ask("PING"), "PONG");
}

#[test]
fn clients_need_a_certificate() {
    let (place, files) = Files::in_new_place();
    let (known, unknown) = (files.authority.sign(), Authority::new().sign());
    let ca = ["--tls-ca-cert-file", &files.ca];
    let ask = |server: &Server, identity| {
        let client = Secure::to(server.address, &files.authority, identity);
        client.map_or(String::new(), |mut client| client.ask("PING"))
    };
    let server = Server::start(&place.db(), &[&files.only()[..], &ca].concat());
    assert_eq!(ask(&server, Some(&known)), "PONG");
    assert_eq!(ask(&server, Some(&unknown)), "");
    assert_eq!(ask(&server, None), "");
    drop(server);
    let optional = ["--tls-auth-clients", "optional"];
    let server = Server::start(&place.db(), &[&files.only()[..], &ca, &optional].concat());
    assert_eq!(ask(&server, Some(&known)), "PONG");
    assert_eq!(ask(&server, Some(&unknown)), "");
    assert_eq!(ask(&server, None), "PONG");
}

#[test]
fn unfinished_handshakes_keep_no_client_out() {
    let (place, files) = Files::in_new_place();
    let (server, address) = both(&place, &files, &["--clients-max", "20"]);
    let (mut first, mut plain) = (files.client(address), server.client());
    assert_eq!((first.ask("PING").as_str(), plain.ask("PING").as_str()), ("PONG", "PONG"));
    let mut storm: Vec<TcpStream> = (0..200).map(|_| unfinished(address)).collect();
    assert_eq!(files.client(address).ask("PING"), "PONG");
    assert_eq!(server.client().ask("PING"), "PONG");
    // The oldest handshakes were closed to make room.
    assert!(storm[..100].iter_mut().all(is_closed));
    assert_eq!((first.ask("PING").as_str(), plain.ask("PING").as_str()), ("PONG", "PONG"));
}

#[test]
fn connections_without_the_secret_keep_no_client_out() {
    let place = Place::new();
    let secret = place.file("secret", "correct-horse");
    let (server, mut first) = place.serve(&["--clients-max", "5", "--secret-file", &secret]);
    assert_eq!(first.ask("AUTH correct-horse"), "OK");
    let mut strangers: Vec<Client> = (0..20).map(|_| server.client()).collect();
    assert_eq!(server.client().ask("AUTH correct-horse"), "OK");
    assert!(strangers[..10].iter_mut().all(|client| client.receive().is_none()));
    assert_eq!(first.ask("PING"), "PONG");
}

#[test]
fn a_handshake_has_a_timeout() {
    let (place, files) = Files::in_new_place();
    let options = ["--request-timeout", "300ms", "--metrics", "0"];
    let (mut server, address) = both(&place, &files, &options);
    let mut silent = TcpStream::connect(address).unwrap();
    silent.set_read_timeout(Some(crate::common::PATIENCE)).unwrap();
    let mut half = unfinished(address);
    assert!(is_closed(&mut silent) && is_closed(&mut half));
    assert_eq!(files.client(address).ask("PING"), "PONG");

    let mut line = String::new();
    server.output.read_line(&mut line).unwrap();
    let page = line.trim().strip_prefix("metrics on http://").unwrap().trim_end_matches("/metrics");
    let text = wait_for("the figures", || {
        let mut page = TcpStream::connect(page).unwrap();
        page.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut text = String::new();
        page.read_to_string(&mut text).unwrap();
        text.contains("\nslotcask_server_failed_handshakes_total 2\n").then_some(text)
    });
    assert!(text.contains("\nslotcask_tls_certificate_expiry_timestamp_seconds "), "{text}");
    let address = address.to_string();
    run(&["status", &address, "--ca-cert", &files.ca], 0);
}
