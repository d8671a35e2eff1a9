//! A connection in memory: bytes that arrive late, in pieces, or never.

use slotcask_format::Reason;
use slotcask_io::Entropy;
use slotcask_io::sim::SimEntropy;
use slotcask_replication::wire::{Frame, FrameError};
use std::collections::VecDeque;

/// Seeded random number generator.
pub struct Rng(SimEntropy);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(SimEntropy::new(seed))
    }

    pub fn next(&self) -> u64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    pub fn below(&self, end: usize) -> usize {
        (self.next() % end as u64) as usize
    }

    /// Returns true with a probability of 1 in `of`.
    pub fn one_in(&self, of: usize) -> bool {
        self.below(of) == 0
    }
}

/// Result of reading from a pipe.
pub enum Arrival {
    Frame(Frame),
    Nothing,
    Closed,
}

/// One direction of a connection. Times are in microseconds.
#[derive(Default)]
pub struct Pipe {
    on_the_way: VecDeque<(u64, Vec<u8>)>,
    arrived: Vec<u8>,
    last_due: u64,
    closed: bool,
    /// Sent bytes are dropped silently.
    pub lost: bool,
}

impl Pipe {
    pub fn send(&mut self, rng: &Rng, now: u64, bytes: &[u8]) {
        if self.lost || self.closed {
            return;
        }
        let mut rest = bytes;
        while !rest.is_empty() {
            let (piece, later) = rest.split_at(1 + rng.below(rest.len()));
            // Bytes stay in order, as in TCP.
            self.last_due = self.last_due.max(now + rng.below(100_000) as u64);
            self.on_the_way.push_back((self.last_due, piece.to_vec()));
            rest = later;
        }
    }

    /// Closes the pipe at a random byte of the data in transit.
    pub fn cut(&mut self, rng: &Rng) {
        let keep = rng.below(self.on_the_way.len() + 1);
        self.on_the_way.truncate(keep);
        if let Some((_, piece)) = self.on_the_way.back_mut() {
            piece.truncate(1 + rng.below(piece.len()));
        }
        self.closed = true;
    }

    /// Closes the pipe after the data that was sent.
    pub fn close(&mut self) {
        self.closed = true;
    }

    /// True if a whole frame came with the last one.
    pub fn has_frame(&self) -> bool {
        Frame::decode(&self.arrived).is_ok()
    }

    pub fn receive(&mut self, now: u64) -> Arrival {
        while self.on_the_way.front().is_some_and(|(due, _)| *due <= now) {
            let (_, piece) = self.on_the_way.pop_front().expect("looked at");
            self.arrived.extend(piece);
        }
        match Frame::decode(&self.arrived) {
            Ok((frame, size)) => {
                self.arrived.drain(..size);
                Arrival::Frame(frame)
            }
            Err(FrameError::Invalid(Reason::Short { .. })) => {
                let ended = self.closed && self.on_the_way.is_empty();
                if ended { Arrival::Closed } else { Arrival::Nothing }
            }
            Err(error) => panic!("a connection changed its bytes: {error}"),
        }
    }
}
