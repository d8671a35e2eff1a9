//! Client of a running server, for commands such as `slotcask watch`.

use crate::errors::{Exit, Failure};
use crate::redis::pubsub::event::WatchEvent;
use crate::tls::{TlsArgs, Wire};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use slotcask_net::Secret;
use slotcask_net::socket::notice_loss;
use slotcask_net::tls::advice;
use socket2::SockRef;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Maximum bytes of an incomplete answer.
const ANSWER_MAX: usize = 128 << 20;

/// Closes the connection if the server does not acknowledge sent bytes for this time.
const UNSENT: Duration = Duration::from_secs(30);

/// A connection to a server.
#[derive(Debug)]
pub struct Connected {
    address: String,
    stream: Wire,
    received: Vec<u8>,
}

impl Connected {
    /// Connects, and authenticates if there is a secret. `patience` is the timeout of reads.
    ///
    /// # Errors
    /// If the server cannot be reached, or refuses the secret.
    pub fn to(
        address: &str,
        secret: Option<&Secret>,
        tls: &TlsArgs,
        patience: Duration,
    ) -> Result<Self, Failure> {
        let failed = |error: std::io::Error| {
            let help =
                "start the server with `slotcask serve`, or name the address that it printed";
            Failure::new(Exit::Io, format!("{address}: {error}"), help)
        };
        let stream = TcpStream::connect(address).map_err(failed)?;
        stream.set_read_timeout(Some(patience)).map_err(failed)?;
        notice_loss(&SockRef::from(&stream), UNSENT);
        let stream = Wire::over(stream, address, tls)?;
        let mut connected = Self { address: address.to_owned(), stream, received: Vec::new() };
        if let Some(secret) = secret {
            connected.ask(&[b"AUTH", secret.bytes()])?;
        }
        Ok(connected)
    }

    fn failure(&self, what: impl std::fmt::Display) -> Failure {
        let help = "see the log of the server; --from continues a watch after its last position";
        Failure::new(Exit::Io, format!("{}: {what}", self.address), help)
    }

    /// Sends a command and waits for its answer, which must be `OK`.
    ///
    /// # Errors
    /// If the server returns another answer.
    pub fn ask(&mut self, words: &[&[u8]]) -> Result<(), Failure> {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }
        self.stream.write_all(&bytes).map_err(|error| self.failure(error))?;
        loop {
            match self.answer()? {
                None => {}
                Some(OwnedFrame::Error(text)) => {
                    let help = "see `slotcask watch --help`; a server that wants a secret takes it from --secret-file or SLOTCASK_SECRET";
                    let text = text.strip_prefix("ERR ").unwrap_or(&text).to_owned();
                    return Err(Failure::usage(text, help));
                }
                Some(_) => return Ok(()),
            }
        }
    }

    /// Returns the next event of a watch, or `None` at the timeout.
    ///
    /// # Errors
    /// If the connection ends, or the answer is not an event.
    pub fn event(&mut self) -> Result<Option<WatchEvent>, Failure> {
        let Some(frame) = self.answer()? else { return Ok(None) };
        let word = |frame| match frame {
            OwnedFrame::BulkString(bytes) => Some(Some(bytes)),
            OwnedFrame::Null => Some(None),
            _ => None,
        };
        let told = match frame {
            OwnedFrame::Array(words) => words
                .into_iter()
                .map(word)
                .collect::<Option<Vec<_>>>()
                .and_then(WatchEvent::of_words),
            _ => None,
        };
        told.map(Some).ok_or_else(|| self.failure("it sent an answer that is not an event"))
    }

    fn answer(&mut self) -> Result<Option<OwnedFrame>, Failure> {
        loop {
            match decode(&self.received) {
                Ok(Some((frame, len))) => {
                    self.received.drain(..len);
                    return Ok(Some(frame));
                }
                Ok(None) if self.received.len() > ANSWER_MAX => {
                    return Err(self.failure("its answer does not end"));
                }
                Ok(None) => {}
                Err(error) => return Err(self.failure(error)),
            }
            let mut bytes = [0; 16 << 10];
            match self.stream.read(&mut bytes) {
                Ok(0) => return Err(self.failure("the server closed the connection")),
                Ok(len) => self.received.extend_from_slice(&bytes[..len]),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                    ) =>
                {
                    return Ok(None);
                }
                Err(error) => {
                    let failure = self.failure(&error);
                    let help = advice(&error).map_or(failure.help, str::to_owned);
                    return Err(Failure { help, ..failure });
                }
            }
        }
    }
}
