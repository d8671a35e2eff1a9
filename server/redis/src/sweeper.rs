//! Deletes the parts that no head names, and counts the others against `maxmemory`.
//!
//! The sweeper of the server that leads works off a [list](crate::keyspace::owners::Owners) of suspects: it reads their
//! heads, and sweeps those without one. Its [`bookmark`] carries the list over a stop, a crash and a change of leader.
//! Without a usable bookmark, all values are suspects once. Followers apply its deletes.
//!
//! After a start, the first command that replaces or removes a key makes the sweeper read the names of all keys with
//! parts.

pub mod bookmark;
mod fields;

use crate::acl::initial::Storing;
use crate::backend::format::{self, Head, Kind};
use crate::error::CommandError;
use crate::keyspace::owners::{Owner, owner_id, owner_key, summary_of};
use crate::keyspace::tables::{BOOKMARK_KEY, Slot, Slots};
use crate::keyspace::view::{Evaluation, Sweep, View};
use crate::keyspace::{Keyspace, receipt};
use crate::lanes;
use crate::server::Server;
use bookmark::{Bookmark, Work};
use fields::Fields;
use slotcask::{CaskTable, Error, Snapshot};
use slotcask_groups::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Pause after a step with work, in which more work gathers, and after a step without progress.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Longest sleep, after which the sweeper notices a change of leader. It is also the shortest time between bookmarks.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// Maximum number of suspects that one step reviews, and of ids in a bookmark.
const SUSPECTS_MAX: usize = 2048;

/// Maximum number of ids that one step sweeps.
const IDS_MAX: usize = 256;

/// The state of the sweeper while its server leads.
#[derive(Debug)]
struct Sweeper {
    meta: CaskTable,
    parts: CaskTable,
    /// The tables that report to the list.
    observed: Slots,
    /// Ids whose key has no head that names them.
    orphans: BTreeMap<u64, Sweep>,
    /// Ids whose key belongs to another group, and the state of this group at their review. They wait for the end of their
    /// move or purge.
    foreign: BTreeSet<u64>,
    ownership: Option<Arc<State>>,
    /// The next step begins at this orphan, so that none holds up the others.
    next_id: u64,
    /// Maximum number of ids in the next step. A conflict on one key discards a whole step, so steps shrink beside busy keys.
    ids_max: usize,
    /// The [`Keyspace::sequence`] at which no new bookmark is needed.
    bookmarked: Option<u64>,
    bookmarked_at: Instant,
}

/// Runs until [`Owners::stop`](crate::keyspace::owners::Owners::stop). This thread also stores the initial users, and removes
/// expired [`fields`].
pub fn run(server: &Server, runtime: &Handle) {
    let (mut sweeper, mut users) = (None, Storing::default());
    let (owners, mut pause) = (&server.keyspace.owners, Duration::ZERO);
    let (mut fields, mut until_fields) = (None, IDLE_PAUSE);
    while let Some(requests) = owners.wait(pause.min(until_fields), pause == IDLE_PAUSE) {
        let lacks_users = users.attempt(server, runtime);
        pause = lanes::run(|| step(&mut sweeper, server, runtime)).unwrap_or_else(|error| {
            tracing::debug!(%error, "the parts of removed keys cannot be deleted now");
            RETRY_PAUSE
        });
        drop(requests);
        let leads = sweeper.is_some();
        until_fields = lanes::run(|| Fields::step(&mut fields, server, runtime, leads));
        if lacks_users {
            pause = pause.min(BUSY_PAUSE);
        }
    }
    if let Some(mut sweeper) = sweeper {
        // A member that stops has no leader to ask. Its successor reads the log.
        if server.cluster.is_none() {
            lanes::run(|| sweeper.save(server, runtime));
        }
        sweeper.end(&server.keyspace);
    }
    Fields::step(&mut fields, server, runtime, false);
}

/// Returns the pause before the next step.
fn step(
    sweeper: &mut Option<Sweeper>,
    server: &Server,
    runtime: &Handle,
) -> Result<Duration, CommandError> {
    let (keyspace, maxmemory) = (&server.keyspace, &server.clients.maxmemory);
    // A table may have been created during a change of the settings.
    maxmemory.cover(keyspace);
    if !server.leads() {
        sweeper.take().inspect(|sweeper| sweeper.end(keyspace));
    } else if sweeper.is_none() {
        *sweeper = Sweeper::begin(server)?;
    }
    match sweeper {
        Some(sweeper) => sweeper.step(server, runtime),
        None => {
            maxmemory.settle(keyspace);
            Ok(IDLE_PAUSE)
        }
    }
}

