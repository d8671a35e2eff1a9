//! The Lease service.

use crate::grpc::{Requests, Responses};
use crate::service::{Service, mismatch, stopped};
use slotcask_mvcc::wire::{
    Command, Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Reply,
};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

/// Maximum number of renewals of one stream that wait. A client renews all its leases on one stream, and sends all
/// that are due at once. Unread, each would take a frame of the connection instead of eight bytes.
const WAITING_MAX: usize = 1 << 18;
/// Maximum number of renewals of one stream that run at once.
const RUNNING_MAX: usize = 2048;

async fn ask(service: Arc<Service>, command: Command) -> Result<LeaseResponse, Status> {
    match service.run(command).await? {
        (Reply::Lease(lease), at) => Ok(LeaseResponse { header: service.header(at), ..lease }),
        _ => Err(mismatch()),
    }
}

pub async fn grant(
    service: Arc<Service>,
    request: LeaseGrantRequest,
) -> Result<LeaseResponse, Status> {
    let id = if request.id == 0 { service.lease_id() } else { request.id };
    ask(service, Command::Grant(LeaseGrantRequest { id, ..request })).await
}

pub async fn revoke(service: Arc<Service>, request: LeaseId) -> Result<HeaderResponse, Status> {
    let (_, revision) = service.run(Command::Revoke(request)).await?;
    Ok(HeaderResponse { header: service.header(revision) })
}

pub async fn keep_alive(
    service: Arc<Service>,
    mut requests: Requests<LeaseId>,
    responses: Responses<LeaseResponse>,
) -> Result<(), Status> {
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
            responses.send(renew(&service, &ids).await?).await?;
            ids.clear();
        }
        Ok(())
    };
    tokio::try_join!(read, answer).map(drop)
}

/// Renews leases together, and returns the responses in the order of `ids`.
async fn renew(service: &Arc<Service>, ids: &[i64]) -> Result<Vec<LeaseResponse>, Status> {
    // The set aborts its tasks when the stream ends.
    let mut renewals = JoinSet::new();
    for (at, &id) in ids.iter().enumerate() {
        let renewal = ask(Arc::clone(service), Command::Renew(LeaseId { id }));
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
    service: Arc<Service>,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    // A lease may have many keys, so this member lists them, and not the evaluator. The list may include changes that
    // are not durable yet. The command waits until they are.
    let (id, mut keys) = (request.id, Vec::new());
    if request.keys {
        keys =
            service.read(service.state(true).await?, true, move |view| view.attached(id)).await?;
    }
    match service.run(Command::TimeToLive(LeaseTimeToLiveRequest { id, keys: false })).await? {
        (Reply::TimeToLive(lease), at) => {
            let keys = if lease.granted_ttl > 0 { keys } else { Vec::new() };
            Ok(LeaseTimeToLiveResponse { header: service.header(at), keys, ..lease })
        }
        _ => Err(mismatch()),
    }
}

pub async fn leases(service: Arc<Service>, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let published = service.state(true).await?;
    let header = service.header(published.state.revision);
    let leases = service.read(published, true, |view| view.leases()).await?;
    // The list may include changes that are not durable yet. The barrier waits until they are.
    service.run(Command::Barrier(Empty {})).await?;
    let leases = leases.into_iter().map(|lease| LeaseId { id: lease.id }).collect();
    Ok(LeaseLeasesResponse { header, leases })
}
