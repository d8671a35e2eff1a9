//! A leader sends without being asked, within the window of its follower.

use crate::common::{PATIENCE, caught_up, fill, follow_with, follower, leader, loopback, serve};
use slotcask_replication::client::ClientOptions;
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::position::{EpochId, FollowerId, Position};
use slotcask_replication::secret::Secret;
use slotcask_replication::server::ReplicationServer;
use slotcask_replication::store::LeaderStore;
use slotcask_replication::wire::{
    Ack, Frame, FrameHeader, PROTOCOL_VERSION, SlotBatch, SyncRequest,
};
use std::io::{Read, Write};
use std::net::TcpStream;

/// A follower that only does what the test says.
struct Puppet(TcpStream);

impl Puppet {
    fn connect(server: &ReplicationServer, store: &MemoryStore) -> Self {
        let epoch = EpochId::newest(&LeaderStore::history(store));
        let request = SyncRequest {
            protocol_min: 1,
            protocol_max: PROTOCOL_VERSION,
            shard: 0,
            store: Some((LeaderStore::identity(store).store, 1)),
            follower: FollowerId { node: [8; 16], nonce: 1 },
            history: epoch,
            position: Position { epoch, sequence: 0 },
        };
        let mut puppet = Self(TcpStream::connect(server.address()).expect("the leader listens"));
        puppet.0.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        puppet.send(&Frame::SyncRequest(request));
        assert!(matches!(puppet.receive(), Frame::ShardInfo(_)));
        puppet
    }

    fn send(&mut self, frame: &Frame) {
        self.0.write_all(&frame.encode()).expect("the leader reads");
    }

    fn grant(&mut self, room: u32, wait_ms: u32) {
        self.send(&Frame::Ack(Ack { applied: 0, durable: 0, room, wait_ms }));
    }

    fn receive(&mut self) -> Frame {
        let mut bytes = vec![0; FrameHeader::SIZE];
        self.0.read_exact(&mut bytes).expect("a header");
        let length = u32::from_le_bytes(bytes[8..12].try_into().expect("four bytes"));
        (&self.0).take(length.into()).read_to_end(&mut bytes).expect("a payload");
        Frame::decode(&bytes).expect("a frame").0
    }

    fn batch(&mut self) -> SlotBatch {
        match self.receive() {
            Frame::SlotBatch(batch) => batch,
            frame => panic!("{frame:?}"),
        }
    }
}

#[test]
fn flushes_follow_each_other_until_the_window_is_used_up() {
    let store = leader(1);
    let server = serve(&store, loopback());
    let mut puppet = Puppet::connect(&server, &store);
    puppet.grant(5000, 60_000);
    let (mut cost, mut named) = (0, Vec::new());
    while cost < 5000 {
        fill(&store, 1, 0, 1);
        let batch = puppet.batch();
        assert_eq!((batch.first, batch.last), (batch.end, batch.end));
        cost += batch.cost();
        named.push(batch.acks);
    }
    assert_eq!(named, [1, 0, 0, 0, 0]);

    // Without room, the leader only tells how far it is.
    fill(&store, 1, 0, 2);
    puppet.grant(0, 0);
    let heartbeat = puppet.batch();
    assert_eq!((heartbeat.cost(), heartbeat.end, heartbeat.time_ms, heartbeat.acks), (0, 7, 0, 1));
    puppet.grant(5000, 60_000);
    let batch = puppet.batch();
    assert_eq!((batch.first, batch.last, batch.acks), (6, 7, 1));
}

#[test]
fn frames_of_all_lengths_pass_a_small_window_with_and_without_a_secret() {
    for secret in [None, Some(Secret::new(b"the secret of this test").expect("long enough"))] {
        let (store, copy, mut options) = (leader(1), follower(1), loopback());
        options.secret.clone_from(&secret);
        let server = serve(&store, options);
        let mut options = ClientOptions::new(server.address().to_string());
        (options.secret, options.limits.room) = (secret, 4000);
        let client = follow_with(&copy, options);
        caught_up(&client, &store, &copy, 1);
        for len in [0, 4000, 65_400, 65_519, 200_000, 5 << 20, 1] {
            for key in 0..3 {
                store.write(0, &[(1, &[key], Some(&vec![key; len + usize::from(key) * 8]))]);
                store.flush(0);
            }
        }
        caught_up(&client, &store, &copy, 1);
        assert_eq!(client.status()[0].ended, 0);
    }
}
