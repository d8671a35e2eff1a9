//! Limits on the time that a connection may stall, below HTTP.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// Bytes that tell HTTP/2 from HTTP/1. hyper waits for them without a limit.
const PREFACE_LEN: usize = 24;
const PREFACE_WITHIN: Duration = Duration::from_secs(20);
/// Time after which a client that takes no bytes is disconnected. HTTP/1 has no pings that would notice it.
const WRITE_WITHIN: Duration = Duration::from_secs(120);

/// A timer that runs from the first time that an operation has to wait.
#[derive(Default)]
struct Stall(Option<Pin<Box<Sleep>>>);

impl Stall {
    fn limit<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        limit: Duration,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.0 = None;
            return polled;
        }
        ready!(self.0.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(context));
        Poll::Ready(Err(ErrorKind::TimedOut.into()))
    }
}

/// A connection that fails if its client does not begin, or stops reading.
pub(crate) struct Limited<T> {
    stream: T,
    /// Bytes of the preface that have not arrived.
    missing: usize,
    reading: Stall,
    writing: Stall,
}

impl<T> Limited<T> {
    pub fn new(stream: T) -> Self {
        Self { stream, missing: PREFACE_LEN, reading: Stall::default(), writing: Stall::default() }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Limited<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if self.missing == 0 {
            return polled;
        }
        self.missing = self.missing.saturating_sub(buffer.filled().len() - before);
        self.reading.limit(polled, PREFACE_WITHIN, context)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Limited<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.writing.limit(polled, WRITE_WITHIN, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.writing.limit(polled, WRITE_WITHIN, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A plain socket is always flushed, also while its writes wait. So success does not stop the timer.
        match Pin::new(&mut self.stream).poll_flush(context) {
            Poll::Pending => self.writing.limit(Poll::Pending, WRITE_WITHIN, context),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(context);
        self.writing.limit(polled, WRITE_WITHIN, context)
    }
}
