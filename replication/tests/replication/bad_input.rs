//! Bad peers: clients on a leader's port that are not followers, and servers that are not leaders. Each gets a specific
//! error, and other sessions are not affected.

use crate::common::{
    PATIENCE, caught_up, connect, env, fill, follow, follow_with, follower, leader, loopback, serve,
};
use slotcask_format::StoreId;
use slotcask_format::history::EpochKind;
use slotcask_replication::client::{ClientOptions, ReplicationClient};
use slotcask_replication::end::SessionEnd;
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::position::{EpochId, FollowerId, Position};
use slotcask_replication::server::{ReplicationServer, StartError};
use slotcask_replication::wire::{
    Ack, ErrorCode, Frame, FrameError, PROTOCOL_VERSION, SyncRequest,
};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// Connects and sends `bytes`. Expects the leader to end the session for a reason that `is` accepts.
fn refused(
    server: &ReplicationServer,
    bytes: &[u8],
    is: impl Fn(&SessionEnd) -> bool,
) -> TcpStream {
    let mut stream = TcpStream::connect(server.address()).expect("the leader listens");
    stream.write_all(bytes).expect("a new connection takes bytes");
    let ending = server.wait_for_ending(PATIENCE, is);
    assert!(ending.is_some(), "{:?}", server.endings());
    stream
}

/// The error that the leader sent.
fn told(mut stream: TcpStream) -> ErrorCode {
    let mut bytes = Vec::new();
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream.read_to_end(&mut bytes).expect("the leader closes it");
    match Frame::decode(&bytes) {
        Ok((Frame::Error(error), _)) => error.code,
        other => panic!("{other:?}"),
    }
}

/// Waits for the first session of shard 0 to end, and returns the reason.
fn end_of(client: &ReplicationClient) -> SessionEnd {
    assert!(client.wait(PATIENCE, |status| status[0].ended > 0), "{:?}", client.status());
    client.status()[0].last_end.clone().expect("a session ended")
}

fn is_code(end: &SessionEnd, wanted: ErrorCode) -> bool {
    matches!(end, SessionEnd::Told(error) | SessionEnd::Refused(error) if error.code == wanted)
}

#[test]
fn what_is_no_frame_is_named_and_followers_go_on() {
    let (store, copy) = (leader(1), follower(1));
    let (server, client) = connect(&store, &copy, 1);
    let frame = |is: fn(&FrameError) -> bool| move |end: &SessionEnd| matches!(end, SessionEnd::Frame(error) if is(error));
    refused(&server, b"GET / HTTP/1.1\r\n", frame(|error| *error == FrameError::Http));
    refused(&server, &[0x16, 3, 1, 2, 0, 1], frame(|error| *error == FrameError::Tls));
    refused(&server, b"garbage!", frame(|error| matches!(error, FrameError::Foreign { .. })));
    // An otherwise valid header that claims 4 GiB. The leader must not allocate that.
    let mut huge = Frame::Handshake(Vec::new()).encode();
    huge[8..12].copy_from_slice(&u32::MAX.to_le_bytes());
    let is_range =
        |error: &FrameError| error.to_string().contains("frame length: found 4294967295");
    let stream = refused(&server, &huge, frame(is_range));
    assert_eq!(told(stream), ErrorCode::Protocol);
    let mut newer = Frame::Handshake(Vec::new()).encode();
    newer[4..6].copy_from_slice(&(PROTOCOL_VERSION + 1).to_le_bytes());
    let is_version = |error: &FrameError| {
        error.to_string().contains(&format!("version {} is newer", PROTOCOL_VERSION + 1))
    };
    let stream = refused(&server, &newer, frame(is_version));
    assert_eq!(told(stream), ErrorCode::Version);
    fill(&store, 1, 0, 100);
    caught_up(&client, &store, &copy, 1);
    assert_eq!(client.status()[0].ended, 0);
}

#[test]
fn who_says_nothing_or_too_slowly_is_closed() {
    let mut options = loopback();
    options.limits.greeting = Duration::from_millis(50);
    let server = serve(&leader(1), options);
    let silent = |end: &SessionEnd| matches!(end, SessionEnd::Silent);
    let stream = refused(&server, b"", silent);
    drop(stream);
}

#[test]
fn a_frame_that_does_not_go_on_is_given_up() {
    let mut options = loopback();
    options.limits.stall = Duration::from_millis(50);
    let server = serve(&leader(1), options);
    let silent = |end: &SessionEnd| matches!(end, SessionEnd::Silent);
    drop(refused(&server, b"SCRP\x01", silent));
}

#[test]
fn a_byte_now_and_then_does_not_keep_a_connection() {
    let mut options = loopback();
    options.limits.stall = Duration::from_millis(50);
    let server = serve(&leader(1), options);
    let mut stream = TcpStream::connect(server.address()).expect("room");
    let silent = |end: &SessionEnd| matches!(end, SessionEnd::Silent);
    let ended = Frame::Handshake(vec![0; 256]).encode().into_iter().any(|byte| {
        // The leader may have closed the connection by now.
        let _ = stream.write_all(&[byte]);
        server.wait_for_ending(Duration::from_millis(10), silent).is_some()
    });
    assert!(ended, "{:?}", server.endings());
}

