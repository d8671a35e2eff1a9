//! The rows of the table of methods, and the choice of a transport for each request.

use crate::api::METHODS;
use crate::call::{Call, Caller, Peer};
use crate::grpc::{Boxed, Exchange, Requests, Responses, Single, Wire};
use crate::service::Service;
use crate::{gateway, http};
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::{Request, Response};
use slotcask_mvcc::wire::schema::{Described, Fields};
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;

/// The streams of a method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Streams {
    None,
    Responses,
    Both,
}

impl Streams {
    /// The label `grpc_type` of etcd's metrics.
    pub const fn label(self) -> &'static str {
        match self {
            Self::None => "unary",
            Self::Responses => "server_stream",
            Self::Both => "bidi_stream",
        }
    }
}

/// A method of the API.
pub(crate) struct Method {
    pub path: &'static str,
    pub routes: &'static [&'static str],
    pub streams: Streams,
    pub request: Fields,
    pub response: Fields,
    pub serve: Box<dyn Fn(Exchange) -> Boxed<Response<Body>> + Send + Sync>,
}

/// A method with one request and one response.
pub(crate) fn unary<A: Wire + Described, B: Single, R>(
    path: &'static str,
    routes: &'static [&'static str],
    handler: fn(Call, A) -> R,
) -> Method
where
    R: Future<Output = Result<B, Status>> + Send + 'static,
{
    let (request, response) = (A::fields(), B::Content::fields());
    let serve = Box::new(move |exchange: Exchange| exchange.unary(handler));
    Method { path, routes, streams: Streams::None, request, response, serve }
}

/// A method with one request and a stream of responses.
pub(crate) fn stream<A: Wire + Described, B: Wire + Described, R>(
    path: &'static str,
    routes: &'static [&'static str],
    handler: fn(Call, Requests<A>, Responses<B>) -> R,
) -> Method
where
    R: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (request, response) = (A::fields(), B::fields());
    let serve = Box::new(move |exchange: Exchange| exchange.stream(handler));
    Method { path, routes, streams: Streams::Responses, request, response, serve }
}

/// A method with streams of requests and responses.
pub(crate) fn bidirectional<A: Wire + Described, B: Wire + Described, R>(
    path: &'static str,
    routes: &'static [&'static str],
    handler: fn(Call, Requests<A>, Responses<B>) -> R,
) -> Method
where
    R: Future<Output = Result<(), Status>> + Send + 'static,
{
    Method { streams: Streams::Both, ..stream(path, routes, handler) }
}

/// Returns the gRPC path of each method, and its routes in the gateway below `/v3/`.
pub fn methods() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    METHODS.iter().map(|method| (method.path, method.routes))
}

/// Answers a request by gRPC, through the gateway, or with a page.
pub(crate) fn route(
    service: Arc<Service>,
    peer: Arc<Peer>,
    request: Request<Incoming>,
) -> Boxed<Response<Body>> {
    if request.method() != hyper::Method::POST || !http::is_grpc(request.headers()) {
        return match gateway::route_of(request.uri().path()) {
            Some(_) => Box::pin(gateway::answer(service, peer, request)),
            None => Box::pin(http::answer(Some(service), request.into_parts().0)),
        };
    }
    let path = request.uri().path();
    let Some(method) = METHODS.iter().find(|method| method.path == path) else {
        let unknown = Status::unimplemented("slotcask: unknown service or method");
        return Box::pin(std::future::ready(unknown.into_http()));
    };
    let call = Call { service, caller: Caller::of(request.headers(), peer) };
    (method.serve)(Exchange { call, method, request: request.map(Either::Left) })
}
