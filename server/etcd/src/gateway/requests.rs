//! Splits a body into JSON objects, within limits on size, depth and time, and frames them for gRPC.

use super::decode;
use crate::budget::Share;
use crate::grpc::{PREFIX_LEN, REQUEST_WITHIN};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::{Frame, Incoming};
use slotcask_mvcc::wire::schema::Fields;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;
use tonic::body::Body;

/// Maximum nesting of objects and arrays. Each nested transaction takes three levels.
pub(super) const DEPTH_MAX: u32 = 100;
/// Time for which the rest of a refused body is accepted.
const DISCARD_FOR: Duration = Duration::from_secs(2);

fn malformed(reason: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("slotcask: invalid JSON: {reason}"))
}

/// Finds the end of an object in a growing text. It looks at each byte once.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    at: usize,
    depth: u32,
    is_in_string: bool,
}

impl Scanner {
    /// Returns the length of the first object or `null`, with the spaces before it; `None` if it is not complete.
    pub fn scan(&mut self, text: &[u8]) -> Result<Option<usize>, Status> {
        while let Some(&byte) = text.get(self.at) {
            self.at += 1;
            match byte {
                b'\\' if self.is_in_string => self.at += 1,
                _ if self.is_in_string => self.is_in_string = byte != b'"',
                b' ' | b'\t' | b'\r' | b'\n' => {}
                b'n' if self.depth == 0 && text[self.at..].starts_with(b"ull") => {
                    return Ok(Some(std::mem::take(self).at + b"ull".len()));
                }
                b'n' if self.depth == 0 && b"ull".starts_with(&text[self.at..]) => {
                    self.at -= 1;
                    break;
                }
                _ if self.depth == 0 && byte != b'{' => {
                    return Err(malformed("a request must be an object"));
                }
                b'"' => self.is_in_string = true,
                b'{' | b'[' if self.depth == DEPTH_MAX => {
                    return Err(malformed(format_args!("more than {DEPTH_MAX} levels of nesting")));
                }
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth == 1 => return Ok(Some(std::mem::take(self).at)),
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }
}

/// The requests in a body.
pub(super) struct Requests<B = Incoming> {
    body: B,
    fields: Fields,
    len_max: usize,
    text: BytesMut,
    share: Share,
    scanner: Scanner,
    /// Whether the client may pause between requests.
    is_stream: bool,
    deadline: Option<Pin<Box<Sleep>>>,
    /// A request that was read ahead.
    first: Option<Bytes>,
}

fn framed(message: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(PREFIX_LEN + message.len());
    bytes.put_u8(0);
    bytes.put_u32(message.len() as u32);
    bytes.put_slice(message);
    bytes.into()
}

/// Drops the rest of a refused body for a moment. Many clients read the answer only after they have sent all of it.
fn discard(mut body: impl hyper::body::Body<Data = Bytes> + Send + Unpin + 'static) {
    let to_its_end = async move { while let Some(Ok(_)) = body.frame().await {} };
    tokio::spawn(timeout(DISCARD_FOR, to_its_end));
}

impl<B: hyper::body::Body<Data = Bytes> + Send + Unpin + 'static> Requests<B> {
    /// `len_max` is the maximum bytes of each request.
    pub fn new(body: B, fields: Fields, len_max: usize, share: Share) -> Self {
        let (text, scanner) = (BytesMut::new(), Scanner::default());
        Self {
            body,
            fields,
            len_max,
            text,
            share,
            scanner,
            is_stream: false,
            deadline: None,
            first: None,
        }
    }

    fn too_large(&self) -> Status {
        let max = self.len_max;
        Status::resource_exhausted(format!("slotcask: a request in JSON has more than {max} bytes"))
    }

    /// Returns the requests as a body of gRPC, once the first has arrived and is valid.
    pub async fn begin(mut self, is_stream: bool) -> Result<Body, Status> {
        let first = match is_stream {
            true => poll_fn(|context| self.poll_request(context)).await,
            false => self.only().await.map(Some),
        };
        match first {
            Ok(Some(only)) if !is_stream => Ok(Body::new(Full::new(only))),
            Ok(first) => Ok(Body::new(Self { first, is_stream, ..self })),
            Err(refusal) => {
                discard(self.body);
                Err(refusal)
            }
        }
    }

    /// Returns the request of a call that has only one. As in etcd, an empty body is an empty request, and whatever
    /// follows the object is ignored.
    async fn only(&mut self) -> Result<Bytes, Status> {
        if self.body.size_hint().lower() > self.len_max as u64 {
            return Err(self.too_large());
        }
        let request = poll_fn(|context| self.poll_request(context)).await?;
        // Read to the end, so that the connection can be used again.
        let mut len = 0;
        while len <= self.len_max && poll_fn(|context| self.poll_more(context)).await? {
            len += self.text.split().len();
        }
        Ok(request.unwrap_or_else(|| framed(&[])))
    }

    /// Appends the next piece of the body to the text. Returns whether there was one.
    fn poll_more(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, Status>> {
        match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                self.text.extend_from_slice(&frame.into_data().unwrap_or_default());
                Poll::Ready(self.share.raise_to(self.text.capacity()).map(|()| true))
            }
            Poll::Ready(Some(Err(_))) => Poll::Ready(Err(malformed("the body is incomplete"))),
            Poll::Ready(None) => Poll::Ready(Ok(false)),
            Poll::Pending if self.is_stream && self.text.is_empty() => Poll::Pending,
            Poll::Pending => {
                let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(REQUEST_WITHIN)));
                ready!(deadline.as_mut().poll(context));
                let late = "slotcask: the request did not arrive within 30 seconds";
                Poll::Ready(Err(Status::cancelled(late)))
            }
        }
    }

    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            let end = self.scanner.scan(&self.text)?;
            if end.unwrap_or(self.text.len()) > self.len_max {
                return Poll::Ready(Err(self.too_large()));
            }
            if let Some(end) = end {
                let message = decode::message(&self.text[..end], self.fields).map_err(malformed)?;
                self.text.advance(end);
                self.deadline = None;
                return Poll::Ready(Ok(Some(framed(&message))));
            }
            let is_cut = self.scanner.depth > 0 || self.scanner.at < self.text.len();
            if self.is_stream && !is_cut {
                // There are only spaces. An idle stream keeps no buffer.
                (self.text, self.scanner) = Default::default();
                self.share.release();
            }
            if !ready!(self.poll_more(context))? {
                return Poll::Ready(if is_cut {
                    Err(malformed("unexpected EOF"))
                } else {
                    Ok(None)
                });
            }
        }
    }
}

impl<B: hyper::body::Body<Data = Bytes> + Send + Unpin + 'static> hyper::body::Body
    for Requests<B>
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let request = match self.first.take() {
            Some(first) => Ok(Some(first)),
            None => ready!(self.poll_request(context)),
        };
        Poll::Ready(request.transpose().map(|request| request.map(Frame::data)))
    }
}
