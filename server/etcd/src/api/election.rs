//! The Lock and Election services. They use the same keys as the recipes in etcd's client libraries, so both kinds of
//! client can compete for one lock.
//!
//! Each candidate creates the key `NAME/LEASE` with its lease. The oldest key holds the lock, or leads. Every other candidate
//! waits for the delete of the key before its own.

use crate::api::{kv, lease};
use crate::call::Call;
use crate::grpc::{Requests, Responses};
use crate::service::{Service, status};
use crate::subscription::Subscription;
use bytes::Bytes;
use prost::Message;
use slotcask_mvcc::Span;
use slotcask_mvcc::wire::{
    CampaignRequest, CampaignResponse, Compare, DeleteRangeRequest, Event, HeaderResponse,
    LeaderKey, LeaderRequest, LeaderResponse, LeaseGrantRequest, LockResponse, Op, OpResult,
    Operand, ProclaimRequest, PutRequest, RangeRequest, ResponseHeader, TxnRequest, TxnResponse,
    UnlockRequest, WatchCreateRequest,
};
use tonic::{Code, Status};

/// Time to live in seconds of the lease that is granted to a candidate whose request names no lease.
const SESSION_TTL: i64 = 60;

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

/// Converts an error to `Unknown`, as etcd does for these services. `Unavailable` is kept, because clients retry on it.
fn wrapped(error: Status) -> Status {
    if error.code() == Code::Unavailable { error } else { Status::unknown(error.message()) }
}

fn revision_of(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// The request for the oldest candidate.
fn oldest(name: &[u8]) -> RangeRequest {
    let key = Bytes::from([name, b"/"].concat());
    let range_end = Span::prefix_end(&key).unwrap_or_default();
    let (sort_order, sort_target) = (RangeRequest::ASCEND, RangeRequest::BY_CREATE);
    RangeRequest { key, range_end, limit: 1, sort_order, sort_target, ..RangeRequest::default() }
}

/// Runs the operation `then` if `key` was created at `revision`; otherwise runs the operation `or`. Revision 0 matches
/// a missing key.
async fn if_created(
    call: &Call,
    (key, revision): (&Bytes, i64),
    then: Op,
    or: Option<Op>,
) -> Result<TxnResponse, Status> {
    let (key, operand) = (key.clone(), Some(Operand::Create(revision)));
    let compare = vec![Compare { target: Compare::CREATE, key, operand, ..Compare::default() }];
    let failure = or.into_iter().map(Into::into).collect();
    let txn = TxnRequest { compare, success: vec![then.into()], failure };
    kv::txn(call.clone(), txn).await.map_err(wrapped)
}

fn put(candidate: &LeaderKey, value: Bytes) -> Op {
    let (key, lease) = (candidate.key.clone(), candidate.lease);
    Op::Put(PutRequest { key, value, lease, ..PutRequest::default() })
}

async fn withdraw(call: &Call, candidate: &LeaderKey) -> Result<TxnResponse, Status> {
    let delete = DeleteRangeRequest { key: candidate.key.clone(), ..Default::default() };
    if_created(call, (&candidate.key, candidate.rev), Op::Delete(delete), None).await
}

/// Guard that withdraws a candidate if its client stops waiting.
struct Waiting(Option<(Call, LeaderKey)>);

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some((call, candidate)) = self.0.take() {
            // If the withdrawal fails, the key is deleted when its lease ends.
            tokio::spawn(async move { drop(withdraw(&call, &candidate).await) });
        }
    }
}

/// Creates the candidate's key, or sets `value` on the existing key, and waits until that key is the oldest. Returns
/// `None` if the lease ends first.
async fn win(
    call: &Call,
    (name, mut lease): (Bytes, i64),
    value: Option<Bytes>,
) -> Result<Option<CampaignResponse>, Status> {
    if lease == 0 {
        let request = LeaseGrantRequest { ttl: SESSION_TTL, id: 0 };
        lease = lease::grant(call.clone(), request).await.map_err(wrapped)?.id;
    }
    let id = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    let key = Bytes::from([&name, id.as_bytes()].concat());
    let mut candidate = LeaderKey { name, key: key.clone(), rev: 0, lease };
    let get = Op::Range(RangeRequest { key: key.clone(), ..RangeRequest::default() });
    let entered =
        if_created(call, (&key, 0), put(&candidate, value.clone().unwrap_or_default()), Some(get))
            .await?;
    candidate.rev = revision_of(entered.header.as_ref());
    if let Some(OpResult::Range(found)) = entered.responses.into_iter().find_map(|it| it.response)
        && let Some(found) = found.kvs.first()
    {
        candidate.rev = found.create_revision;
        if let Some(value) = value.filter(|value| *value != found.value) {
            if_created(call, (&key, candidate.rev), put(&candidate, value), None).await?;
        }
    }
    let mut waiting = Waiting(Some((call.clone(), candidate.clone())));
    let turn = async {
        loop {
            match await_turn(call, &candidate).await {
                // The candidate keeps its place while the cluster elects a leader.
                Err(error) if error.code() == Code::Unavailable => Service::pause().await,
                result => break result,
            }
        }
    };
    let turn = tokio::select! {
        turn = turn => turn,
        error = call.ended(false) => Err(error),
    };
    // Do not withdraw after an error: the client may retry, and a late delete would take its lock away.
    waiting.0 = None;
    let header = turn?.map(|(revision, has_waited)| match has_waited {
        true => call.header(revision),
        false => entered.header,
    });
    Ok(header.map(|header| CampaignResponse { header, leader: Some(candidate) }))
}

