//! The Maintenance service.

use crate::VERSION;
use crate::call::Call;
use crate::copy::{Item, SnapshotWriter};
use crate::grpc::{Requests, Responses};
use crate::hub::Published;
use crate::service::{PATIENCE, mismatch, status, timed_out};
use crate::stored::failed;
use bytes::Bytes;
use prost::Message;
use sha2::{Digest, Sha256};
use slotcask_mvcc::wire::{
    AlarmMember, AlarmRequest, AlarmResponse, AuthStatusResponse, Command, Empty, HashRequest,
    HashResponse, HeaderResponse, KeyValue, Reply, SnapshotResponse, StatusResponse,
};
use slotcask_mvcc::{Span, State, View};
use std::iter::repeat;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Bytes of keys and values that are read at once.
const PAGE_LEN: usize = 512 << 10;
/// Maximum bytes of snapshot data in one response.
const BLOB_LEN: usize = 1 << 20;

/// Gives a refusal the code and the words that etcd has in the calls that work on a whole store.
fn untranslated(error: Status) -> Status {
    match (error.code(), error.message().strip_prefix("etcdserver: ")) {
        (Code::FailedPrecondition, Some(_)) => Status::unknown("auth: user not found"),
        (Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated, Some(reason)) => {
            Status::unknown(format!("auth: {reason}"))
        }
        _ => error,
    }
}

/// Checks a call that concerns only this member's own data. It works without a leader, so that operators can save a
/// survivor. Check again before sending data that was read later.
async fn require_root(call: &Call) -> Result<(), Status> {
    let permit = call.permit().await.map_err(untranslated)?;
    let checked = permit.check(&*call.state_of_users().await?, |access| access.root());
    checked.map_err(|error| untranslated(status(error)))
}

pub async fn report(call: Call, _: Empty) -> Result<StatusResponse, Status> {
    call.require_login().await?;
    let published = call.state(false).await?;
    let (size, used) = published.tables.sizes().map_err(status)?;
    let (identity, state) = (*call.identity.read(), &published.state);
    let cluster = call.cluster().map(|cluster| cluster.status());
    let applied = cluster.as_ref().and_then(|cluster| cluster.applied);
    let index = applied.map_or(state.sequence, |applied| applied.index);
    let alarm = |alarm: &AlarmMember| {
        let name = if alarm.alarm == AlarmMember::NO_SPACE { "NOSPACE" } else { "CORRUPT" };
        format!("memberID:{} alarm:{name} ", alarm.member_id)
    };
    let no_leader = identity.leader.is_none().then(|| "etcdserver: no leader".to_owned());
    let mut members = cluster.iter().flat_map(|cluster| &cluster.members);
    Ok(StatusResponse {
        header: call.header(state.revision),
        version: VERSION.to_owned(),
        db_size: size.cast_signed(),
        db_size_in_use: used.cast_signed(),
        leader: identity.leader.unwrap_or(0),
        raft_index: index,
        raft_applied_index: index,
        raft_term: identity.term,
        errors: no_leader.into_iter().chain(call.alarms(&published).iter().map(alarm)).collect(),
        is_learner: members.any(|member| member.id == identity.member && !member.votes),
    })
}

pub async fn alarm(call: Call, request: AlarmRequest) -> Result<AlarmResponse, Status> {
    let is_listing = request.action == 0 && request.alarm <= AlarmMember::NO_SPACE;
    let full = call.disk_alarm(&call.hub.current()).filter(|_| is_listing);
    match call.run(Command::Alarm(request)).await? {
        (Reply::Alarm(AlarmResponse { mut alarms, .. }), at) => {
            alarms.extend(full.filter(|full| !alarms.contains(full)));
            Ok(AlarmResponse { header: call.header(at), alarms })
        }
        _ => Err(mismatch()),
    }
}

/// Frees the space of removed rows now. Requests continue meanwhile.
pub async fn defragment(call: Call, _: Empty) -> Result<HeaderResponse, Status> {
    require_root(&call).await?;
    let store = call.hub.current().tables.store.clone();
    let merge = move || store.checkpoint().and_then(|()| store.merge()).map_err(failed);
    call.readers.merge(merge).await.map_err(status)?;
    Ok(HeaderResponse { header: call.current_header() })
}

/// Reads all keys at a revision, page by page.
struct Pages<'a> {
    call: &'a Call,
    published: Arc<Published>,
    revision: i64,
    from: Bytes,
}

