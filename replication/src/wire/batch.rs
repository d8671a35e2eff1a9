//! Records of a shard. Without records, this frame is a heartbeat.

use crate::wire::{ImagePlace, Upstream, UpstreamHeader};
use slotcask_format::bytes::Reader;
use slotcask_format::check::{at_most, equal, front};
use slotcask_format::flush::position_len;
use slotcask_format::superblock::SHARD_COUNT_MAX;
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// The leader has more durable records.
pub const BATCH_MORE: u16 = 1;
/// Live records of an image, in any order.
pub const BATCH_IMAGE: u16 = 2;
/// The log after the live records of an image.
pub const BATCH_IMAGE_LOG: u16 = 4;
/// The image ends here.
pub const BATCH_IMAGE_COMPLETE: u16 = 8;
/// The records are preceded by an [`ImagePlace`]. Set according to [`SlotBatch::place`].
const BATCH_PLACE: u16 = 16;
/// The image continues as requested by the follower's Resume.
pub const BATCH_RESUMED: u16 = 32;
/// The payload has node ids instead of records; see [`SlotBatch::leaders`].
const BATCH_LEADERS: u16 = 64;
/// An [`Upstream`] precedes the records or node ids. Set according to [`SlotBatch::upstream`].
const BATCH_UPSTREAM: u16 = 128;
/// Writes wait until these records are applied, so the follower acknowledges them before its sync too.
pub const BATCH_RECEIPT: u16 = 256;
/// The position of a wave precedes the records. Set according to [`SlotBatch::position`].
const BATCH_POSITION: u16 = 512;

/// What a frame costs of a window besides its records, so that a window also limits the number of frames.
pub(crate) const FRAME_COST: usize = 1024;

/// Maximum number of servers in the chain of leaders that a heartbeat lists.
pub const LEADERS_MAX: usize = 64;

layout! {
    /// Front of the payload of a SlotBatch; the records follow.
    BatchHeader = 48 {
        first: U64 = "sequence of the first record; 0 without records and for live records of an image",
        last: U64 = "sequence of the last record; for live records of an image the highest that one may have; without records the follower's own, or with the highest bit set the port at which the leader answers clients, where the Ack gave that of the follower",
        end: U64 = "last durable sequence of the leader",
        time_ms: U64 = "time of the leader when it flushed the last record; without records its time now, or 0 when the follower does not have all. What is due by then has expired. A leader that is a copy gives the time up to which the last record makes the follower complete, by the clock of the server that leads; 0 for unknown. Milliseconds since 1970",
        catalogue: U64 = "image complete: newest change of the catalogue in it; zero otherwise",
        epoch: U32 = "epoch of the records, one for all; 0 without records and for live records of an image",
        flags: U16 = "1 more follows, 2 image: live records, 4 image: log, 8 image complete, 16 the place of live records precedes them, 32 the image goes on as the Resume asked, 64 node ids of the servers above the leader replace the records, nearest first, 128 the state of a leader that is a copy precedes records and ids, 256 acknowledge before the sync too, 512 the position of a wave directly precedes the records",
        acks: U16 = "in a stream: Acks and Resumes that the leader had received before it read its state, and that no earlier frame has counted. Zero before version 11",
    }
}

/// Records, or a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SlotBatch {
    /// Sequence of the first record; 0 without records and for live records of an image.
    pub first: u64,
    /// Sequence of the last record, or the maximum sequence of live records of an image.
    pub last: u64,
    /// Last durable sequence of the leader.
    pub end: u64,
    /// The leader's time when it flushed the last record. Without records, its current time, or 0 if the follower does
    /// not have all records. In milliseconds since 1970.
    ///
    /// A leader that is itself a follower sends the time up to which the receiver has all writes after this batch, by
    /// the top leader's clock, or 0 if that is unknown.
    pub time_ms: u64,
    /// Newest catalogue change in a complete image.
    pub catalogue: u64,
    /// Epoch of the records.
    pub epoch: u32,
    /// [`BATCH_MORE`] and the other flags.
    pub flags: u16,
    /// In a stream: the Acks that the leader had received before it read its state, and that no earlier frame counted.
    pub acks: u16,
    /// Position after these live records, if the leader can resume the image there.
    pub place: Option<ImagePlace>,
    /// Node ids of the servers above the leader in the chain, nearest first. Only in heartbeats, and at most 64.
    pub leaders: Vec<[u8; 16]>,
    /// State of the top leader, if the sender is itself a follower. Never set in an image.
    pub upstream: Option<Upstream>,
    /// The last sequence of every shard in the wave that ends with these records, or that a complete image must reach.
    /// Empty without waves.
    pub position: Vec<u64>,
    /// Encoded records.
    pub records: Vec<u8>,
}