impl Sweeper {
    /// Takes over the work of the last leader. Returns `None` if no value can have parts yet.
    fn begin(server: &Server) -> Result<Option<Self>, Error> {
        let keyspace = &server.keyspace;
        let (Some(meta), Some(parts)) = (keyspace.find(Slot::META)?, keyspace.find(Slot::PARTS)?)
        else {
            return Ok(None);
        };
        let mut sweeper = Self {
            meta: meta.cask.clone(),
            parts: parts.cask.clone(),
            observed: Slots::default(),
            orphans: BTreeMap::new(),
            foreign: BTreeSet::new(),
            ownership: None,
            next_id: 0,
            ids_max: IDS_MAX,
            bookmarked: None,
            bookmarked_at: Instant::now(),
        };
        // The observers come first, so that they or the log have each change.
        keyspace.owners.reset(true);
        observe(keyspace, &mut sweeper.observed).inspect_err(|_| sweeper.end(keyspace))?;
        let sequence = keyspace.sequence();
        let Work { suspects, mut doubts, has_receipts, has_changes } =
            Work::find(server, &meta.cask);
        sweeper.bookmarked = sequence.filter(|_| !has_changes && !doubts.is_due);
        keyspace.owners.with(|list| {
            list.suspects.extend(suspects);
            list.has_old_receipts = Some(has_receipts);
            doubts.extend(list.doubts.take().unwrap_or_default());
            list.doubts = Some(doubts);
        });
        Ok(Some(sweeper))
    }

    fn end(&self, keyspace: &Keyspace) {
        let tables = self.observed.iter().filter_map(|slot| keyspace.find(slot).ok()?);
        tables.for_each(|table| table.cask.observe(None));
        keyspace.owners.reset(false);
    }

    fn step(&mut self, server: &Server, runtime: &Handle) -> Result<Duration, CommandError> {
        let (keyspace, maxmemory) = (&server.keyspace, &server.clients.maxmemory);
        let (owners, weighs) = (&keyspace.owners, maxmemory.size() > 0);
        let is_over_limit = weighs && keyspace.size() > maxmemory.size();
        observe(keyspace, &mut self.observed)?;
        self.follow_ownership(keyspace);
        let found = owners.with(|list| {
            list.weighs = weighs;
            (list.has_work(), list.doubts.as_ref().is_some_and(|it| it.is_due || is_over_limit))
        });
        let (has_work, must_load) = found.unwrap_or_default();
        if must_load {
            self.load(keyspace)?;
        }
        owners.suspect_cleared();
        let reviewed = self.review(keyspace);
        if weighs {
            [false, true].into_iter().for_each(|is_garbage| owners.weigh(&self.parts, is_garbage));
        }
        // Eviction needs the bytes of each victim.
        if owners.is_loaded() {
            maxmemory.settle(keyspace);
        }
        let has_orphans = !self.orphans.is_empty();
        let has_advanced = self.sweep(server, runtime)?;
        let has_more = reviewed? || has_advanced && !self.orphans.is_empty();
        if self.bookmarked_at.elapsed() >= IDLE_PAUSE {
            self.save(server, runtime);
        }
        Ok(match has_more {
            true => Duration::ZERO,
            false if has_work || has_orphans => BUSY_PAUSE,
            false => IDLE_PAUSE,
        })
    }

    /// Makes the foreign ids suspects again, if a move or a purge has ended.
    fn follow_ownership(&mut self, keyspace: &Keyspace) {
        let now = keyspace.has_hash_slots().then(|| keyspace.ownership.latest());
        if let (Some(before), Some(now)) = (&self.ownership, &now)
            && (&before.known.map, before.strays_version) != (&now.known.map, now.strays_version)
        {
            let ids = std::mem::take(&mut self.foreign);
            keyspace.owners.with(|list| list.suspects.extend(ids));
        }
        self.ownership = now;
    }