/// Returns a snapshot of the tables that later compactions do not affect. Its state is durable, and at least as new as
/// `published`.
async fn freeze(call: &Call, published: &Published) -> Result<Arc<Published>, Status> {
    let tables = published.tables.frozen().map_err(status)?;
    let state = State::read(&tables).map_err(status)?;
    let durable = call.hub.wait_for(|known| known.sequence >= state.sequence);
    timeout(PATIENCE, durable).await.map_err(|_| timed_out())?;
    Ok(Arc::new(Published { state, tables }))
}

impl Pages<'_> {
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Status> {
        let (published, revision, from) =
            (self.published.clone(), self.revision, self.from.clone());
        let read = move || published.read(|view| view.page(&from, revision, PAGE_LEN));
        let page = self.call.readers.page(read).await.map_err(status)?;
        let Some(last) = page.last() else { return Ok(None) };
        self.from = Span::successor(&last.key);
        Ok(Some(page))
    }
}

/// Hashes the current keys. The response of `Hash` has no compacted revision.
pub async fn hash_latest(call: Call, _: Empty) -> Result<HashResponse, Status> {
    Ok(HashResponse { compact_revision: 0, ..hash(call, HashRequest::default()).await? })
}

/// Hashes the keys as of a revision. The hash does not depend on how far a member has compacted.
pub async fn hash(call: Call, request: HashRequest) -> Result<HashResponse, Status> {
    require_root(&call).await?;
    let published = freeze(&call, &*call.state(false).await?).await?;
    require_root(&call).await?;
    let state = published.state.clone();
    let revision = if request.revision > 0 { request.revision } else { state.revision };
    let mut pages = Pages { call: &call, published, revision, from: Bytes::new() };
    let mut hasher = Sha256::new();
    while let Some(page) = pages.next().await? {
        page.iter().for_each(|kv| hasher.update(kv.encode_length_delimited_to_vec()));
    }
    let hash = hasher.finalize();
    let hash = u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]);
    Ok(HashResponse {
        header: call.header(state.revision),
        hash,
        compact_revision: state.compacted,
    })
}

/// Sends the leases, users and roles, and the keys as of one revision, in the format of [`crate::copy`].
pub async fn snapshot(
    call: Call,
    mut requests: Requests<Empty>,
    responses: Responses<SnapshotResponse>,
) -> Result<(), Status> {
    requests.only().await?;
    let call = call.identified().await?;
    require_root(&call).await?;
    let is_led = call.identity.read().leader.is_some();
    let published = freeze(&call, &*call.state(is_led).await?).await?;
    let (revision, permit) = (published.state.revision, call.permit().await?);
    let send = async |mut bytes: Bytes, is_last: bool| {
        while !bytes.is_empty() {
            // The client may lose its permission while it reads.
            let checked = permit.check(&call.hub.current(), |access| access.root());
            checked.map_err(|error| untranslated(status(error)))?;
            let blob = bytes.split_to(bytes.len().min(BLOB_LEN));
            // The length is not known in advance. Clients stop at 0.
            let remaining_bytes = bytes.len() as u64 + u64::from(!is_last);
            let header = call.header(revision);
            responses.send(vec![SnapshotResponse { header, remaining_bytes, blob }]).await?;
        }
        Ok::<(), Status>(())
    };
    let mut writer = SnapshotWriter::new(revision);
    let leases = call.read(Arc::clone(&published), true, |view| view.leases()).await?;
    leases.into_iter().for_each(|lease| writer.add(Item::Lease(lease)));
    if let Some(auth) = &published.state.auth {
        let names = |view: &mut View<'_>| Ok([view.role_names()?, view.user_names()?]);
        let [roles, users] = call.read(Arc::clone(&published), true, names).await?;
        for (name, is_user) in
            roles.into_iter().zip(repeat(false)).chain(users.into_iter().zip(repeat(true)))
        {
            let frozen = Arc::clone(&published);
            let read = move |view: &mut View<'_>| match is_user {
                true => Ok(view.user(&name)?.map(Item::User)),
                false => Ok(view.role(&name)?.map(Item::Role)),
            };
            let item = call.readers.page(move || frozen.read(read)).await.map_err(status)?;
            item.into_iter().for_each(|item| writer.add(item));
            send(writer.take(), false).await?;
        }
        let (enabled, auth_revision) = (auth.is_enabled, auth.revision);
        writer.add(Item::Auth(AuthStatusResponse { header: None, enabled, auth_revision }));
    }
    let mut pages = Pages { call: &call, published, revision, from: Bytes::new() };
    while let Some(page) = pages.next().await? {
        page.into_iter().for_each(|kv| writer.add(Item::Key(kv)));
        send(writer.take(), false).await?;
    }
    send(writer.finish(), true).await
}
