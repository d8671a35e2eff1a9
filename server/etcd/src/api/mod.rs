//! The table of methods, and their handlers. gRPC and the JSON gateway reach the same handlers.

mod election;
mod health;
mod kv;
mod lease;
mod maintenance;
mod members;
mod watch;

use crate::call::Call;
use crate::grpc::Encoded;
use crate::method::{Method, bidirectional, stream, unary};
use slotcask_mvcc::wire::{Empty, HeaderResponse};
use std::sync::LazyLock;
use tonic::Status;

/// All methods, each with its path in gRPC, and its routes in the gateway below `/v3/`. The most frequent are first.
#[rustfmt::skip]
pub(crate) static METHODS: LazyLock<Vec<Method>> = LazyLock::new(|| vec![
    unary("/etcdserverpb.KV/Range", &["kv/range"], |call, it| kv::range_as(call, it, Encoded::of)),
    unary("/etcdserverpb.KV/Put", &["kv/put"], kv::put),
    unary("/etcdserverpb.KV/Txn", &["kv/txn"], |call, it| kv::txn_as(call, it, Encoded::of)),
    unary("/etcdserverpb.KV/DeleteRange", &["kv/deleterange"], kv::delete),
    unary("/etcdserverpb.KV/Compact", &["kv/compaction"], kv::compact),

    bidirectional("/etcdserverpb.Watch/Watch", &["watch"], watch::watch),

    unary("/etcdserverpb.Lease/LeaseGrant", &["lease/grant"], lease::grant),
    unary("/etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], lease::revoke),
    bidirectional("/etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], lease::keep_alive),
    unary("/etcdserverpb.Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"], lease::time_to_live),
    unary("/etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], lease::leases),

    unary("/etcdserverpb.Maintenance/Status", &["maintenance/status"], maintenance::report),
    unary("/etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], maintenance::alarm),
    unary("/etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"], maintenance::defragment),
    unary("/etcdserverpb.Maintenance/Hash", &["maintenance/hash"], maintenance::hash),
    unary("/etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], maintenance::hash),
    stream("/etcdserverpb.Maintenance/Snapshot", &["maintenance/snapshot"], maintenance::snapshot),
    unary("/etcdserverpb.Maintenance/MoveLeader", &["maintenance/transfer-leadership"], members::move_leader),

    unary("/etcdserverpb.Cluster/MemberList", &["cluster/member/list"], members::list),
    unary("/etcdserverpb.Cluster/MemberAdd", &["cluster/member/add"], members::add),
    unary("/etcdserverpb.Cluster/MemberRemove", &["cluster/member/remove"], members::remove),
    unary("/etcdserverpb.Cluster/MemberPromote", &["cluster/member/promote"], members::promote),
    unary("/etcdserverpb.Cluster/MemberUpdate", &["cluster/member/update"], members::update),

    unary("/grpc.health.v1.Health/Check", &[], health::check),
    stream("/grpc.health.v1.Health/Watch", &[], health::watch),

    unary("/v3lockpb.Lock/Lock", &["lock/lock"], election::lock),
    unary("/v3lockpb.Lock/Unlock", &["lock/unlock"], election::unlock),
    unary("/v3electionpb.Election/Campaign", &["election/campaign"], election::campaign),
    unary("/v3electionpb.Election/Proclaim", &["election/proclaim"], election::proclaim),
    unary("/v3electionpb.Election/Leader", &["election/leader"], election::leader),
    stream("/v3electionpb.Election/Observe", &["election/observe"], election::observe),
    unary("/v3electionpb.Election/Resign", &["election/resign"], election::resign),

    unary("/etcdserverpb.Auth/AuthStatus", &["auth/status"], auth_status),
    unary("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], authenticate),
]);

async fn auth_status(call: Call, _: Empty) -> Result<HeaderResponse, Status> {
    Ok(HeaderResponse { header: call.current_header() })
}

/// Clients with a password continue after this error.
async fn authenticate(_: Call, _: Empty) -> Result<HeaderResponse, Status> {
    Err(Status::failed_precondition("etcdserver: authentication is not enabled"))
}
