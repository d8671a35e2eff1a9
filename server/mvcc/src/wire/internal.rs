//! Commands for the leader, and their outcomes. Clients never see these messages.

use crate::wire::{
    AlarmRequest, AlarmResponse, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Empty,
    LeaseGrantRequest, LeaseId, LeaseResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    Member, PutRequest, PutResponse, TxnRequest, TxnResponse,
};

one_of! {
    /// A request that the leader evaluates.
    Command {
        1 Put(PutRequest),
        2 Delete(DeleteRangeRequest),
        3 Txn(TxnRequest),
        4 Compact(CompactionRequest),
        5 Grant(LeaseGrantRequest),
        6 Revoke(LeaseId),
        7 Renew(LeaseId),
        8 TimeToLive(LeaseTimeToLiveRequest),
        9 Alarm(AlarmRequest),
        /// Records the name of a member, and its addresses for clients.
        10 Announce(Member),
        /// No-op. Its outcome names the state that a linearizable read has to wait for.
        11 Barrier(Empty),
        /// Revokes expired leases, and removes some compacted revisions.
        12 Tick(Empty),
    }
}
message! { Request { command: {Command "Command" "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12"}, } }

one_of! {
    /// The result of a [`Command`].
    Reply {
        1 Put(PutResponse),
        2 Delete(DeleteRangeResponse),
        3 Txn(TxnResponse),
        4 Lease(LeaseResponse),
        5 TimeToLive(LeaseTimeToLiveResponse),
        6 Alarm(AlarmResponse),
        7 Done(Empty),
        /// The command had no effect.
        8 Failed(Failure),
        /// The batch had no room for the command: send it again.
        9 Again(Empty),
    }
}
message! {
    /// A code of gRPC, with its text.
    Failure { 1 code: i32, 2 text: String, }
}
message! {
    /// A reply, with the revision after its command and the [`crate::State::sequence`] after its batch. If
    /// `is_unfinished` is set, the reply must be held back until later batches complete the revision.
    Outcome {
        reply: {Reply "Reply" "1, 2, 3, 4, 5, 6, 7, 8, 9"}, 13 revision: i64, 14 sequence: u64, 15 is_unfinished: bool,
    }
}
