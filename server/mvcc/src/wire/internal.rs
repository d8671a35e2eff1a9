//! Commands for the leader, and their outcomes. Clients never see these messages.

use crate::wire::{
    AlarmRequest, AlarmResponse, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRequest, AuthRoleRevokePermissionRequest, AuthUserGrantRoleRequest, AuthUserRequest,
    AuthUserRevokeRoleRequest, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Empty,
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
        /// Changes users or roles. Earlier releases cannot decode it.
        13 Auth(AuthCommand),
    }
}
message! {
    /// A command with its sender. Without a caller, the sender is anonymous.
    Request { command: {Command "Command" "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13"}, 15 caller: (Principal), }
}
message! {
    /// The sender of a call, as the member that received the call has identified it. `revision` is that of the users
    /// when the sender's token was issued, or 0 if a certificate gave the name. `is_invalid` stands for a forged or
    /// expired token, and `is_server` for the server's own commands. `needs_auth` refuses the sender while
    /// authentication is disabled; only then may an anonymous sender have a principal, with an empty name.
    Principal { 1 name: String, 2 revision: u64, 3 is_invalid: bool, 4 is_server: bool, 5 needs_auth: bool, }
}

one_of! {
    /// A change of users or roles. Passwords are hashed already.
    AuthChange {
        1 Enable(Empty),
        2 Disable(Empty),
        3 AddUser(NewPassword),
        4 DeleteUser(AuthUserRequest),
        5 ChangePassword(NewPassword),
        6 GrantRole(AuthUserGrantRoleRequest),
        7 RevokeRole(AuthUserRevokeRoleRequest),
        8 AddRole(AuthRoleAddRequest),
        9 DeleteRole(AuthRoleRequest),
        10 GrantPermission(AuthRoleGrantPermissionRequest),
        11 RevokePermission(AuthRoleRevokePermissionRequest),
        /// As `ChangePassword`, also for a user that was added without a password.
        12 ResetPassword(NewPassword),
    }
}
message! {
    /// The hash of a user's password. `is_malformed` is set if the client's hash was not base64.
    NewPassword { 1 name: String, 2 hash: Bytes, 3 no_password: bool, 4 is_malformed: bool, }
}
message! {
    /// A change, with [`crate::auth::SECRET_LEN`] fresh random bytes.
    AuthCommand { change: {AuthChange "AuthChange" "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12"}, 15 random: Bytes, }
}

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
