//! Encrypted and authenticated frames between members, over TCP.
//!
//! Each side first sends its format version. A frame (length, then bytes) is split into encrypted messages of up to 64
//! KiB, each with its own length prefix.

use crate::cluster::address;
use crate::cluster::identity::FORMAT;
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask_io::Env;
use slotcask_replication::secret::{Exchange, Secret, TransportState};
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

/// Name of the protocol.
const PROTOCOL: &[u8] = b"slotcask cluster";
/// Maximum length of a frame in bytes. One frame carries the answers to many requests.
const FRAME_LEN_MAX: usize = 1 << 30;
/// Maximum length of an encrypted message in bytes.
const MESSAGE_LEN_MAX: usize = 65_535;
/// Length of the authentication tag in bytes.
const TAG_LEN: usize = 16;
/// Length of a frame's length prefix in bytes.
const LEN_LEN: usize = 4;
/// Timeout for the key exchange.
const GREETING_TIME: Duration = Duration::from_secs(3);

/// The secrets of a cluster. A member offers them in order, and accepts all.
pub(crate) type Secrets = Vec<Secret>;

/// A connection between two members.
pub(crate) struct Channel {
    pub incoming: Incoming,
    pub outgoing: Outgoing,
}

/// The half of a [`Channel`] that receives.
pub(crate) type Incoming = Half<BufReader<OwnedReadHalf>>;
/// The half of a [`Channel`] that sends.
pub(crate) type Outgoing = Half<OwnedWriteHalf>;

pub(crate) struct Half<S> {
    stream: S,
    keys: Arc<Mutex<TransportState>>,
    message: Vec<u8>,
}

fn each(secrets: &Secrets) -> Secrets {
    secrets.iter().flat_map(Secret::offered).collect()
}