    /// Links the keys of all owner rows, without reading their heads.
    fn load(&self, keyspace: &Keyspace) -> Result<(), Error> {
        let (owners, mut has_receipts) = (&keyspace.owners, false);
        for row in self.meta.iter() {
            let (key, row) = match row {
                _ if owners.is_stopped() => return Ok(()),
                Err(error) if error.is_corruption() => {
                    tracing::warn!(%error, "an owner row is damaged, so its parts stay: run slotcask check");
                    continue;
                }
                row => row?,
            };
            has_receipts |= receipt::id_of(&key).is_some();
            if let Some((id, owner)) = owner_id(&key).zip(Owner::decode(&row)) {
                let table = keyspace.find(owner.slot)?.filter(|_| self.observed.has(owner.slot));
                let has_head = table.is_some_and(|table| table.cask.size_on_disk(owner.key) > 0);
                let row = (owner.slot, self.meta.hash_of(owner.key));
                owners.with(|list| list.load(row, owner.summary(id), has_head));
            }
        }
        owners.with(|list| {
            list.has_old_receipts = Some(has_receipts);
            list.doubts.take()
        });
        Ok(())
    }

    /// Reads the heads of some suspects. Returns whether it has taken some and left others.
    fn review(&mut self, keyspace: &Keyspace) -> Result<bool, Error> {
        let (owners, room) = (&keyspace.owners, SUSPECTS_MAX.saturating_sub(self.orphans.len()));
        let taken = owners.with(|list| {
            let ids = Vec::from_iter(std::iter::from_fn(|| list.suspects.pop_first()).take(room));
            (ids, !list.suspects.is_empty())
        });
        let (ids, has_more) = taken.unwrap_or_default();
        if ids.is_empty() {
            return Ok(false);
        }
        // A snapshot's reads do not count as uses for eviction.
        let reviewed = keyspace.store().snapshot().and_then(|snapshot| {
            let mut first_error = Ok(has_more);
            for &id in &ids {
                match self.review_one(keyspace, &snapshot, id) {
                    Ok(()) => {}
                    // The parts of a damaged head stay until its key changes.
                    Err(error) if error.is_corruption() => _ = owners.with(|list| list.forget(id)),
                    Err(error) => first_error = first_error.and(Err(error)),
                }
            }
            first_error
        });
        reviewed.inspect_err(|_| _ = owners.with(|list| list.suspects.extend(ids)))
    }

    /// Links a suspect to its head, or adds it to the orphans.
    fn review_one(&mut self, keyspace: &Keyspace, at: &Snapshot, id: u64) -> Result<(), Error> {
        let owners = &keyspace.owners;
        if owners.is_building(id) || self.orphans.contains_key(&id) {
            return Ok(());
        }
        let row = self.meta.at(at).get(owner_key(id))?;
        let Some(owner) = row.as_deref().and_then(Owner::decode) else {
            owners.with(|list| list.forget(id));
            return Ok(());
        };
        if self.ownership.as_ref().is_some_and(|state| !keyspace.ownership.shows(state, owner.key))
        {
            self.foreign.insert(id);
            return Ok(());
        }
        let head = match keyspace.find(owner.slot)? {
            Some(_) if !self.observed.has(owner.slot) => {
                owners.with(|list| list.suspects.insert(id));
                return Ok(());
            }
            Some(table) => table.cask.at(at).get(owner.key)?,
            None => None,
        };
        let row = (owner.slot, self.meta.hash_of(owner.key));
        match head.as_deref().and_then(summary_of).filter(|summary| summary.id == id) {
            Some(summary) => {
                owners.with(|list| {
                    if list.row_of(id) != Some(row) {
                        list.link(row, summary);
                        // The key may have changed since the snapshot, while it had no link.
                        list.suspects.insert(id);
                    }
                });
            }
            None => {
                owners.with(|list| list.discard(id, Some(owner.summary(id))));
                self.orphans.insert(id, Sweep::From(0));
            }
        }
        Ok(())
    }

    /// Deletes some parts of the orphans. Returns whether any sweep has advanced.
    fn sweep(&mut self, server: &Server, runtime: &Handle) -> Result<bool, CommandError> {
        let orphans = self.orphans.range(self.next_id..).chain(self.orphans.range(..self.next_id));
        let mut sweeps = Vec::from_iter(orphans.take(self.ids_max).map(|(a, b)| (*a, *b)));
        let passed = if self.orphans.len() > self.ids_max { sweeps.last() } else { sweeps.first() };
        let Some((passed, _)) = passed else { return Ok(false) };
        self.next_id = passed.wrapping_add(1);
        commit_sweeps(server, runtime, &mut sweeps)?;
        let has_advanced = sweeps.iter().any(|(id, sweep)| self.orphans.get(id) != Some(sweep));
        self.ids_max =
            if has_advanced { IDS_MAX.min(2 * self.ids_max) } else { sweeps.len().div_ceil(2) };
        server.keyspace.owners.with(|list| {
            for (id, sweep) in sweeps {
                match (self.orphans.remove(&id), sweep) {
                    (_, Sweep::Gone) => list.forget(id),
                    // The key has a new name, or its build has just ended.
                    (_, Sweep::Alive) => _ = list.suspects.insert(id),
                    (before, Sweep::From(_)) => {
                        self.orphans.insert(id, sweep);
                        if before != Some(sweep) {
                            list.discard(id, None);
                        }
                    }
                }
            }
        });
        Ok(has_advanced)
    }

