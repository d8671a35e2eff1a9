//! Serves gRPC calls with handler functions, and uses tonic to frame the responses. On the wire, a single request or
//! response is a stream of length 1.

mod items;
mod requests;

pub(crate) use items::count_items;
pub(crate) use requests::{REQUEST_WITHIN, Requests};

use crate::call::Call;
use crate::method::Method;
use crate::metrics::Tally;
use crate::service::no_leader;
use bytes::{BufMut, Bytes};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_core::Stream;
use http_body_util::Either;
use hyper::body::{Frame, Incoming};
use hyper::{Request, Response};
use prost::Message;
use slotcask_mvcc::wire::schema::Described;
use std::io::Write;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::server::{Grpc, StreamingService};
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;

/// Bytes of an [`Encoded`] response that are handed to the connection at once. Other calls get their turn in between.
const PIECE_LEN: usize = 256 << 10;
/// Bytes before each message: whether it is compressed, and its length.
pub(crate) const PREFIX_LEN: usize = 5;
/// Minimum length of an [`Encoded`] response that is worth compressing.
const GZIP_LEN_MIN: usize = 1 << 10;

pub(crate) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A message of the protocol.
pub trait Wire: Message + Default + 'static {}
impl<T: Message + Default + 'static> Wire for T {}

/// Messages that arrive in groups.
pub(crate) struct Flow<T, E> {
    group: std::vec::IntoIter<T>,
    later: Option<mpsc::Receiver<Result<Vec<T>, E>>>,
}

impl<T, E> Unpin for Flow<T, E> {}

impl<T, E> Stream for Flow<T, E> {
    type Item = Result<T, E>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(message) = self.group.next() {
                return Poll::Ready(Some(Ok(message)));
            }
            let Some(later) = &mut self.later else { return Poll::Ready(None) };
            match ready!(later.poll_recv(context)) {
                Some(Ok(group)) => self.group = group.into_iter(),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// A response with its gRPC prefix. A long read encodes its response on its own thread, because tonic would do so on a
/// thread that serves connections.
pub(crate) struct Encoded<T>(Framed, PhantomData<T>);

impl<T: Message> Encoded<T> {
    pub fn of(response: T) -> Self {
        let len = response.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_LEN + len);
        // The message is not compressed, and shorter than 4 GiB because responses have a limit.
        bytes.put_u8(0);
        bytes.put_u32(len as u32);
        response.encode_raw(&mut bytes);
        Self(Framed(bytes.into()), PhantomData)
    }
}

/// A message with its gRPC prefix.
#[derive(Clone)]
struct Framed(Bytes);

impl Framed {
    /// Compresses a long message, on a thread that serves no connections.
    async fn gzipped(self) -> Self {
        if self.0.len() < GZIP_LEN_MIN {
            return self;
        }
        let message = self.0.slice(PREFIX_LEN..);
        let compress = move || {
            let mut encoder = GzEncoder::new(vec![1; PREFIX_LEN], Compression::fast());
            encoder.write_all(&message).ok()?;
            let mut bytes = encoder.finish().ok()?;
            let len = (bytes.len() - PREFIX_LEN) as u32;
            (&mut bytes[1..]).put_u32(len);
            Some(Self(bytes.into()))
        };
        tokio::task::spawn_blocking(compress).await.ok().flatten().unwrap_or(self)
    }
}

/// The response to a call with one request: a message, or an [`Encoded`] one.
pub(crate) trait Single: 'static {
    /// The message that tonic encodes.
    type Message: Wire;
    /// The message that the client receives.
    type Content: Described;

    fn respond(self) -> tonic::Response<Flow<Self::Message, Status>>;
}

impl<B: Wire + Described> Single for B {
    type Message = B;
    type Content = B;

    fn respond(self) -> tonic::Response<Flow<B, Status>> {
        tonic::Response::new(Flow { group: vec![self].into_iter(), later: None })
    }
}

