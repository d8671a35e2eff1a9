//! A follower's account of its leader's frames: the room that it grants, and the Ack that each frame names.

use crate::end::SessionEnd;
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::time::Duration;

/// Maximum number of Acks that no frame has named. A window causes fewer, because each frame costs some of it.
const UNNAMED_MAX: usize = 1 << 17;

/// A frame that the follower has sent.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Asked {
    /// A time before it was sent, by the follower's monotonic clock.
    pub(super) at: Duration,
    /// How long the leader lets it wait for a heartbeat.
    pub(super) wait: Duration,
}

/// The account of a session.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The session is a stream. Otherwise each frame answers the newest Ack.
    pub(super) streams: bool,
    /// Bytes that the leader may send, or has sent and not yet arrived.
    granted: i64,
    /// The newest Ack that the leader has named.
    pub(super) named: Asked,
    unnamed: VecDeque<Asked>,
}

impl Window {
    /// Records a sent frame, which grants `room`.
    pub(super) fn ask(&mut self, asked: Asked, room: u32) -> Result<(), SessionEnd> {
        if !self.streams {
            (self.named, self.granted) = (asked, room.into());
            return Ok(());
        }
        self.granted += i64::from(room);
        self.unnamed.push_back(asked);
        if self.unnamed.len() > UNNAMED_MAX {
            return Err(SessionEnd::Protocol("the leader's frames name no Acks".to_owned()));
        }
        Ok(())
    }

    /// The room that brings the window back to `size`.
    pub(super) fn used(&self, size: u32) -> u32 {
        u32::try_from(i64::from(size) - self.granted).unwrap_or(u32::MAX)
    }

    /// Records a received frame, which counts `acks` further Acks and takes `cost` of the window.
    pub(super) fn take(&mut self, acks: u16, cost: usize) -> Result<(), SessionEnd> {
        if cost > 0 && self.granted <= 0 {
            return Err(SessionEnd::Protocol("the leader sent records without room".to_owned()));
        }
        self.granted -= cost as i64;
        let acks = match mutants::active("frame_answers_last_ack") {
            true => self.unnamed.len(),
            false => usize::from(acks),
        };
        if acks > self.unnamed.len() {
            return Err(SessionEnd::Protocol(
                "the leader named an Ack that was not sent".to_owned(),
            ));
        }
        self.named = self.unnamed.drain(..acks).next_back().unwrap_or(self.named);
        Ok(())
    }
}
