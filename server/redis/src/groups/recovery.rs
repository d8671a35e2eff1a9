//! Carries out a [recovery](slotcask_groups::recovery) of all groups, from any member.

use crate::groups::link::{Failure, Link, addresses, insist, report};
use slotcask_groups::recovery::{self, Plan};
use slotcask_groups::{Group, GroupId, Refusal, Report, Standing, Step};
use slotcask_raft::Cluster;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An operator's request to compare the owners of all hash slots, and to let restored groups serve again.
#[derive(Debug, Clone, Default)]
pub struct Recovery {
    /// Members of groups whose addresses the others may not know.
    pub members: Vec<String>,
    /// The groups that will not return.
    pub lost: Vec<GroupId>,
    /// The operator accepts the findings.
    pub assigns: bool,
}

/// Why a recovery has stopped. The text says what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RecoveryError(String);

impl From<Refusal> for RecoveryError {
    fn from(refusal: Refusal) -> Self {
        Self(refusal.to_string())
    }
}

fn interrupted(group: &Group) -> impl FnOnce(Failure) -> RecoveryError + use<> {
    let id = group.id;
    move |failure| RecoveryError(format!("the group {id}: {failure}. Run the command again"))
}

/// Fails if a group was restored beside a cluster that still serves as that group.
async fn expect_no_twin(link: &Link, reports: &[Report]) -> Result<(), Refusal> {
    let mut seen = BTreeSet::from_iter(reports.iter().map(|report| report.own.cluster));
    for report in reports {
        for group in report.known.iter().flat_map(|known| &known.groups) {
            if reports.iter().all(|it| it.own.id != group.id) || !seen.insert(group.cluster) {
                continue;
            }
            let found = link.other(&addresses(group), Step::Look { digest: None }).await;
            let serves =
                |own: &Group| own.cluster == group.cluster && own.standing != Standing::Restored;
            if found.is_ok_and(|it| it.is_some_and(|it| serves(&it.own))) {
                return Err(Refusal::Twins(group.id));
            }
        }
    }
    Ok(())
}

impl Recovery {
    /// Returns the plan, and whether all groups have it. They do not if it has findings, and [`Recovery::assigns`] is not set.
    ///
    /// # Errors
    /// If a group does not answer, or the groups do not belong together.
    pub async fn run(self, cluster: Arc<Cluster>) -> Result<(Plan, bool), RecoveryError> {
        let link = Link(cluster);
        let mut reports = self.gather(&link).await?;
        let is_restored = |it: &&Report| it.own.standing == Standing::Restored;
        if reports.iter().any(|it| is_restored(&it)) {
            // The groups that these have forgotten report while they listen.
            for Report { own, .. } in reports.iter().filter(is_restored) {
                let members = addresses(own);
                insist(|| link.other(&members, Step::PROBE)).await.map_err(interrupted(own))?;
            }
            reports = self.gather(&link).await?;
        }
        expect_no_twin(&link, &reports).await?;
        let generation = recovery::generation(&reports, link.0.time_ms());
        for held in &mut reports {
            let (cluster, members) = (held.own.cluster, addresses(&held.own));
            let hold = || link.other(&members, Step::Hold { cluster, generation });
            let answer = report(insist(hold).await);
            *held = *answer.map_err(interrupted(&held.own))?;
        }
        let plan = recovery::plan(&reports, &self.lost, generation)?;
        if !plan.findings.is_empty() && !self.assigns {
            return Ok((plan, false));
        }
        for Report { own, .. } in &reports {
            let (cluster, origin, known) = (own.cluster, plan.origin, plan.known.clone());
            let resume = Step::Resume { cluster, generation, origin, known };
            link.other(&addresses(own), resume).await.map_err(interrupted(own))?;
        }
        Ok((plan, true))
    }

    /// Gets the reports of the named groups, and of all that these know.
    async fn gather(&self, link: &Link) -> Result<Vec<Report>, RecoveryError> {
        let look = || Step::Look { digest: None };
        let own = report(link.own(look(), Vec::new()).await);
        let mut reports = vec![*own.map_err(|failure| RecoveryError(failure.to_string()))?];
        for address in &self.members {
            let named = report(link.other(std::slice::from_ref(address), look()).await);
            let named = named.map_err(|failure| RecoveryError(failure.to_string()))?;
            if reports.iter().all(|known| known.own.cluster != named.own.cluster) {
                reports.push(*named);
            }
        }
        let mut silent = Vec::new();
        loop {
            let missing = recovery::missing(&reports, &self.lost)?;
            let Some(group) = missing.into_iter().find(|it| !silent.contains(&it.id)) else {
                break;
            };
            let (id, answer) = (group.id, report(link.other(&addresses(&group), look()).await));
            // A new, empty group at these addresses has the id of the first one.
            let is_it = |it: &Report| {
                it.own.id == id && !(it.can_join() && it.own.standing == Standing::Serving)
            };
            let reason = match answer {
                Ok(found) if is_it(&found) => {
                    reports.push(*found);
                    continue;
                }
                Ok(_) => "another group has its addresses".to_owned(),
                Err(failure) => failure.to_string(),
            };
            if !self.lost.contains(&id) {
                return Err(RecoveryError(format!(
                    "the group {id} does not answer ({reason}). Start it, and name one of its members if its addresses are new. If it is lost for good, give --without {id}"
                )));
            }
            silent.push(id);
        }
        let mut known = reports.iter().filter_map(|report| report.known.as_ref());
        let removed = known.next().map(|known| &known.removed[..]).unwrap_or_default();
        let is_unknown = |id: &&GroupId| !silent.contains(id) && !removed.contains(id);
        match self.lost.iter().find(is_unknown) {
            Some(id) if !known.any(|it| it.removed.contains(id)) => {
                Err(Refusal::UnknownGroup(*id).into())
            }
            _ => Ok(reports),
        }
    }
}
