//! Continuous writes to a leader, with one follower that keeps up and one that is killed repeatedly. Memory and disk
//! space stay within their limits. `SLOTCASK_TEST_SOAK` sets the duration in seconds: 1200 for a real test, 90 for a
//! quick one.

use crate::common::{Client, Place, Server, create_keys, encode, times};
use crate::replicated::lead;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const KEYS: u64 = 20_000;
const VALUE: usize = 1000;
const LOG: u64 = 64 << 20;

/// Size of the live values, including keys and record headers.
const LIVE: u64 = KEYS * (VALUE as u64 + 100);

/// Maximum disk use: log, live values, dead records that merges leave, a second copy of the store, and the reserve for
/// merges.
const DISK_MAX: u64 = 2 * (2 * LOG + 3 * LIVE);

/// Maximum growth of memory after the first third of the test.
const MEMORY_GROWTH: u64 = 64 << 20;

/// Writes fill the value cache, and merges empty it. With its default size, that swing exceeds [`MEMORY_GROWTH`].
const CACHE: &str = "--value-cache=16M";

fn memory(server: &Server) -> u64 {
    server.figure("status", "VmRSS") << 10
}

/// Bytes on disk. Skips files that are removed in the meantime.
fn size(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size(&entry.path()),
        Ok(metadata) => std::os::unix::fs::MetadataExt::blocks(&metadata) * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

fn write(address: std::net::SocketAddr, stop: &AtomicBool) {
    let (mut client, mut number) = (Client::to(address), 0_u64);
    while !stop.load(Ordering::Relaxed) {
        let mut stream = Vec::new();
        for _ in 0..64 {
            number += 1;
            // Write keys in random order.
            let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % KEYS;
            let value = vec![b'a' + (number % 26) as u8; VALUE];
            stream.extend(encode(&[b"SET", key.to_string().as_bytes(), &value]));
        }
        client.raw(&stream);
        (0..64).for_each(|_| assert_eq!(client.text(), "OK"));
    }
}

#[test]
#[ignore = "takes a minute or more; .ci/long runs it"]
fn memory_and_disk_stay_within_their_limits() {
    let seconds = times("SLOTCASK_TEST_SOAK", 90);
    let place = Place::new();
    let names = ["leader", "steady", "killed"];
    let log = LOG.to_string();
    create_keys(&place.at("leader"), &["--shards", "2", "--log-size", &log]);
    let (leader, replicate) = lead(&place.at("leader"), "127.0.0.1:0", &[CACHE]);
    let [steady, mut killed] = ["steady", "killed"]
        .map(|name| Server::start(&place.at(name), &["--leader-addr", &replicate, CACHE]));
    let (stop, start, length) =
        (AtomicBool::new(false), Instant::now(), Duration::from_secs(seconds as u64));
    let mut warm = [0; 2];
    std::thread::scope(|scope| {
        scope.spawn(|| write(leader.address, &stop));
        let mut next = Duration::from_secs(5);
        while start.elapsed() < length {
            if start.elapsed() < next {
                std::thread::park_timeout(Duration::from_millis(200));
                continue;
            }
            next += Duration::from_secs(5);
            let rss = [memory(&leader), memory(&steady)];
            let disk = names.map(|name| size(Path::new(&place.at(name))));
            let lag = steady.status()["lag_records"].clone();
            eprintln!("{:?} memory {rss:?} disk {disk:?} lag {lag}", start.elapsed());
            let is_fine = disk.iter().all(|disk| *disk < DISK_MAX);
            let grown =
                rss.iter().zip(warm).any(|(now, warm)| warm > 0 && *now > warm + MEMORY_GROWTH);
            if !is_fine || grown {
                stop.store(true, Ordering::Relaxed);
                panic!(
                    "memory {rss:?}, {warm:?} when a third had gone; disk {disk:?} of {DISK_MAX}"
                );
            }
            if start.elapsed() < length / 3 {
                warm = [0, 1].map(|at: usize| rss[at].max(warm[at]));
            }
            killed.kill();
            killed =
                Server::start(&place.at("killed"), &["--leader-addr", &replicate, "--wait", "60"]);
        }
        stop.store(true, Ordering::Relaxed);
    });
    for server in [&steady, &killed] {
        server.await_status("the followers to catch up", |status| {
            status["state"] == "following" && status["lag_records"] == 0
        });
    }
}
