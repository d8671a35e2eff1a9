//! Requests and messages between clusters that have the same secret.

use crate::cluster::leader::job::Job;
use crate::cluster::member::Member;
use crate::cluster::probes::REPORT;
use crate::cluster::router::Trip;
use crate::cluster::wire::message::{Answer, Hello, Message, Outcome};
use crate::cluster::{Cluster, Running};
use crate::error::{Result, failed};
use crate::store;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

const ACTION: &str = "ask another cluster";

impl Cluster {
    /// The random id of the cluster; `None` before this member belongs to one. A restore or a [`reset`](super::reset) makes
    /// a cluster with a new id.
    #[must_use]
    pub fn id(&self) -> Option<u128> {
        self.link.member.peers.cluster.get().copied().map(u128::from_le_bytes)
    }

    /// Returns whether this cluster was made from a backup, an archive or a member of another cluster. Clients may then have
    /// seen writes that it lacks.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn is_restored(&self) -> Result<bool> {
        store::is_restored(&self.store())
    }

    /// Sends a request to the [`Application`](super::Application) of another cluster with the same secret, through its
    /// member at `address`. The request may run more than once. The caller must limit the wait.
    ///
    /// # Errors
    /// [`Error::Consensus`](crate::Error::Consensus) with the reason. The request may have run.
    pub fn run_at(&self, address: &str, request: Bytes) -> Running {
        let (peers, address) = (Arc::clone(&self.link.member.neighbours), address.to_owned());
        self.spawn(ACTION, async move {
            let answer = peers.ask(&address, &Message::Pass { request }).await;
            match answer.map_err(|silence| failed(ACTION, std::io::Error::from(silence)))? {
                Answer::Ran(outcomes) => match &outcomes[..] {
                    [Outcome::Done(answer, _)] => Ok(answer.clone()),
                    _ => Err(failed(ACTION, "it sent an unexpected answer")),
                },
                Answer::Later(reason) => Err(failed(ACTION, reason)),
                _ => Err(failed(ACTION, "it runs an earlier release")),
            }
        })
    }

    /// Fetches the [report](Cluster::report_with) of a member of the cluster `id`, and its clock in milliseconds since 1970.
    #[doc(hidden)]
    pub fn report_at(&self, id: u128, address: &str, within: Duration) -> Running<(String, u64)> {
        let (peers, address) = (Arc::clone(&self.link.member.neighbours), address.to_owned());
        self.spawn(ACTION, async move {
            let (cluster, hello) = (id.to_le_bytes(), Message::Hello(Hello::default()));
            // An empty member at this address would take a probe for the claim of its own cluster.
            if let Ok(Answer::Hello(hello)) = peers.ask_within(&address, &hello, within).await
                && hello.cluster == Some(cluster)
                && let probe = (Message::Probe { cluster, from: hello.id })
                && let Ok(Answer::Probed(mut it)) = peers.ask_within(&address, &probe, within).await
            {
                return Ok((it.labels.remove(REPORT).unwrap_or_default(), it.wall_ms));
            }
            Err(failed(ACTION, "no member of that cluster answers"))
        })
    }

    /// As [`Cluster::broadcast`], to members of other clusters with the same secret. Each is given by the [id](Cluster::id) of
    /// its cluster, and by its address.
    pub fn broadcast_to<'a>(&self, members: impl Iterator<Item = (u128, &'a str)>, message: Bytes) {
        let members = members.map(|(cluster, address)| (cluster.to_le_bytes(), address.to_owned()));
        self.link.member.tell(&self.link.runtime, members, &message);
    }
}

impl Member {
    /// Answers [`Message::Pass`].
    pub(crate) async fn pass(&self, request: Bytes) -> Answer {
        // The box keeps the futures of all other messages small.
        match Box::pin(self.router.run(Trip::Alone, Job::Application(request))).await {
            Ok((answer, index)) => Answer::Ran(vec![Outcome::Done(answer, index)]),
            Err(error) => Answer::Later(error.to_string()),
        }
    }
}
