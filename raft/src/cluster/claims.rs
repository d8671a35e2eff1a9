//! Keeps two clusters from serving in each other's place.
//!
//! A member with an empty directory cannot tell a first start from a lost disk, but its old cluster can: each member
//! that finds a stranger at the address of another one claims that address. Only members with the same secret do so.
//!
//! | the member at the address | on a claim |
//! | --- | --- |
//! | is empty | never founds a cluster, also after a restart, and waits for the leader to replace the old member |
//! | has a store, and has not served it in this cluster | ends if a leader claims: the old cluster still runs |
//! | serves a cluster that was made from the store of the claimant's cluster | ends the claimant, which then refuses to start |
//! | serves a cluster that was founded empty | ends if a leader claims, or if it is the only voter |
//! | serves any other cluster | logs a warning |

use crate::cluster::SILENCE_MAX;
use crate::cluster::member::Member;
use crate::cluster::peers::ANSWER_TIME;
use crate::cluster::wire::message::{Answer, Claim, ClusterId, Message};
use crate::error::{Error, Result};
use crate::machine::files;
use crate::store::former_members;
use slotcask_format::mutants;
use slotcask_io::Env;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An empty file that exists while another cluster may own the address of the member.
const FILE: &str = "unconfirmed";
/// An empty file that exists once the member has met the successor of its cluster.
const REPLACED: &str = "replaced";

/// Claims of members without a leader count as one series unless they are this far apart. A series must last as long
/// before it ends a member, because a claimant that has just started may have an old list of members.
const SERIES: Duration = Duration::from_secs(4);
/// Interval of checks for claims.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The claims to this member's address.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// [`FILE`] exists. The member serves nothing meanwhile.
    pub is_unconfirmed: bool,
    /// The last cluster that has contacted this member while it was empty.
    pub cluster: Option<ClusterId>,
    /// Time of the first and the last claim of the current series.
    series: Option<(Instant, Instant)>,
}

impl Claims {
    /// Reads the state of the member in `dir`.
    pub(crate) fn read(env: &Env, dir: &Path) -> Result<Self> {
        Ok(Self { is_unconfirmed: env.disk.stat(&dir.join(FILE))?.is_some(), ..Self::default() })
    }

    /// Notes a claim, and returns the duration of its series.
    fn note(&mut self) -> Duration {
        let now = Instant::now();
        let current = self.series.filter(|(_, last)| now - *last < SERIES);
        now - self.series.insert((current.map_or(now, |(first, _)| first), now)).0
    }
}

/// Refuses the member in `dir` if it has met the successor of its cluster.
pub(crate) fn check_not_replaced(env: &Env, dir: &Path) -> Result<()> {
    match env.disk.stat(&dir.join(REPLACED))? {
        Some(_) => Err(Error::Founding { reason: replaced(dir, "a member that it has met") }),
        None => Ok(()),
    }
}

fn replaced(dir: &Path, by: &str) -> String {
    format!(
        "its cluster was replaced: {by} belongs to a cluster that was made from its data. Start this one with an empty directory and run `slotcask cluster add`; `slotcask cluster leave` copies the data in {}. To give up the new cluster instead, stop its members, and remove the file `{REPLACED}` there",
        dir.display()
    )
}

/// Makes the member in `dir` listen for claims before it serves.
pub(crate) fn mark_unconfirmed(env: &Env, dir: &Path) -> Result<()> {
    files::replace_small(env, dir, FILE, &[0])
}

impl Member {
    /// Tells the stranger at `address` that the address belongs to `cluster`.
    pub(crate) async fn claim(&self, cluster: ClusterId, address: &str) {
        let (from, own) = (self.node.id(), self.identity.lock().address.clone());
        let leads = self.leader(SILENCE_MAX) == Some(from);
        let claim = Message::Claim(Claim { cluster, from, address: own, leads });
        // Earlier releases refuse the message.
        if let Ok(Answer::Replaced) = self.peers.ask_within(address, &claim, ANSWER_TIME).await {
            // Without the file, the old members would serve again whenever the new cluster is out of their reach.
            if let Err(error) = files::replace_small(&self.env, &self.dir, REPLACED, &[0]) {
                tracing::warn!(%error, "the end of this member's cluster could not be recorded");
            }
            self.end_with(replaced(&self.dir, &format!("the member at {address}")));
        }
    }

