//! The first frame of a session: the follower's identity and position.

use crate::position::{EpochId, FollowerId, Position};
use crate::wire::frame::whole;
use slotcask_format::{Reason, StoreId, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

layout! {
    /// Payload of a SyncRequest.
    SyncPayload = 96 {
        protocol_min: U16 = "lowest protocol version that the follower speaks",
        protocol_max: U16 = "highest protocol version that the follower speaks",
        shard: U16 = "shard that it asks for",
        shard_count: U16 = "shards of its store; 0 when it has none yet",
        follower: [u8; 16] = "node id of the follower",
        nonce: U64 = "random number of its directory: tells a copied directory",
        store: [u8; 16] = "store id; zero when it has none yet",
        history_id: [u8; 16] = "id of the newest epoch of its history; zero for none",
        epoch_id: [u8; 16] = "id of the newest epoch at its position: a later one than that of its history where a finished image waits",
        history: U32 = "number of the newest epoch of its history; 0 for none",
        epoch: U32 = "number of the newest epoch at its position",
        sequence: U64 = "last sequence in its log of the shard, or in the image",
    }
}

/// A follower's request for a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncRequest {
    /// Lowest protocol version that the follower speaks.
    pub protocol_min: u16,
    /// Highest protocol version that the follower speaks.
    pub protocol_max: u16,
    /// The requested shard.
    pub shard: u8,
    /// Id and number of shards of the follower's store; `None` if it has none yet.
    pub store: Option<(StoreId, u8)>,
    /// Identity of the follower.
    pub follower: FollowerId,
    /// Newest epoch of the follower's history.
    pub history: EpochId,
    /// The end of the follower's log. If a finished image is waiting for other shards, this is the end of that image,
    /// which may belong to a later epoch.
    pub position: Position,
}

impl SyncRequest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (store, shard_count) = self.store.unwrap_or((StoreId([0; 16]), 0));
        let payload = SyncPayload {
            protocol_min: U16::new(self.protocol_min),
            protocol_max: U16::new(self.protocol_max),
            shard: U16::new(self.shard.into()),
            shard_count: U16::new(shard_count.into()),
            follower: self.follower.node,
            nonce: U64::new(self.follower.nonce),
            store: store.0,
            history_id: self.history.id,
            epoch_id: self.position.epoch.id,
            history: U32::new(self.history.number),
            epoch: U32::new(self.position.epoch.number),
            sequence: U64::new(self.position.sequence),
        };
        payload.as_bytes().to_vec()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let payload: SyncPayload = whole(payload)?;
        let shard_count = shard_number("shards", payload.shard_count)?;
        let (protocol_min, protocol_max) = (payload.protocol_min.get(), payload.protocol_max.get());
        if protocol_min == 0 || protocol_min > protocol_max {
            return Err(Reason::range("protocol range", protocol_min, protocol_max));
        }
        let no_store = payload.store == [0; 16];
        if no_store != (shard_count == 0) {
            let found = u64::from(shard_count);
            return Err(Reason::Mismatch { what: "shards of no store", expected: 0, found });
        }
        let history = EpochId { number: payload.history.get(), id: payload.history_id };
        let epoch = EpochId { number: payload.epoch.get(), id: payload.epoch_id };
        let position = Position { epoch, sequence: payload.sequence.get() };
        if epoch.number < history.number {
            let (expected, found) = (history.number.into(), epoch.number.into());
            return Err(Reason::Mismatch { what: "epoch of a position", expected, found });
        }
        for none in [history, epoch].iter().filter(|epoch| epoch.number == 0) {
            if *none != EpochId::default() || (epoch.number == 0 && position.sequence != 0) {
                let found = position.sequence;
                let what = "position without an epoch";
                return Err(Reason::Mismatch { what, expected: 0, found });
            }
        }
        Ok(Self {
            protocol_min,
            protocol_max,
            shard: shard_number("shard", payload.shard)?,
            store: (!no_store).then_some((StoreId(payload.store), shard_count)),
            follower: FollowerId { node: payload.follower, nonce: payload.nonce.get() },
            history,
            position,
        })
    }
}

/// Decodes a shard or a number of shards.
pub(super) fn shard_number(what: &'static str, found: U16) -> Result<u8, Reason> {
    let found = found.get();
    u8::try_from(found).map_err(|_| Reason::Range { what, found: found.into(), max: 255 })
}
