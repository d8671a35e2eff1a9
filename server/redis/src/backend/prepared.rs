//! A request with builds, on the leader of a cluster.
//!
//! The rows of the builds take entries of their own. Meanwhile the request stays first in the leader's queue, so no other
//! command changes what it has read. The last entry has its writes, and carries its answer.

use crate::keyspace::build::Building;
use crate::keyspace::tables::Slot;
use crate::server::Server;
use bytes::Bytes;
use slotcask::Error;
use slotcask_raft::cluster::Evaluated;
use slotcask_raft::store::WriteSet;

/// Bytes of an entry with rows. Larger entries would delay the heartbeats of the leader.
const ENTRY_SIZE: usize = 2 << 20;

/// A request that has run, and whose builds are being written.
#[derive(Debug)]
pub struct Prepared {
    request: Bytes,
    term: Option<u64>,
    building: Building,
    /// The last row that was proposed.
    last: Option<(Slot, Vec<u8>)>,
    evaluated: Evaluated,
}

impl Prepared {
    /// Holds back the result of a request.
    pub fn new(server: &Server, request: &Bytes, building: Building, evaluated: Evaluated) -> Self {
        Self { request: request.clone(), term: server.term(), building, last: None, evaluated }
    }

    /// Returns whether `request` is the same one, not an equal one, and the last entry was applied.
    pub fn is_for(&self, server: &Server, request: &Bytes) -> bool {
        let exists = |(slot, key): &(Slot, Vec<u8>)| {
            server.keyspace.existing(*slot).is_ok_and(|table| table.cask.size_on_disk(key) > 0)
        };
        std::ptr::eq(&self.request[..], &request[..])
            && self.term == server.term()
            && self.last.as_ref().is_some_and(exists)
    }

    /// Returns the next entry, and the state for the one after it. After an error, the request runs again.
    pub fn next(mut self, server: &Server, room: usize) -> (Evaluated, Option<Self>) {
        match self.rows(server, room) {
            Ok(writes) if writes.is_empty() => (self.evaluated, None),
            Ok(writes) => (Evaluated { answers: Vec::new(), writes }, Some(self)),
            Err(_) => (Evaluated::default(), None),
        }
    }

    fn rows(&mut self, server: &Server, room: usize) -> Result<WriteSet, Error> {
        let (keyspace, mut writes) = (&server.keyspace, WriteSet::new());
        writes.mark_as_preparation();
        for (slot, key, value) in self.building.next_rows(keyspace, ENTRY_SIZE.min(room / 2))? {
            writes.put(keyspace.existing(slot)?.cask.name(), &key, &value, None);
            self.last = Some((slot, key));
        }
        Ok(writes)
    }
}
