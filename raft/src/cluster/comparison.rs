//! Compares the rows of all members at one entry, while clients keep writing.

use crate::cluster::leader::evaluator::PATIENCE;
use crate::cluster::leader::job::Job;
use crate::cluster::member::Member;
use crate::cluster::router::Trip;
use crate::cluster::wire::message::{Answer, Message};
use crate::cluster::wire::request::Request;
use crate::consensus::NodeState;
use crate::error::Result;
use crate::store::Digest;
use futures_util::future::join_all;
use std::sync::Arc;

/// Result of [`Cluster::compare`](crate::Cluster::compare).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// Index of the entry at which the members have read their rows.
    pub index: u64,
    /// Address of each member, with its digest or the reason why there is none.
    pub members: Vec<(String, Result<Digest, String>)>,
}

impl Comparison {
    /// Returns whether all members have answered with the same digest.
    #[must_use]
    pub fn agree(&self) -> bool {
        self.members.iter().all(|(_, digest)| digest.is_ok() && *digest == self.members[0].1)
    }
}

impl Member {
    pub(crate) async fn compare_members(self: Arc<Self>) -> Result<Comparison> {
        let (_, index) = self.router.run(Trip::Once, Job::Own(Request::Digest.into())).await?;
        // A member that lags may not know all others yet.
        let has_it = |state: &NodeState| state.applied.is_some_and(|last| last.index >= index);
        let (state, member) = (self.node.wait_until(PATIENCE, has_it).await?, &self);
        let digests = state.members.into_iter().map(|(id, address)| async move {
            let digest = match id == member.node.id() {
                true => Arc::clone(member).digest(index).await,
                false => member.ask_for_digest(&address, index).await,
            };
            (address, digest)
        });
        let mut members = join_all(digests).await;
        members.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        Ok(Comparison { index, members })
    }

    async fn ask_for_digest(&self, address: &str, index: u64) -> Result<Digest, String> {
        let cluster = self.peers.cluster.get().copied().unwrap_or_default();
        let message = Message::Digest { cluster, index };
        match self.peers.ask_patiently(address, &message).await {
            Ok(Answer::Digest(digest)) => Ok(digest),
            Ok(Answer::Refused(why)) => Err(why),
            Ok(_) => Err("it sent an unexpected answer".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The digest of this member at an entry.
    pub(crate) async fn digest(self: Arc<Self>, index: u64) -> Result<Digest, String> {
        let read = self.node.blocking(move |handler| {
            handler.wait_applied(index, PATIENCE)?;
            handler.machine().digest(index)
        });
        let read =
            read.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        read.ok_or_else(|| "it was catching up: repeat this".to_owned())
    }
}
