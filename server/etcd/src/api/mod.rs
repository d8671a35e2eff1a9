//! Routes the calls of the API by their gRPC paths.

mod election;
mod health;
mod kv;
mod lease;
mod maintenance;
mod members;
mod watch;

use crate::grpc::{Boxed, Call, Encoded};
use crate::http;
use crate::service::Service;
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use slotcask_mvcc::wire::{Empty, HeaderResponse};
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;

pub(crate) fn route(service: Arc<Service>, request: Request<Incoming>) -> Boxed<Response<Body>> {
    let kind = request.headers().get(hyper::header::CONTENT_TYPE);
    let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if request.method() != Method::POST || !is_grpc {
        return Box::pin(http::answer(Some(service), request.into_parts().0));
    }
    let uri = request.uri().clone();
    let call = Call { service, request };
    let refuse = |status: Status| Box::pin(std::future::ready(status.into_http()));
    match uri.path() {
        "/etcdserverpb.KV/Range" => {
            call.unary(|service, it| kv::range_as(service, it, Encoded::of))
        }
        "/etcdserverpb.KV/Put" => call.unary(kv::put),
        "/etcdserverpb.KV/DeleteRange" => call.unary(kv::delete),
        "/etcdserverpb.KV/Txn" => call.unary(|service, it| kv::txn_as(service, it, Encoded::of)),
        "/etcdserverpb.KV/Compact" => call.unary(kv::compact),
        "/etcdserverpb.Watch/Watch" => call.stream(watch::watch),
        "/etcdserverpb.Lease/LeaseGrant" => call.unary(lease::grant),
        "/etcdserverpb.Lease/LeaseRevoke" => call.unary(lease::revoke),
        "/etcdserverpb.Lease/LeaseKeepAlive" => call.stream(lease::keep_alive),
        "/etcdserverpb.Lease/LeaseTimeToLive" => call.unary(lease::time_to_live),
        "/etcdserverpb.Lease/LeaseLeases" => call.unary(lease::leases),
        "/etcdserverpb.Maintenance/Status" => call.unary(maintenance::report),
        "/etcdserverpb.Maintenance/Alarm" => call.unary(maintenance::alarm),
        "/etcdserverpb.Maintenance/Defragment" => call.unary(maintenance::defragment),
        "/etcdserverpb.Maintenance/Hash" | "/etcdserverpb.Maintenance/HashKV" => {
            call.unary(maintenance::hash)
        }
        "/etcdserverpb.Maintenance/Snapshot" => call.stream(maintenance::snapshot),
        "/etcdserverpb.Maintenance/MoveLeader" => call.unary(members::move_leader),
        "/etcdserverpb.Cluster/MemberList" => call.unary(members::list),
        "/etcdserverpb.Cluster/MemberAdd" => call.unary(members::add),
        "/etcdserverpb.Cluster/MemberRemove" => call.unary(members::remove),
        "/etcdserverpb.Cluster/MemberPromote" => call.unary(members::promote),
        "/etcdserverpb.Cluster/MemberUpdate" => refuse(Status::unimplemented(
            "slotcask: a member keeps its address: add a new member, and remove the old one",
        )),
        "/grpc.health.v1.Health/Check" => call.unary(health::check),
        "/grpc.health.v1.Health/Watch" => call.stream(health::watch),
        "/v3lockpb.Lock/Lock" => call.unary(election::lock),
        "/v3lockpb.Lock/Unlock" => call.unary(election::unlock),
        "/v3electionpb.Election/Campaign" => call.unary(election::campaign),
        "/v3electionpb.Election/Proclaim" => call.unary(election::proclaim),
        "/v3electionpb.Election/Leader" => call.unary(election::leader),
        "/v3electionpb.Election/Observe" => call.stream(election::observe),
        "/v3electionpb.Election/Resign" => call.unary(election::resign),
        "/etcdserverpb.Auth/AuthStatus" => call.unary(|service, _: Empty| async move {
            Ok(HeaderResponse { header: service.current_header() })
        }),
        // Clients with a password continue after this error.
        "/etcdserverpb.Auth/Authenticate" => {
            refuse(Status::failed_precondition("etcdserver: authentication is not enabled"))
        }
        path if path.starts_with("/etcdserverpb.Auth/") => refuse(Status::unimplemented(
            "slotcask: there are no users and roles: give clients certificates (--etcd-trusted-ca-file)",
        )),
        _ => refuse(Status::unimplemented("slotcask: unknown service or method")),
    }
}
