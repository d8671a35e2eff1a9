//! Recognizes a server of another product at the address of a leader.
//!
//! Such a server does not answer a follower's first message, so the follower itself can report only a timeout.

use parking_lot::Mutex;
use slotcask::Follower;
use slotcask_foreign::database::FROM_REDIS;
use slotcask_resp::FOLLOWER;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Timeout for a connection, and for its answer.
const WITHIN: Duration = Duration::from_millis(1500);

/// Interval at which a follower that has never heard its leader looks at the address.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Maximum bytes of an answer that are read.
const ANSWER_MAX: usize = 1024;

/// The last follower whose leader turned out to be another product, and the explanation.
static FOUND: Mutex<Option<(Weak<Follower>, String)>> = Mutex::new(None);

fn connect(address: &str) -> Option<TcpStream> {
    address.to_socket_addrs().ok()?.find_map(|at| TcpStream::connect_timeout(&at, WITHIN).ok())
}

/// Sends a request, and reads until the answer contains `last`, or the server closes the connection or falls silent.
fn exchange(mut stream: TcpStream, request: &[u8], last: u8) -> Vec<u8> {
    let (mut answer, mut piece, end) = (Vec::new(), [0; ANSWER_MAX], Instant::now() + WITHIN);
    let mut is_open = stream.write_all(request).is_ok();
    while is_open && answer.len() < ANSWER_MAX && !answer.contains(&last) {
        // A timeout of zero is an error.
        let timed = stream.set_read_timeout(Some(end.saturating_duration_since(Instant::now())));
        let len = match timed.and_then(|()| stream.read(&mut piece)) {
            // The kernel does not restart a read that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            read => read.unwrap_or(0),
        };
        answer.extend_from_slice(&piece[..len]);
        is_open = len > 0;
    }
    answer
}

/// Explains why the server at `address` cannot be followed, if it is Redis or etcd. Sends no secret.
pub fn explain(address: &str) -> Option<String> {
    explain_at(connect(address)?, address)
}

fn explain_at(stream: TcpStream, address: &str) -> Option<String> {
    // Redis takes this line for a command. Our own ports refuse it as a follower's message.
    let answer = exchange(stream, &[FOLLOWER, &[b' '; 26], b"\r\n"].concat(), b'\n');
    let errors = ["-ERR unknown command", "-NOAUTH", "-DENIED", "-LOADING"];
    if errors.iter().any(|error| answer.starts_with(error.as_bytes())) {
        return Some(format!(
            "{address} is a Redis server, which cannot be followed as a leader: {FROM_REDIS}"
        ));
    }
    if !answer.is_empty() && !answer.starts_with(b"HTTP/") {
        return None;
    }
    let version = exchange(connect(address)?, b"GET /version HTTP/1.0\r\n\r\n", b'}');
    memchr::memmem::find(&version, b"\"etcdserver\"").map(|_| {
        format!("{address} serves etcd's API, which cannot be followed: `slotcask etcd import {address} NEW_DIR` copies its keys")
    })
}

/// Looks at the leader's address in the background, unless the leader answers the follower first. [`found`] has the result.
pub fn examine(follower: &Arc<Follower>, address: &str) {
    let (follower, address) = (Arc::downgrade(follower), address.to_owned());
    let look = move || {
        let stream = loop {
            std::thread::sleep(LOOK_EVERY);
            match follower.upgrade() {
                Some(follower) if is_waiting(&follower) => {}
                _ => return,
            }
            if let Some(stream) = connect(&address) {
                break stream;
            }
        };
        if let Some(why) = explain_at(stream, &address) {
            tracing::error!("{why}");
            *FOUND.lock() = Some((follower, why));
        }
    };
    // Without the thread, the follower still reports its own errors.
    let _ = std::thread::Builder::new().name("serve-examine".to_owned()).spawn(look);
}

/// Returns whether the follower has never heard its leader.
fn is_waiting(follower: &Follower) -> bool {
    let status = follower.status();
    let is_heard = status.shards.iter().any(|shard| shard.connected || shard.is_end_known);
    !is_heard && status.state != slotcask::FollowerState::Stopped
}

/// Returns the explanation if this follower's leader is another product.
pub fn found(follower: &Follower) -> Option<String> {
    let (known, why) = FOUND.lock().clone()?;
    (std::ptr::eq(known.as_ptr(), follower) && is_waiting(follower)).then_some(why)
}
