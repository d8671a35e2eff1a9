//! Messages of the services KV, Watch and Lease.

use bytes::Bytes;

message! { Empty {} }
message! { ResponseHeader { 1 cluster_id: u64, 2 member_id: u64, 3 revision: i64, 4 raft_term: u64, } }
message! {
    /// Any response that has only a header.
    HeaderResponse { 1 header: (ResponseHeader), }
}
message! {
    KeyValue {
        1 key: Bytes, 2 create_revision: i64, 3 mod_revision: i64, 4 version: i64, 5 value: Bytes, 6 lease: i64,
    }
}
message! {
    RangeRequest {
        1 key: Bytes, 2 range_end: Bytes, 3 limit: i64, 4 revision: i64, 5 sort_order: {NONE ASCEND DESCEND},
        6 sort_target: {KEY VERSION CREATE MOD VALUE}, 7 serializable: bool, 8 keys_only: bool, 9 count_only: bool,
        10 min_mod_revision: i64, 11 max_mod_revision: i64, 12 min_create_revision: i64, 13 max_create_revision: i64,
    }
}
message! { RangeResponse { 1 header: (ResponseHeader), 2 kvs: [KeyValue], 3 more: bool, 4 count: i64, } }
message! {
    PutRequest {
        1 key: Bytes, 2 value: Bytes, 3 lease: i64, 4 prev_kv: bool, 5 ignore_value: bool, 6 ignore_lease: bool,
    }
}
message! { PutResponse { 1 header: (ResponseHeader), 2 prev_kv: (KeyValue), } }
message! { DeleteRangeRequest { 1 key: Bytes, 2 range_end: Bytes, 3 prev_kv: bool, } }
message! { DeleteRangeResponse { 1 header: (ResponseHeader), 2 deleted: i64, 3 prev_kvs: [KeyValue], } }
one_of! {
    Op {
        1 Range(RangeRequest) as "request_range", 2 Put(PutRequest) as "request_put",
        3 Delete(DeleteRangeRequest) as "request_delete_range", 4 Txn(TxnRequest) as "request_txn",
    }
}
message! { RequestOp { request: {Op "Op" "1, 2, 3, 4"}, } }
one_of! {
    OpResult {
        1 Range(RangeResponse) as "response_range", 2 Put(PutResponse) as "response_put",
        3 Delete(DeleteRangeResponse) as "response_delete_range", 4 Txn(TxnResponse) as "response_txn",
    }
}
message! { ResponseOp { response: {OpResult "OpResult" "1, 2, 3, 4"}, } }
message! {
    Compare {
        1 result: {EQUAL GREATER LESS NOT_EQUAL}, 2 target: {VERSION CREATE MOD VALUE LEASE}, 3 key: Bytes,
        operand: {Operand "Operand" "4, 5, 6, 7, 8"}, 64 range_end: Bytes,
    }
}
message! { TxnRequest { 1 compare: [Compare], 2 success: [RequestOp], 3 failure: [RequestOp], } }
message! { TxnResponse { 1 header: (ResponseHeader), 2 succeeded: bool, 3 responses: [ResponseOp], } }
message! { CompactionRequest { 1 revision: i64, 2 physical: bool, } }

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Operand {
    #[prost(int64, tag = 4)]
    Version(i64),
    #[prost(int64, tag = 5)]
    Create(i64),
    #[prost(int64, tag = 6)]
    Mod(i64),
    #[prost(bytes = "bytes", tag = 7)]
    Value(Bytes),
    #[prost(int64, tag = 8)]
    Lease(i64),
}
describe! {
    Operand (4 [version] [I64] false) (5 [create_revision] [I64] false) (6 [mod_revision] [I64] false)
    (7 [value] [Bytes] false) (8 [lease] [I64] false)
}

