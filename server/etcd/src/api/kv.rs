//! The KV service.

use crate::call::Call;
use crate::service::{mismatch, status};
use slotcask_mvcc::wire::AlarmMember;
use slotcask_mvcc::wire::{
    Command, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Empty, HeaderResponse, Op,
    PutRequest, PutResponse, RangeRequest, RangeResponse, Reply, ResponseHeader, TxnRequest,
    TxnResponse,
};
use slotcask_mvcc::{Error, Span, State, View, check_delete, check_put, check_range, check_txn};
use std::convert::identity;
use std::sync::Arc;
use tonic::Status;

fn check_alarm(state: &State) -> Result<(), Status> {
    if state.has_alarm(AlarmMember::CORRUPT) { Err(status(Error::Corrupt)) } else { Ok(()) }
}

/// Returns a function that adds the member's identity to a header, on any thread.
fn signer(call: &Call) -> impl Fn(&mut Option<ResponseHeader>) + Clone + use<> {
    let own = call.header(0).unwrap_or_default();
    move |header| {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(ResponseHeader { revision, ..own });
    }
}

pub async fn range(call: Call, request: RangeRequest) -> Result<RangeResponse, Status> {
    range_as(call, request, identity).await
}

/// Reads a range, and calls `finish` on the thread of the read.
pub async fn range_as<T: Send + 'static>(
    call: Call,
    request: RangeRequest,
    finish: fn(RangeResponse) -> T,
) -> Result<T, Status> {
    check_range(&request).map_err(status)?;
    let (permit, published) = (call.permit().await?, call.state(!request.serializable).await?);
    check_alarm(&published.state)?;
    let (may_be_long, sign) =
        (!request.range_end.is_empty() || request.revision > 0, signer(&call));
    let read = move |view: &mut View<'_>| {
        if permit.is_checked(view.state()) {
            permit.access(view)?.read(&Span::new(&request.key, &request.range_end))?;
        }
        let mut response = view.range(&request)?;
        sign(&mut response.header);
        Ok(finish(response))
    };
    call.read(published, may_be_long, read).await
}

pub async fn put(call: Call, request: PutRequest) -> Result<PutResponse, Status> {
    check_put(&request).map_err(status)?;
    match call.run(Command::Put(request)).await? {
        (Reply::Put(response), at) => Ok(PutResponse { header: call.header(at), ..response }),
        _ => Err(mismatch()),
    }
}

pub async fn delete(
    call: Call,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    check_delete(&request).map_err(status)?;
    match call.run(Command::Delete(request)).await? {
        (Reply::Delete(done), at) => Ok(DeleteRangeResponse { header: call.header(at), ..done }),
        _ => Err(mismatch()),
    }
}

pub async fn txn(call: Call, request: TxnRequest) -> Result<TxnResponse, Status> {
    txn_as(call, request, identity).await
}

/// Runs a transaction. If it only reads, calls `finish` on the thread of the read.
pub async fn txn_as<T: Send + 'static>(
    call: Call,
    request: TxnRequest,
    finish: fn(TxnResponse) -> T,
) -> Result<T, Status> {
    check_txn(&request, call.options.txn_ops_max).map_err(status)?;
    if !request.is_read_only() {
        let (Reply::Txn(mut response), _) = call.run(Command::Txn(request)).await? else {
            return Err(mismatch());
        };
        call.sign(&mut response.header);
        return Ok(finish(response));
    }
    let may_be_stale = |op: &Op| matches!(op, Op::Range(range) if range.serializable);
    let is_linearizable = request.ops().next().is_none() || !request.ops().all(may_be_stale);
    let permit = call.permit().await?;
    let (published, request) = (call.state(is_linearizable).await?, Arc::new(request));
    check_alarm(&published.state)?;
    let sign = signer(&call);
    let read = move |view: &mut View<'_>| {
        permit.access(view)?.txn(&request)?;
        let mut response = view.txn(&request)?;
        sign(&mut response.header);
        Ok(finish(response))
    };
    call.read(published, true, read).await
}

pub async fn compact(call: Call, request: CompactionRequest) -> Result<HeaderResponse, Status> {
    let CompactionRequest { revision, physical } = request;
    let (_, current) = call.run(Command::Compact(request)).await?;
    let is_removed = |state: &State| {
        state.removable > revision || state.compacted >= revision && !state.has_work()
    };
    while physical && !is_removed(&call.state(false).await?.state) {
        call.run(Command::Tick(Empty {})).await?;
    }
    Ok(HeaderResponse { header: call.header(current) })
}
