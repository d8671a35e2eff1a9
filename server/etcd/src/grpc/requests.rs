//! Reads the requests of a call, within limits on time, size, items and shared memory.
//!
//! tonic would inflate and decode each message as soon as it has arrived, with a limit only on its size.

use super::items::{count_items, malformed};
use super::{PREFIX_LEN, Wire};
use crate::budget::Share;
use crate::service::Service;
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use http_body_util::Either;
use hyper::body::{Body as _, Incoming};
use slotcask_mvcc::NESTED_FACTOR;
use slotcask_mvcc::wire::RequestOp;
use slotcask_mvcc::wire::schema::Fields;
use std::future::poll_fn;
use std::io::Read;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};
use tonic::body::Body;
use tonic::{Code, Status};

/// Time within which a request must arrive. In a stream of requests, it counts from the first byte of each.
pub(crate) const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// Bytes that an item of a repeated field takes when decoded, at most.
const ITEM_LEN: usize = size_of::<RequestOp>();

/// The requests of a call. The last one counts against the budget until the next is read, or this is dropped.
pub(crate) struct Requests<T> {
    body: Either<Incoming, Body>,
    fields: Fields,
    is_gzip: bool,
    len_max: usize,
    items_max: usize,
    /// The rest of the last piece of the body.
    unread: Bytes,
    /// The beginning of the next message, with its prefix.
    framed: Vec<u8>,
    share: Share,
    deadline: Option<Pin<Box<Sleep>>>,
    request: PhantomData<fn() -> T>,
}

/// The error of grpc-go, which clients recognise.
fn too_large(found: usize, max: usize) -> Status {
    Status::resource_exhausted(format!(
        "grpc: received message larger than max ({found} vs. {max})"
    ))
}

impl<T: Wire> Requests<T> {
    pub fn new(
        body: Either<Incoming, Body>,
        fields: Fields,
        is_gzip: bool,
        service: &Service,
    ) -> Self {
        Self {
            body,
            fields,
            is_gzip,
            len_max: service.options.message_max(),
            items_max: service.options.txn_ops_max.max(1).saturating_mul(NESTED_FACTOR),
            unread: Bytes::new(),
            framed: Vec::new(),
            share: service.budget.share(),
            deadline: None,
            request: PhantomData,
        }
    }

    /// Returns the next request; `None` if the client sends no more. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<T>, Status> {
        if self.framed.is_empty() {
            self.share.release();
        }
        match poll_fn(|context| self.poll_message(context, true)).await {
            Ok(true) => self.decode().map(Some),
            Err(error) if error.code() != Code::Cancelled => Err(error),
            // The gateway has this code for a late request, whose client still listens.
            Err(error) if matches!(self.body, Either::Right(_)) => Err(error),
            _ => Ok(None),
        }
    }

    /// Returns the request of a call that has only one. It is decoded once the body has ended.
    pub async fn only(&mut self) -> Result<T, Status> {
        if poll_fn(|context| self.poll_message(context, false)).await?
            && !poll_fn(|context| self.poll_unread(context, false)).await?
        {
            return self.decode();
        }
        Err(Status::internal("the call needs exactly one request"))
    }

    /// Waits for unread bytes. Returns false at the end of the body.
    fn poll_unread(
        &mut self,
        context: &mut Context<'_>,
        may_idle: bool,
    ) -> Poll<Result<bool, Status>> {
        while self.unread.is_empty() {
            // An empty piece would still keep its buffer.
            self.unread = Bytes::new();
            match Pin::new(&mut self.body).poll_frame(context) {
                Poll::Ready(Some(frame)) => {
                    self.unread =
                        frame.map_err(Status::from_error)?.into_data().unwrap_or_default();
                }
                Poll::Ready(None) => return Poll::Ready(Ok(false)),
                Poll::Pending if may_idle => return Poll::Pending,
                Poll::Pending => {
                    let deadline =
                        self.deadline.get_or_insert_with(|| Box::pin(sleep(REQUEST_WITHIN)));
                    ready!(deadline.as_mut().poll(context));
                    let late = "slotcask: the request did not arrive within 30 seconds";
                    return Poll::Ready(Err(Status::deadline_exceeded(late)));
                }
            }
        }
        Poll::Ready(Ok(true))
    }

    /// Returns the length of the next message with its prefix, or that of a prefix if it is not known yet.
    fn framed_len(&self) -> Result<usize, Status> {
        let known = if self.framed.is_empty() { &self.unread[..] } else { &self.framed[..] };
        match known.get(1..PREFIX_LEN).map_or(0, |mut len| len.get_u32() as usize) {
            len if len > self.len_max => Err(too_large(len, self.len_max)),
            len => Ok(PREFIX_LEN + len),
        }
    }

    /// Waits until `framed` is a whole message. Returns false if the body ends before its first byte.
    fn poll_message(
        &mut self,
        context: &mut Context<'_>,
        is_stream: bool,
    ) -> Poll<Result<bool, Status>> {
        while self.framed.len() < self.framed_len()? {
            let is_between = self.framed.is_empty();
            if !ready!(self.poll_unread(context, is_stream && is_between))? {
                let cut = || Err(malformed("Unexpected EOF decoding stream."));
                return Poll::Ready(if is_between { Ok(false) } else { cut() });
            }
            let (len, whole) = (self.framed.len(), self.framed_len()?);
            let more = self.unread.len().min(whole - len);
            // Memory follows the bytes that have arrived, and not the length that the client has announced.
            if len + more > self.framed.capacity() {
                let capacity = whole.min(2 * (len + more));
                self.share.raise_to(capacity)?;
                self.framed.reserve_exact(capacity - len);
            }
            self.framed.extend_from_slice(&self.unread[..more]);
            self.unread.advance(more);
        }
        Poll::Ready(Ok(true))
    }

    fn decode(&mut self) -> Result<T, Status> {
        self.deadline = None;
        let mut message = Bytes::from(std::mem::take(&mut self.framed));
        let flag = message[0];
        message.advance(PREFIX_LEN);
        match flag {
            0 => {}
            1 if self.is_gzip => message = self.inflate(&message)?,
            _ => {
                return Err(malformed(
                    "protocol error: the compression flag does not match grpc-encoding",
                ));
            }
        }
        let items = count_items(&message, self.fields, self.items_max)?;
        self.share.raise_to(message.len() + items * ITEM_LEN)?;
        T::decode(message).map_err(malformed)
    }

    fn inflate(&mut self, compressed: &[u8]) -> Result<Bytes, Status> {
        let mut message = Vec::new();
        let inflated =
            GzDecoder::new(compressed).take(self.len_max as u64 + 1).read_to_end(&mut message);
        match inflated.map_err(|error| malformed(format_args!("Error decompressing: {error}")))? {
            len if len > self.len_max => Err(too_large(len, self.len_max)),
            _ => Ok(message.into_boxed_slice().into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EtcdOptions;
    use crate::budget::Budget;
    use hyper::body::Frame;

    /// The body of the gateway once a request is late.
    struct Late;

    impl hyper::body::Body for Late {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(Some(Err(Status::cancelled("late"))))
        }
    }

    #[tokio::test]
    async fn a_late_request_in_json_fails_its_stream() {
        let mut requests = Requests::<()> {
            body: Either::Right(Body::new(Late)),
            fields: &[],
            is_gzip: false,
            len_max: 0,
            items_max: 0,
            unread: Bytes::new(),
            framed: Vec::new(),
            share: Budget::new(&EtcdOptions::new("")).share(),
            deadline: None,
            request: PhantomData,
        };
        assert_eq!(requests.next().await.unwrap_err().message(), "late");
    }
}
