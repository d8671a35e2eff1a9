//! Serves gRPC calls with handler functions, and uses tonic to frame the messages. On the wire, a single request or
//! response is a stream of length 1.

use crate::service::{Service, no_leader};
use futures_core::Stream;
use hyper::body::Incoming;
use hyper::{Request, Response};
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::server::{Grpc, StreamingService};
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;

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

/// Sending side of a response stream. It buffers one group of responses, so a client that stops reading blocks the
/// sender.
pub(crate) struct Responses<T>(mpsc::Sender<Result<Vec<T>, Status>>);

impl<T> Responses<T> {
    pub async fn send(&self, group: Vec<T>) -> Result<(), Status> {
        self.0.send(Ok(group)).await.map_err(|_| Status::cancelled("etcdserver: request canceled"))
    }
}

/// The requests of a call.
pub(crate) struct Requests<T>(Streaming<T>);

impl<T> Requests<T> {
    /// Returns the next request; `None` if the client sends no more. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<T>, Status> {
        self.0.message().await.map_err(|error| {
            let mut numbers = error.message().split(' ').filter(|it| it.parse::<u64>().is_ok());
            match (error.code(), numbers.next(), numbers.next()) {
                // Use the error text of grpc-go, which clients recognise.
                (Code::OutOfRange, Some(found), Some(max)) => Status::resource_exhausted(format!(
                    "grpc: received message larger than max ({found} vs. {max})"
                )),
                _ => error.clone(),
            }
        })
    }

    /// Returns the request of a call that has only one.
    pub async fn only(mut self) -> Result<T, Status> {
        match (self.next().await?, self.next().await?) {
            (Some(request), None) => Ok(request),
            _ => Err(Status::internal("the call needs exactly one request")),
        }
    }
}

/// Adapts a handler to a service that is called once.
struct Once<F>(Option<F>);

impl<A, B, F, R> StreamingService<A> for Once<F>
where
    F: FnOnce(Requests<A>) -> R,
    R: Future<Output = Result<Flow<B, Status>, Status>> + Send + 'static,
{
    type Response = B;
    type ResponseStream = Flow<B, Status>;
    type Future = Boxed<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<A>>) -> Self::Future {
        let handler = self.0.take().expect("tonic calls a service once");
        let flow = handler(Requests(request.into_inner()));
        Box::pin(async move { flow.await.map(tonic::Response::new) })
    }
}

/// A call whose requests were not read yet.
pub(crate) struct Call {
    pub service: Arc<Service>,
    pub request: Request<Incoming>,
}

impl Call {
    /// Returns whether the client asked for an error if this member has no leader.
    fn needs_leader(&self) -> bool {
        self.request.headers().get("hasleader").is_some_and(|value| value == "true")
    }

    fn serve<A: Wire, B: Wire, R>(
        self,
        handler: impl FnOnce(Arc<Service>, Requests<A>) -> R + Send + 'static,
    ) -> Boxed<Response<Body>>
    where
        R: Future<Output = Result<Flow<B, Status>, Status>> + Send + 'static,
    {
        let is_refused = self.needs_leader() && self.service.health.borrow().is_leaderless;
        let Self { service, request } = self;
        let mut grpc = Grpc::new(ProstCodec::<B, A>::default())
            .max_decoding_message_size(service.options.message_max());
        let handler = Once(Some(move |requests| async move {
            service.calls[0].fetch_add(1, Ordering::Relaxed);
            let flow = match is_refused {
                true => Err(no_leader()),
                false => handler(Arc::clone(&service), requests).await,
            };
            service.calls[1].fetch_add(u64::from(flow.is_err()), Ordering::Relaxed);
            flow
        }));
        Box::pin(async move { grpc.streaming(handler, request).await })
    }

    /// Serves a call with one request and one response.
    pub fn unary<A: Wire, B: Wire, R>(
        self,
        handler: fn(Arc<Service>, A) -> R,
    ) -> Boxed<Response<Body>>
    where
        R: Future<Output = Result<B, Status>> + Send + 'static,
    {
        self.serve(move |service, requests: Requests<A>| async move {
            let response = handler(service, requests.only().await?).await?;
            Ok(Flow { group: vec![response].into_iter(), later: None })
        })
    }

    /// Serves a call with a stream of responses, on a task that ends when the client leaves or the server stops.
    pub fn stream<A: Wire, B: Wire, R>(
        self,
        handler: fn(Arc<Service>, Requests<A>, Responses<B>) -> R,
    ) -> Boxed<Response<Body>>
    where
        R: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let needs_leader = self.needs_leader();
        self.serve(move |service, requests| async move {
            let (sender, later) = mpsc::channel(1);
            let work = handler(Arc::clone(&service), requests, Responses(sender.clone()));
            tokio::spawn(async move {
                let result = tokio::select! {
                    result = work => result,
                    error = service.ended(needs_leader) => Err(error),
                    () = sender.closed() => Ok(()),
                };
                if let Err(error) = result {
                    // The client may have left.
                    drop(sender.send(Err(error)).await);
                }
            });
            Ok(Flow { group: Vec::new().into_iter(), later: Some(later) })
        })
    }
}
