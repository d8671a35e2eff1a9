//! The connection to a client, with or without TLS.

use crate::socket::LINGER;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use slotcask_ring::RingStream;
use socket2::SockRef;
use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// The limit of rustls's buffer, and a record of which only a part is sent.
const TLS_BUFFERED_MAX: usize = (64 + 17) << 10;

/// Time for a round trip to a client.
const RESET_WITHIN: Duration = Duration::from_millis(500);

/// A plain or TLS connection.
#[derive(Debug)]
pub enum Stream {
    /// A connection without TLS. Each call goes directly to the socket.
    Plain(TcpStream),
    /// A connection without TLS, on the ring of its thread.
    Ring(RingStream),
    /// A connection whose handshake is complete.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Moves a plain connection to the calling thread of [`Loops`](crate::Loops). Other connections are there already.
    ///
    /// # Errors
    /// If the system refuses the socket, which is then closed.
    pub fn settle(self) -> io::Result<Self> {
        match self {
            Self::Plain(socket) => match RingStream::new(socket.into_std()?) {
                Ok(stream) => Ok(Self::Ring(stream)),
                Err(socket) => TcpStream::from_std(socket).map(Self::Plain),
            },
            Self::Ring(mut stream) => {
                stream.is_closing = false;
                Ok(Self::Ring(stream))
            }
            tls => Ok(tls),
        }
    }

    /// Completes when the socket has room.
    pub fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_write_ready(context),
            Self::Ring(stream) => stream.poll_write_ready(context),
            Self::Tls(stream) => stream.get_ref().0.poll_write_ready(context),
        }
    }

    /// Declares that the last answers follow. From now on, [`Stream::is_flushed`] also covers the ring's buffer.
    pub const fn prepare_close(&mut self) {
        if let Self::Ring(stream) = self {
            stream.is_closing = true;
        }
    }

    /// Sends a part of `bytes`, and returns its length. If `bytes` is empty, flushes the buffer instead.
    ///
    /// # Errors
    /// `WouldBlock` if the socket has no room, and errors of the socket.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.try_write(bytes),
            Self::Ring(stream) => stream.try_write(bytes),
            Self::Tls(stream) if bytes.is_empty() => {
                now(|context| Pin::new(stream).poll_flush(context)).map(|()| 0)
            }
            Self::Tls(stream) => now(|context| Pin::new(stream).poll_write(context, bytes)),
        }
    }

    /// Returns whether all written bytes have reached the socket. TLS buffers encrypted bytes while the socket is full.
    pub fn is_flushed(&self) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Ring(stream) => stream.is_flushed(),
            Self::Tls(stream) => !stream.get_ref().1.wants_write(),
        }
    }

    /// Upper bound on the written bytes that have not reached the socket. [`Stream::poll_write_ready`] waits for them.
    pub fn buffered_max(&self) -> usize {
        match self {
            Self::Ring(stream) => stream.unsent(),
            _ if self.is_flushed() => 0,
            _ => TLS_BUFFERED_MAX,
        }
    }

    fn socket(&self) -> SockRef<'_> {
        match self {
            Self::Plain(socket) => socket.into(),
            Self::Ring(stream) => stream.socket().into(),
            Self::Tls(stream) => stream.get_ref().0.into(),
        }
    }

    /// Returns whether the client has closed at least its sending side, even if some of its input is unread.
    pub fn has_peer_closed(&self) -> bool {
        let socket = self.socket();
        let mut sockets = [PollFd::new(&*socket, PollFlags::RDHUP)];
        poll(&mut sockets, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }

    /// Ends the output to a client that has closed its sending side. Returns whether it still reads: a client that has
    /// closed both sides answers the last bytes with a reset.
    pub async fn is_still_read(&mut self) -> bool {
        let ended = match self {
            Self::Tls(stream) => now(|context| Pin::new(stream).poll_shutdown(context)),
            _ => self.socket().shutdown(Shutdown::Write),
        };
        if ended.is_err_and(|error| error.kind() != ErrorKind::WouldBlock) {
            return false;
        }
        tokio::time::sleep(RESET_WITHIN).await;
        matches!(self.socket().take_error(), Ok(None))
    }

    /// Closes the connection after the client has received all answers. Closing a socket with unread input would reset
    /// the connection, and answers in flight could be lost.
    pub async fn close(self) {
        let mut stream = match self {
            Self::Tls(mut stream) => {
                // Send TLS `close_notify`, so that the client knows that no answer is missing. It may have disconnected
                // already.
                let _ = now(|context| Pin::new(&mut stream).poll_shutdown(context));
                Self::Plain(stream.into_inner().0)
            }
            plain => plain,
        };
        let mut bytes = [0; 4096];
        let socket = match &stream {
            Self::Plain(socket) if matches!(socket.try_read(&mut bytes), Ok(1..)) => {
                SockRef::from(socket)
            }
            Self::Ring(ring) if ring.has_input() => SockRef::from(ring.socket()),
            _ => return,
        };
        // The client may have closed it already.
        let _ = socket.shutdown(Shutdown::Write);
        let to_its_end = async { while let Ok(1..) = stream.read(&mut bytes).await {} };
        let _ = tokio::time::timeout(LINGER, to_its_end).await;
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Ring(stream) => stream.poll_read(context, buffer),
            Self::Tls(stream) => match Pin::new(stream).poll_read(context, buffer) {
                // Many clients close the socket without a TLS `close_notify`. That is safe, because an incomplete
                // command never runs.
                Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                    Poll::Ready(Ok(()))
                }
                read => read,
            },
        }
    }
}

/// Polls once without waiting. After `WouldBlock`, wait with [`Stream::poll_write_ready`].
fn now<T>(poll: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<T>>) -> io::Result<T> {
    match poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}
