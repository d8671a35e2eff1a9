//! `WATCH` on the leader of a cluster.
//!
//! The client's member keeps the versions of the watched keys, and sends them with `EXEC`. A key without a value has no
//! version, but it may be created and deleted again. So the leader counts the writes of such a key, and returns a ticket in
//! place of the version. The leader does not learn of `UNWATCH`, so it drops the oldest tickets beyond a limit; an
//! `EXEC` with a dropped ticket fails as if the key had changed.

use crate::backend::format::Watched;
use crate::keyspace::absent::AbsentKey;
use crate::keyspace::tables::Slot;
use crate::server::Server;
use slotcask::Error;
use slotcask_groups::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bit that marks a number as a ticket. No version has this bit set.
const TICKET: u64 = 1 << 63;

/// Maximum bytes of all tickets.
const SIZE_MAX: usize = 64 << 20;

/// Estimated bytes of a ticket in addition to the two copies of its key.
const TICKET_REST: usize = 200;

/// Watched keys without a value.
#[derive(Debug, Default)]
pub struct AbsentWatches {
    /// The watches and their sizes, by ticket.
    tickets: BTreeMap<u64, (AbsentKey, usize)>,
    issued: u64,
    size: usize,
}

/// Identifies this process and its current term. The term is included because another leader may have written between
/// two terms of this process.
fn leadership(server: &Server) -> String {
    format!("{}-{}", server.run_id, server.term().unwrap_or(0))
}

impl AbsentWatches {
    /// Begins to watch keys.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn watch<'a>(
        &mut self,
        (server, db): (&Server, u8),
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Watched, Error> {
        let mut watched = Watched { run: leadership(server), keys: Vec::new() };
        let slot = server.keyspace.mapping()?.slot(db);
        for key in keys {
            let version = server.keyspace.version(slot, key)?;
            let version = version.or_else(|| Some(self.issue(server, slot, key)));
            watched.keys.push((db, key.to_vec(), version));
        }
        Ok(watched)
    }

    fn issue(&mut self, server: &Server, slot: Slot, key: &[u8]) -> u64 {
        let (ticket, size) = (TICKET | self.issued, 2 * key.len() + TICKET_REST);
        self.tickets.insert(ticket, (server.keyspace.absent.watch(slot, key), size));
        (self.issued, self.size) = (self.issued + 1, self.size + size);
        while self.size > SIZE_MAX
            && let Some((_, (_, size))) = self.tickets.pop_first()
        {
            self.size -= size;
        }
        ticket
    }

    /// Drops the tickets of some keys, whose hash slots are about to leave. Another group could write them unnoticed.
    pub fn fail(&mut self, leaves: impl Fn(&[u8]) -> bool) {
        self.tickets.retain(|_, (absent, _)| !leaves(absent.key()));
        self.size = self.tickets.values().map(|(_, size)| size).sum();
    }

    /// Ends a watch.
    pub fn end(&mut self, server: &Server, watched: &Watched) {
        let tickets = watched.keys.iter().filter_map(|(.., version)| *version);
        for ticket in tickets.filter(|_| watched.run == leadership(server)) {
            self.size -= self.tickets.remove(&ticket).map_or(0, |(_, size)| size);
        }
    }

    /// Returns whether none of the keys of a watch was written. A key that cannot be read counts as written.
    pub fn is_unchanged(&self, server: &Server, watched: &Watched) -> bool {
        if !watched.keys.is_empty() && watched.run != leadership(server) {
            return false;
        }
        let ownership =
            server.keyspace.has_hash_slots().then(|| server.keyspace.current_ownership());
        let is_served = |key: &[u8]| {
            let shows = |state: &Arc<State>| server.keyspace.ownership.shows(state, key);
            ownership.as_ref().is_none_or(|state| state.as_ref().is_ok_and(shows))
        };
        let mut is_unchanged = watched.keys.iter().all(|(_, key, _)| is_served(key));
        for (db, key, version) in &watched.keys {
            let now =
                server.keyspace.mapping().and_then(|it| server.keyspace.version(it.slot(*db), key));
            is_unchanged &= match version.and_then(|ticket| self.tickets.get(&ticket)) {
                Some((absent, _)) => {
                    matches!(now, Ok(None)) && !absent.was_put(&server.keyspace.absent)
                }
                None => now.is_ok_and(|now| now == *version),
            };
        }
        is_unchanged
    }
}
