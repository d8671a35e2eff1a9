//! The KV service.

use crate::service::{Service, mismatch, status};
use slotcask_mvcc::wire::AlarmMember;
use slotcask_mvcc::wire::{
    Command, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Empty, HeaderResponse, Op,
    PutRequest, PutResponse, RangeRequest, RangeResponse, Reply, TxnRequest, TxnResponse,
};
use slotcask_mvcc::{Error, State, check_delete, check_put, check_range, check_txn};
use std::sync::Arc;
use tonic::Status;

fn check_alarm(state: &State) -> Result<(), Status> {
    if state.has_alarm(AlarmMember::CORRUPT) { Err(status(Error::Corrupt)) } else { Ok(()) }
}

pub async fn range(service: Arc<Service>, request: RangeRequest) -> Result<RangeResponse, Status> {
    check_range(&request).map_err(status)?;
    let published = service.state(!request.serializable).await?;
    check_alarm(&published.state)?;
    let is_long = !request.range_end.is_empty() || request.revision > 0;
    let mut response = service.read(published, is_long, move |view| view.range(&request)).await?;
    service.sign(&mut response.header);
    Ok(response)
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
    check_txn(&request, service.options.txn_ops_max).map_err(status)?;
    let mut response = if request.ops().all(|op| matches!(op, Op::Range(_))) {
        let may_be_stale = |op: &Op| matches!(op, Op::Range(range) if range.serializable);
        let is_linearizable = request.ops().next().is_none() || !request.ops().all(may_be_stale);
        let (published, request) = (service.state(is_linearizable).await?, Arc::new(request));
        check_alarm(&published.state)?;
        service.read(published, true, move |view| view.txn(&request)).await?
    } else {
        match service.run(Command::Txn(request)).await? {
            (Reply::Txn(response), _) => response,
            _ => return Err(mismatch()),
        }
    };
    service.sign(&mut response.header);
    Ok(response)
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
