//! One direction of a connection. Data arrives late and in pieces, and can be lost or cut at any byte.

use crate::random::Random;
use slotcask_format::Reason;
use slotcask_replication::wire::{Frame, FrameError};
use std::collections::VecDeque;

/// Result of a read.
pub enum Arrival {
    /// A whole frame.
    Frame(Frame),
    /// No complete frame yet.
    Nothing,
    /// The other side has closed the connection, and all data was read.
    Closed,
}

/// One direction of a connection. Times are microseconds of the simulation.
#[derive(Default)]
pub struct Pipe {
    on_the_way: VecDeque<(u64, Vec<u8>)>,
    arrived: Vec<u8>,
    last_due: u64,
    closed: bool,
    lost: bool,
    /// Least time in transit.
    pub delay: u64,
    /// Bytes that the link carries in a millisecond; 0 for no limit.
    pub rate: u64,
    /// When the link has taken all that was sent.
    free_at: u64,
}

impl Pipe {
    /// Sends `bytes`. Their order is kept.
    pub fn send(&mut self, random: &mut Random, now: u64, bytes: &[u8]) {
        if self.lost || self.closed {
            return;
        }
        let delay = if random.below(50) == 0 { 2_000_000 } else { 20_000 };
        let mut rest = bytes;
        while !rest.is_empty() {
            let whole = random.below(4) > 0;
            let len = if whole { rest.len() } else { 1 + random.below(rest.len() as u64) as usize };
            let (piece, later) = rest.split_at(len);
            self.free_at =
                self.free_at.max(now) + (1000 * len as u64).checked_div(self.rate).unwrap_or(0);
            self.last_due = self.last_due.max(self.free_at + self.delay + random.below(delay));
            self.on_the_way.push_back((self.last_due, piece.to_vec()));
            rest = later;
        }
    }

    /// Cuts the connection at a random byte of the data in transit.
    pub fn cut(&mut self, random: &mut Random) {
        let keep = random.below(self.on_the_way.len() as u64 + 1) as usize;
        self.on_the_way.truncate(keep);
        if let Some((_, piece)) = self.on_the_way.back_mut() {
            piece.truncate(1 + random.below(piece.len() as u64) as usize);
        }
        self.closed = true;
    }

    /// Closes the connection after the data in transit.
    pub const fn close(&mut self) {
        self.closed = true;
    }

    /// Drops all data in transit and all later data. Neither side notices.
    pub fn lose(&mut self) {
        self.on_the_way.clear();
        self.lost = true;
    }

    /// True if a whole frame came with the last one.
    pub fn has_frame(&self) -> bool {
        Frame::decode(&self.arrived).is_ok()
    }

    /// Returns the next frame that has arrived.
    ///
    /// # Errors
    /// If the data is no valid frame. Connections never change bytes, so this is a violation.
    pub fn receive(&mut self, now: u64) -> Result<Arrival, String> {
        while self.on_the_way.front().is_some_and(|(due, _)| *due <= now) {
            let piece = self.on_the_way.pop_front().map(|(_, piece)| piece);
            self.arrived.extend(piece.into_iter().flatten());
        }
        match Frame::decode(&self.arrived) {
            Ok((frame, size)) => {
                self.arrived.drain(..size);
                Ok(Arrival::Frame(frame))
            }
            Err(FrameError::Invalid(Reason::Short { .. })) => {
                let ended = self.closed && self.on_the_way.is_empty();
                Ok(if ended { Arrival::Closed } else { Arrival::Nothing })
            }
            Err(error) => Err(format!("a frame was sent that is none: {error}")),
        }
    }
}
