//! etcd's API on a single server and on a cluster.

mod backend;
mod calls;
mod gateway;
mod listeners;
mod members;
mod monitoring;
mod moving;
mod other_port;
mod ports;
mod requests;
mod reset;
mod restores;
mod sequences;
mod users;
mod versus;
mod waits;
mod watches;

use crate::common::{PATIENCE, Place, slotcask};
use bytes::Bytes;
use slotcask_etcd::wire::{
    Empty, Event, KeyValue, LeaseGrantRequest, LeaseResponse, Message, PutRequest, PutResponse,
    RangeRequest, RangeResponse, StatusResponse, WatchAction, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use slotcask_etcd::{Client, Status, Streaming};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
const TXN: &str = "/etcdserverpb.KV/Txn";
const COMPACT: &str = "/etcdserverpb.KV/Compact";
const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";
const PROCLAIM: &str = "/v3electionpb.Election/Proclaim";
const RESIGN: &str = "/v3electionpb.Election/Resign";

fn address() -> String {
    crate::addresses::free_address().to_string()
}

/// A process that is killed when dropped.
struct Process(Child);

impl Process {
    fn of(command: &mut Command) -> Self {
        Self(command.stdout(Stdio::null()).spawn().expect("the binary starts"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A single server, or the members of a cluster.
struct Servers {
    running: Vec<Option<Process>>,
    /// Addresses for etcd's API, and for Redis clients.
    addresses: Vec<String>,
    redis: Vec<String>,
    members: Vec<String>,
    options: Vec<String>,
    place: Place,
}

impl Servers {
    fn start(count: usize, options: &[&str]) -> Self {
        Self::start_in(Place::new(), count, options)
    }

    fn start_in(place: Place, count: usize, options: &[&str]) -> Self {
        place.file("secret", "a secret that members share");
        let [addresses, redis, members] = [(); 3].map(|()| (0..count).map(|_| address()).collect());
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        let mut servers = Self { running: Vec::new(), addresses, redis, members, options, place };
        servers.running = (0..count).map(|at| Some(servers.spawn(at))).collect();
        servers
    }

    fn spawn(&self, at: usize) -> Process {
        let mut command = slotcask(&["serve", "--log-filter", "error"]);
        command.arg(self.place.path(&format!("db-{at}"))).args(&self.options);
        command.args(["--etcd", &self.addresses[at], "--listen", &self.redis[at]]);
        if self.members.len() > 1 {
            command.args(["--cluster", &self.members.join(","), "--advertise", &self.members[at]]);
            command.arg("--cluster-secret-file").arg(self.place.path("secret"));
            if self.running.is_empty() {
                command.args(crate::common::FOUND_AT_ONCE);
            }
        }
        Process::of(&mut command)
    }

    fn kill(&mut self, at: usize) {
        self.running[at] = None;
    }

    fn restart(&mut self, at: usize) {
        self.kill(at);
        self.running[at] = Some(self.spawn(at));
    }

    async fn client(&self, at: usize) -> Client {
        connect(&self.addresses[at]).await
    }

    /// Index of the leader. All members must be running.
    async fn leader(&self) -> usize {
        until("a leader", async || {
            for at in 0..self.addresses.len() {
                let status = status(&self.client(at).await).await;
                if status.header?.member_id == status.leader {
                    return Some(at);
                }
            }
            None
        })
        .await
    }
}

/// Polls until a value is available. Fails after a timeout.
async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let poll = async {
        loop {
            match look().await {
                Some(found) => break found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(PATIENCE, poll)
        .await
        .unwrap_or_else(|_| panic!("waited too long for {what}"))
}

/// Connects as soon as the server answers reads.
pub async fn connect(address: &str) -> Client {
    until("a server", async || {
        let client = Client::connect(address).await.ok()?;
        client.call::<_, RangeResponse>(RANGE, key("any")).await.ok().map(|_| client)
    })
    .await
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn key(key: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), ..RangeRequest::default() }
}

fn everything() -> RangeRequest {
    RangeRequest { range_end: bytes("\0"), ..key("\0") }
}

fn pair(key: &str, value: &str, lease: i64) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), lease, ..PutRequest::default() }
}

/// Returns the revision of the put.
async fn put(client: &Client, key: &str, value: &str, lease: i64) -> i64 {
    let response: PutResponse = client.call(PUT, pair(key, value, lease)).await.unwrap();
    response.header.unwrap().revision
}

/// Reads a range, with retries while the cluster has no leader.
async fn range(client: &Client, request: RangeRequest) -> RangeResponse {
    let is_final = |result: &Result<_, Status>| {
        !result.as_ref().is_err_and(|error| error.code() == slotcask_etcd::Code::Unavailable)
    };
    until("a read", async || Some(client.call(RANGE, request.clone()).await).filter(is_final))
        .await
        .unwrap()
}

async fn get(client: &Client, name: &str) -> Option<KeyValue> {
    range(client, key(name)).await.kvs.pop()
}

async fn grant(client: &Client, ttl: i64) -> i64 {
    client.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { ttl, id: 0 }).await.unwrap().id
}

async fn status(client: &Client) -> StatusResponse {
    client.call("/etcdserverpb.Maintenance/Status", Empty {}).await.unwrap()
}

/// A watch stream.
struct Watch {
    requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watch {
    async fn open(client: &Client, create: WatchCreateRequest) -> Result<Self, Status> {
        let first = WatchRequest { action: Some(WatchAction::Create(create)) };
        let (requests, responses) = client.stream("/etcdserverpb.Watch/Watch", first).await?;
        Ok(Self { requests, responses })
    }

    fn send(&self, action: WatchAction) {
        // If the stream has ended, reading its responses reports that.
        drop(self.requests.send(WatchRequest { action: Some(action) }));
    }

    async fn next(&mut self) -> WatchResponse {
        let response = tokio::time::timeout(PATIENCE, self.responses.message()).await;
        response.expect("a response in time").unwrap().expect("the stream continues")
    }
}

fn events(response: &WatchResponse) -> Vec<Event> {
    response.events.iter().map(|event| Event::decode(&event[..]).unwrap()).collect()
}
