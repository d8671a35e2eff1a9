//! gRPC's standard health service, for probes. As in etcd, it reports that the server runs, with or without a leader.

use crate::call::Call;
use crate::grpc::{Requests, Responses};
use slotcask_mvcc::wire::{Empty, HealthCheckResponse};
use tonic::Status;

const SERVING: HealthCheckResponse = HealthCheckResponse { status: 1 };

pub async fn check(_: Call, _: Empty) -> Result<HealthCheckResponse, Status> {
    Ok(SERVING)
}

/// Sends the status once. The stream ends when the server stops.
pub async fn watch(
    _: Call,
    mut requests: Requests<Empty>,
    responses: Responses<HealthCheckResponse>,
) -> Result<(), Status> {
    requests.only().await?;
    responses.send(vec![SERVING]).await?;
    std::future::pending().await
}
