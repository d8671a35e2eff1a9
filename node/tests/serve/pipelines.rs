//! Clients that send many commands before they read an answer, like the pipelines of most libraries.

use crate::common::{Client, Server, encode};
use std::io::{Read, Write};
use std::net::Shutdown;

/// Sends all commands before any answer is read. Fails if the server stops reading.
fn send(client: &mut Client, commands: &[u8]) {
    client.stream.set_write_timeout(Some(crate::common::PATIENCE)).unwrap();
    client.stream.write_all(commands).expect("the server reads on while answers wait");
}

#[test]
fn a_client_may_send_everything_before_it_reads() {
    let (_server, mut client) = Server::with_client(&[]);
    let value = [b'x'; 10_000];
    let set = encode(&[b"SET", b"k", &value]);
    client.raw(&set);
    assert_eq!(client.text(), "OK");
    // Commands and answers both exceed all buffers between client and server.
    let count = 3_000;
    send(&mut client, &[encode(&[b"GET", b"k"]), set].concat().repeat(count));
    for _ in 0..count {
        assert_eq!(client.text().len(), value.len() + 2);
        assert_eq!(client.text(), "OK");
    }
}

#[test]
fn commands_wait_when_their_answers_have_no_room() {
    let (server, mut client) =
        Server::with_client(&["--answers-max", "1M", "--answer-timeout", "1h"]);
    let value = "v".repeat(1 << 20);
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    let count = 300;
    send(&mut client, &encode(&[b"GET", b"k"]).repeat(count));
    // The server buffers only a few of these answers, and serves other clients.
    let info = server.client().ask("INFO memory");
    let buffers = info.split("client_buffers_bytes:").nth(1).unwrap().split('\r').next().unwrap();
    assert!(buffers.parse::<usize>().unwrap() < 16 << 20, "{buffers}");
    for _ in 0..count {
        assert_eq!(client.text().len(), value.len() + 2);
    }
    assert_eq!(client.ask("PING"), "PONG");
}

#[test]
fn answers_come_in_order_and_the_last_ones_too() {
    let server = Server::fresh(&[]);
    let value = "v".repeat(1 << 20);
    assert_eq!(server.client().ask(&format!("SET big {value}")), "OK");
    let begin = "SET a 1\r\nGET a\r\nKEYS a\r\nINCR a\r\nINFO server\r\nNONSENSE\r\nGET big\r\n";
    // Either the client closes its side, or the server ends the connection.
    for (last, answers) in [
        ("GET a\r\n", &["'2'"][..]),
        ("QUIT\r\nGET a\r\n", &["OK"]),
        ("GET \"a\r\n", &["-ERR Protocol error: unbalanced quotes in request"]),
        ("WAIT 0 0\r\nGET a\r\n", &[":0", "'2'"]),
    ] {
        let mut client = server.client();
        send(&mut client, format!("{}{last}", begin.repeat(20)).as_bytes());
        client.stream.shutdown(Shutdown::Write).unwrap();
        for _ in 0..20 {
            let found = ["OK", "'1'", "['a']", ":2"].map(|_| client.text());
            assert_eq!(found, ["OK", "'1'", "['a']", ":2"]);
            assert!(client.text().contains("redis_version"));
            assert!(client.text().starts_with("-ERR unknown command"));
            assert_eq!(client.text().len(), value.len() + 2);
        }
        for answer in answers {
            assert_eq!(client.text(), *answer, "{last}");
        }
        assert!(client.receive().is_none(), "{last}");
    }
}

#[test]
fn events_come_between_answers_that_wait() {
    let server = Server::fresh(&[]);
    let value = "v".repeat(1 << 20);
    let mut listener = server.client();
    assert!(listener.ask("HELLO 3").starts_with('{'));
    assert_eq!(listener.ask(&format!("SET big {value}")), "OK");
    // Read raw bytes, because the test client does not support push messages, which begin with `>`.
    let mut raw = listener.stream.try_clone().unwrap();
    send(&mut listener, b"SUBSCRIBE __keyevent@0__:set\r\n");
    let mut confirmed = *b">3\r\n$9\r\nsubscribe\r\n$18\r\n__keyevent@0__:set\r\n:1\r\n";
    raw.read_exact(&mut confirmed).expect("the subscription is confirmed");
    send(&mut listener, &b"GET big\r\n".repeat(20));
    assert_eq!(server.client().ask("SET other 1"), "OK");
    send(&mut listener, b"PING\r\n");
    let (mut received, mut part) = (Vec::new(), vec![0; 1 << 20]);
    // The event may arrive between any answers, and the answer to `PING` after all others.
    let mut missing = vec![&b"+PONG\r\n"[..], b"$5\r\nother\r\n"];
    while !missing.is_empty() {
        let len = raw.read(&mut part).expect("answers and events come");
        assert!(len > 0, "the server closed the connection");
        let new = received.len().saturating_sub(16);
        received.extend_from_slice(&part[..len]);
        missing.retain(|text| !received[new..].windows(text.len()).any(|at| at == *text));
    }
    assert_eq!(received.windows(10).filter(|at| at == b"$1048576\r\n").count(), 20);
}

#[test]
fn what_was_read_is_answered_when_the_server_ends() {
    let (mut server, mut client) = Server::with_client(&["--drain-timeout", "1h"]);
    let value = "v".repeat(1 << 20);
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    send(&mut client, &b"GET k\r\n".repeat(30));
    // Once the first answer has arrived, the others are in flight.
    assert_eq!(client.text().len(), value.len() + 2);
    server.signal("TERM");
    for _ in 1..30 {
        assert_eq!(client.text().len(), value.len() + 2);
    }
    assert!(client.receive().is_none());
    assert!(server.ended().success());
}