/// Flag in `last`: the field holds a port instead of a sequence.
const PORT_MARK: u64 = 1 << 63;

impl SlotBatch {
    /// The value of `last` in the answer to an introduction.
    pub(crate) fn with_client_port(port: u16) -> u64 {
        PORT_MARK | u64::from(port)
    }

    /// The port on which the leader accepts clients, from the answer to an introduction; 0 for none.
    #[must_use]
    pub fn client_port(&self) -> Option<u16> {
        let is_heartbeat = self.records.is_empty() && self.flags == 0;
        (is_heartbeat && self.last & PORT_MARK != 0).then_some(self.last as u16)
    }

    /// True when a flag is set.
    #[must_use]
    pub const fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    /// True for the parts of an image.
    #[must_use]
    pub const fn is_image(&self) -> bool {
        self.has(BATCH_IMAGE | BATCH_IMAGE_LOG | BATCH_IMAGE_COMPLETE)
    }

    /// The bytes that the frame takes of the follower's window. A heartbeat is free.
    #[must_use]
    pub const fn cost(&self) -> usize {
        let is_heartbeat = self.records.is_empty() && !self.is_image();
        if is_heartbeat { 0 } else { FRAME_COST + self.records.len() }
    }

    pub(super) fn encode_header(&self) -> Vec<u8> {
        let place_flag = if self.place.is_some() { BATCH_PLACE } else { 0 };
        let leaders_flag = if self.leaders.is_empty() { 0 } else { BATCH_LEADERS };
        let upstream_flag = if self.upstream.is_some() { BATCH_UPSTREAM } else { 0 };
        let position_flag = if self.position.is_empty() { 0 } else { BATCH_POSITION };
        let header = BatchHeader {
            first: U64::new(self.first),
            last: U64::new(self.last),
            end: U64::new(self.end),
            time_ms: U64::new(self.time_ms),
            catalogue: U64::new(self.catalogue),
            epoch: U32::new(self.epoch),
            flags: U16::new(self.flags | place_flag | leaders_flag | upstream_flag | position_flag),
            acks: U16::new(self.acks),
        };
        let place = self.place.as_ref().map_or(&[][..], |place| &place.0);
        let upstream = self.upstream.as_ref().map_or(Vec::new(), Upstream::encode);
        let mut bytes = [header.as_bytes(), place, &upstream, self.leaders.as_flattened()].concat();
        let count = (!self.position.is_empty()).then_some(self.position.len() as u64);
        bytes.extend(count.iter().chain(&self.position).flat_map(|word| word.to_le_bytes()));
        bytes
    }

    pub(super) fn decode(mut payload: Vec<u8>) -> Result<Self, Reason> {
        let (header, _): (BatchHeader, _) = front(&payload)?;
        let has_upstream = header.flags.get() & BATCH_UPSTREAM != 0;
        let has_position = header.flags.get() & BATCH_POSITION != 0;
        let flags = header.flags.get() & !(BATCH_UPSTREAM | BATCH_POSITION);
        // A batch has at most one of the remaining flags.
        let has_leaders = flags == BATCH_LEADERS;
        let additions = BATCH_MORE | BATCH_PLACE | BATCH_RESUMED | BATCH_RECEIPT;
        let kind = if has_leaders { 0 } else { flags & !additions };
        let is_image = matches!(kind, BATCH_IMAGE | BATCH_IMAGE_LOG | BATCH_IMAGE_COMPLETE);
        let has_place = flags & BATCH_PLACE != 0;
        if !(is_image || kind == 0 && flags & BATCH_RESUMED == 0)
            || (has_place && kind != BATCH_IMAGE)
            || (is_image && (has_upstream || flags & BATCH_RECEIPT != 0))
        {
            return Err(Reason::Unknown { what: "batch flags", found: flags.into() });
        }
        let catalogue = header.catalogue.get();
        if catalogue != 0 && kind != BATCH_IMAGE_COMPLETE {
            return Err(Reason::Reserved { what: "catalogue of a SlotBatch" });
        }
        let place = match payload[BatchHeader::SIZE..].first_chunk() {
            _ if !has_place => None,
            Some(place) => Some(ImagePlace(*place)),
            None => return Err(Reason::short(BatchHeader::SIZE + ImagePlace::SIZE, &payload)),
        };
        let upstream = match has_upstream {
            true => Some(Upstream::decode(&payload[BatchHeader::SIZE..])?),
            false => None,
        };
        let place_len = place.map_or(0, |_| ImagePlace::SIZE);
        let upstream_len = upstream.map_or(0, |_| UpstreamHeader::SIZE);
        let mut front = BatchHeader::SIZE + place_len + upstream_len;
        let position = if has_position { position(&payload[front..])? } else { Vec::new() };
        front += if has_position { position_len(1 + position.len()) } else { 0 };
        payload.drain(..front);
        let leaders = if has_leaders { nodes(&std::mem::take(&mut payload))? } else { Vec::new() };
        let batch = Self {
            first: header.first.get(),
            last: header.last.get(),
            end: header.end.get(),
            time_ms: header.time_ms.get(),
            catalogue,
            epoch: header.epoch.get(),
            flags: flags & !(BATCH_PLACE | BATCH_LEADERS),
            acks: header.acks.get(),
            place,
            leaders,
            upstream,
            position,
            records: payload,
        };
        let dense = !batch.records.is_empty() && kind != BATCH_IMAGE;
        if dense != (batch.first != 0) || dense != (batch.epoch != 0) {
            let (what, expected) = ("first sequence and epoch of a batch", u64::from(dense));
            return Err(Reason::Mismatch { what, expected, found: batch.first });
        }
        if has_position && !dense && kind != BATCH_IMAGE_COMPLETE {
            return Err(Reason::Unknown { what: "batch flags", found: header.flags.get().into() });
        }
        at_most("first sequence", batch.first, batch.last)?;
        if kind == BATCH_IMAGE_COMPLETE {
            equal("records", 0, batch.records.len() as u64)?;
        }
        Ok(batch)
    }
}

