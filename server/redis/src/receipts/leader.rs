//! The age of all receipts, on the leader. Each leader counts from the moment at which it first sees a receipt, so no clocks
//! are compared.

use crate::backend::format::Answer;
use crate::keyspace::owners::Owners;
use crate::keyspace::receipt;
use crate::keyspace::tables::Slot;
use crate::receipts::{Id, LOOK_EVERY, RETURN_AFTER, VERDICTS_MAX, Verdict, send};
use crate::server::Server;
use crate::waiters::Waiters;
use bytes::Bytes;
use slotcask::CaskTable;
use slotcask_raft::{Cluster, Error};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// This finds the receipts whose confirmation has run in a batch that was not applied.
const RELOAD_EVERY: Duration = Duration::from_secs(600);

/// If a look comes this late, the leader was paused, and has missed renewals.
const PAUSED_FROM: Duration = Duration::from_secs(2);

/// The receipts of the latest term in which this member has led.
#[derive(Debug, Default)]
pub struct Ledger {
    term: u64,
    /// When each receipt was first seen, or last renewed.
    seen: HashMap<Id, Instant>,
    /// A receipt was forgotten since the last reading of all receipts.
    has_forgotten: bool,
}

impl Ledger {
    /// Restarts the time of receipts, which need not exist yet.
    pub fn note(&mut self, term: u64, ids: impl IntoIterator<Item = Id>) {
        if term > self.term {
            *self = Self { term, ..Self::default() };
        }
        let now = Instant::now();
        self.seen.extend(ids.into_iter().map(|id| (id, now)));
    }

    pub fn forget(&mut self, id: Id) {
        self.seen.remove(&id);
        self.has_forgotten = true;
    }

    pub fn has_expired(&self, term: u64, id: Id) -> bool {
        term == self.term && self.seen.get(&id).is_some_and(|at| at.elapsed() >= RETURN_AFTER)
    }

    /// The expired receipts. The latest comes first, so that the elements regain their order.
    fn expired(&self) -> Vec<Id> {
        let now = Instant::now();
        let mut all: Vec<_> =
            self.seen.iter().filter(|(_, at)| **at + RETURN_AFTER <= now).collect();
        all.sort_unstable_by_key(|(id, at)| Reverse((**at, **id)));
        all.into_iter().take(VERDICTS_MAX).map(|(id, _)| *id).collect()
    }
}

/// Answers a renewal. This member must still lead after the request has arrived, so that all later leaders count from a
/// later moment.
pub async fn renew(server: Arc<Server>, ids: Vec<Id>) -> Result<Bytes, Error> {
    let cluster = server.cluster.as_ref().ok_or(Error::Stopped)?;
    let term = cluster.leads_in().ok_or(Error::NotLeader { leader: None })?;
    server.clients.waiters.ledger.lock().note(term, ids);
    cluster.read().await?;
    if cluster.leads_in() != Some(term) {
        return Err(Error::NotLeader { leader: None });
    }
    Ok(Answer { done: 1, ..Answer::default() }.encode().into())
}

/// Returns the table of receipts, if there is one, once all earlier entries are applied.
async fn settled(server: &Weak<Server>, cluster: &Cluster) -> Option<CaskTable> {
    let find = || Some(server.upgrade()?.keyspace.find(Slot::META).ok()??.cask.clone());
    let meta = find()?;
    cluster.settle().await.ok().map(|_| meta)
}

/// Asks the sweeper, whose bookmark may spare a reading of all owner rows.
fn may_have_receipts(owners: &Owners) -> bool {
    if owners.may_have_receipts().is_none() {
        let (request, done) = std::sync::mpsc::channel();
        owners.ask(request);
        let _ = done.recv_timeout(LOOK_EVERY);
    }
    owners.may_have_receipts().unwrap_or(true)
}

fn stored_ids(meta: &CaskTable) -> Option<Vec<Id>> {
    let mut ids = Vec::new();
    for found in meta.iter() {
        match found {
            Ok((key, _)) => ids.extend(receipt::id_of(&key)),
            // The sweeper reports damaged rows.
            Err(error) if error.is_corruption() => {}
            Err(_) => return None,
        }
    }
    Some(ids)
}

/// Returns the elements of expired receipts, whenever this member leads.
pub(super) async fn expire(server: Weak<Server>, link: (&Cluster, &Waiters)) {
    let (cluster, ledger) = (link.0, &link.1.ledger);
    let mut loaded = None::<(u64, Instant)>;
    loop {
        let before = Instant::now();
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(term) = cluster.leads_in() else { continue };
        let is_due = |at: Instant| at.elapsed() >= RELOAD_EVERY && ledger.lock().has_forgotten;
        let is_current = |(of, at): (u64, Instant)| of == term && !is_due(at);
        loaded = loaded.filter(|it| is_current(*it) && before.elapsed() < PAUSED_FROM);
        let expired = ledger.lock().expired();
        if loaded.is_some() && expired.is_empty() {
            continue;
        }
        let Some(meta) = settled(&server, cluster).await else { continue };
        if loaded.is_none() {
            let Some(owners) = server.upgrade().map(|it| Arc::clone(&it.keyspace.owners)) else {
                return;
            };
            ledger.lock().has_forgotten = false;
            let load = move || {
                if may_have_receipts(&owners) { stored_ids(&meta) } else { Some(Vec::new()) }
            };
            if let Ok(Some(ids)) = tokio::task::spawn_blocking(load).await {
                ledger.lock().note(term, ids);
                loaded = Some((term, Instant::now()));
            }
            continue;
        }
        let (stored, gone): (Vec<_>, Vec<_>) =
            expired.into_iter().partition(|id| meta.size_on_disk(receipt::key(*id)) > 0);
        for id in gone {
            // The attempt may have been slow, and have run just now.
            let mut ledger = ledger.lock();
            if ledger.has_expired(term, id) {
                ledger.forget(id);
            }
        }
        let verdicts: Vec<_> = stored.iter().map(|id| (*id, Verdict::Expire)).collect();
        if !verdicts.is_empty()
            && let Some((done, false)) = send(link, &verdicts).await
        {
            tracing::warn!("the elements of a blocking pop cannot return now: run slotcask check");
            ledger.lock().note(term, stored.into_iter().take(done));
        }
    }
}
