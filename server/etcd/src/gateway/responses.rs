//! Translates a response of gRPC to JSON. In a stream, each message is one line: `{"result":MESSAGE}`.

use super::encode::Encoder;
use super::errors::{end_of_stream, refusal};
use crate::grpc::PREFIX_LEN;
use crate::method::{Method, Streams};
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::Full;
use hyper::Response;
use hyper::body::{Body as _, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::{Code, Status};

/// Bytes of a long response to a call without streams that are written at once.
const PIECE_LEN: usize = 64 << 10;

struct Responses {
    body: Body,
    method: &'static Method,
    /// Frames of gRPC that are not translated yet.
    frames: BytesMut,
    /// The message that is written in part.
    encoder: Option<Encoder>,
    /// A piece that was read ahead.
    first: Option<Bytes>,
    has_ended: bool,
}

fn check(headers: &hyper::HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers).filter(|it| it.code() != Code::Ok).map_or(Ok(()), Err)
}

/// Waits for the first message or error, which decides the HTTP status.
pub(super) async fn translate(response: Response<Body>, method: &'static Method) -> Response<Body> {
    let (head, body) = response.into_parts();
    let frames = BytesMut::new();
    let mut rest = Responses { body, method, frames, encoder: None, first: None, has_ended: false };
    let first = match check(&head.headers) {
        Ok(()) => poll_fn(|context| rest.poll_piece(context)).await,
        Err(status) => Err(status),
    };
    let body = match (first, method.streams) {
        (Err(status), Streams::None) => return refusal(&status).into_response(),
        (Err(status), _) => return end_of_stream(&status).into_response(),
        (Ok(None), _) => Body::empty(),
        (Ok(Some(whole)), Streams::None) if rest.encoder.is_none() => Body::new(Full::new(whole)),
        (Ok(first), _) => Body::new(Responses { first, ..rest }),
    };
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

impl Responses {
    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(mut prefix) = self.frames.get(1..PREFIX_LEN) {
                let len = PREFIX_LEN + prefix.get_u32() as usize;
                if self.frames.len() >= len {
                    let message = self.frames.split_to(len).freeze().slice(PREFIX_LEN..);
                    if self.frames.is_empty() {
                        // An idle stream keeps no buffer.
                        self.frames = BytesMut::new();
                    }
                    return Poll::Ready(Ok(Some(message)));
                }
                self.frames.reserve(len - self.frames.len());
            }
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)) else {
                return Poll::Ready(Ok(None));
            };
            match frame?.into_data() {
                Ok(bytes) => self.frames.extend_from_slice(&bytes),
                Err(frame) => frame.trailers_ref().map_or(Ok(()), check)?,
            }
        }
    }

    /// Returns the next piece of text. In a stream, it is exactly one line, because clients such as etcd3gw parse each
    /// chunk of HTTP by itself.
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let (mut text, is_stream) = (Vec::new(), self.method.streams != Streams::None);
        let mut encoder = match self.encoder.take() {
            Some(encoder) => encoder,
            None => {
                let Some(message) = ready!(self.poll_message(context))? else {
                    return Poll::Ready(Ok(None));
                };
                text.reserve((2 * message.len()).min(PIECE_LEN) + 256);
                text.extend_from_slice(if is_stream { br#"{"result":"# } else { b"" });
                Encoder::new(message, self.method.response, &mut text)
            }
        };
        let is_complete = encoder.write(&mut text, if is_stream { usize::MAX } else { PIECE_LEN });
        if !is_complete.ok_or_else(|| Status::internal("slotcask: the response has no JSON"))? {
            self.encoder = Some(encoder);
        } else if is_stream {
            text.extend_from_slice(b"}\n");
        }
        Poll::Ready(Ok(Some(text.into())))
    }
}

impl hyper::body::Body for Responses {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let piece = match self.first.take() {
            Some(first) => Ok(Some(first)),
            None if self.has_ended => Ok(None),
            None => ready!(self.poll_piece(context)),
        };
        let piece = piece.or_else(|status| {
            self.has_ended = true;
            match self.method.streams {
                Streams::None => Err(status),
                _ => Ok(Some(end_of_stream(&status).text.into())),
            }
        });
        Poll::Ready(piece.transpose().map(|piece| piece.map(Frame::data)))
    }
}