impl<T: Described + 'static> Single for Encoded<T> {
    type Message = ();
    type Content = T;

    fn respond(self) -> tonic::Response<Flow<(), Status>> {
        let mut response =
            tonic::Response::new(Flow { group: Vec::new().into_iter(), later: None });
        response.extensions_mut().insert(self.0);
        response
    }
}

/// An encoded response, followed by the trailers of tonic.
struct Prefixed(Bytes, Body);

impl hyper::body::Body for Prefixed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.0.len().min(PIECE_LEN) {
            0 => Pin::new(&mut self.1).poll_frame(context),
            len => Poll::Ready(Some(Ok(Frame::data(self.0.split_to(len))))),
        }
    }
}

/// Sending side of a response stream. It buffers one group of responses, so a client that stops reading blocks the
/// sender.
pub(crate) struct Responses<T>(mpsc::Sender<Result<Vec<T>, Status>>);

impl<T> Responses<T> {
    pub async fn send(&self, group: Vec<T>) -> Result<(), Status> {
        self.0.send(Ok(group)).await.map_err(|_| cancelled())
    }
}

fn cancelled() -> Status {
    Status::cancelled("etcdserver: request canceled")
}

type Answer<B> = Result<tonic::Response<Flow<B, Status>>, Status>;

/// Adapts a handler to a service that is called once.
struct Once<F>(Option<F>);

impl<B, F, R> StreamingService<()> for Once<F>
where
    F: FnOnce() -> R,
    R: Future<Output = Answer<B>> + Send + 'static,
{
    type Response = B;
    type ResponseStream = Flow<B, Status>;
    type Future = R;

    fn call(&mut self, _: tonic::Request<Streaming<()>>) -> R {
        self.0.take().expect("tonic calls a service once")()
    }
}

/// Parses the value of the header `grpc-timeout`: at most eight digits, and a unit.
#[must_use]
pub fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(match unit {
        b'H' => Duration::from_secs(count * 3600),
        b'M' => Duration::from_secs(count * 60),
        b'S' => Duration::from_secs(count),
        b'm' => Duration::from_millis(count),
        b'u' => Duration::from_micros(count),
        b'n' => Duration::from_nanos(count),
        _ => return None,
    })
}

/// Runs `work` until the deadline of its call. Work that is late already does not begin.
async fn before<T>(
    deadline: Option<Instant>,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = || Err(Status::deadline_exceeded("context deadline exceeded"));
    match deadline {
        None => work.await,
        Some(deadline) if deadline <= Instant::now() => late(),
        Some(deadline) => timeout_at(deadline, work).await.unwrap_or_else(|_| late()),
    }
}

fn code_of<T>(result: &Result<T, Status>) -> Code {
    result.as_ref().map_or_else(Status::code, |_| Code::Ok)
}

/// A call whose requests were not read yet.
pub(crate) struct Exchange {
    pub call: Call,
    pub method: &'static Method,
    /// The body is that of the client, or its translation by the gateway.
    pub request: Request<Either<Incoming, Body>>,
}

/// A call that the server has accepted.
struct Accepted<A> {
    call: Call,
    requests: Requests<A>,
    deadline: Option<Instant>,
    tally: Tally,
}

impl Exchange {
    /// Returns whether the client asked for an error if this member has no leader.
    fn needs_leader(&self) -> bool {
        self.request.headers().get("hasleader").is_some_and(|value| value == "true")
    }

    fn deadline(&self) -> Result<Option<Instant>, Status> {
        let Some(value) = self.request.headers().get("grpc-timeout") else { return Ok(None) };
        let malformed = || Status::internal("malformed grpc-timeout");
        Ok(Instant::now().checked_add(parse_timeout(value.as_bytes()).ok_or_else(malformed)?))
    }