#[test]
fn a_peer_that_stops_reading_is_given_up() {
    let store = leader(1);
    let mut options = loopback();
    options.limits.stall = Duration::from_millis(50);
    let server = serve(&store, options);
    // A value larger than the socket buffers.
    store.write(0, &[(1, b"large", Some(&vec![1; 15 << 20]))]);
    store.flush(0);
    let request = SyncRequest {
        protocol_min: 1,
        protocol_max: 1,
        shard: 0,
        store: None,
        follower: FollowerId { node: [1; 16], nonce: 1 },
        history: EpochId::default(),
        position: Position::default(),
    };
    let ack = Ack { applied: 0, durable: 0, room: 1, wait_ms: 0 };
    let bytes = [Frame::SyncRequest(request).encode(), Frame::Ack(ack).encode()].concat();
    drop(refused(&server, &bytes, |end| matches!(end, SessionEnd::Silent)));
}

#[test]
fn too_many_connections_are_refused_by_name() {
    let mut options = loopback();
    options.greetings_max = 2;
    let server = serve(&leader(1), options);
    let held: Vec<_> =
        (0..2).map(|_| TcpStream::connect(server.address()).expect("room")).collect();
    let full = |end: &SessionEnd| is_code(end, ErrorCode::TooManyConnections);
    let stream = refused(&server, b"", full);
    assert_eq!(told(stream), ErrorCode::TooManyConnections);
    drop(held);
}

#[test]
fn another_store_another_history_and_a_better_copy_are_refused_for_good() {
    let store = leader(2);
    fill(&store, 2, 0, 10);
    let server = serve(&store, loopback());
    let other = MemoryStore::create(StoreId([5; 16]), [2; 16], 2);
    let shards = MemoryStore::create(crate::common::STORE, [3; 16], 3);
    // Each side begins its own epoch 2.
    let (forked, ahead) = (follower(4), follower(5));
    for copy in [&forked, &ahead] {
        let client = follow(copy, server.address(), None);
        caught_up(&client, &store, copy, 2);
    }
    forked.lead(EpochKind::Promoted, [8; 16]);
    ahead.lead(EpochKind::Promoted, [9; 16]);
    ahead.lead(EpochKind::Reopened, [10; 16]);
    store.lead(EpochKind::Reopened, [2; 16]);
    let expected = [
        (&other, ErrorCode::OtherStore),
        (&shards, ErrorCode::OtherShardCount),
        (&forked, ErrorCode::ForkedHistory),
        (&ahead, ErrorCode::ForkedHistory),
    ];
    for (copy, code) in expected {
        let client = follow(copy, server.address(), None);
        let end = end_of(&client);
        assert!(is_code(&end, code), "{end}");
        assert!(client.status()[0].stopped, "{code:?} is tried again");
    }
}

#[test]
fn a_leader_that_is_not_there_is_named_and_tried_again_with_a_wait() {
    // The label is too long for DNS, so no query is sent. Nothing can listen on port 0.
    let unresolvable = format!("{}.invalid:7070", "a".repeat(64));
    for address in [&*unresolvable, "127.0.0.1:0", "no port"] {
        let client = follow_with(&follower(1), ClientOptions::new(address));
        let end = end_of(&client);
        let named = matches!(&end, SessionEnd::Unreachable { address: own, .. } if own == address);
        assert!(named, "{end}");
        let status = client.status();
        assert!(!status[0].stopped && status[0].ended == 1, "{status:?}");
    }
}

#[test]
fn a_server_that_is_no_leader_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let client = follow(&follower(1), listener.local_addr().expect("bound"), None);
    let (mut stream, _) = listener.accept().expect("the follower connects");
    stream.write_all(b"HTTP/1.1 400 Bad Request\r\n").expect("it listens");
    let end = end_of(&client);
    assert!(matches!(end, SessionEnd::WrongPort { .. }), "{end}");
}

#[test]
fn a_port_in_use_is_named() {
    let server = serve(&leader(1), loopback());
    let mut options = loopback();
    options.address = server.address();
    let second = ReplicationServer::start(env(), Arc::new(leader(1)), options);
    assert!(matches!(second, Err(StartError::Listen { .. })), "{second:?}");
}

#[test]
fn other_machines_need_a_secret() {
    let mut options = loopback();
    options.address = SocketAddr::from(([0, 0, 0, 0], 0));
    let server = ReplicationServer::start(env(), Arc::new(leader(1)), options);
    assert!(matches!(server, Err(StartError::SecretRequired { .. })), "{server:?}");
}

#[test]
fn a_stop_ends_sessions_that_wait_and_may_be_called_twice() {
    let (store, copy) = (leader(2), follower(1));
    let (server, client) = connect(&store, &copy, 2);
    server.stop();
    server.stop();
    assert!(TcpStream::connect(server.address()).is_err(), "nobody listens any more");
    let endings = server.endings();
    let stopped = endings.iter().filter(|one| matches!(one.end, SessionEnd::Stopping)).count();
    assert_eq!((endings.len(), stopped), (2, 2), "{endings:?}");
    client.stop();
}