message! { Event { 1 kind as "type": {PUT DELETE}, 2 kv: (KeyValue), 3 prev_kv: (KeyValue), } }
message! {
    WatchCreateRequest {
        1 key: Bytes, 2 range_end: Bytes, 3 start_revision: i64, 4 progress_notify: bool,
        5 filters: [{NOPUT NODELETE}], 6 prev_kv: bool, 7 watch_id: i64, 8 fragment: bool,
    }
}
message! { WatchCancelRequest { 1 watch_id: i64, } }
one_of! {
    WatchAction {
        1 Create(WatchCreateRequest) as "create_request", 2 Cancel(WatchCancelRequest) as "cancel_request",
        3 Progress(Empty) as "progress_request",
    }
}
message! { WatchRequest { action: {WatchAction "WatchAction" "1, 2, 3"}, } }
message! {
    /// A watch response. `events` holds encoded [`Event`]s, so that all watchers share one encoding.
    WatchResponse {
        1 header: (ResponseHeader), 2 watch_id: i64, 3 created: bool, 4 canceled: bool, 5 compact_revision: i64,
        6 cancel_reason: String, 7 fragment: bool, 11 events: [(Event)],
    }
}

message! { LeaseGrantRequest { 1 ttl as "TTL": i64, 2 id as "ID": i64, } }
message! {
    /// The response to a grant, and to a renewal.
    LeaseResponse { 1 header: (ResponseHeader), 2 id as "ID": i64, 3 ttl as "TTL": i64, }
}
message! {
    /// The request to revoke or renew a lease, and an item of a list of leases.
    LeaseId { 1 id as "ID": i64, }
}
message! { LeaseTimeToLiveRequest { 1 id as "ID": i64, 2 keys: bool, } }
message! {
    LeaseTimeToLiveResponse {
        1 header: (ResponseHeader), 2 id as "ID": i64, 3 ttl as "TTL": i64, 4 granted_ttl as "grantedTTL": i64,
        5 keys: [Bytes],
    }
}
message! { LeaseLeasesResponse { 1 header: (ResponseHeader), 2 leases: [LeaseId], } }

impl ResponseHeader {
    /// A header with only a revision.
    #[must_use]
    pub const fn at(revision: i64) -> Option<Self> {
        Some(Self { cluster_id: 0, member_id: 0, revision, raft_term: 0 })
    }
}

impl RangeRequest {
    pub const UNSORTED: i32 = 0;
    pub const ASCEND: i32 = 1;
    pub const DESCEND: i32 = 2;

    pub const BY_KEY: i32 = 0;
    pub const BY_VERSION: i32 = 1;
    pub const BY_CREATE: i32 = 2;
    pub const BY_MOD: i32 = 3;
    pub const BY_VALUE: i32 = 4;
}

impl Compare {
    pub const EQUAL: i32 = 0;
    pub const GREATER: i32 = 1;
    pub const LESS: i32 = 2;
    pub const NOT_EQUAL: i32 = 3;

    pub const VERSION: i32 = 0;
    pub const CREATE: i32 = 1;
    pub const MOD: i32 = 2;
    pub const VALUE: i32 = 3;
    pub const LEASE: i32 = 4;
}

/// The event kinds. A watch filter uses the same number as the kind that it excludes.
impl Event {
    pub const PUT: i32 = 0;
    pub const DELETE: i32 = 1;
}

impl From<Op> for RequestOp {
    fn from(op: Op) -> Self {
        Self { request: Some(op) }
    }
}

impl TxnRequest {
    /// Returns whether no branch writes, also in nested transactions.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.ops().all(|op| match op {
            Op::Range(_) => true,
            Op::Txn(nested) => nested.is_read_only(),
            Op::Put(_) | Op::Delete(_) => false,
        })
    }

    /// Operations of both branches, without those of nested transactions.
    pub fn ops(&self) -> impl Iterator<Item = &Op> {
        self.success.iter().chain(&self.failure).filter_map(|op| op.request.as_ref())
    }
}