    fn serve<A: Wire, B: Wire, R>(
        self,
        handler: impl FnOnce(Accepted<A>) -> R + Send + 'static,
    ) -> Boxed<Response<Body>>
    where
        R: Future<Output = Answer<B>> + Send + 'static,
    {
        let is_refused = self.needs_leader() && self.call.health.borrow().is_leaderless;
        let deadline = if is_refused { Err(no_leader()) } else { self.deadline() };
        let Self { call, method, request } = self;
        let tally = call.metrics.begin(method.path, method.streams.label());
        let mut grpc =
            Grpc::new(ProstCodec::<B, ()>::default()).accept_compressed(CompressionEncoding::Gzip);
        // As in etcd, only compressed requests get compressed responses: many clients accept gzip without wanting it.
        let is_gzip = request.headers().get("grpc-encoding").is_some_and(|it| it == "gzip");
        if is_gzip {
            grpc = grpc.send_compressed(CompressionEncoding::Gzip);
        }
        let metrics = Arc::clone(&call.metrics);
        let (head, body) = request.into_parts();
        let requests = Requests::new(body, method.request, is_gzip, &call);
        let request = Request::from_parts(head, Body::empty());
        let handler = Once(Some(move || async move {
            let answer = match deadline {
                Ok(deadline) => handler(Accepted { call, requests, deadline, tally }).await,
                Err(refusal) => {
                    tally.end(refusal.code());
                    Err(refusal)
                }
            };
            if answer.is_err() {
                metrics.failed_calls.fetch_add(1, Ordering::Relaxed);
            }
            answer
        }));
        Box::pin(async move {
            let mut response = grpc.streaming(handler, request).await;
            let Some(mut framed) = response.extensions_mut().remove::<Framed>() else {
                return response;
            };
            if is_gzip && response.headers().contains_key("grpc-encoding") {
                framed = framed.gzipped().await;
            }
            response.map(|rest| Body::new(Prefixed(framed.0, rest)))
        })
    }

    /// Serves a call with one request and one response. Its future is dropped when the client cancels it, or its deadline
    /// passes.
    pub fn unary<A: Wire, B: Single, R>(self, handler: fn(Call, A) -> R) -> Boxed<Response<Body>>
    where
        R: Future<Output = Result<B, Status>> + Send + 'static,
    {
        self.serve(move |accepted: Accepted<A>| async move {
            let Accepted { call, mut requests, deadline, tally } = accepted;
            let work = async { handler(call, requests.only().await?).await };
            let result = before(deadline, work).await;
            tally.end(code_of(&result));
            result.map(B::respond)
        })
    }

    /// Serves a call with a stream of responses, on a task that ends when the client leaves, the deadline passes or the
    /// server stops.
    pub fn stream<A: Wire, B: Wire, R>(
        self,
        handler: fn(Call, Requests<A>, Responses<B>) -> R,
    ) -> Boxed<Response<Body>>
    where
        R: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let needs_leader = self.needs_leader();
        self.serve(move |accepted: Accepted<A>| async move {
            let Accepted { call, requests, deadline, tally } = accepted;
            let (sender, later) = mpsc::channel(1);
            let work = handler(call.clone(), requests, Responses(sender.clone()));
            tokio::spawn(async move {
                let result = tokio::select! {
                    result = before(deadline, work) => result,
                    error = call.ended(needs_leader) => Err(error),
                    () = sender.closed() => Err(cancelled()),
                };
                // A client that leaves may break its stream of requests first.
                tally.end(if sender.is_closed() { Code::Cancelled } else { code_of(&result) });
                if let Err(error) = result {
                    // The client may have left.
                    drop(sender.send(Err(error)).await);
                }
            });
            Ok(tonic::Response::new(Flow { group: Vec::new().into_iter(), later: Some(later) }))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_up_to_eight_digits_and_a_unit() {
        let valid = [("2H", 7_200_000_000), ("1M", 60_000_000), ("3S", 3_000_000), ("5m", 5000)];
        for (text, micros) in valid.into_iter().chain([("99999999u", 99_999_999), ("7000n", 7)]) {
            assert_eq!(parse_timeout(text.as_bytes()), Some(Duration::from_micros(micros)));
        }
        for text in ["", "S", "5", "5s", "+5S", "-5S", "100000000n", "5 S", "\u{e9}S"] {
            assert_eq!(parse_timeout(text.as_bytes()), None, "{text}");
        }
    }
}
