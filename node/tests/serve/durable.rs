//! A server that is killed under load loses no acknowledged write. A server that is asked to stop first answers all
//! commands that it has read.

use crate::common::{Client, Place, Server, encode, slotcask};
use std::net::SocketAddr;
use std::sync::mpsc;

const WRITERS: u64 = 8;
const PIPELINE: u64 = 16;

/// Writes numbers in pipelines until the server is gone. Returns the last acknowledged and the last sent number.
/// Signals `enough` after the first acknowledgements.
fn write(address: SocketAddr, writer: u64, enough: &mpsc::Sender<()>) -> (u64, u64) {
    let mut client = Client::to(address);
    let (mut sent, mut acknowledged) = (0, 0);
    loop {
        let mut stream = Vec::new();
        for _ in 0..PIPELINE {
            sent += 1;
            // Set a key for each number, and increment a counter with another command.
            let (key, value) = (format!("{writer}:{sent}"), sent.to_string());
            stream.extend(encode(&[b"SET", key.as_bytes(), value.as_bytes()]));
            stream.extend(encode(&[b"INCR", format!("count:{writer}").as_bytes()]));
        }
        client.raw(&stream);
        for _ in 0..PIPELINE {
            if client.text() != "OK" || client.text().is_empty() {
                return (acknowledged, sent);
            }
            acknowledged += 1;
        }
        if acknowledged == 20 * PIPELINE {
            enough.send(()).unwrap();
        }
    }
}

fn load_then(end: impl FnOnce(&mut Server)) {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    let address = server.address;
    let (enough, reports) = mpsc::channel();
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let enough = enough.clone();
            std::thread::spawn(move || write(address, writer, &enough))
        })
        .collect();
    for _ in 0..WRITERS {
        reports.recv().expect("all writers get so far");
    }
    end(&mut server);
    let written: Vec<(u64, u64)> =
        writers.into_iter().map(|writer| writer.join().unwrap()).collect();
    drop(server);
    let check = slotcask(&["check", &place.db()]).output().unwrap();
    assert!(check.status.success(), "{}", String::from_utf8_lossy(&check.stdout));
    let (_server, mut client) = place.serve(&[]);
    for (writer, (acknowledged, sent)) in (0..).zip(written) {
        for number in 1..=acknowledged {
            client.raw(&encode(&[b"GET", format!("{writer}:{number}").as_bytes()]));
        }
        for number in 1..=acknowledged {
            assert_eq!(
                client.text(),
                format!("'{number}'"),
                "key {writer}:{number} was acknowledged"
            );
        }
        let count: u64 =
            client.ask(&format!("GET count:{writer}")).trim_matches('\'').parse().unwrap();
        assert!((acknowledged..=sent).contains(&count), "{acknowledged} <= {count} <= {sent}");
    }
}

#[test]
fn killed_under_load() {
    load_then(|server| {
        server.child.kill().unwrap();
        assert_eq!(server.ended().code(), None);
    });
}

#[test]
fn ended_by_a_signal_under_load() {
    load_then(|server| {
        server.stop();
    });
}

#[test]
fn counters_of_many_clients_lose_no_step() {
    let server = Server::fresh(&[]);
    let address = server.address;
    server.client().ask("SET n 0 PXAT 4102444800000");
    let clients: Vec<_> = (0..8)
        .map(|_| {
            std::thread::spawn(move || {
                let mut client = Client::to(address);
                (0..500).for_each(|_| client.raw(&encode(&[b"INCR", b"n"])));
                (0..500).for_each(|_| assert!(client.text().starts_with(':')));
            })
        })
        .collect();
    clients.into_iter().for_each(|client| client.join().unwrap());
    assert_eq!(server.client().ask("GET n"), "'4000'");
    assert_eq!(server.client().ask("PEXPIRETIME n"), ":4102444800000");
}
