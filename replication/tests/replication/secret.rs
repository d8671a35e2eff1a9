//! Replication with a shared secret is encrypted and authenticated, and refuses peers without the secret.

use crate::common::{PATIENCE, caught_up, fill, follow, follower, leader, loopback, serve};
use slotcask_replication::client::ReplicationClient;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::secret::{Secret, SecretError};
use slotcask_replication::server::ReplicationServer;
use slotcask_replication::wire::{ErrorCode, Frame};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::LazyLock;
use std::sync::mpsc::channel;

static SECRET: LazyLock<Secret> =
    LazyLock::new(|| Secret::new(b"the secret of these tests").expect("long enough"));

fn serve_with_secret(store: &slotcask_replication::memory::MemoryStore) -> ReplicationServer {
    let mut options = loopback();
    options.secret = Some(SECRET.clone());
    serve(store, options)
}

fn first_end(client: &ReplicationClient) -> (ErrorCode, bool) {
    assert!(client.wait(PATIENCE, |status| status[0].ended > 0), "{:?}", client.status());
    let status = client.status().remove(0);
    match status.last_end {
        Some(SessionEnd::Told(error)) => (error.code, status.stopped),
        other => panic!("{other:?}"),
    }
}

/// Callback that inspects forwarded bytes, and may change them.
type See = Box<dyn FnMut(&mut [u8]) + Send>;

/// Starts a proxy between a follower and its leader. Returns its address and a channel with the forwarded bytes, marked
/// `true` if the follower sent them. `change` may alter the follower's bytes.
fn between(
    server: &ReplicationServer,
    change: fn(usize, &mut [u8]),
) -> (std::net::SocketAddr, std::sync::mpsc::Receiver<(bool, Vec<u8>)>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (address, leader) = (listener.local_addr().expect("bound"), server.address());
    let (sender, receiver) = channel();
    let pass = |mut from: TcpStream, mut to: TcpStream, mut see: See| {
        #[expect(clippy::disallowed_methods, reason = "the wire between two sides of a test")]
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = from.read(&mut bytes) {
                see(&mut bytes[..count]);
                if to.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(std::net::Shutdown::Both);
        })
    };
    #[expect(clippy::disallowed_methods, reason = "the wire between two sides of a test")]
    std::thread::spawn(move || {
        let (follower, _) = listener.accept().expect("the follower connects");
        let leader = TcpStream::connect(leader).expect("the leader listens");
        let (own, own_leader) = (follower.try_clone().unwrap(), leader.try_clone().unwrap());
        let (up, down) = (sender.clone(), sender);
        let mut sent = 0;
        let see = Box::new(move |bytes: &mut [u8]| {
            change(sent, bytes);
            sent += bytes.len();
            let _ = up.send((true, bytes.to_vec()));
        });
        pass(follower, own_leader, see);
        pass(leader, own, Box::new(move |bytes| drop(down.send((false, bytes.to_vec())))));
    });
    (address, receiver)
}

#[test]
fn a_follower_with_the_secret_gets_everything_and_nothing_is_readable_on_the_way() {
    let (store, copy) = (leader(1), follower(1));
    fill(&store, 1, 0, 3000);
    store.write(0, &[(1, b"a key that is easy to find", Some(&[b'v'; 200_000]))]);
    let server = serve_with_secret(&store);
    let (address, seen) = between(&server, |_, _| {});
    let client = follow(&copy, address, Some(SECRET.clone()));
    caught_up(&client, &store, &copy, 1);
    drop((client, server));
    let all: Vec<u8> = seen.iter().flat_map(|(_, bytes)| bytes).collect();
    assert!(all.len() > 200_000);
    for plain in [&b"a key that is easy"[..], &b"vvvvvvvv"[..], &crate::common::STORE.0[..]] {
        assert!(!all.windows(plain.len()).any(|bytes| bytes == plain));
    }
}

#[test]
fn without_the_secret_nobody_follows() {
    let store = leader(1);
    let server = serve_with_secret(&store);
    let none = follow(&follower(1), server.address(), None);
    assert_eq!(first_end(&none), (ErrorCode::SecretRequired, true));
    let wrong = Secret::new(b"another secret, as long").expect("long enough");
    let wrong = follow(&follower(2), server.address(), Some(wrong));
    // The error is unauthenticated and could be forged, so the follower keeps retrying.
    assert_eq!(first_end(&wrong), (ErrorCode::WrongSecret, false));
    let open = serve(&store, loopback());
    let needless = follow(&follower(3), open.address(), Some(SECRET.clone()));
    assert_eq!(first_end(&needless), (ErrorCode::NoSecretHere, false));
    assert!(server.progress().list().is_empty());
}

#[test]
fn a_handshake_that_is_sent_again_opens_nothing() {
    let (store, copy) = (leader(1), follower(1));
    let server = serve_with_secret(&store);
    let (address, seen) = between(&server, |_, _| {});
    let client = follow(&copy, address, Some(SECRET.clone()));
    caught_up(&client, &store, &copy, 1);
    client.stop();
    let followers = server.progress().list().len();
    // Replay everything that the follower sent.
    let said = seen.iter().filter(|(follower, _)| *follower);
    let recorded: Vec<u8> = said.flat_map(|(_, bytes)| bytes).collect();
    let (first, size) = Frame::decode(&recorded).expect("a frame");
    assert!(matches!(first, Frame::Handshake(_)) && size < recorded.len());
    let mut stream = TcpStream::connect(server.address()).expect("room");
    stream.write_all(&recorded).expect("it listens");
    let broken = |end: &SessionEnd| matches!(end, SessionEnd::Protocol(reason) if reason.contains("authentication"));
    assert!(server.wait_for_ending(PATIENCE, broken).is_some(), "{:?}", server.endings());
    assert_eq!(server.progress().list().len(), followers);
}

#[test]
fn a_changed_byte_ends_the_session() {
    let (store, copy) = (leader(1), follower(1));
    let server = serve_with_secret(&store);
    // Damage the data after the follower's handshake, which has 16 bytes of header and 48 of message.
    let (address, _seen) = between(&server, |sent, bytes| {
        if (64..).contains(&sent) {
            bytes[10] ^= 1;
        }
    });
    let client = follow(&copy, address, Some(SECRET.clone()));
    let broken = |end: &SessionEnd| matches!(end, SessionEnd::Protocol(reason) if reason.contains("authentication"));
    assert!(server.wait_for_ending(PATIENCE, broken).is_some(), "{:?}", server.endings());
    assert!(server.progress().list().is_empty());
    drop(client);
}

#[test]
fn a_secret_is_long_and_never_shown() {
    assert_eq!(Secret::new(b"short").unwrap_err(), SecretError::Short);
    let mut options = loopback();
    options.secret = Some(SECRET.clone());
    let shown = format!("{:?} {options:?}", *SECRET);
    assert!(shown.contains("Secret(..)") && !shown.contains("the secret"), "{shown}");
}
