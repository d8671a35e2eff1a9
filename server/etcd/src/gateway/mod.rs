//! etcd's JSON gateway: each method as a `POST` below `/v3/`, with the JSON mapping of protobuf.
//!
//! The gateway translates the body to gRPC's frames, serves the call like any other, and translates the responses back.
//! So both transports have the same checks, limits, errors and metrics.

mod decode;
mod encode;
mod errors;
mod requests;
mod responses;

pub(crate) use errors::refusal;

use crate::api::METHODS;
use crate::call::{Call, Caller, Peer};
use crate::grpc::{Exchange, count_items, parse_timeout};
use crate::http::Page;
use crate::method::Streams;
use crate::service::Service;
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use requests::Requests;
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;

/// The prefix of etcd 3.4 and later, and those of earlier releases.
const PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

/// Returns the part of `path` after the gateway's prefix.
pub(crate) fn route_of(path: &str) -> Option<&str> {
    PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix))
}

/// Answers a request below one of the prefixes.
pub(crate) async fn answer(
    service: Arc<Service>,
    peer: Arc<Peer>,
    request: Request<Incoming>,
) -> Response<Body> {
    // Browsers name the page that sends a request. Any page could otherwise write to a server on the same machine.
    let Some(origin) = request.headers().get(header::ORIGIN).cloned() else {
        return serve(service, peer, request).await;
    };
    if !service.options.origins.iter().any(|allowed| allowed == "*" || origin == allowed) {
        let text = "web pages may not call this server: allow the origin with --etcd-cors\n";
        return Page::text(StatusCode::FORBIDDEN, text).into_response();
    }
    let mut response = serve(service, peer, request).await;
    let allowed = HeaderValue::from_static("accept, content-type, authorization");
    response.headers_mut().extend([
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin),
        (header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, OPTIONS")),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, allowed),
    ]);
    response
}

async fn serve(
    service: Arc<Service>,
    peer: Arc<Peer>,
    request: Request<Incoming>,
) -> Response<Body> {
    let (request, body) = request.into_parts();
    let route = route_of(request.uri.path()).unwrap_or_default();
    let Some(method) = METHODS.iter().find(|method| method.routes.contains(&route)) else {
        let unknown = match route {
            "maintenance/downgrade" => Status::unimplemented("slotcask: unknown service or method"),
            _ => Status::not_found("Not Found"),
        };
        return refusal(&unknown).into_response();
    };
    if request.method == Method::OPTIONS {
        return Response::default();
    }
    if request.method != Method::POST {
        return Page::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n").into_response();
    }
    let metadata = match metadata(&request.headers) {
        Ok(metadata) => metadata,
        Err(why) => return refusal(&Status::invalid_argument(why)).into_response(),
    };
    let requests =
        Requests::new(body, method.request, service.options.json_max(), service.budget.share());
    let mut translated = match requests.begin(method.streams == Streams::Both).await {
        Ok(body) => Request::new(Either::Right(body)),
        Err(status) => return refusal(&status).into_response(),
    };
    *translated.headers_mut() = metadata;
    let call = Call { service, caller: Caller::of(translated.headers(), peer) };
    let response = (method.serve)(Exchange { call, method, request: translated }).await;
    responses::translate(response, method).await
}

/// Returns the headers that the call has in gRPC. `Grpc-Metadata-NAME` stands for `NAME`.
fn metadata(headers: &HeaderMap) -> Result<HeaderMap, &'static str> {
    let is_compressed = |it: &HeaderValue| it.as_bytes().eq_ignore_ascii_case(b"gzip");
    if headers.get(header::CONTENT_ENCODING).is_some_and(is_compressed) {
        return Err("slotcask: send the JSON uncompressed, without Content-Encoding");
    }
    let names = ["authorization", "token", "hasleader", "grpc-timeout"];
    let passed = headers.iter().filter_map(|(name, value)| {
        let name = name.as_str().strip_prefix("grpc-metadata-").unwrap_or(name.as_str());
        let name = names.into_iter().find(|known| *known == name)?;
        Some((HeaderName::from_static(name), value.clone()))
    });
    let passed: HeaderMap = passed.collect();
    match passed.get("grpc-timeout") {
        Some(value) if parse_timeout(value.as_bytes()).is_none() => {
            Err("slotcask: Grpc-Timeout must be a number and a unit, such as 5S or 500m")
        }
        _ => Ok(passed),
    }
}

/// For the fuzz target: reads `bytes` as a stream of each method's requests and responses. Returns the number of
/// messages that were accepted.
///
/// # Panics
/// If an accepted message changes when it is written as JSON and read again.
#[must_use]
pub fn check_json(bytes: &[u8]) -> usize {
    let (mut rest, mut accepted) = (bytes, 0);
    let mut messages: Vec<_> = METHODS.iter().flat_map(|it| [it.request, it.response]).collect();
    messages.sort_unstable_by_key(|fields| fields.as_ptr());
    messages.dedup_by_key(|fields| fields.as_ptr());
    // The counter of items also gets the bytes as protobuf. No item is shorter than a byte.
    for &fields in &messages {
        assert!(count_items(bytes, fields, usize::MAX).unwrap_or(0) <= bytes.len());
    }
    while let Ok(Some(len)) = requests::Scanner::default().scan(rest) {
        for &fields in &messages {
            let Ok(message) = decode::message(&rest[..len], fields) else { continue };
            assert!(count_items(&message, fields, usize::MAX).unwrap_or(0) <= message.len());
            let text = encode::whole(message.into(), fields).expect("the message has JSON");
            let again = decode::message(&text, fields).expect("the JSON is accepted");
            assert_eq!(encode::whole(again.into(), fields), Some(text));
            accepted += 1;
        }
        rest = &rest[len..];
    }
    accepted
}

#[cfg(test)]
mod tests;