/// The position at the front of `bytes`: the number of shards, and a sequence for each.
fn position(bytes: &[u8]) -> Result<Vec<u64>, Reason> {
    let mut reader = Reader::new(bytes);
    let (found, max) = (reader.u64()?, SHARD_COUNT_MAX.into());
    if found == 0 || found > max {
        return Err(Reason::Range { what: "shards of a wave", found, max });
    }
    (0..found).map(|_| reader.u64()).collect()
}

/// The node ids in a heartbeat.
fn nodes(payload: &[u8]) -> Result<Vec<[u8; 16]>, Reason> {
    let (nodes, rest) = payload.as_chunks();
    if nodes.is_empty() || nodes.len() > LEADERS_MAX || !rest.is_empty() {
        let (found, max) = (payload.len() as u64, LEADERS_MAX as u64 * 16);
        return Err(Reason::Range { what: "bytes of node ids", found, max });
    }
    Ok(nodes.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_reports_the_server_that_leads() {
        let upstream = Upstream { time_ms: 9, end: 8, is_end_final: true, ..Upstream::default() };
        let leaders = vec![[1; 16]];
        let idle = SlotBatch { end: 7, upstream: Some(upstream), leaders, ..SlotBatch::default() };
        let payload = idle.encode_header();
        assert_eq!(SlotBatch::decode(payload.clone()), Ok(idle));
        assert!(SlotBatch::decode(payload[..BatchHeader::SIZE + 23].to_vec()).is_err());
        let image =
            SlotBatch { flags: BATCH_IMAGE, upstream: Some(upstream), ..SlotBatch::default() };
        assert!(SlotBatch::decode(image.encode_header()).is_err());
    }

    #[test]
    fn records_name_the_position_of_their_wave() {
        let records = SlotBatch { first: 3, last: 4, epoch: 1, ..SlotBatch::default() };
        let batch = SlotBatch { position: vec![4, 9], records: vec![7; 48], ..records };
        let header = batch.encode_header();
        assert_eq!(SlotBatch::decode([&header[..], &batch.records].concat()), Ok(batch));
        assert!(SlotBatch::decode(header[..header.len() - 1].to_vec()).is_err());
        let heartbeat = SlotBatch { position: vec![4, 9], ..SlotBatch::default() };
        assert!(SlotBatch::decode(heartbeat.encode_header()).is_err());
    }

    #[test]
    fn a_heartbeat_names_the_leaders_of_the_leader() {
        let batch = SlotBatch { end: 7, leaders: vec![[1; 16], [2; 16]], ..SlotBatch::default() };
        let payload = batch.encode_header();
        assert_eq!(SlotBatch::decode(payload.clone()), Ok(batch));
        for len in [payload.len() - 1, BatchHeader::SIZE] {
            assert!(SlotBatch::decode(payload[..len].to_vec()).is_err(), "{len}");
        }
        let many = SlotBatch { leaders: vec![[1; 16]; LEADERS_MAX + 1], ..SlotBatch::default() };
        assert!(SlotBatch::decode(many.encode_header()).is_err());
    }
}
