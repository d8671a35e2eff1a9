//! The protocol of Redis Cluster, and the work of a group. The crate `slotcask_groups` makes all decisions; these files
//! carry them out.
//!
//! | file | job |
//! | --- | --- |
//! | `gate` | decides whether the keys of a command are served here |
//! | `command`, `topology` | `CLUSTER`, and its lists of nodes |
//! | `operations`, `recovery` | the requests of operators |
//! | `link` | sends steps to this group and to others |
//! | `evaluate` | commits a step on the leader |
//! | `confirm` | ends the doubt of a member that has started |
//! | `upkeep` | asks the other groups for reports, and tells clients of lost hash slots |
//! | `mover`, `changes`, `rows` | sends the rows of a move, and deletes those of other groups |

mod changes;
pub mod command;
mod confirm;
pub mod evaluate;
pub mod gate;
mod link;
mod mover;
pub mod operations;
pub mod recovery;
mod rows;
mod topology;
pub mod upkeep;

use crate::effects::{self, Kind, add_message};
use crate::keyspace::tables::Slot;
use crate::server::Server;
use slotcask_groups::{Context, Group, State};
use std::sync::Arc;

impl Server {
    /// The latest state of this server's group, and the group as the others list it. `None` unless the server speaks the
    /// protocol of Redis Cluster. Takes no lock of the store.
    pub fn group(&self) -> Option<(Arc<State>, Group)> {
        let state = self.keyspace.has_hash_slots().then(|| self.keyspace.ownership.latest())?;
        let own = state.own(&self.group_facts());
        Some((state, own))
    }

    /// The facts for a step, other than the time and the keys.
    fn group_facts(&self) -> Context {
        Context {
            cluster: self.keyspace.ownership.cluster,
            nodes: self.host.nodes().0,
            users: xxhash_rust::xxh3::xxh3_64(&self.clients.users.text()),
            ..Context::default()
        }
    }

    /// The table of database 0.
    fn table_of_keys(&self) -> Result<Slot, slotcask::Error> {
        Ok(self.keyspace.mapping()?.slot(0))
    }

    /// Sends the messages for channels among `messages` to the members of all other groups.
    pub(crate) fn publish_to_groups(&self, messages: &[u8]) {
        if !self.keyspace.has_stored_ownership() {
            return;
        }
        let mut published = Vec::new();
        for (kind, channel, text) in effects::messages(messages) {
            if kind == Some(Kind::Channel) {
                add_message(&mut published, kind, channel, text);
            }
        }
        self.tell_groups(published);
    }

    /// Sends messages to the members of all other groups.
    pub(crate) fn tell_groups(&self, messages: Vec<u8>) {
        if let Some(cluster) = self.cluster.as_ref().filter(|_| !messages.is_empty()) {
            let state = self.keyspace.recent_ownership();
            let members = state.known.groups.iter().flat_map(|group| {
                group.nodes.iter().map(|node| (group.cluster, node.address.as_str()))
            });
            cluster.broadcast_to(members, messages.into());
        }
    }
}
