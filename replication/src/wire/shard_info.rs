//! The leader's answer to a request: its identity, its decision, and the epochs that the follower does not know.

use crate::position::StoreIdentity;
use crate::wire::sync_request::shard_number;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::check::{equal, front};
use slotcask_format::history::{Epoch, EpochKind};
use slotcask_format::{Reason, StoreId, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

layout! {
    /// Front of the payload of a ShardInfo; the epochs that are newer than the follower's follow, oldest first.
    InfoHeader = 112 {
        protocol: U16 = "protocol version of the session",
        decision: u8 = "1 stream, 2 image, 3 keep the follower's shard aside, then image, 4 new epochs only: go on, 5 all epochs: compare histories; 0 is reserved",
        reserved: u8 = "zero",
        shard: U16 = "shard",
        shard_count: U16 = "shards of the store",
        shard_prefix_bits: U32 = "bits of a key that choose its shard; 0 for the whole key",
        epoch_count: U32 = "epochs that follow",
        store: [u8; 16] = "store id",
        node: [u8; 16] = "node id of the leader",
        secret: [u8; 32] = "secret of the hashes of keys",
        segment_size: U64 = "bytes of a log segment",
        oldest: U64 = "sequence behind which the leader can stream",
        end: U64 = "last durable sequence of the leader",
        time_ms: U64 = "time of the leader: milliseconds since 1970",
    }
}

layout! {
    /// One epoch of a ShardInfo; its cuts follow, a u64 for each shard: the last sequence before it.
    EpochHeader = 32 {
        number: U32 = "number, growing",
        kind: u8 = "1 created, 2 reopened, 3 recovered, 4 promoted, 5 restored",
        reserved: [u8; 3] = "zero",
        id: [u8; 16] = "random id",
        time_ms: U64 = "when it began, milliseconds since 1970",
    }
}

/// The leader's decision about a follower that it serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Verdict {
    /// Send records from the follower's position on.
    Stream = 1,
    /// Send an image first.
    Image = 2,
    /// The follower sets its contents aside, and gets an image.
    AsideThenImage = 3,
    /// Sent during a session: new epochs have begun, and nothing else changes.
    GoOn = 4,
    /// The histories have diverged. The follower gets all epochs of the leader, and finds the point of divergence.
    Compare = 5,
}

/// The leader's identity and decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardInfo {
    /// Protocol version of the session.
    pub protocol: u16,
    /// The decision.
    pub verdict: Verdict,
    /// Number of the shard.
    pub shard: u8,
    /// Identity of the store and of the leader's copy.
    pub identity: StoreIdentity,
    /// Sequence after which the leader can stream.
    pub oldest: u64,
    /// Last durable sequence of the leader.
    pub end: u64,
    /// The leader's time in milliseconds since 1970.
    pub time_ms: u64,
    /// Epochs that the follower does not know, oldest first; all epochs with [`Verdict::Compare`].
    pub epochs: Vec<Epoch>,
}

impl ShardInfo {
    /// Payload length for this number of epochs and shards.
    #[must_use]
    pub fn payload_len(epochs: usize, shard_count: u8) -> usize {
        InfoHeader::SIZE + epochs * (EpochHeader::SIZE + 8 * usize::from(shard_count))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let identity = &self.identity;
        let header = InfoHeader {
            protocol: U16::new(self.protocol),
            decision: self.verdict as u8,
            reserved: 0,
            shard: U16::new(self.shard.into()),
            shard_count: U16::new(identity.shard_count.into()),
            shard_prefix_bits: U32::new(identity.shard_prefix_bits),
            epoch_count: U32::new(self.epochs.len() as u32),
            store: identity.store.0,
            node: identity.node,
            secret: identity.secret.0,
            segment_size: U64::new(identity.segment_size),
            oldest: U64::new(self.oldest),
            end: U64::new(self.end),
            time_ms: U64::new(self.time_ms),
        };
        let mut out = Writer::new();
        out.raw(header.as_bytes());
        for epoch in &self.epochs {
            assert_eq!(epoch.cuts.len(), usize::from(identity.shard_count));
            let header = EpochHeader {
                number: U32::new(epoch.number),
                kind: epoch.kind as u8,
                reserved: [0; 3],
                id: epoch.id,
                time_ms: U64::new(epoch.time_ms),
            };
            out.raw(header.as_bytes());
            for cut in &epoch.cuts {
                out.u64(*cut);
            }
        }
        out.finish()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let (header, rest): (InfoHeader, _) = front(payload)?;
        if header.reserved != 0 {
            return Err(Reason::Reserved { what: "ShardInfo" });
        }
        let verdict = match header.decision {
            1 => Verdict::Stream,
            2 => Verdict::Image,
            3 => Verdict::AsideThenImage,
            4 => Verdict::GoOn,
            5 => Verdict::Compare,
            found => return Err(Reason::Unknown { what: "decision", found: found.into() }),
        };
        let (shard, shard_count) =
            (shard_number("shard", header.shard)?, shard_number("shards", header.shard_count)?);
        if shard >= shard_count {
            return Err(Reason::range("shard", shard, shard_count.saturating_sub(1)));
        }
        let count = header.epoch_count.get() as usize;
        let length = Self::payload_len(count, shard_count);
        equal("bytes of epochs", length as u64, payload.len() as u64)?;
        let mut reader = Reader::new(rest);
        let mut epochs: Vec<Epoch> = Vec::with_capacity(count);
        for _ in 0..count {
            let epoch = decode_epoch(&mut reader, shard_count)?;
            let before = epochs.last().map_or(0, |epoch| epoch.number);
            if epoch.number <= before {
                return Err(Reason::range("epoch number", epoch.number, before));
            }
            epochs.push(epoch);
        }
        reader.finish()?;
        Ok(Self {
            protocol: header.protocol.get(),
            verdict,
            shard,
            identity: StoreIdentity {
                store: StoreId(header.store),
                node: header.node,
                secret: crate::position::HashSecret(header.secret),
                shard_count,
                shard_prefix_bits: header.shard_prefix_bits.get(),
                segment_size: header.segment_size.get(),
            },
            oldest: header.oldest.get(),
            end: header.end.get(),
            time_ms: header.time_ms.get(),
            epochs,
        })
    }
}

fn decode_epoch(reader: &mut Reader<'_>, shard_count: u8) -> Result<Epoch, Reason> {
    let (header, _): (EpochHeader, _) = front(reader.raw(EpochHeader::SIZE)?)?;
    if header.reserved != [0; 3] {
        return Err(Reason::Reserved { what: "epoch" });
    }
    let kind = EpochKind::from_u8(header.kind)
        .ok_or(Reason::Unknown { what: "epoch kind", found: header.kind.into() })?;
    let cuts = (0..shard_count).map(|_| reader.u64()).collect::<Result<_, _>>()?;
    let (number, time_ms) = (header.number.get(), header.time_ms.get());
    Ok(Epoch { number, kind, id: header.id, time_ms, cuts })
}
