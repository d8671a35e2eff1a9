//! The open connections, and which of them may be closed to admit a new client.

use crate::client::{Client, Ended};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Connections by their ids.
#[derive(Debug, Default)]
pub struct Registry {
    clients: BTreeMap<u64, Arc<Client>>,
    /// Ids of connections that still had to complete a TLS handshake or authenticate when they were added. Some may
    /// have done so since.
    strangers: BTreeSet<u64>,
}

impl Registry {
    /// Number of connections.
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// All connections, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Client>> {
        self.clients.values()
    }

    /// The connection with this id.
    pub fn get(&self, id: u64) -> Option<&Arc<Client>> {
        self.clients.get(&id)
    }

    /// Adds a connection.
    pub fn insert(&mut self, client: &Arc<Client>) {
        if !client.trusted.load(Ordering::Relaxed) {
            self.strangers.insert(client.id);
        }
        self.clients.insert(client.id, Arc::clone(client));
    }

    /// Removes a connection.
    pub fn remove(&mut self, id: u64) {
        self.clients.remove(&id);
        self.strangers.remove(&id);
    }

    /// Closes the oldest connection that has not completed its TLS handshake or authenticated. Otherwise thousands of
    /// such connections could lock out other clients until they time out. Returns false if there is none.
    pub fn make_room(&mut self) -> bool {
        while let Some(id) = self.strangers.pop_first() {
            if let Some(client) = self.clients.get(&id)
                && !client.trusted.load(Ordering::Relaxed)
            {
                client.end(Ended::Answer);
                self.clients.remove(&id);
                return true;
            }
        }
        false
    }
}