fn failed(error: impl fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

fn unknown() -> io::Error {
    failed("it has another cluster secret: give all members the same")
}

/// Reads the peer's format version, and fails if it differs from this member's.
async fn receive_format(stream: &mut BufReader<TcpStream>) -> io::Result<()> {
    match stream.read_u8().await? {
        FORMAT => Ok(()),
        // The first bytes of TLS and of text protocols.
        0x15 | 0x16 | b'*' | b'+' | b'-' | b'A'..=b'Z' => Err(failed(
            "it is no member of a cluster: members have a port of their own (--cluster, --advertise), which is not their port for clients",
        )),
        found => Err(failed(format!(
            "it uses the cluster format {found}, and this member {FORMAT}: run the same release of slotcask on all members, and check that the address is that of a member"
        ))),
    }
}

pub(crate) async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(GREETING_TIME, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn receive_greeting(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<u8>> {
    // The messages of the exchange have 48 bytes.
    let mut message = vec![0; usize::from(stream.read_u8().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn send_greeting(
    stream: &mut BufReader<TcpStream>,
    exchange: &mut Exchange,
) -> io::Result<()> {
    let message = exchange.write().map_err(failed)?;
    stream.write_u8(u8::try_from(message.len()).map_err(failed)?).await?;
    stream.write_all(&message).await
}

impl Channel {
    /// Connects to a member, if possible from the address `source`.
    pub(crate) async fn connect(
        env: &Env,
        (address, source): (&str, Option<IpAddr>),
        secrets: &Secrets,
    ) -> io::Result<Self> {
        for secret in each(secrets) {
            if let Some(channel) = Self::offer(env, (address, source), &secret).await? {
                return Ok(channel);
            }
        }
        Err(unknown())
    }

    /// Connects with one secret. Returns `None` if the member refuses it.
    async fn offer(
        env: &Env,
        (address, source): (&str, Option<IpAddr>),
        secret: &Secret,
    ) -> io::Result<Option<Self>> {
        let stream = address::connect(address, source).await?;
        in_time(async {
            address::configure(&stream)?;
            let mut stream = BufReader::new(stream);
            let mut exchange = secret.exchange_for(PROTOCOL, &env.entropy, true).map_err(failed)?;
            stream.write_u8(FORMAT).await?;
            send_greeting(&mut stream, &mut exchange).await?;
            receive_format(&mut stream).await?;
            let answer = match receive_greeting(&mut stream).await {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                answer => answer?,
            };
            exchange.read(&answer).map_err(|_| unknown())?;
            Self::begin(stream, exchange).map(Some)
        })
        .await
    }

    /// Accepts a member that knows one of the secrets.
    pub(crate) async fn accept(
        env: &Env,
        stream: TcpStream,
        secrets: &Secrets,
    ) -> io::Result<Self> {
        in_time(async {
            address::configure(&stream)?;
            let mut stream = BufReader::new(stream);
            stream.write_u8(FORMAT).await?;
            receive_format(&mut stream).await?;
            let message = receive_greeting(&mut stream).await?;
            for secret in each(secrets) {
                let mut exchange =
                    secret.exchange_for(PROTOCOL, &env.entropy, false).map_err(failed)?;
                if exchange.read(&message).is_ok() {
                    send_greeting(&mut stream, &mut exchange).await?;
                    return Self::begin(stream, exchange);
                }
            }
            Err(unknown())
        })
        .await
    }

    fn begin(stream: BufReader<TcpStream>, exchange: Exchange) -> io::Result<Self> {
        // The first frame follows the answer to the greeting, so nothing else has been read.
        if !stream.buffer().is_empty() {
            return Err(unknown());
        }
        let keys = Arc::new(Mutex::new(exchange.finish().map_err(failed)?));
        let (reader, writer) = stream.into_inner().into_split();
        let outgoing = Half { stream: writer, keys: Arc::clone(&keys), message: Vec::new() };
        let incoming = Half { stream: BufReader::new(reader), keys, message: Vec::new() };
        Ok(Self { incoming, outgoing })
    }

    /// Returns whether the other side has neither closed the connection nor sent anything.
    pub(crate) fn is_idle(&self) -> bool {
        let stream = &self.incoming.stream;
        let read = stream.get_ref().try_read(&mut [0]);
        stream.buffer().is_empty()
            && read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Sends a frame, and receives the answer.
    pub(crate) async fn ask(&mut self, frame: &[u8]) -> io::Result<Bytes> {
        self.outgoing.send(frame).await?;
        self.incoming.receive().await
    }
}

impl Outgoing {
    /// Sends a frame.
    pub(crate) async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let mut plain = Vec::with_capacity(LEN_LEN + frame.len());
        plain.extend_from_slice(&u32::try_from(frame.len()).map_err(failed)?.to_le_bytes());
        plain.extend_from_slice(frame);
        for part in plain.chunks(MESSAGE_LEN_MAX - TAG_LEN) {
            self.message.resize(2 + part.len() + TAG_LEN, 0);
            let len =
                self.keys.lock().write_message(part, &mut self.message[2..]).map_err(failed)?;
            self.message[..2].copy_from_slice(&(len as u16).to_le_bytes());
            self.stream.write_all(&self.message[..2 + len]).await?;
        }
        Ok(())
    }
}

impl Incoming {
    /// Receives a frame.
    pub(crate) async fn receive(&mut self) -> io::Result<Bytes> {
        let mut plain = Vec::new();
        loop {
            let len = usize::from(self.stream.read_u16_le().await?);
            let begin = plain.len();
            plain.resize(begin + len.checked_sub(TAG_LEN).ok_or_else(unknown)?, 0);
            self.message.resize(len, 0);
            self.stream.read_exact(&mut self.message).await?;
            self.keys.lock().read_message(&self.message, &mut plain[begin..]).map_err(failed)?;
            let len = plain.first_chunk::<LEN_LEN>().ok_or_else(unknown)?;
            let len = u32::from_le_bytes(*len) as usize;
            if len > FRAME_LEN_MAX || plain.len() > LEN_LEN + len {
                return Err(failed(format!("a frame of {len} bytes is too long")));
            }
            if plain.len() == LEN_LEN + len {
                return Ok(Bytes::from(plain).slice(LEN_LEN..));
            }
        }
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}
