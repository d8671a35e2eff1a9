//! A small client for imports, benchmarks and tests. Applications use one of etcd's own clients.

use crate::grpc::{Boxed, Wire};
use futures_core::Stream;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::http::uri::PathAndQuery;
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

/// One connection to a server of etcd's API. Clones share it.
#[derive(Debug, Clone)]
pub struct Client(Grpc<Connection>);

#[derive(Debug, Clone)]
struct Connection(SendRequest<Body>);

impl tower_service::Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = Boxed<Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

struct Requests<T>(mpsc::UnboundedReceiver<T>);

impl<T> Stream for Requests<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_recv(context)
    }
}

fn unavailable(error: impl std::error::Error) -> Status {
    Status::unavailable(with_causes(&error))
}

/// Joins the texts of an error and its sources. hyper's own text does not say why a connection failed.
fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Converts a connection error to the status `Unavailable`, with its causes in the message. Server errors have no
/// `source()`, and stay unchanged.
fn explained(status: Status) -> Status {
    match std::error::Error::source(&status) {
        Some(cause) => Status::unavailable(with_causes(cause)),
        None => status,
    }
}

impl Client {
    /// Connects to `HOST:PORT` without TLS.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub async fn connect(address: &str) -> Result<Self, Status> {
        let stream = TcpStream::connect(address).await.map_err(unavailable)?;
        stream.set_nodelay(true).map_err(unavailable)?;
        Self::over(stream, &format!("http://{address}")).await
    }

    /// Uses a connection to the server at `url`.
    ///
    /// # Errors
    /// If the URL is invalid, or the connection has ended.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        url: &str,
    ) -> Result<Self, Status> {
        let origin: Uri = url.parse().map_err(unavailable)?;
        let mut builder = Builder::new(TokioExecutor::new());
        builder.initial_connection_window_size(64 << 20);
        let (sender, connection) =
            builder.handshake(TokioIo::new(stream)).await.map_err(unavailable)?;
        tokio::spawn(connection);
        Ok(Self(
            Grpc::with_origin(Connection(sender), origin).max_decoding_message_size(usize::MAX),
        ))
    }

    /// Makes a unary call. An example of `path` is `/etcdserverpb.KV/Put`.
    ///
    /// # Errors
    /// The error of the server, or of the connection.
    pub async fn call<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        request: A,
    ) -> Result<B, Status> {
        self.unary(path, tonic::Request::new(request)).await
    }

    /// As [`Client::call`], and asks the server to give up after `timeout`.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn call_within<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        request: A,
        timeout: Duration,
    ) -> Result<B, Status> {
        let mut request = tonic::Request::new(request);
        request.set_timeout(timeout);
        self.unary(path, request).await
    }

    async fn unary<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        request: tonic::Request<A>,
    ) -> Result<B, Status> {
        let (mut grpc, path) = (self.0.clone(), PathAndQuery::from_static(path));
        grpc.ready().await.map_err(unavailable)?;
        let response = grpc.unary(request, path, ProstCodec::default()).await;
        response.map(tonic::Response::into_inner).map_err(explained)
    }

    /// Makes a call with streams, and sends its first request. Dropping the sender ends the requests.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn stream<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        first: A,
    ) -> Result<(mpsc::UnboundedSender<A>, Streaming<B>), Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        sender.send(first).map_err(unavailable)?;
        Ok((sender, self.open(path, requests).await?))
    }

    /// Makes a call with one request and a stream of responses.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn responses<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        request: A,
    ) -> Result<Streaming<B>, Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        sender.send(request).map_err(unavailable)?;
        drop(sender);
        self.open(path, requests).await
    }

    async fn open<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        requests: mpsc::UnboundedReceiver<A>,
    ) -> Result<Streaming<B>, Status> {
        let (mut grpc, path) = (self.0.clone(), PathAndQuery::from_static(path));
        grpc.ready().await.map_err(unavailable)?;
        let requests = tonic::Request::new(Requests(requests));
        grpc.streaming(requests, path, ProstCodec::default()).await.map(tonic::Response::into_inner)
    }
}
