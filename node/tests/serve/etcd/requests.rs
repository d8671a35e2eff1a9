//! Limits on the memory that requests take before any check of their sender.

use super::gateway::send;
use super::*;
use flate2::{Compression, write::GzEncoder};
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use slotcask_etcd::wire::WatchCancelRequest;
use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const GRPC: &str = "application/grpc";

#[expect(clippy::big_endian_bytes, reason = "gRPC frames its messages so")]
fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// Returns the peak memory of a process in KiB, or 0 if the system does not report it.
fn peak(process: &Process) -> usize {
    let text = std::fs::read_to_string(format!("/proc/{}/status", process.0.id()));
    let find = |text: String| text.split("VmHWM:").nth(1)?.split_whitespace().next()?.parse().ok();
    text.ok().and_then(find).unwrap_or(0)
}

#[tokio::test]
async fn a_million_items_are_refused_before_they_are_decoded() {
    let servers = Servers::start(1, &[]);
    servers.client(0).await;
    let server = servers.running[0].as_ref().unwrap();
    let before = peak(server);
    let add = "/etcdserverpb.Cluster/MemberAdd";
    for (path, item, reason) in [(TXN, [0x12, 0], "operations"), (add, [0x0a, 0], "items")] {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&item.repeat(1_000_000)).unwrap();
        let stream = TcpStream::connect(&servers.addresses[0]).await.unwrap();
        let headers = [("content-type", GRPC), ("grpc-encoding", "gzip")];
        let refused =
            send(stream, true, (path, &headers), framed(1, &encoder.finish().unwrap())).await;
        let text = refused.headers()["grpc-message"].to_str().unwrap();
        assert!(peak(server) < before + (50 << 10), "{} KiB after {before}", peak(server));
        assert!(text.contains(reason), "{text}");
    }
}

/// A body that never ends.
struct Unfinished(Option<Bytes>);

impl hyper::body::Body for Unfinished {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.take().map_or(Poll::Pending, |bytes| Poll::Ready(Some(Ok(Frame::data(bytes)))))
    }
}

#[tokio::test]
async fn unfinished_requests_share_a_budget_that_small_ones_do_not_need() {
    let servers = Servers::start(1, &[]);
    let (client, value) = (servers.client(0).await, "v".repeat(2_000_000));
    let message = framed(0, &pair("key", &value, 0).encode_to_vec());
    let cases = [
        (PUT, GRPC, message.clone()),
        ("/etcdserverpb.Watch/Watch", GRPC, message[..message.len() - 1].to_vec()),
        ("/v3/kv/put", "application/json", format!(r#"{{"value":"{value}"#).into_bytes()),
    ];
    for (path, kind, body) in cases {
        let (mut tasks, body) = (JoinSet::new(), Bytes::from(body));
        let stream = TcpStream::connect(&servers.addresses[0]).await.unwrap();
        let begun =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (mut sender, connection) = begun.await.unwrap();
        tokio::spawn(connection);
        for _ in 0..140 {
            let request = hyper::Request::post(format!("http://localhost{path}"));
            let request = request.header("content-type", kind).body(Unfinished(Some(body.clone())));
            let response = sender.send_request(request.unwrap());
            tasks.spawn(async move {
                let (head, body) = response.await.unwrap().into_parts();
                let body = http_body_util::BodyExt::collect(body).await.unwrap();
                let code = body.trailers().unwrap_or(&head.headers).get("grpc-status");
                head.status == 429 || code.is_some_and(|code| code == "8")
            });
        }
        let first = tokio::time::timeout(PATIENCE, tasks.join_next()).await;
        assert!(first.expect(path).unwrap().unwrap(), "{path}");
        put(&client, "small", "value", 0).await;
        tasks.shutdown().await;
    }
    let large = async || client.call::<_, Empty>(PUT, pair("key", &value[..1 << 20], 0)).await.ok();
    until("room for a large request", large).await;
}

#[tokio::test]
async fn watchers_of_long_keys_share_a_limit_that_short_ones_do_not_need() {
    let servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    let of_len = |len| WatchCreateRequest { key: vec![b'k'; len].into(), ..Default::default() };
    let mut watch = Watch::open(&client, of_len(1 << 20)).await.unwrap();
    let first = watch.next().await.watch_id;
    let mut ask = async |action| {
        watch.send(action);
        watch.next().await.cancel_reason
    };
    for _ in 1..64 {
        assert_eq!(ask(WatchAction::Create(of_len(1 << 20))).await, "");
    }
    assert!(ask(WatchAction::Create(of_len(1025))).await.contains("64 MiB"));
    assert_eq!(ask(WatchAction::Create(of_len(1024))).await, "");
    ask(WatchAction::Cancel(WatchCancelRequest { watch_id: first })).await;
    assert_eq!(ask(WatchAction::Create(of_len(1025))).await, "");
}
