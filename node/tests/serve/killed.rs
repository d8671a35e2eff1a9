//! Leader and follower are killed repeatedly under load. No acknowledged write is lost, and the follower catches up
//! each time. For a long run, use `SLOTCASK_TEST_KILLS=10` and `SLOTCASK_TEST_ROWS=1000000`.

use crate::common::{
    Client, PATIENCE, Place, Server, encode, json, run, slotcask, times, wait_until,
};
use slotcask_testing::wait::Stop;
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

const WRITERS: u64 = 4;
const PIPELINE: u64 = 8;

/// Starts a server again at the same addresses.
fn again(db: &str, address: SocketAddr, options: &[&str]) -> Server {
    let address = address.to_string();
    let mut command = slotcask(&["serve", db, "--listen", &address, "--wait", "60"]);
    Server::of(command.args(options))
}

/// Writes numbers under separate keys. After a restart of the server, continues after the last acknowledged number.
fn write(address: SocketAddr, writer: u64, acknowledged: &AtomicU64, stop: &AtomicBool) {
    let mut client = None;
    while !stop.load(Ordering::Relaxed) {
        let Some(connected) = &mut client else {
            client = std::net::TcpStream::connect(address).ok().map(Client::over);
            continue;
        };
        let first = acknowledged.load(Ordering::Relaxed) + 1;
        let mut stream = Vec::new();
        for number in first..first + PIPELINE {
            let key = format!("{writer}:{number}");
            stream.extend(encode(&[b"SET", key.as_bytes(), number.to_string().as_bytes()]));
        }
        connected.raw(&stream);
        for number in first..first + PIPELINE {
            if connected.text() != "OK" {
                client = None;
                break;
            }
            acknowledged.store(number, Ordering::Relaxed);
        }
    }
}

/// Asserts that all numbers of all writers are there.
#[track_caller]
fn has_all(address: SocketAddr, acknowledged: &[u64]) {
    let mut client = Client::to(address);
    for (writer, last) in (0..).zip(acknowledged) {
        for first in (1..=*last).step_by(500) {
            let numbers = first..=*last.min(&(first + 499));
            let mut command = "MGET".to_owned();
            numbers.clone().for_each(|number| write!(command, " {writer}:{number}").unwrap());
            let expected: Vec<String> = numbers.map(|number| format!("'{number}'")).collect();
            assert_eq!(client.ask(&command), format!("[{}]", expected.join(" ")));
        }
    }
}

#[track_caller]
fn caught_up(address: SocketAddr) {
    let start = Instant::now();
    loop {
        let status = json(&["status", &address.to_string()], 0);
        if status["state"] == "following" && status["lag_records"] == 0 {
            return;
        }
        assert!(start.elapsed() < PATIENCE, "{status}");
    }
}

#[test]
fn either_is_killed_under_load() {
    let place = Place::new();
    let (first, second) = (place.at("first"), place.at("second"));
    let start = ["--replicate", "127.0.0.1:0"];
    let mut leader = Server::start(&first, &start);
    let address = leader.address;
    let replicate = json(&["status", &address.to_string()], 0)["replicate"].clone();
    let replicate = replicate.as_str().unwrap().to_owned();
    let (lead, follow) = (["--replicate", &replicate], ["--leader-addr", &replicate]);
    let mut follower = Server::start(&second, &follow);
    let copy = follower.address;
    let acknowledged: Vec<AtomicU64> = (0..WRITERS).map(|_| AtomicU64::new(0)).collect();
    let all = || acknowledged.iter().map(|last| last.load(Ordering::Relaxed)).collect::<Vec<_>>();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let stopping = Stop(&stop);
        for (writer, acknowledged) in (0..).zip(&acknowledged) {
            let stop = &stop;
            scope.spawn(move || write(address, writer, acknowledged, stop));
        }
        let more = |than: &[u64]| {
            wait_until("writes of all", || {
                all().iter().zip(than).all(|(now, before)| *now > before + 50)
            });
        };
        for round in 0..times("SLOTCASK_TEST_KILLS", 2) {
            more(&all());
            if round % 2 == 0 {
                leader.kill();
                leader = again(&first, address, &lead);
            } else {
                follower.kill();
                follower = again(&second, copy, &follow);
            }
            let before = all();
            more(&before);
            has_all(address, &before);
        }
        drop(stopping);
    });
    caught_up(copy);
    has_all(copy, &all());
}

#[test]
fn a_follower_gets_a_store_that_was_loaded() {
    let place = Place::new();
    let count = times("SLOTCASK_TEST_ROWS", 20_000);
    let mut rows = String::new();
    (0..count).for_each(|row| writeln!(rows, "key-{row}\tvalue of {row}").unwrap());
    std::fs::write(place.at("rows.tsv"), rows).unwrap();
    run(&["load", &place.at("first"), "keys", &place.at("rows.tsv"), "--kind", "cask"], 0);
    let (leader, replicate) = crate::replicated::lead(&place.at("first"), "127.0.0.1:0", &[]);
    let follower = crate::replicated::follow(&place.at("second"), &replicate);
    let size = format!(":{count}");
    crate::replicated::await_answer(follower.address, "DBSIZE", &size);
    assert_eq!(leader.client().ask("DBSIZE"), size);
    for row in [0, count / 2, count - 1] {
        let value = follower.client().ask(&format!("GET key-{row}"));
        assert_eq!(value, format!("'value of {row}'"));
    }
}
