//! The HTTP endpoints for health, version and metrics.

use crate::service::{Service, no_leader};
use crate::{VERSION, gateway, metrics, probes};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Response, StatusCode};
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

    pub(crate) fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::new(Full::new(Bytes::from(self.text))));
        *response.status_mut() = self.status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.kind));
        response
    }
}

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Answers a request that is no call. Until the store is open, `service` is `None`, and calls come here too.
pub(crate) async fn answer(service: Option<Arc<Service>>, request: Parts) -> Response<Body> {
    let service = service.as_deref();
    if is_grpc(&request.headers) && service.is_none() {
        return no_leader().into_http();
    }
    let page = match request.uri.path() {
        path if gateway::route_of(path).is_some() => gateway::refusal(&no_leader()),
        // As etcd without `--enable-v2`.
        path if path.starts_with("/v2") => {
            Page::text(StatusCode::NOT_FOUND, "there is no API of version 2: use /v3, or gRPC\n")
        }
        _ if request.method != Method::GET && request.method != Method::HEAD => {
            Page::text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n")
        }
        "/metrics" => {
            let certificate = service.map(metrics::certificate).unwrap_or_default();
            Page::text(StatusCode::OK, metrics::render(service) + &certificate)
        }
        path => {
            let page = probe(service, path, request.uri.query().unwrap_or_default()).await;
            let paths = "/health, /livez, /readyz, /metrics, /version, /v3/...\n";
            page.unwrap_or_else(|| Page::text(StatusCode::NOT_FOUND, paths))
        }
    };
    page.into_response()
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
