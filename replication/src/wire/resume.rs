//! The request by which a follower resumes an interrupted image.

use crate::position::EpochId;
use crate::wire::frame::whole;
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U32, U64};

/// The leader's position in the live records of an image. The position is opaque to everyone except the leader that
/// created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ImagePlace(pub [u8; ImagePlace::SIZE]);

impl ImagePlace {
    /// Size in bytes.
    pub const SIZE: usize = 24;
}

layout! {
    /// Payload of a Resume.
    ResumePayload = 72 {
        leader: [u8; 16] = "node id of the leader that sent the image",
        epoch_id: [u8; 16] = "id of the newest epoch at `sequence`",
        epoch: U32 = "its number",
        stage: U32 = "1 some of the live records are there, 2 all of them; 0 is reserved",
        sequence: U64 = "S0 in stage 1, the end of the log behind the live records in stage 2",
        place: [u8; 24] = "place of the last live records; zero in stage 2",
    }
}

/// Progress of an unfinished image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageMark {
    /// Node id of the leader that sent the image.
    pub leader: [u8; 16],
    /// Newest epoch at `sequence`.
    pub epoch: EpochId,
    /// While live records are received: the sequence at which the image began. Afterwards: the end of the log received
    /// so far.
    pub sequence: u64,
    /// Position after the last received live records; `None` once all were received.
    pub place: Option<ImagePlace>,
}

impl ImageMark {
    pub(super) fn encode(&self) -> Vec<u8> {
        let payload = ResumePayload {
            leader: self.leader,
            epoch_id: self.epoch.id,
            epoch: U32::new(self.epoch.number),
            stage: U32::new(if self.place.is_some() { 1 } else { 2 }),
            sequence: U64::new(self.sequence),
            place: self.place.map_or([0; ImagePlace::SIZE], |place| place.0),
        };
        payload.as_bytes().to_vec()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let payload: ResumePayload = whole(payload)?;
        let place = match payload.stage.get() {
            1 => Some(ImagePlace(payload.place)),
            2 if payload.place == [0; ImagePlace::SIZE] => None,
            2 => return Err(Reason::Reserved { what: "place of a Resume" }),
            found => return Err(Reason::Unknown { what: "stage", found: found.into() }),
        };
        let epoch = EpochId { number: payload.epoch.get(), id: payload.epoch_id };
        if epoch.number == 0 {
            return Err(Reason::Mismatch { what: "epoch of a Resume", expected: 1, found: 0 });
        }
        Ok(Self { leader: payload.leader, epoch, sequence: payload.sequence.get(), place })
    }
}
