//! Broadcasts to all other members, bypassing the log. A sender's messages arrive in order and at most once.

use crate::cluster::member::Member;
use crate::cluster::wire::message::{ClusterId, Message};
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Maximum bytes of messages queued for one member. Further messages are dropped.
const WAITING_MAX: usize = 64 << 20;
/// No further message is added to a frame that has reached this size in bytes.
const FRAME_LEN: usize = 1 << 20;
/// Timeout for sending a frame.
const SENT_WITHIN: Duration = Duration::from_secs(5);

/// The cluster and the address of a member.
pub(crate) type Recipient = (ClusterId, String);

/// Callback for the broadcasts of other members.
#[derive(Clone)]
pub(crate) struct Listener(pub Arc<Hear>);

type Hear = dyn Fn(&[u8]) + Send + Sync;

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}

/// Messages queued for one member. A sender task runs as long as the outbox exists.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    messages: VecDeque<Bytes>,
    size: usize,
}

const fn size_of_message(message: &Bytes) -> usize {
    size_of::<Bytes>() + message.len()
}

impl Member {
    pub(crate) fn broadcast(self: &Arc<Self>, runtime: &Handle, message: &Bytes) {
        let mut members = self.node.state().members;
        let own = members.remove(&self.node.id());
        let mut addresses: Vec<_> =
            members.into_values().filter(|at| Some(at) != own.as_ref()).collect();
        // A member and its replacement have the same address.
        addresses.sort_unstable();
        addresses.dedup();
        let Some(cluster) = self.peers.cluster.get() else { return };
        self.tell(runtime, addresses.into_iter().map(|address| (*cluster, address)), message);
    }

    /// Queues a message for members of this cluster, or of others.
    pub(crate) fn tell(
        self: &Arc<Self>,
        runtime: &Handle,
        recipients: impl Iterator<Item = Recipient>,
        message: &Bytes,
    ) {
        let mut outboxes = self.outboxes.lock();
        for recipient in recipients {
            let outbox = outboxes.entry(recipient.clone()).or_insert_with(|| {
                runtime.spawn(self.node.guarded(Arc::clone(self).send_all(recipient.clone())));
                Outbox::default()
            });
            if outbox.size < WAITING_MAX {
                outbox.size += size_of_message(message);
                outbox.messages.push_back(message.clone());
            } else if self.may_tell_refusal() {
                tracing::warn!(
                    address = recipient.1,
                    "a member misses published messages, because it receives them too slowly"
                );
            }
        }
    }

    /// Takes the messages of the next frame. If there are none, removes the outbox.
    fn next_frame(&self, recipient: &Recipient) -> Option<Vec<Bytes>> {
        let (mut outboxes, mut messages, mut size) = (self.outboxes.lock(), Vec::new(), 0);
        let outbox = outboxes.get_mut(recipient)?;
        while size < FRAME_LEN
            && let Some(message) = outbox.messages.pop_front()
        {
            size += size_of_message(&message);
            messages.push(message);
        }
        outbox.size -= size;
        if messages.is_empty() {
            outboxes.remove(recipient);
            return None;
        }
        Some(messages)
    }

    async fn send_all(self: Arc<Self>, recipient: Recipient) {
        let (cluster, address) = (recipient.0, &recipient.1);
        let is_own = self.peers.cluster.get() == Some(&cluster);
        let peers = if is_own { &self.peers } else { &self.neighbours };
        while let Some(messages) = self.next_frame(&recipient) {
            // The messages are dropped if the member is unreachable.
            drop(
                peers.ask_within(address, &Message::Tell { cluster, messages }, SENT_WITHIN).await,
            );
        }
    }
}
