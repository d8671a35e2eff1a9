//! The Cluster service, and the `MoveLeader` call.

use crate::call::Call;
use crate::service::{Service, status, stopped};
use slotcask_mvcc::wire::{
    HeaderResponse, Member, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest,
    MemberUpdateRequest, MembersResponse, MoveLeaderRequest,
};
use slotcask_raft::cluster::{Change, MemberStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// Maximum wait for a membership change to appear in this member's list.
const SEEN_WITHIN: Duration = Duration::from_secs(1);
/// Time after which `MemberAdd` answers, although the new member still catches up. `etcdctl` waits for 5 seconds.
const ADDED_WITHIN: Duration = Duration::from_secs(3);

impl Service {
    /// This member, as it announces itself.
    pub fn own_member(&self) -> Member {
        let name = self.cluster().map_or("default".to_owned(), |cluster| cluster.status().address);
        let urls = std::iter::once(&self.options.url).chain(&self.options.other_urls);
        let (id, client_urls) = (self.identity.read().member, urls.cloned().collect());
        Member { id, name, client_urls, ..Member::default() }
    }

    async fn members(&self, is_linearizable: bool) -> Result<Vec<Member>, Status> {
        let published = self.state(is_linearizable).await?;
        let own = self.own_member();
        let Some(cluster) = self.cluster() else { return Ok(vec![own]) };
        let describe = |MemberStatus { id, address, votes, .. }| {
            let announced = match id == own.id {
                true => Some(own.clone()),
                false => published.read(|view| view.member(id)).map_err(status)?,
            };
            let client_urls = announced.unwrap_or_default().client_urls;
            let peer_urls = vec![format!("http://{address}")];
            Ok(Member { id, name: address, peer_urls, client_urls, is_learner: !votes })
        };
        cluster.status().members.into_iter().map(describe).collect()
    }

    async fn member(&self, id: u64) -> Result<Option<Member>, Status> {
        Ok(self.members(true).await?.into_iter().find(|member| member.id == id))
    }

    /// Applies a membership change. Returns the members once `is_seen` holds for them, or after `SEEN_WITHIN`.
    /// The change goes on if the future is dropped, because it has several steps.
    async fn change(
        &self,
        change: Change,
        is_seen: impl Fn(&[Member]) -> bool,
    ) -> Result<MembersResponse, Status> {
        let single = "slotcask: a single server has no other members: start it with --cluster";
        let cluster = self.cluster().ok_or_else(|| Status::failed_precondition(single))?;
        let refused = |error| Status::failed_precondition(format!("slotcask: {error}"));
        let cluster = Arc::clone(cluster);
        let task = tokio::spawn(async move {
            cluster.change(change.clone()).await.inspect_err(|error| {
                tracing::warn!(
                    ?change,
                    error = error.to_string(),
                    "a change of members has failed"
                );
            })
        });
        task.await.map_err(|_| stopped())?.map_err(refused)?;
        let start = Instant::now();
        loop {
            let members = self.members(false).await?;
            if is_seen(&members) || start.elapsed() >= SEEN_WITHIN {
                return Ok(MembersResponse { header: self.header(0), members });
            }
            Self::pause().await;
        }
    }
}

fn not_found() -> Status {
    Status::not_found("etcdserver: member not found")
}

/// Returns the address in the only URL of a member.
fn peer_address(urls: &[String]) -> Result<&str, Status> {
    let address = match urls {
        [url] => url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")),
        _ => None,
    };
    let has_port =
        |it: &&str| it.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let invalid = || Status::invalid_argument("etcdserver: given member URLs are invalid");
    address.filter(has_port).ok_or_else(invalid)
}

pub async fn list(call: Call, request: MemberListRequest) -> Result<MembersResponse, Status> {
    // As in etcd 3.5.24, this needs no login: Patroni lists the members before it authenticates.
    call.permit().await?;
    let members = call.members(request.linearizable).await?;
    Ok(MembersResponse { header: call.header(0), members })
}

pub async fn add(call: Call, request: MemberAddRequest) -> Result<MemberAddResponse, Status> {
    call.require_root().await?;
    let address = peer_address(&request.peer_urls)?;
    let is_new = |member: &Member| member.name == address;
    // A repeat completes the addition of a voter that is still a learner.
    let exists = |member: &Member| is_new(member) && (request.is_learner || !member.is_learner);
    if call.members(true).await?.iter().any(exists) {
        return Err(Status::failed_precondition("etcdserver: Peer URLs already exists"));
    }
    let change = Change::Add { address: address.to_owned(), votes: !request.is_learner };
    let is_added = |member: &Member| is_new(member) && member.is_learner == request.is_learner;
    let listed = async {
        sleep(ADDED_WITHIN).await;
        loop {
            let members = call.members(false).await?;
            if members.iter().any(is_new) {
                return Ok::<_, Status>(MembersResponse { header: call.header(0), members });
            }
            Service::pause().await;
        }
    };
    let MembersResponse { header, members } = tokio::select! {
        added = call.change(change, |members| members.iter().any(is_added)) => added?,
        listed = listed => listed?,
    };
    let member = members.iter().find(|member| is_new(member)).cloned().unwrap_or_default();
    Ok(MemberAddResponse { header, member: Some(member), members })
}

pub async fn remove(call: Call, request: MemberId) -> Result<MembersResponse, Status> {
    call.require_root().await?;
    let address = call.member(request.id).await?.ok_or_else(not_found)?.name;
    let is_gone = |members: &[Member]| members.iter().all(|member| member.id != request.id);
    call.change(Change::Remove { address }, is_gone).await
}

/// Moves a member to another address. Its files belong to its address, so the empty member that runs at the new one
/// takes its place. That one catches up before the old one is removed.
pub async fn update(call: Call, request: MemberUpdateRequest) -> Result<MembersResponse, Status> {
    call.require_root().await?;
    let address = peer_address(&request.peer_urls)?.to_owned();
    let members = call.members(true).await?;
    let old = members.iter().find(|member| member.id == request.id).ok_or_else(not_found)?.clone();
    // A single server has no use for a peer address.
    if old.name == address || call.cluster().is_none() {
        return Ok(MembersResponse { header: call.header(0), members });
    }
    if members.iter().any(|member| member.name == address) {
        return Err(Status::failed_precondition("etcdserver: Peer URLs already exists"));
    }
    // The copy may take longer than the client waits, and a task of its own still completes both steps.
    let replace = tokio::spawn(async move {
        let add = Change::Add { address: address.clone(), votes: !old.is_learner };
        call.change(add, |members| members.iter().any(|member| member.name == address)).await?;
        let is_gone = |members: &[Member]| members.iter().all(|member| member.id != old.id);
        let removed = call.change(Change::Remove { address: old.name.clone() }, is_gone).await;
        if let Err(error) = removed.as_ref().map_err(Status::message) {
            tracing::warn!(old.name, error, "a member has a successor, but stays: remove it");
        }
        removed
    });
    replace.await.map_err(|_| stopped())?
}

pub async fn promote(call: Call, request: MemberId) -> Result<MembersResponse, Status> {
    call.require_root().await?;
    let member = call.member(request.id).await?.ok_or_else(not_found)?;
    if !member.is_learner {
        return Err(Status::failed_precondition("etcdserver: can only promote a learner member"));
    }
    let votes = |members: &[Member]| members.iter().any(|it| it.id == request.id && !it.is_learner);
    call.change(Change::Add { address: member.name, votes: true }, votes).await
}

pub async fn move_leader(call: Call, request: MoveLeaderRequest) -> Result<HeaderResponse, Status> {
    call.require_root().await?;
    let voter = call.member(request.target_id).await?.filter(|member| !member.is_learner);
    let unfit = || Status::failed_precondition("etcdserver: bad leader transferee");
    let address = voter.ok_or_else(unfit)?.name;
    if call.cluster().is_some() {
        let leads = |_: &[Member]| call.identity.read().leader == Some(request.target_id);
        call.change(Change::Lead { address }, leads).await?;
    }
    // etcd sends no header here.
    Ok(HeaderResponse::default())
}
