//! The KV service.

use crate::service::{Service, mismatch, status};
use slotcask_mvcc::wire::AlarmMember;
use slotcask_mvcc::wire::{
    Command, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Empty, HeaderResponse, Op,
    PutRequest, PutResponse, RangeRequest, RangeResponse, Reply, ResponseHeader, TxnRequest,
    TxnResponse,
};
use slotcask_mvcc::{Error, State, View, check_delete, check_put, check_range, check_txn};
use std::convert::identity;
use std::sync::Arc;
use tonic::Status;

fn check_alarm(state: &State) -> Result<(), Status> {
    if state.has_alarm(AlarmMember::CORRUPT) { Err(status(Error::Corrupt)) } else { Ok(()) }
}

/// Returns a function that adds the member's identity to a header, on any thread.
fn signer(service: &Service) -> impl Fn(&mut Option<ResponseHeader>) + Clone + use<> {
    let own = service.header(0).unwrap_or_default();
    move |header| {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(ResponseHeader { revision, ..own });
    }
}

pub async fn range(service: Arc<Service>, request: RangeRequest) -> Result<RangeResponse, Status> {
    range_as(service, request, identity).await
}

/// Reads a range, and calls `finish` on the thread of the read.
pub async fn range_as<T: Send + 'static>(
    service: Arc<Service>,
    request: RangeRequest,
    finish: fn(RangeResponse) -> T,
) -> Result<T, Status> {
    check_range(&request).map_err(status)?;
    let published = service.state(!request.serializable).await?;
    check_alarm(&published.state)?;
    let (may_be_long, sign) =
        (!request.range_end.is_empty() || request.revision > 0, signer(&service));
    let read = move |view: &mut View<'_>| {
        let mut response = view.range(&request)?;
        sign(&mut response.header);
        Ok(finish(response))
    };
    service.read(published, may_be_long, read).await
}

pub async fn put(service: Arc<Service>, request: PutRequest) -> Result<PutResponse, Status> {
    check_put(&request).map_err(status)?;
    match service.run(Command::Put(request)).await? {
        (Reply::Put(response), at) => Ok(PutResponse { header: service.header(at), ..response }),
        _ => Err(mismatch()),
    }
}

pub async fn delete(
    service: Arc<Service>,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    check_delete(&request).map_err(status)?;
    match service.run(Command::Delete(request)).await? {
        (Reply::Delete(done), at) => Ok(DeleteRangeResponse { header: service.header(at), ..done }),
        _ => Err(mismatch()),
    }
}

pub async fn txn(service: Arc<Service>, request: TxnRequest) -> Result<TxnResponse, Status> {
    txn_as(service, request, identity).await
}

/// Runs a transaction. If it only reads, calls `finish` on the thread of the read.
pub async fn txn_as<T: Send + 'static>(
    service: Arc<Service>,
    request: TxnRequest,
    finish: fn(TxnResponse) -> T,
) -> Result<T, Status> {
    check_txn(&request, service.options.txn_ops_max).map_err(status)?;
    if !request.is_read_only() {
        let (Reply::Txn(mut response), _) = service.run(Command::Txn(request)).await? else {
            return Err(mismatch());
        };
        service.sign(&mut response.header);
        return Ok(finish(response));
    }
    let may_be_stale = |op: &Op| matches!(op, Op::Range(range) if range.serializable);
    let is_linearizable = request.ops().next().is_none() || !request.ops().all(may_be_stale);
    let (published, request) = (service.state(is_linearizable).await?, Arc::new(request));
    check_alarm(&published.state)?;
    let sign = signer(&service);
    let read = move |view: &mut View<'_>| {
        let mut response = view.txn(&request)?;
        sign(&mut response.header);
        Ok(finish(response))
    };
    service.read(published, true, read).await
}

pub async fn compact(
    service: Arc<Service>,
    request: CompactionRequest,
) -> Result<HeaderResponse, Status> {
    let CompactionRequest { revision, physical } = request;
    let (_, current) = service.run(Command::Compact(request)).await?;
    let is_removed = |state: &State| {
        state.removable > revision || state.compacted >= revision && !state.has_work()
    };
    while physical && !is_removed(&service.state(false).await?.state) {
        service.run(Command::Tick(Empty {})).await?;
    }
    Ok(HeaderResponse { header: service.header(current) })
}
