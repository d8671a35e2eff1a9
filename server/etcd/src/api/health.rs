//! gRPC's standard health service, for probes. As in etcd, it reports that the server runs, with or without a leader.

use crate::grpc::{Requests, Responses};
use crate::service::Service;
use slotcask_mvcc::wire::Empty;
use std::sync::Arc;
use tonic::Status;

#[derive(Clone, PartialEq, prost::Message)]
pub struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

const SERVING: HealthCheckResponse = HealthCheckResponse { status: 1 };

pub async fn check(_: Arc<Service>, _: Empty) -> Result<HealthCheckResponse, Status> {
    Ok(SERVING)
}

/// Sends the status once. The stream ends when the server stops.
pub async fn watch(
    _: Arc<Service>,
    requests: Requests<Empty>,
    responses: Responses<HealthCheckResponse>,
) -> Result<(), Status> {
    requests.only().await?;
    responses.send(vec![SERVING]).await?;
    std::future::pending().await
}