    /// Writes a bookmark if the store has changed. A store without parts needs none.
    fn save(&mut self, server: &Server, runtime: &Handle) {
        let keyspace = &server.keyspace;
        let is_due = |it: &u64| Some(*it) != self.bookmarked && self.foreign.is_empty();
        let Some(sequence) = keyspace.sequence().filter(is_due) else {
            return;
        };
        let row = if self.parts.is_empty() {
            if self.meta.size_on_disk(BOOKMARK_KEY) == 0 {
                return;
            }
            Vec::new()
        } else {
            // The place and the count precede the ids, so that those cover all earlier changes.
            let (place, keys) = (bookmark::place(server), bookmark::count_keys(keyspace));
            let (Some(place), Some(mut ids)) = (place, keyspace.owners.pending(SUSPECTS_MAX))
            else {
                return;
            };
            ids.extend(self.orphans.keys());
            let has_receipts = keyspace.owners.may_have_receipts().unwrap_or(true);
            Bookmark { has_receipts, keys, place, ids }.encode()
        };
        let written = commit_bookmark(server, runtime, &self.meta, row);
        // After a failure, the older bookmark stays true. A full disk gets no further attempt until it takes a write.
        self.bookmarked = match written {
            Ok(()) if server.cluster.is_none() => Some(sequence + 1),
            _ => keyspace.sequence(),
        };
        self.bookmarked_at = Instant::now();
    }
}

/// Observes new tables. Their first heads are suspects, by their owner rows or their former keys.
fn observe(keyspace: &Keyspace, observed: &mut Slots) -> Result<(), Error> {
    for slot in Slot::all_of_keys().chain([Slot::META]) {
        if !observed.has(slot)
            && let Some(table) = keyspace.find(slot)?
        {
            table.cask.observe(Some(&keyspace.owners.observer(slot)));
            observed.add(slot);
        }
    }
    Ok(())
}

/// Writes the bookmark, or deletes it if `row` is empty.
fn commit_bookmark(
    server: &Server,
    runtime: &Handle,
    meta: &CaskTable,
    row: Vec<u8>,
) -> Result<(), CommandError> {
    if let Some(cluster) = &server.cluster {
        let request = Head { kind: Kind::Bookmark(row), ..Head::default() }.encode();
        return server.ask_leader(cluster, runtime, request).map(drop);
    }
    // No command reads this row, so its write takes no lock, and ends no quiet period.
    if row.is_empty() {
        meta.delete(BOOKMARK_KEY)?;
    } else {
        meta.put(BOOKMARK_KEY, row)?;
    }
    Ok(())
}

/// Commits one step of these sweeps. After a conflict, or if a key has just been locked, their states stay.
fn commit_sweeps(
    server: &Server,
    runtime: &Handle,
    sweeps: &mut [(u64, Sweep)],
) -> Result<(), CommandError> {
    let Some(cluster) = &server.cluster else {
        let (mut evaluation, mut next) = (Evaluation::default(), sweeps.to_vec());
        let mut view = View::new(&server.keyspace, &mut evaluation);
        view.sweep(&mut next)?;
        match view.commit(true, drop) {
            Ok(Some(_)) => sweeps.copy_from_slice(&next),
            Ok(None) | Err(Error::WouldBlock) => {}
            Err(error) => return Err(error.into()),
        }
        return Ok(());
    };
    let request = Head { kind: Kind::Sweep(sweeps.to_vec()), ..Head::default() }.encode();
    let answer = server.ask_leader(cluster, runtime, request)?;
    match format::decode(&answer.replies) {
        Ok((Head { kind: Kind::Sweep(next), .. }, _)) if next.len() == sweeps.len() => {
            sweeps.copy_from_slice(&next)
        }
        _ => return Err(CommandError::text(String::from_utf8_lossy(&answer.replies))),
    }
    Ok(())
}