/// Returns a revision at which the candidate is the oldest, and whether it has waited. `None` if its key is gone.
async fn await_turn(call: &Call, candidate: &LeaderKey) -> Result<Option<(i64, bool)>, Status> {
    let before = RangeRequest {
        sort_order: RangeRequest::DESCEND,
        max_create_revision: candidate.rev - 1,
        keys_only: true,
        ..oldest(&candidate.name)
    };
    let mut has_waited = false;
    loop {
        let own = (&candidate.key, candidate.rev);
        let found = if_created(call, own, Op::Range(before.clone()), None).await?;
        let revision = revision_of(found.header.as_ref());
        let Some(OpResult::Range(found)) = found.responses.into_iter().find_map(|it| it.response)
        else {
            return Ok(None);
        };
        let Some(ahead) = found.kvs.into_iter().next() else {
            return Ok(Some((revision, has_waited)));
        };
        let mut subscription = Subscription::new(call, call.permit().await?);
        for key in [ahead.key, candidate.key.clone()] {
            let (start_revision, filters) = (revision + 1, vec![Event::PUT]);
            subscription.create(&WatchCreateRequest {
                key,
                start_revision,
                filters,
                ..Default::default()
            });
        }
        subscription.changed().await?;
        has_waited = true;
    }
}

pub async fn lock(call: Call, request: CampaignRequest) -> Result<LockResponse, Status> {
    let call = call.identified().await.map_err(wrapped)?;
    // As in etcd, a client that may not see the other candidates gets no key.
    if call.hub.current().state.enabled_auth().is_some() {
        let RangeRequest { key, range_end, .. } = oldest(&request.name);
        let (permit, span) = (call.permit().await?, Span::new(&key, &range_end));
        let checked = permit.check(&*call.state(true).await?, |access| access.read(&span));
        checked.map_err(|error| wrapped(status(error)))?;
    }
    let won = win(&call, (request.name, request.lease), None).await?;
    let won = won.ok_or_else(|| Status::unknown("mutex: session is expired"))?;
    Ok(LockResponse { header: won.header, key: won.leader.unwrap_or_default().key })
}

pub async fn unlock(call: Call, request: UnlockRequest) -> Result<HeaderResponse, Status> {
    let delete = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    Ok(HeaderResponse { header: kv::delete(call, delete).await.map_err(wrapped)?.header })
}

pub async fn campaign(call: Call, request: CampaignRequest) -> Result<CampaignResponse, Status> {
    let call = call.identified().await.map_err(wrapped)?;
    win(&call, (request.name, request.lease), Some(request.value)).await?.ok_or_else(not_leader)
}

fn named(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

pub async fn proclaim(call: Call, request: ProclaimRequest) -> Result<HeaderResponse, Status> {
    let leader = named(request.leader)?;
    let put = put(&leader, request.value);
    let done = if_created(&call, (&leader.key, leader.rev), put, None).await?;
    if done.succeeded { Ok(HeaderResponse { header: done.header }) } else { Err(not_leader()) }
}

pub async fn resign(call: Call, request: ProclaimRequest) -> Result<HeaderResponse, Status> {
    Ok(HeaderResponse { header: withdraw(&call, &named(request.leader)?).await?.header })
}

async fn look(call: &Call, name: &[u8]) -> Result<LeaderResponse, Status> {
    let found = kv::range(call.clone(), oldest(name)).await.map_err(wrapped)?;
    Ok(LeaderResponse { header: found.header, kv: found.kvs.into_iter().next() })
}

pub async fn leader(call: Call, request: LeaderRequest) -> Result<LeaderResponse, Status> {
    let found = look(&call, &request.name).await?;
    if found.kv.is_some() { Ok(found) } else { Err(Status::unknown("election: no leader")) }
}

/// Streams each new leader and each value that it proclaims.
pub async fn observe(
    call: Call,
    mut requests: Requests<LeaderRequest>,
    responses: Responses<LeaderResponse>,
) -> Result<(), Status> {
    let (name, call) = (requests.only().await?.name, call.identified().await.map_err(wrapped)?);
    let mut sent = None;
    loop {
        let found = look(&call, &name).await?;
        let start_revision = revision_of(found.header.as_ref()) + 1;
        let RangeRequest { key, range_end, .. } = oldest(&name);
        let mut subscription = Subscription::new(&call, call.permit().await?);
        subscription.create(&WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..Default::default()
        });
        let mut leader = found.kv.as_ref().map(|kv| kv.key.clone());
        if found.kv.is_some() && found.kv != sent {
            sent.clone_from(&found.kv);
            responses.send(vec![found]).await?;
        }
        'leader: loop {
            let changed = subscription.changed().await?;
            if changed.canceled {
                break;
            }
            for event in changed.events {
                let Ok(Event { kind, kv: Some(kv), .. }) = Event::decode(event) else { continue };
                // Without a leader, the first candidate leads.
                if *leader.get_or_insert_with(|| kv.key.clone()) != kv.key {
                    continue;
                }
                if kind == Event::DELETE {
                    break 'leader;
                }
                let header = call.header(kv.mod_revision);
                sent = Some(kv);
                responses.send(vec![LeaderResponse { header, kv: sent.clone() }]).await?;
            }
        }
    }
}
