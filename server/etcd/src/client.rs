//! A small client for imports, benchmarks and tests. Applications use one of etcd's own clients.

use crate::grpc::{Boxed, Wire};
use futures_core::Stream;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::HeaderValue;
use hyper::http::uri::PathAndQuery;
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::RwLock;
use slotcask_mvcc::auth::AuthError;
use slotcask_mvcc::wire::{AuthenticateRequest, AuthenticateResponse};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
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
pub struct Client {
    grpc: Grpc<Connection>,
    login: Option<Arc<Login>>,
}

/// The token of a client, and the request for the next one.
struct Login {
    token: RwLock<Option<HeaderValue>>,
    request: Option<AuthenticateRequest>,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

fn header(token: &str) -> Result<HeaderValue, Status> {
    let mut token =
        HeaderValue::from_str(token).map_err(|_| Status::internal("a malformed token"))?;
    token.set_sensitive(true);
    Ok(token)
}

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
        let grpc =
            Grpc::with_origin(Connection(sender), origin).max_decoding_message_size(usize::MAX);
        Ok(Self { grpc, login: None })
    }

    /// Returns a client on the same connection that sends this token with each call.
    ///
    /// # Errors
    /// If the token has characters that a header cannot carry.
    pub fn with_token(&self, token: &str) -> Result<Self, Status> {
        let login = Login { token: RwLock::new(Some(header(token)?)), request: None };
        Ok(Self { grpc: self.grpc.clone(), login: Some(Arc::new(login)) })
    }

    /// Logs in, and returns a client on the same connection that sends the token with each call. If the server has not
    /// enabled authentication, that client sends none.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn log_in(&self, name: &str, password: &str) -> Result<Self, Status> {
        let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        let login = Login { token: RwLock::default(), request: Some(request) };
        let client = Self { grpc: self.grpc.clone(), login: Some(Arc::new(login)) };
        client.log_in_again().await.map(|_| client)
    }

    /// Replaces a token that has expired. Returns false if this client has no password.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn log_in_again(&self) -> Result<bool, Status> {
        let Some(Login { token, request: Some(request) }) = self.login.as_deref() else {
            return Ok(false);
        };
        let answer = self.call("/etcdserverpb.Auth/Authenticate", request.clone()).await;
        *token.write() = match answer {
            Ok(AuthenticateResponse { token, .. }) => Some(header(&token)?),
            Err(error) if error.message() == AuthError::NotEnabled.to_string() => None,
            Err(error) => return Err(error),
        };
        Ok(true)
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let token = self.login.as_ref().and_then(|login| login.token.read().clone());
        let headers = token.map(|token| (hyper::header::HeaderName::from_static("token"), token));
        let metadata = tonic::metadata::MetadataMap::from_headers(headers.into_iter().collect());
        tonic::Request::from_parts(metadata, tonic::Extensions::new(), message)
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
        self.unary(path, self.request(request)).await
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
        let mut request = self.request(request);
        request.set_timeout(timeout);
        self.unary(path, request).await
    }

    async fn unary<A: Wire, B: Wire>(
        &self,
        path: &'static str,
        request: tonic::Request<A>,
    ) -> Result<B, Status> {
        let (mut grpc, path) = (self.grpc.clone(), PathAndQuery::from_static(path));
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
        let (mut grpc, path) = (self.grpc.clone(), PathAndQuery::from_static(path));
        grpc.ready().await.map_err(unavailable)?;
        let requests = self.request(Requests(requests));
        grpc.streaming(requests, path, ProstCodec::default()).await.map(tonic::Response::into_inner)
    }
}
