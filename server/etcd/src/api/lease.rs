//! The Lease service.

use crate::call::Call;
use crate::grpc::{Requests, Responses};
use crate::service::{mismatch, stopped};
use slotcask_mvcc::wire::{
    Command, Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Reply,
};
use slotcask_mvcc::{Span, View};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

/// Maximum number of renewals of one stream that wait. A client renews all its leases on one stream, and sends all
/// that are due at once. Unread, each would take a frame of the connection instead of eight bytes.
const WAITING_MAX: usize = 1 << 18;
/// Maximum number of renewals of one stream that run at once.
const RUNNING_MAX: usize = 2048;

async fn ask(call: Call, command: Command) -> Result<LeaseResponse, Status> {
    match call.run(command).await? {
        (Reply::Lease(lease), at) => Ok(LeaseResponse { header: call.header(at), ..lease }),
        _ => Err(mismatch()),
    }
}

pub async fn grant(call: Call, request: LeaseGrantRequest) -> Result<LeaseResponse, Status> {
    let id = if request.id == 0 { call.lease_id() } else { request.id };
    ask(call, Command::Grant(LeaseGrantRequest { id, ..request })).await
}

pub async fn revoke(call: Call, request: LeaseId) -> Result<HeaderResponse, Status> {
    let (_, revision) = call.run(Command::Revoke(request)).await?;
    Ok(HeaderResponse { header: call.header(revision) })
}

pub async fn keep_alive(
    call: Call,
    mut requests: Requests<LeaseId>,
    responses: Responses<LeaseResponse>,
) -> Result<(), Status> {
    let call = call.identified().await?;
    let (queue, mut waiting) = mpsc::channel(WAITING_MAX);
    let read = async move {
        while let Some(request) = requests.next().await? {
            queue.send(request.id).await.map_err(|_| stopped())?;
        }
        Ok::<(), Status>(())
    };
    let answer = async move {
        let mut ids = Vec::new();
        while waiting.recv_many(&mut ids, RUNNING_MAX).await > 0 {
            responses.send(renew(&call, &ids).await?).await?;
            ids.clear();
        }
        Ok(())
    };
    tokio::try_join!(read, answer).map(drop)
}

/// Renews leases together, and returns the responses in the order of `ids`.
async fn renew(call: &Call, ids: &[i64]) -> Result<Vec<LeaseResponse>, Status> {
    let permit = call.permit().await?;
    if permit.is_checked(&call.hub.current().state) {
        let ids = Arc::<[i64]>::from(ids);
        let check = move |view: &mut View<'_>| {
            let access = permit.access(view)?;
            ids.iter().try_for_each(|id| access.write_lease(*id))
        };
        // This member may not know the latest permissions yet.
        if call.read(call.hub.current(), true, check.clone()).await.is_err() {
            call.read(call.state_of_users().await?, true, check).await?;
        }
    }
    // The set aborts its tasks when the stream ends.
    let mut renewals = JoinSet::new();
    for (at, &id) in ids.iter().enumerate() {
        let renewal = ask(call.clone(), Command::Renew(LeaseId { id }));
        renewals.spawn(async move { (at, renewal.await) });
    }
    let mut responses = vec![LeaseResponse::default(); ids.len()];
    while let Some(renewed) = renewals.join_next().await {
        let (at, response) = renewed.map_err(|_| stopped())?;
        responses[at] = response?;
    }
    Ok(responses)
}

pub async fn time_to_live(
    call: Call,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    // A lease may have many keys, so this member lists them, and not the evaluator. The list may include changes that
    // are not durable yet. The command waits until they are.
    let (id, mut keys) = (request.id, Vec::new());
    if request.keys {
        let permit = call.permit().await?;
        let list = move |view: &mut View<'_>| {
            // The list may be newer than the state, so the keys that it has are checked.
            let (access, keys) = (permit.access(view)?, view.attached(id)?);
            keys.iter().try_for_each(|key| access.read(&Span::Key(key.clone())))?;
            Ok(keys)
        };
        keys = call.read(call.state(true).await?, true, list).await?;
    }
    match call.run(Command::TimeToLive(LeaseTimeToLiveRequest { id, keys: false })).await? {
        (Reply::TimeToLive(lease), at) => {
            let keys = if lease.granted_ttl > 0 { keys } else { Vec::new() };
            Ok(LeaseTimeToLiveResponse { header: call.header(at), keys, ..lease })
        }
        _ => Err(mismatch()),
    }
}

pub async fn leases(call: Call, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let (permit, published) = (call.permit().await?, call.state(true).await?);
    let header = call.header(published.state.revision);
    let list = move |view: &mut View<'_>| {
        let (access, leases) = (permit.access(view)?, view.leases()?);
        leases.iter().try_for_each(|lease| access.read_lease(lease.id)).map(|()| leases)
    };
    let leases = call.read(published, true, list).await?;
    // The list may include changes that are not durable yet. The barrier waits until they are.
    call.run(Command::Barrier(Empty {})).await?;
    let leases = leases.into_iter().map(|lease| LeaseId { id: lease.id }).collect();
    Ok(LeaseLeasesResponse { header, leases })
}
