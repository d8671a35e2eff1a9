//! The Lease service.

use crate::grpc::{Requests, Responses};
use crate::service::{Service, mismatch, stopped};
use slotcask_mvcc::wire::{
    Command, Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Reply,
};
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;

/// Maximum number of renewals of one stream that run at once. A client renews all its leases on one stream.
const RENEWALS_MAX: usize = 256;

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
    let (started, mut running) = mpsc::channel(RENEWALS_MAX);
    let start = async move {
        while let Some(request) = requests.next().await? {
            let renewal = tokio::spawn(ask(Arc::clone(&service), Command::Renew(request)));
            started.send(renewal).await.map_err(|_| stopped())?;
        }
        Ok::<(), Status>(())
    };
    let answer = async move {
        while let Some(renewal) = running.recv().await {
            responses.send(vec![renewal.await.map_err(|_| stopped())??]).await?;
        }
        Ok(())
    };
    tokio::try_join!(start, answer).map(drop)
}

pub async fn time_to_live(
    service: Arc<Service>,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    match service.run(Command::TimeToLive(request)).await? {
        (Reply::TimeToLive(lease), at) => {
            Ok(LeaseTimeToLiveResponse { header: service.header(at), ..lease })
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
