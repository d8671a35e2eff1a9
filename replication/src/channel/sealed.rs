//! Encryption: messages of up to 64 KiB, each preceded by its length. The message counters on both sides protect the
//! order and the lengths.

use super::input::Input;
use crate::end::SessionEnd;
use snow::TransportState;

/// Maximum length of a Noise message in bytes.
const MESSAGE_LEN_MAX: usize = 65_535;
/// Length of the authentication tag in bytes.
const TAG_LEN: usize = 16;
pub(super) const PLAIN_LEN_MAX: usize = MESSAGE_LEN_MAX - TAG_LEN;

pub(super) struct Sealed {
    keys: TransportState,
    /// Received messages that are not decrypted yet.
    pub(super) messages: Input,
}

impl Sealed {
    pub(super) const fn new(keys: TransportState, messages: Input) -> Self {
        Self { keys, messages }
    }

    /// Appends `plain`, which has at most [`PLAIN_LEN_MAX`] bytes, to `out` as one message.
    pub(super) fn encrypt(&mut self, plain: &[u8], out: &mut Vec<u8>) -> Result<(), SessionEnd> {
        let length = plain.len() + TAG_LEN;
        out.extend_from_slice(&(length as u16).to_le_bytes());
        let start = out.len();
        out.resize(start + length, 0);
        self.keys.write_message(plain, &mut out[start..]).map(drop).map_err(|_| broken())
    }

    /// Moves the content of all whole messages to `plain`.
    pub(super) fn decrypt(&mut self, plain: &mut Input) -> Result<(), SessionEnd> {
        while let Some((length, rest)) = self.messages.data().split_first_chunk() {
            let length = usize::from(u16::from_le_bytes(*length));
            if length <= TAG_LEN {
                return Err(broken());
            }
            let Some(message) = rest.get(..length) else { break };
            let decrypted = self.keys.read_message(message, plain.space(length));
            plain.filled(decrypted.map_err(|_| broken())?);
            self.messages.consume(2 + length);
        }
        Ok(())
    }
}

fn broken() -> SessionEnd {
    SessionEnd::Protocol(
        "a message fails its authentication: it was changed or replayed".to_owned(),
    )
}
