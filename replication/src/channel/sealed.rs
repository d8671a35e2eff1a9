//! Encryption: messages of up to 64 KiB, each preceded by its length. The message counters on both sides protect the
//! order and the lengths.

use super::Wire;
use crate::end::SessionEnd;
use snow::TransportState;

/// Maximum length of a Noise message in bytes.
const MESSAGE_LEN_MAX: usize = 65_535;
/// Length of the authentication tag in bytes.
const TAG_LEN: usize = 16;
const PLAIN_LEN_MAX: usize = MESSAGE_LEN_MAX - TAG_LEN;

pub(super) struct Sealed {
    keys: TransportState,
    /// Plain bytes, collected until a message is full.
    outgoing: Vec<u8>,
    /// Decrypted bytes. The bytes from offset `read` on are not consumed yet.
    incoming: Vec<u8>,
    read: usize,
    message: Vec<u8>,
}

impl Sealed {
    pub(super) fn new(keys: TransportState) -> Self {
        let (outgoing, incoming, message) = (Vec::new(), Vec::new(), Vec::new());
        Self { keys, outgoing, incoming, read: 0, message }
    }

    pub(super) fn write(&mut self, wire: &mut Wire, mut bytes: &[u8]) -> Result<(), SessionEnd> {
        while !bytes.is_empty() {
            let room = PLAIN_LEN_MAX - self.outgoing.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.outgoing.extend_from_slice(now);
            bytes = later;
            if self.outgoing.len() == PLAIN_LEN_MAX {
                self.flush(wire)?;
            }
        }
        Ok(())
    }

    pub(super) fn flush(&mut self, wire: &mut Wire) -> Result<(), SessionEnd> {
        if self.outgoing.is_empty() {
            return Ok(());
        }
        self.message.resize(2 + self.outgoing.len() + TAG_LEN, 0);
        let length = self.keys.write_message(&self.outgoing, &mut self.message[2..]);
        let length = length.map_err(|_| broken())?;
        self.message[..2].copy_from_slice(&(length as u16).to_le_bytes());
        self.outgoing.clear();
        wire.write(&self.message[..2 + length])
    }

    pub(super) fn read(&mut self, wire: &mut Wire, mut out: &mut [u8]) -> Result<(), SessionEnd> {
        while !out.is_empty() {
            if self.read == self.incoming.len() {
                self.next(wire)?;
            }
            let ready = &self.incoming[self.read..];
            let count = ready.len().min(out.len());
            let (now, later) = out.split_at_mut(count);
            now.copy_from_slice(&ready[..count]);
            self.read += count;
            out = later;
        }
        Ok(())
    }

    fn next(&mut self, wire: &mut Wire) -> Result<(), SessionEnd> {
        let mut length = [0; 2];
        wire.read(&mut length)?;
        let length = usize::from(u16::from_le_bytes(length));
        if length <= TAG_LEN {
            return Err(broken());
        }
        self.message.resize(length, 0);
        wire.read(&mut self.message)?;
        self.incoming.resize(length - TAG_LEN, 0);
        self.read = 0;
        let decrypted = self.keys.read_message(&self.message, &mut self.incoming);
        decrypted.map(drop).map_err(|_| broken())
    }
}

fn broken() -> SessionEnd {
    SessionEnd::Protocol(
        "a message fails its authentication: it was changed or replayed".to_owned(),
    )
}
