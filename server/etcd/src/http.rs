//! The HTTP endpoints for health, version and metrics.

use crate::service::{Service, no_leader};
use crate::{VERSION, metrics, probes};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use std::sync::Arc;
use tonic::body::Body;

/// The answer to an HTTP request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The HTTP status.
    pub status: StatusCode,
    /// The content type.
    pub kind: &'static str,
    /// The body.
    pub text: String,
}

impl Page {
    /// A page of plain text.
    pub fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, kind: "text/plain; charset=utf-8", text: text.into() }
    }

    pub(crate) const fn json(status: StatusCode, text: String) -> Self {
        Self { status, kind: "application/json", text }
    }
}

/// Answers a request that is no call. Until the store is open, `service` is `None`, and calls come here too.
pub(crate) async fn answer(service: Option<Arc<Service>>, request: Parts) -> Response<Body> {
    let (service, kind) = (service.as_deref(), request.headers.get(CONTENT_TYPE));
    let is_call = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if is_call && service.is_none() {
        return no_leader().into_http();
    }
    let Page { status, kind, text } = match request.uri.path() {
        path if path.starts_with("/v2") || path.starts_with("/v3") => Page::text(
            StatusCode::NOT_IMPLEMENTED,
            "there is no gateway for JSON, and no API of version 2: use gRPC\n",
        ),
        _ if request.method != Method::GET && request.method != Method::HEAD => {
            Page::text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n")
        }
        "/metrics" => {
            let certificate = service.map(metrics::certificate).unwrap_or_default();
            Page::text(StatusCode::OK, metrics::render(service) + &certificate)
        }
        path => {
            let page = probe(service, path, request.uri.query().unwrap_or_default()).await;
            let paths = "/health, /livez, /readyz, /metrics, /version\n";
            page.unwrap_or_else(|| Page::text(StatusCode::NOT_FOUND, paths))
        }
    };
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Answers the probes and `/version`; `None` for other paths.
pub(crate) async fn probe(service: Option<&Service>, path: &str, query: &str) -> Option<Page> {
    match path {
        "/version" => {
            let slotcask = env!("CARGO_PKG_VERSION");
            let text = format!(
                r#"{{"etcdserver":"{VERSION}","etcdcluster":"3.5.0","slotcask":"{slotcask}"}}"#
            );
            Some(Page::json(StatusCode::OK, text))
        }
        "/health" => Some(probes::health(service, query).await),
        _ => probes::checks(service, path, query).await,
    }
}
