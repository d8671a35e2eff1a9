//! The follower's acknowledgement, which also requests more records.

use crate::wire::frame::whole;
use slotcask_format::check::at_most;
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U32, U64};

layout! {
    /// Payload of an Ack.
    AckPayload = 24 {
        applied: U64 = "last sequence that the follower applied. Before version 11 it asks for what comes behind it",
        durable: U64 = "last sequence that it has durable",
        room: U32 = "bytes that it adds to its window. Before version 11: the most bytes of records in the answer, and 0 for a heartbeat at once",
        wait_ms: U32 = "how long the leader waits for records before it sends a heartbeat, milliseconds. Without room, and with the highest bit set: the port at which the follower answers clients, 0 for none",
    }
}

/// An acknowledgement and request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ack {
    /// Last applied sequence.
    pub applied: u64,
    /// Last durable sequence.
    pub durable: u64,
    /// In a stream: the bytes that the leader may send in addition. Before: maximum bytes of records in the answer,
    /// where 0 requests an immediate heartbeat.
    pub room: u32,
    /// Maximum time that the leader waits for records, in milliseconds.
    pub wait_ms: u32,
}

/// The window of a stream has room for this many of its longest frames.
pub const WINDOW_FRAMES: u32 = 32;

/// Flag in `wait_ms`: the field holds a port. Earlier releases ignore the field in this case.
const PORT_MARK: u32 = 1 << 31;

impl Ack {
    /// Reports the port on which the follower accepts clients, and asks for the leader's client port. A leader without
    /// this feature answers with a heartbeat.
    #[must_use]
    pub fn introduction(applied: u64, durable: u64, client_port: u16) -> Self {
        Self { applied, durable, room: 0, wait_ms: PORT_MARK | u32::from(client_port) }
    }

    /// The port in an introduction.
    #[must_use]
    pub fn client_port(&self) -> Option<u16> {
        let is_introduction = self.room == 0 && self.wait_ms & PORT_MARK != 0;
        is_introduction.then_some(self.wait_ms as u16)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let payload = AckPayload {
            applied: U64::new(self.applied),
            durable: U64::new(self.durable),
            room: U32::new(self.room),
            wait_ms: U32::new(self.wait_ms),
        };
        payload.as_bytes().to_vec()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let payload: AckPayload = whole(payload)?;
        let (applied, durable) = (payload.applied.get(), payload.durable.get());
        at_most("durable sequence", durable, applied)?;
        let (room, wait_ms) = (payload.room.get(), payload.wait_ms.get());
        Ok(Self { applied, durable, room, wait_ms })
    }
}