    /// Notes that `cluster` has a member at this address. No-op unless this member is empty.
    pub(crate) fn contacted_by(&self, cluster: ClusterId) {
        let identity = self.identity.lock();
        if identity.cluster.is_some() || mutants::active("founder_ignores_contact") {
            return;
        }
        let mut claims = self.claims.lock();
        claims.note();
        if !identity.has_store {
            claims.cluster = Some(cluster);
            self.doubt(&mut claims);
        }
    }

    /// Answers the claim of a member.
    pub(crate) fn claimed(&self, claim: &Claim) -> Answer {
        let identity = self.identity.lock().clone();
        let (by, own) = (&claim.address, &identity.address);
        if identity.cluster == Some(claim.cluster) {
            return Answer::Done;
        }
        if identity.cluster.is_none() && !identity.has_store {
            self.contacted_by(claim.cluster);
            return Answer::Done;
        }
        let handler = self.node.handler();
        let former = former_members(&handler.machine().store());
        let (Ok(former), Some(_)) = (former, handler.last_applied()) else {
            return Answer::Later("this member has no store yet".to_owned());
        };
        let is_alone = self.node.state().voters == BTreeSet::from([identity.id]);
        let mut claims = self.claims.lock();
        let (lasts, is_new) = (claims.note(), claims.is_unconfirmed || identity.cluster.is_none());
        let yields = match &former {
            Some(_) if is_new => claim.leads,
            Some(former) if former.contains(&claim.from) => {
                let is_silent = mutants::active("old_members_outlive_reset");
                return if is_silent { Answer::Done } else { Answer::Replaced };
            }
            Some(_) => false,
            None => claim.leads || is_alone && (is_new || lasts >= SERIES),
        };
        if yields && !mutants::active("second_cluster_ignores_claim") {
            // A service manager may start the member again.
            if identity.cluster.is_some() {
                self.doubt(&mut claims);
            }
            self.end_with(format!(
                "the member at {by} belongs to another cluster with the same secret, which has a member at {own} too. To rejoin that cluster, start this member with an empty directory; `slotcask cluster leave` copies the data in {}. To replace that cluster, stop all its members",
                self.dir.display()
            ));
        } else if self.may_tell_refusal() {
            tracing::warn!(
                address = by,
                "a member of another cluster has this address on its list: stop that member"
            );
        }
        Answer::Done
    }

    /// Records durably that another cluster may own this address.
    fn doubt(&self, claims: &mut Claims) {
        if !std::mem::replace(&mut claims.is_unconfirmed, true)
            && let Err(error) = mark_unconfirmed(&self.env, &self.dir)
        {
            tracing::warn!(%error, "the claim of another cluster could not be recorded");
        }
    }

    /// Records that this address belongs to the member's own cluster.
    pub(crate) fn confirm_address(&self) -> Result<()> {
        let mut claims = self.claims.lock();
        let path = self.dir.join(FILE);
        if claims.is_unconfirmed && self.env.disk.stat(&path)?.is_some() {
            self.env.disk.remove(&path)?;
            self.env.disk.sync_dir(&self.dir)?;
        }
        *claims = Claims::default();
        Ok(())
    }

    /// Waits for claims for `time`. After a claim, also waits for the election that the claimants may be holding.
    ///
    /// # Errors
    /// If a claim has ended this member.
    pub(crate) async fn listen_for_claims(&self, time: Duration) -> Result<()> {
        let began = Instant::now();
        loop {
            if let Some(error) = self.trouble.borrow().clone() {
                return Err(error);
            }
            let is_claimed = self.claims.lock().series.is_some();
            if began.elapsed() >= if is_claimed { time + self.failover_time } else { time } {
                return Ok(());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Takes this member out of service, for a reason that includes the remedy.
    pub(crate) fn end_with(&self, reason: String) {
        let error = Error::Founding { reason };
        self.evaluator.queue.close();
        if self.trouble.send_replace(Some(error.clone())).is_none() {
            tracing::error!("{error}");
        }
    }
}
