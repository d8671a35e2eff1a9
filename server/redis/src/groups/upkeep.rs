//! The background work of a member of a group.

use crate::groups::confirm;
use crate::groups::link::{self, Link};
use crate::groups::mover::{Mover, has_work};
use crate::lanes;
use crate::server::Server;
use slotcask_groups::{Group, GroupId, HashSlots, Report, Standing, State, Step};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// Interval of looks at the state, on a member of a group and on any other.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];
/// Pause between two requests for the report of a group, and after a failure of the mover.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Minimum interval between two warnings of the mover.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Runs until the server is dropped, or the task is aborted.
pub async fn run(weak: Weak<Server>, cluster: Arc<slotcask_raft::Cluster>) {
    let link = Link(cluster);
    let (mut tasks, mut asking) = (JoinSet::new(), BTreeMap::<GroupId, AbortHandle>::new());
    let (mut mover, mut seen) = (None::<AbortHandle>, None);
    if let Some(server) = weak.upgrade() {
        tasks.spawn(confirm::run(server, link.clone()));
    }
    while let Some(server) = weak.upgrade() {
        let has_hash_slots = server.keyspace.has_hash_slots();
        if server.keyspace.has_stored_ownership() {
            let own = Arc::clone(&server);
            match server.keyspace.current_ownership() {
                Err(slotcask::Error::WouldBlock) => {
                    drop(lanes::run_apart(move || own.keyspace.current_ownership()).await);
                }
                _ => drop(own),
            }
        }
        let (state, cluster) =
            (server.keyspace.ownership.latest(), server.keyspace.ownership.cluster);
        if has_hash_slots && seen.as_ref().is_none_or(|(version, _)| *version != state.version) {
            server.clients.note_hash_slots();
            let is_down = state.standing(cluster) == Standing::Restored;
            let served = if is_down { HashSlots::default() } else { state.owned() };
            let before = seen.replace((state.version, served.clone()));
            if before.is_some_and(|(_, before)| !before.without(&served).is_empty()) {
                server.tell_of_lost_hash_slots();
            }
        }
        while tasks.try_join_next().is_some() {}
        asking.retain(|_, task| !task.is_finished());
        if link.0.leads_in().is_some() {
            for group in &state.known.groups {
                let ask = || tasks.spawn(ask(Arc::clone(&server), link.clone(), group.clone()));
                asking.entry(group.id).or_insert_with(ask);
            }
            let may_work = has_work(&state, cluster) && server.doubt().is_none();
            if may_work && mover.as_ref().is_none_or(AbortHandle::is_finished) {
                mover = Some(tasks.spawn(work(Arc::clone(&server), link.clone())));
            }
        }
        drop(server);
        sleep(LOOK_EVERY[usize::from(!has_hash_slots)]).await;
    }
}

impl Server {
    /// Clients that wait for keys, cache them or subscribe to shard channels must turn to the new owner.
    fn tell_of_lost_hash_slots(&self) {
        self.keyspace.tracking.all_changed();
        self.clients.waiters.renew_all();
        self.clients.channels.review_shard_channels();
    }
}

/// Runs the mover until it has no work, or this member no longer leads.
async fn work(server: Arc<Server>, link: Link) {
    let (ownership, mut warned_at) = (&server.keyspace.ownership, None::<Instant>);
    let (began, goes_on) = (Instant::now(), || {
        link.0.leads_in().is_some() && has_work(&ownership.latest(), ownership.cluster)
    });
    while goes_on() {
        let mover =
            Mover { server: Arc::clone(&server), link: link.clone(), runtime: Handle::current() };
        if let Err(reason) = lanes::run_apart(move || mover.work()).await {
            let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY);
            if is_due && began.elapsed() > ASK_EVERY && goes_on() {
                tracing::warn!(reason, "the rows of hash slots cannot be moved or deleted now");
                warned_at = Some(Instant::now());
            }
            // Writes may wait for the next attempt.
            sleep(LOOK_EVERY[usize::from(warned_at.is_some())]).await;
        }
    }
}

/// Asks one member of a group after another for its report. Helps a group that has lost track of this one.
async fn look(link: &Link, state: &State, group: &Group) -> Result<Box<Report>, String> {
    let look = || Step::Look { digest: Some(state.digest()) };
    let own = async || link::report(link.own(look(), Vec::new()).await).ok();
    let cluster = link.0.id().unwrap_or(0);
    let (mut reasons, mut single) = (Vec::new(), None);
    for address in link::addresses(group) {
        let at = std::slice::from_ref(&address);
        match link::report(link.other(at, look()).await) {
            Ok(it) if (it.origin, it.own.id) == (state.origin, group.id) => {
                if state.must_tell(cluster, &it)
                    && let Some(report) = own().await
                {
                    drop(link.other(at, Step::Hear { report }).await);
                }
                return Ok(it);
            }
            Ok(it) => {
                reasons.push(format!("{address}: it belongs to another group"));
                single = single.or(state.may_claim(cluster, &it).then_some(it.own));
            }
            Err(failure) => reasons.push(failure.to_string()),
        }
    }
    if let Some(single) = single
        && let Some(report) = own().await
    {
        let claim = Step::Claim { cluster: single.cluster, id: group.id, report };
        if link.other(&link::addresses(&single), claim).await.is_ok() {
            tracing::error!(group = %group.id, "a group has started without its files, or with very old ones: restore it, or run `slotcask group recover`");
        }
    }
    Err(reasons.join("; "))
}

/// Asks a group for its report, and commits that if it changes anything.
async fn ask(server: Arc<Server>, link: Link, group: Group) {
    let (step, reason) = match look(&link, &server.keyspace.ownership.latest(), &group).await {
        Ok(report) => (Step::Hear { report }, None),
        Err(reason) => (Step::Silence { group: group.id }, Some(reason)),
    };
    let context = slotcask_groups::Context {
        cluster: server.keyspace.ownership.cluster,
        ..Default::default()
    };
    let (ownership, mut is_known) = (&server.keyspace.ownership, true);
    if let Ok((_, Some(_))) = ownership.latest().apply(&step, &context) {
        match reason {
            Some(reason) => tracing::warn!(group = %group.id, reason, "a group does not answer"),
            None if group.standing == Standing::Silent => {
                tracing::info!(group = %group.id, "a group answers again");
            }
            None => {}
        }
        // After a failure, the next report has the same news.
        is_known = link.own(step.clone(), Vec::new()).await.is_ok();
    }
    if let (Step::Hear { report }, true) = (&step, is_known) {
        ownership.doubt.lock().note(&ownership.latest(), report, ownership.age_ms());
    }
    drop(server);
    sleep(ASK_EVERY).await;
}
