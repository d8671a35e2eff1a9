//! A leader refuses the followers whose release lacks a required feature of its store, also in the middle of a session.

use crate::common::{PATIENCE, caught_up, env, fill, follow, follower, leader, loopback};
use crate::samples::too_old_for_large_tables;
use slotcask_format::history::History;
use slotcask_replication::durable::DurableCursor;
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::position::{EpochId, FollowerId, Position, StoreIdentity};
use slotcask_replication::server::ReplicationServer;
use slotcask_replication::store::{Kept, LeaderStore, LogReader, OpenedImage, Result};
use slotcask_replication::wire::{Ack, Frame, FrameHeader, ImageMark, SyncRequest};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A store of one shard that can get the feature `large_tables`.
struct Featured {
    store: MemoryStore,
    has_large_tables: AtomicBool,
}

impl LeaderStore for Featured {
    fn identity(&self) -> StoreIdentity {
        LeaderStore::identity(&self.store)
    }

    fn history(&self) -> Arc<History> {
        LeaderStore::history(&self.store)
    }

    fn kept(&self, shard: u8) -> Kept {
        self.store.kept(shard)
    }

    fn reader(&self, shard: u8) -> Result<Box<dyn LogReader>> {
        self.store.reader(shard)
    }

    fn durable(&self, shard: u8) -> Arc<DurableCursor> {
        self.store.durable(shard)
    }

    fn image(&self, shard: u8, id: FollowerId, mark: Option<&ImageMark>) -> Result<OpenedImage> {
        self.store.image(shard, id, mark)
    }

    fn time_ms(&self) -> u64 {
        self.store.time_ms()
    }

    fn has_large_tables(&self) -> bool {
        self.has_large_tables.load(Ordering::Acquire)
    }
}

fn serve(has_large_tables: bool) -> (Arc<Featured>, ReplicationServer) {
    let store = Arc::new(Featured { store: leader(1), has_large_tables: has_large_tables.into() });
    let server = ReplicationServer::start(env(), Arc::clone(&store) as _, loopback());
    (store, server.expect("a free port"))
}

/// Connects as a follower of version 8: a new one, or one that has the first epoch of `copy_of`.
fn older_follower(server: &ReplicationServer, copy_of: Option<&Featured>) -> TcpStream {
    let epoch = copy_of.map_or_else(EpochId::default, |store| {
        let first = &store.history().epochs[0];
        EpochId { number: first.number, id: first.id }
    });
    let request = SyncRequest {
        protocol_min: 1,
        protocol_max: 8,
        shard: 0,
        store: copy_of.map(|store| (store.identity().store, 1)),
        follower: FollowerId { node: [8; 16], nonce: 1 },
        history: epoch,
        position: Position { epoch, sequence: 0 },
    };
    let mut stream = TcpStream::connect(server.address()).expect("the leader listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream.write_all(&Frame::SyncRequest(request).encode()).expect("the leader reads");
    stream
}

fn ask_behind(stream: &mut TcpStream, applied: u64) {
    let ack = Ack { applied, durable: applied, room: 1 << 20, wait_ms: 60_000 };
    stream.write_all(&Frame::Ack(ack).encode()).expect("the leader reads");
}

fn receive(stream: &mut TcpStream) -> Frame {
    let mut bytes = vec![0; FrameHeader::SIZE];
    stream.read_exact(&mut bytes).expect("a header");
    let length = u32::from_le_bytes(bytes[8..12].try_into().expect("four bytes"));
    stream.take(length.into()).read_to_end(&mut bytes).expect("a payload");
    Frame::decode(&bytes).expect("a frame").0
}

#[test]
fn only_an_older_follower_is_refused_by_a_store_with_large_tables() {
    let (featured, server) = serve(true);
    fill(&featured.store, 1, 0, 10);
    for copy_of in [None, Some(&*featured)] {
        assert_eq!(receive(&mut older_follower(&server, copy_of)), too_old_for_large_tables());
    }
    let copy = follower(1);
    caught_up(&follow(&copy, server.address(), None), &featured.store, &copy, 1);
}

#[test]
fn a_running_session_ends_before_the_first_record_that_needs_the_feature() {
    let ((featured, server), copy) = (serve(false), follower(1));
    let client = follow(&copy, server.address(), None);
    fill(&featured.store, 1, 0, 10);
    caught_up(&client, &featured.store, &copy, 1);
    let mut older = older_follower(&server, Some(&featured));
    let info = receive(&mut older);
    assert!(matches!(&info, Frame::ShardInfo(info) if info.protocol == 8), "{info:?}");
    ask_behind(&mut older, 0);
    let batch = receive(&mut older);
    assert!(matches!(&batch, Frame::SlotBatch(batch) if batch.last == 10), "{batch:?}");

    ask_behind(&mut older, 10);
    featured.has_large_tables.store(true, Ordering::Release);
    fill(&featured.store, 1, 10, 1);
    let mut frame = receive(&mut older);
    // A slow test lets the leader send a heartbeat before the store has the feature.
    if matches!(&frame, Frame::SlotBatch(batch) if batch.records.is_empty()) {
        ask_behind(&mut older, 10);
        frame = receive(&mut older);
    }
    assert_eq!(frame, too_old_for_large_tables());
    caught_up(&client, &featured.store, &copy, 1);
    assert_eq!(client.status()[0].ended, 0);
}
