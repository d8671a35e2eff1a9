//! Messages of the services Maintenance, Cluster, Lock, Election and Health.

use crate::wire::{KeyValue, ResponseHeader};

message! {
    StatusResponse {
        1 header: (ResponseHeader), 2 version: String, 3 db_size as "dbSize": i64, 4 leader: u64,
        5 raft_index as "raftIndex": u64, 6 raft_term as "raftTerm": u64,
        7 raft_applied_index as "raftAppliedIndex": u64, 8 errors: [String],
        9 db_size_in_use as "dbSizeInUse": i64, 10 is_learner as "isLearner": bool,
    }
}
message! { HashRequest { 1 revision: i64, } }
message! {
    /// The response of gRPC's standard health service.
    HealthCheckResponse { 1 status: {UNKNOWN SERVING}, }
}
message! { HashResponse { 1 header: (ResponseHeader), 2 hash: u32, 3 compact_revision: i64, } }
message! { SnapshotResponse { 1 header: (ResponseHeader), 2 remaining_bytes: u64, 3 blob: Bytes, } }
message! {
    AlarmRequest {
        1 action: {GET ACTIVATE DEACTIVATE}, 2 member_id as "memberID": u64, 3 alarm: {NONE NOSPACE CORRUPT},
    }
}
message! { AlarmMember { 1 member_id as "memberID": u64, 2 alarm: {NONE NOSPACE CORRUPT}, } }
message! { AlarmResponse { 1 header: (ResponseHeader), 2 alarms: [AlarmMember], } }

message! {
    Member {
        1 id as "ID": u64, 2 name: String, 3 peer_urls as "peerURLs": [String],
        4 client_urls as "clientURLs": [String], 5 is_learner as "isLearner": bool,
    }
}
message! {
    /// The request to remove or promote a member.
    MemberId { 1 id as "ID": u64, }
}
message! { MoveLeaderRequest { 1 target_id as "targetID": u64, } }
message! { MemberUpdateRequest { 1 id as "ID": u64, 2 peer_urls as "peerURLs": [String], } }
message! { MemberAddRequest { 1 peer_urls as "peerURLs": [String], 2 is_learner as "isLearner": bool, } }
message! { MemberAddResponse { 1 header: (ResponseHeader), 2 member: (Member), 3 members: [Member], } }
message! { MemberListRequest { 1 linearizable: bool, } }
message! { MembersResponse { 1 header: (ResponseHeader), 2 members: [Member], } }

message! {
    /// The request to acquire a lock or to win an election. A lock request has no value.
    CampaignRequest { 1 name: Bytes, 2 lease: i64, 3 value: Bytes, }
}
message! { LockResponse { 1 header: (ResponseHeader), 2 key: Bytes, } }
message! { UnlockRequest { 1 key: Bytes, } }
message! { LeaderKey { 1 name: Bytes, 2 key: Bytes, 3 rev: i64, 4 lease: i64, } }
message! { CampaignResponse { 1 header: (ResponseHeader), 2 leader: (LeaderKey), } }
message! { LeaderRequest { 1 name: Bytes, } }
message! { LeaderResponse { 1 header: (ResponseHeader), 2 kv: (KeyValue), } }
message! {
    /// The request to proclaim a value, or to resign.
    ProclaimRequest { 1 leader: (LeaderKey), 2 value: Bytes, }
}

impl AlarmRequest {
    pub const GET: i32 = 0;
    pub const ACTIVATE: i32 = 1;
    pub const DEACTIVATE: i32 = 2;
}

impl AlarmMember {
    pub const NONE: i32 = 0;
    pub const NO_SPACE: i32 = 1;
    pub const CORRUPT: i32 = 2;
}
