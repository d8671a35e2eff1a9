//! Sends steps to the leader of this group, or to another group through any of its members.

use bytes::Bytes;
use slotcask_groups::{Answer, Group, Report, Request, Row, Step};
use slotcask_raft::Cluster;
use slotcask_raft::cluster::Running;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// Maximum wait for one member of another group. It covers an election there.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Maximum wait for a group that listens for others after its start, and the pause between the attempts.
const LISTENED_WITHIN: Duration = Duration::from_secs(15);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Why a step is not known to be committed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// No leader has answered. The step may have been committed.
    #[error("{0}")]
    Silent(String),
    /// The step may succeed later.
    #[error("{0}")]
    Later(String),
    #[error("{0}")]
    Refused(String),
}

/// The report that a step has asked for.
pub type Asked = Result<Option<Box<Report>>, Failure>;

/// A member's way to all groups.
#[derive(Debug, Clone)]
pub struct Link(pub Arc<Cluster>);

pub fn encode(step: Step, rows: Vec<Row>) -> Bytes {
    Request { step, rows }.encode().into()
}

/// The addresses of a group's members, its leader first.
pub fn addresses(group: &Group) -> Vec<String> {
    group.nodes.iter().map(|node| node.address.clone()).collect()
}

/// Takes the report from the answer to a step that asks for one.
pub fn report(asked: Asked) -> Result<Box<Report>, Failure> {
    asked?.ok_or_else(|| Failure::Refused("the answer lacks a report".to_owned()))
}

/// Repeats a step while its group has just started, and listens for others.
pub async fn insist<F: Future<Output = Asked>>(ask: impl Fn() -> F) -> Asked {
    let began = Instant::now();
    loop {
        match ask().await {
            Err(Failure::Later(_)) if began.elapsed() < LISTENED_WITHIN => sleep(AGAIN_AFTER).await,
            asked => return asked,
        }
    }
}

async fn answer(running: Running) -> Asked {
    let bytes = running.await.map_err(|error| {
        Failure::Silent(match error {
            slotcask_raft::Error::Consensus { reason, .. } => reason,
            error => error.to_string(),
        })
    })?;
    match Answer::decode(&bytes) {
        Ok(Answer::Done { report }) => Ok(report),
        Ok(Answer::Later { reason }) => Err(Failure::Later(reason)),
        Ok(Answer::Refused { reason }) => Err(Failure::Refused(reason)),
        Err(_) => Err(Failure::Refused("the leader runs another release of slotcask".to_owned())),
    }
}

impl Link {
    /// Commits a step in this group, at most once.
    pub async fn own(&self, step: Step, rows: Vec<Row>) -> Asked {
        answer(self.0.run(encode(step, rows))).await
    }

    /// Sends a request to one member after another, until one has an answer of its leader.
    pub async fn at(&self, addresses: &[String], request: &Bytes, within: Duration) -> Asked {
        let mut reasons = Vec::new();
        for address in addresses {
            match timeout(within, answer(self.0.run_at(address, request.clone()))).await {
                Ok(Err(Failure::Silent(reason))) => reasons.push(format!("{address}: {reason}")),
                Ok(asked) => return asked,
                Err(_) => reasons.push(format!("{address}: it does not answer")),
            }
        }
        Err(Failure::Silent(reasons.join("; ")))
    }

    /// As [`Link::at`], for a step without rows.
    pub async fn other(&self, addresses: &[String], step: Step) -> Asked {
        self.at(addresses, &encode(step, Vec::new()), ANSWER_WITHIN).await
    }

    /// Gives a report to all groups that it names, so that none waits for its next look. Returns the failures.
    pub async fn announce(&self, report: Box<Report>, within: Duration) -> Vec<String> {
        let groups = report.known.as_ref().map(|known| known.groups.clone()).unwrap_or_default();
        let (request, mut tasks) = (encode(Step::Hear { report }, Vec::new()), JoinSet::new());
        for group in groups {
            let (link, request) = (self.clone(), request.clone());
            tasks.spawn(async move {
                let heard = link.at(&addresses(&group), &request, within).await;
                heard.err().map(|failure| format!("the group {}: {failure}", group.id))
            });
        }
        tasks.join_all().await.into_iter().flatten().collect()
    }
}
