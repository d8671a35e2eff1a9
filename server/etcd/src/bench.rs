//! Benchmark workloads for any server of etcd's API. They write keys under `/slotcask-bench/`, and delete them at the
//! end.

use crate::client::Client;
use bytes::Bytes;
use slotcask_mvcc::wire::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    WatchAction, WatchCreateRequest, WatchRequest, WatchResponse,
};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tonic::Status;

const PREFIX: &str = "/slotcask-bench/";
const PREFIX_END: &str = "/slotcask-bench0";
const VALUE: &[u8] = &[b'v'; 64];
/// Number of keys in a range.
const RANGE_KEYS: u32 = 1000;
/// Number of watchers on one stream.
const STREAM_WATCHERS: u32 = 100;
/// Number of puts in one burst of the watch workload.
const BURST: u32 = 10;
/// A workload fails if it overruns its duration by this time.
const SLACK: Duration = Duration::from_secs(60);

/// The result of a workload.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Measured {
    /// Requests or events a second.
    pub per_second: f64,
    /// 99th percentile latency of a request. For events, the latency runs from a burst of puts to its last event.
    pub p99: Duration,
}

impl Measured {
    fn of(mut times: Vec<Duration>, each: u32, elapsed: Duration) -> Self {
        times.sort_unstable();
        let per_second = times.len() as f64 * f64::from(each) / elapsed.as_secs_f64();
        Self { per_second, p99: times.get(times.len() * 99 / 100).copied().unwrap_or_default() }
    }
}

async fn put(client: &Client, name: String) -> Result<(), Status> {
    let key = Bytes::from(format!("{PREFIX}{name}"));
    let request = PutRequest { key, value: Bytes::from_static(VALUE), ..PutRequest::default() };
    client.call::<_, PutResponse>("/etcdserverpb.KV/Put", request).await.map(drop)
}

/// Runs a workload, and deletes its keys.
async fn tidily(
    connections: &[Client],
    time: Duration,
    work: impl Future<Output = Result<Measured, Status>>,
) -> Result<Measured, Status> {
    let client = connections.first().ok_or_else(|| Status::invalid_argument("no connection"))?;
    let all =
        DeleteRangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), prev_kv: false };
    let delete =
        || client.call::<_, DeleteRangeResponse>("/etcdserverpb.KV/DeleteRange", all.clone());
    let whole = async {
        delete().await?;
        let measured = work.await?;
        delete().await.map(|_| measured)
    };
    let late = |_| Status::deadline_exceeded("the server has stopped answering");
    timeout(time.saturating_add(SLACK), whole).await.map_err(late)?
}

/// Runs `clients` tasks that call `request` in a loop, passing the client number and the request number.
async fn repeat<R>(
    connections: &[Client],
    clients: u32,
    time: Duration,
    request: fn(Client, u32, usize) -> R,
) -> Result<Measured, Status>
where
    R: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (start, mut tasks) = (Instant::now(), JoinSet::new());
    for (number, client) in (0..clients).zip(connections.iter().cloned().cycle()) {
        tasks.spawn(async move {
            let mut times = Vec::new();
            while start.elapsed() < time {
                let begin = Instant::now();
                request(client.clone(), number, times.len()).await?;
                times.push(begin.elapsed());
            }
            Ok::<_, Status>(times)
        });
    }
    let times: Result<Vec<_>, _> = tasks.join_all().await.into_iter().collect();
    Ok(Measured::of(times?.concat(), 1, start.elapsed()))
}

/// Measures puts of 64 bytes under new keys. Each client has one request in flight; the clients share `connections`.
///
/// # Errors
/// The first error of the server.
pub async fn puts(
    connections: &[Client],
    clients: u32,
    time: Duration,
) -> Result<Measured, Status> {
    let request =
        |client, number, count| async move { put(&client, format!("{number}/{count}")).await };
    tidily(connections, time, repeat(connections, clients, time, request)).await
}

/// Measures linearizable reads of 1,000 keys with values of 64 bytes.
///
/// # Errors
/// The first error of the server, or a range that returns the wrong number of keys.
pub async fn ranges(
    connections: &[Client],
    clients: u32,
    time: Duration,
) -> Result<Measured, Status> {
    let request = |client: Client, _, _| async move {
        let all =
            RangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), ..Default::default() };
        let found: RangeResponse = client.call("/etcdserverpb.KV/Range", all).await?;
        let is_whole = found.kvs.len() == RANGE_KEYS as usize;
        if is_whole {
            Ok(())
        } else {
            Err(Status::data_loss("a range returned the wrong number of keys"))
        }
    };
    tidily(connections, time, async {
        for number in 0..RANGE_KEYS {
            put(&connections[0], format!("{number:04}")).await?;
        }
        repeat(connections, clients, time, request).await
    })
    .await
}

/// Measures event delivery to `watchers` watchers of one key, 100 per stream. Each burst of 10 puts begins when all
/// events of the previous burst have arrived.
///
/// # Errors
/// The first error of the server, or a watcher that ends early.
pub async fn events(
    connections: &[Client],
    watchers: u32,
    time: Duration,
) -> Result<Measured, Status> {
    let create =
        WatchCreateRequest { key: format!("{PREFIX}watched").into(), ..Default::default() };
    let create = WatchRequest { action: Some(WatchAction::Create(create)) };
    let ended = || Status::aborted("a watcher has ended");
    tidily(connections, time, async {
        let mut streams = Vec::new();
        let firsts = (0..watchers).step_by(STREAM_WATCHERS as usize);
        for (first, client) in firsts.zip(connections.iter().cycle()) {
            let count = STREAM_WATCHERS.min(watchers - first);
            let (requests, mut responses) = client
                .stream::<_, WatchResponse>("/etcdserverpb.Watch/Watch", create.clone())
                .await?;
            (1..count).try_for_each(|_| requests.send(create.clone())).map_err(|_| ended())?;
            for _ in 0..count {
                responses.message().await?.filter(|it| !it.canceled).ok_or_else(ended)?;
            }
            streams.push((requests, responses, count));
        }
        let (start, mut times) = (Instant::now(), Vec::new());
        while start.elapsed() < time {
            let (begin, mut writers) = (Instant::now(), JoinSet::new());
            for client in connections.iter().cycle().take(BURST as usize) {
                let client = client.clone();
                writers.spawn(async move { put(&client, "watched".to_owned()).await });
            }
            writers.join_all().await.into_iter().collect::<Result<(), _>>()?;
            for (_, responses, count) in &mut streams {
                let mut arrived = 0;
                while arrived < (BURST * *count) as usize {
                    let response = responses.message().await?.filter(|it| !it.canceled);
                    arrived += response.ok_or_else(ended)?.events.len();
                }
            }
            times.push(begin.elapsed());
        }
        Ok(Measured::of(times, BURST * watchers, start.elapsed()))
    })
    .await
}
