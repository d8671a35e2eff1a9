//! The sweeper goes on beside busy keys, locked keys and flushes, and spares the live parts.

use crate::common::{Client, Server, encode_line, wait_until};
use crate::long_commands::while_locked;
use crate::sweeping::{info, size};
use std::sync::atomic::{AtomicBool, Ordering};

/// Appends `count` items of 1,000 bytes.
fn push(client: &mut Client, key: &str, count: usize) {
    let answer = client.ask(&format!("RPUSH {key} {}", vec!["x".repeat(1000); count].join(" ")));
    assert!(answer.starts_with(':'), "{answer}");
}

fn await_size(client: &mut Client, max: usize) {
    wait_until("the sweeps", || size(client) <= max);
}

fn assert_intact(client: &mut Client, key: &str, count: usize) {
    let items = client.ask(&format!("LRANGE {key} 0 {}", count - 1));
    assert_eq!(items.matches('x').count(), count * 1000, "{key}");
}

#[test]
fn the_former_parts_of_a_busy_key_are_swept() {
    let server = Server::fresh(&[]);
    let (mut client, is_done) = (server.client(), AtomicBool::new(false));
    (0..10).for_each(|_| push(&mut client, "k", 2000));
    push(&mut client, "new", 100);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let (mut writer, pushes) = (server.client(), encode_line("RPUSH k y").repeat(50));
                while !is_done.load(Ordering::SeqCst) {
                    writer.raw(&pushes);
                    (0..50).for_each(|_| assert!(writer.text().starts_with(':')));
                }
            });
        }
        let sweep = scope.spawn(|| {
            assert_eq!(client.ask("RENAME new k"), "OK");
            await_size(&mut client, 4_000_000);
        });
        let swept = sweep.join();
        is_done.store(true, Ordering::SeqCst);
        swept.unwrap();
    });
    assert_intact(&mut client, "k", 100);
}

#[test]
fn a_locked_key_delays_only_the_sweep_of_its_own_parts() {
    let (server, mut client) = Server::with_client(&["--script-time", "5m"]);
    push(&mut client, "k", 100);
    push(&mut client, "other", 1000);
    assert_eq!(client.ask("PEXPIRE k 1000"), ":1");
    let answer = while_locked(&server, "return 1", |client| {
        wait_until("the expiry", || info(client, "expired_keys") == 1);
        assert_eq!(client.ask("DEL other"), ":1");
        await_size(client, 500_000);
    });
    assert_eq!(answer, ":1");
    await_size(&mut client, 10_000);
}

#[test]
fn a_flush_frees_only_the_former_parts_of_its_database() {
    let (_server, [mut client, mut other]) = Server::with_clients(&["--maxmemory", "100mb"]);
    assert_eq!(other.ask("SELECT 1"), "OK");
    push(&mut other, "0", 10);
    for _ in 0..2 {
        (0..50).for_each(|key| push(&mut client, &key.to_string(), 10));
        let again = format!("RPUSH 0 {}", "x".repeat(10_000));
        client.raw(&["MULTI", "FLUSHDB", &again, "EXEC"].map(encode_line).concat());
        let answers = [(); 4].map(|()| client.text());
        assert!(answers[3].ends_with(":1]"), "{answers:?}");
        await_size(&mut client, 28_000);
        assert_eq!(client.ask("LINDEX 0 0").matches('x').count(), 10_000);
        assert_intact(&mut other, "0", 10);
    }
    // The new value has a link of its own.
    assert_eq!(client.ask("SET 0 text"), "OK");
    await_size(&mut client, 15_000);
}
