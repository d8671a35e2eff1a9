//! The connection to a client, with or without TLS. Without TLS, each call goes directly to the socket.

use crate::socket::LINGER;
use socket2::SockRef;
use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// A plain or TLS connection.
#[derive(Debug)]
pub enum Stream {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A connection whose handshake is complete.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    /// Completes when the socket has room.
    pub fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket().poll_write_ready(context)
    }

    /// Sends a part of `bytes`, and returns its length. If `bytes` is empty, flushes the TLS buffer instead.
    ///
    /// # Errors
    /// `WouldBlock` if the socket has no room, and errors of the socket.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.try_write(bytes),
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
            Self::Tls(stream) => !stream.get_ref().1.wants_write(),
        }
    }

    /// Closes the connection after the client has received all answers. Closing a socket with unread input would reset
    /// the connection, and answers in flight could be lost.
    pub async fn close(self) {
        let mut socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(mut stream) => {
                // Send TLS `close_notify`, so that the client knows that no answer is missing. It may have disconnected
                // already.
                let _ = now(|context| Pin::new(&mut stream).poll_shutdown(context));
                stream.into_inner().0
            }
        };
        let mut bytes = [0; 4096];
        if let Ok(1..) = socket.try_read(&mut bytes) {
            // The client may have closed it already.
            let _ = SockRef::from(&socket).shutdown(Shutdown::Write);
            let to_its_end = async { while let Ok(1..) = socket.read(&mut bytes).await {} };
            let _ = tokio::time::timeout(LINGER, to_its_end).await;
        }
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
