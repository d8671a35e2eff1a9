//! The HTTP endpoints for health, version and metrics.

use crate::VERSION;
use crate::service::{Identity, Service, no_leader};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use slotcask_mvcc::wire::AlarmMember;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tonic::body::Body;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

pub(crate) async fn answer(service: Arc<Service>, request: Parts) -> Response<Body> {
    let query = request.uri.query().unwrap_or_default();
    let (status, kind, text) = match request.uri.path() {
        path if path.starts_with("/v2") || path.starts_with("/v3") => {
            let text = "there is no gateway for JSON, and no API of version 2: use gRPC\n";
            (StatusCode::NOT_IMPLEMENTED, TEXT, text.to_owned())
        }
        _ if request.method != Method::GET && request.method != Method::HEAD => {
            (StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD\n".to_owned())
        }
        "/version" => {
            let slotcask = env!("CARGO_PKG_VERSION");
            let text = format!(
                r#"{{"etcdserver":"{VERSION}","etcdcluster":"3.5.0","slotcask":"{slotcask}"}}"#
            );
            (StatusCode::OK, JSON, text)
        }
        "/health" => match obstacle(&service, query).await {
            None => (StatusCode::OK, JSON, r#"{"health":"true","reason":""}"#.to_owned()),
            Some(reason) => {
                let text = format!(r#"{{"health":"false","reason":"{reason}"}}"#);
                (StatusCode::SERVICE_UNAVAILABLE, JSON, text)
            }
        },
        "/livez" => (StatusCode::OK, TEXT, "ok\n".to_owned()),
        "/readyz" => match obstacle(&service, "exclude=NOSPACE").await {
            None => (StatusCode::OK, TEXT, "ok\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
        },
        "/metrics" => (StatusCode::OK, TEXT, metrics(&service)),
        _ => (
            StatusCode::NOT_FOUND,
            TEXT,
            "/health, /livez, /readyz, /metrics, /version\n".to_owned(),
        ),
    };
    page(status, kind, text)
}

/// The answer to any request while the server has no store yet.
pub(crate) fn starting(request: &Parts) -> Response<Body> {
    let kind = request.headers.get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return no_leader().into_http();
    }
    match request.uri.path() {
        "/livez" => page(StatusCode::OK, TEXT, "ok\n".to_owned()),
        "/metrics" => page(StatusCode::OK, TEXT, "etcd_server_has_leader 0\n".to_owned()),
        _ => {
            let text = r#"{"health":"false","reason":"STARTING"}"#;
            page(StatusCode::SERVICE_UNAVAILABLE, JSON, text.to_owned())
        }
    }
}

fn page(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Returns the reason why the member is not healthy.
async fn obstacle(service: &Service, query: &str) -> Option<&'static str> {
    let has = |parameter: &str| query.split('&').any(|given| given == parameter);
    let is_linearizable = !has("serializable=true");
    if is_linearizable && service.identity.read().leader.is_none() {
        return Some("RAFT NO LEADER");
    }
    let Ok(published) = service.state(is_linearizable).await else { return Some("RANGE ERROR") };
    let Ok(stats) = published.tables.store.stats() else { return Some("STORE CLOSED") };
    let is_full = service.alarms(&published).iter().any(|it| it.alarm == AlarmMember::NO_SPACE);
    if stats.shards.iter().any(|shard| shard.poisoned.is_some()) {
        Some("STORE FAILED")
    } else if published.state.has_alarm(AlarmMember::CORRUPT) && !has("exclude=CORRUPT") {
        Some("ALARM CORRUPT")
    } else {
        (is_full && !has("exclude=NOSPACE")).then_some("ALARM NOSPACE")
    }
}

fn metrics(service: &Service) -> String {
    let published = service.hub.current();
    let (state, (streams, watchers)) = (&published.state, service.hub.counts());
    let (size, used) = published.tables.sizes().unwrap_or_default();
    let Identity { member, leader, term, .. } = *service.identity.read();
    let [calls, failed] = service.calls.each_ref().map(|count| count.load(Ordering::Relaxed));
    let figures = [
        ("etcd_server_has_leader", "1 if this member knows a leader", u64::from(leader.is_some())),
        ("etcd_server_is_leader", "1 if this member leads", u64::from(leader == Some(member))),
        ("etcd_mvcc_db_total_size_in_bytes", "Size of the store's log and data files", size),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Size of the store's log and data files without dead records",
            used,
        ),
        ("etcd_debugging_mvcc_current_revision", "Current revision", state.revision as u64),
        ("etcd_debugging_mvcc_compact_revision", "Oldest revision", state.compacted.max(0) as u64),
        ("etcd_debugging_mvcc_watch_stream_total", "Open watch streams", streams as u64),
        ("etcd_debugging_mvcc_watcher_total", "Watchers", watchers as u64),
        ("slotcask_etcd_leases", "Leases", state.leases),
        ("slotcask_etcd_term", "Term of the leader", term),
        ("slotcask_etcd_calls_total", "Calls", calls),
        ("slotcask_etcd_failed_calls_total", "Calls that were answered with an error", failed),
    ];
    figures.into_iter().fold(String::new(), |mut text, (name, help, figure)| {
        let kind = if name.ends_with("calls_total") { "counter" } else { "gauge" };
        writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {figure}")
            .expect("a string grows");
        text
    })
}
