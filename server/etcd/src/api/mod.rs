//! The table of methods, and their handlers. gRPC and the JSON gateway reach the same handlers.

mod auth;
mod election;
mod health;
mod kv;
mod lease;
mod maintenance;
mod members;
mod watch;

use crate::grpc::Encoded;
use crate::method::{Method, bidirectional, stream, unary};
use slotcask_mvcc::wire::AuthChange;
use std::sync::LazyLock;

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
    unary("/etcdserverpb.Maintenance/Hash", &["maintenance/hash"], maintenance::hash_latest),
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

    unary("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], auth::authenticate),
    unary("/etcdserverpb.Auth/AuthEnable", &["auth/enable"], |call, it| auth::change(call, AuthChange::Enable(it))),
    unary("/etcdserverpb.Auth/AuthDisable", &["auth/disable"], |call, it| auth::change(call, AuthChange::Disable(it))),
    unary("/etcdserverpb.Auth/AuthStatus", &["auth/status"], auth::status),
    unary("/etcdserverpb.Auth/UserAdd", &["auth/user/add"], auth::add_user),
    unary("/etcdserverpb.Auth/UserGet", &["auth/user/get"], auth::user),
    unary("/etcdserverpb.Auth/UserList", &["auth/user/list"], auth::users),
    unary("/etcdserverpb.Auth/UserDelete", &["auth/user/delete"], |call, it| auth::change(call, AuthChange::DeleteUser(it))),
    unary("/etcdserverpb.Auth/UserChangePassword", &["auth/user/changepw"], auth::change_password),
    unary("/etcdserverpb.Auth/UserGrantRole", &["auth/user/grant"], |call, it| auth::change(call, AuthChange::GrantRole(it))),
    unary("/etcdserverpb.Auth/UserRevokeRole", &["auth/user/revoke"], |call, it| auth::change(call, AuthChange::RevokeRole(it))),
    unary("/etcdserverpb.Auth/RoleAdd", &["auth/role/add"], |call, it| auth::change(call, AuthChange::AddRole(it))),
    unary("/etcdserverpb.Auth/RoleGet", &["auth/role/get"], auth::role),
    unary("/etcdserverpb.Auth/RoleList", &["auth/role/list"], auth::roles),
    unary("/etcdserverpb.Auth/RoleDelete", &["auth/role/delete"], |call, it| auth::change(call, AuthChange::DeleteRole(it))),
    unary("/etcdserverpb.Auth/RoleGrantPermission", &["auth/role/grant"], auth::grant_permission),
    unary("/etcdserverpb.Auth/RoleRevokePermission", &["auth/role/revoke"], |call, it| auth::change(call, AuthChange::RevokePermission(it))),
]);
