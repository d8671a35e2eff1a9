//! Deletes the parts that no head names, and counts the others against `maxmemory`.
//!
//! The sweeper of the server that leads knows all keys with parts, from their owner rows and the hints of writers. It
//! watches the index for such keys that vanish or change their size, and then reads their heads. It reads all owner rows
//! again when it begins to lead, and every [`RELOAD_EVERY`]. A crash only delays it. Followers apply its deletes.

use crate::acl::initial::Storing;
use crate::backend::format::{self, Head, Kind};
use crate::error::CommandError;
use crate::keyspace::maxmemory::Mark;
use crate::keyspace::owners::{Hint, Owner, owner_id, owner_key, part_key, size_of_parts};
use crate::keyspace::tables::Slot;
use crate::keyspace::view::{Evaluation, Sweep, View};
use crate::lanes;
use crate::server::Server;
use crate::types::value::Value;
use slotcask::{CaskTable, Error, Snapshot};
use slotcask_collections::Summary;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// This finds the parts of a head that a string of about the same size has replaced.
const RELOAD_EVERY: Duration = Duration::from_secs(600);

/// A hint precedes its commit, so its key is looked at again after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Maximum number of keys that one look compares with the index.
const KEYS_MAX: usize = 10_000;

/// Maximum number of ids in one step.
const IDS_MAX: usize = 256;

/// Number of parts from which the size of a key is estimated.
const LOOKS_MAX: usize = 256;

/// Asks for a pass at once. The sweeper drops it after the evictions of that pass.
pub type Request = Sender<()>;

type Key = (Slot, Box<[u8]>);

/// A key with parts.
#[derive(Debug, Default)]
struct Known {
    ids: Vec<u64>,
    /// The size of the head in the index at the last look; 0 before the first.
    size: usize,
}

#[derive(Debug, Default)]
struct Sweeper {
    /// The term and the time of the last reading of all owner rows.
    loaded: Option<(Option<u64>, Instant)>,
    known: BTreeMap<Key, Known>,
    /// The last key of the previous look, while a pass over `known` is incomplete.
    cursor: Option<Key>,
    /// The shard's last sequence when the last pass began.
    sequence: Option<(u32, u64)>,
    /// The state of the cache when it began.
    mark: Option<Mark>,
    /// The requests for the current pass, and for the next one.
    requests: [Vec<Request>; 2],
    again: VecDeque<(Instant, Hint)>,
    /// Ids whose key has no head that names them.
    suspects: VecDeque<(u64, Sweep)>,
}

/// Runs until the sender of `requests` is dropped. This thread also stores the initial users.
pub fn run(server: &Server, runtime: &Handle, requests: &Receiver<Request>) {
    let (mut sweeper, mut pause, mut users) = (Sweeper::default(), LOOK_EVERY, Storing::default());
    loop {
        match requests.recv_timeout(pause) {
            Err(RecvTimeoutError::Disconnected) => return,
            first => sweeper.requests[1].extend(first.into_iter().chain(requests.try_iter())),
        }
        users.attempt(server, runtime);
        pause = match lanes::run(|| sweeper.step(server, runtime)) {
            Ok(true) => Duration::ZERO,
            Ok(false) => LOOK_EVERY,
            Err(error) => {
                tracing::debug!(%error, "the parts of removed keys cannot be deleted now");
                sweeper.requests = Default::default();
                10 * LOOK_EVERY
            }
        };
    }
}

impl Sweeper {
    /// Returns whether the next step should follow at once.
    fn step(&mut self, server: &Server, runtime: &Handle) -> Result<bool, CommandError> {
        let (keyspace, maxmemory, now) =
            (&server.keyspace, &server.clients.maxmemory, Instant::now());
        if self.is_between_passes() {
            // A table may have been created during a change of the settings.
            maxmemory.cover(keyspace);
            // The mark precedes the hints, so that the pass finds the keys of all parts that it counts.
            let before = std::mem::replace(&mut self.mark, Mark::of(keyspace));
            if before.is_none() && self.mark.is_some() {
                // The new cache group needs the sizes of all keys.
                self.loaded = None;
            }
            self.requests[0] = std::mem::take(&mut self.requests[1]);
        }
        let hints = std::mem::take(&mut *keyspace.owners.hints.lock());
        let (Some(meta), true) = (keyspace.find(Slot::META)?, server.leads()) else {
            self.mark.inspect(|mark| maxmemory.settle(keyspace, *mark));
            *self = Self::default();
            return Ok(false);
        };
        let is_due = |at| now > at + RELOAD_EVERY && self.cursor.is_none();
        if self.loaded.is_none_or(|(term, at)| term != server.term() || is_due(at)) {
            self.load(&meta.cask)?;
            self.loaded = Some((server.term(), now));
        }
        for hint in hints {
            self.again.push_back((now + AGAIN_AFTER, hint.clone()));
            self.add(hint);
        }
        while self.again.front().is_some_and(|(at, _)| *at <= now) {
            self.again.pop_front().into_iter().for_each(|(_, hint)| self.add(hint));
        }
        if self.suspects.is_empty() {
            self.look(server)?;
        }
        let count = self.suspects.len().min(IDS_MAX);
        if count > 0 {
            sweep(server, runtime, &mut self.suspects.make_contiguous()[..count])?;
            for (id, sweep) in self.suspects.drain(..count).rev().collect::<Vec<_>>() {
                let row = if sweep == Sweep::Alive {
                    meta.cask.get(owner_key(id)).unwrap_or(None)
                } else {
                    None
                };
                if let Some(Owner { slot, key, .. }) = row.as_deref().and_then(Owner::decode) {
                    // The key has a new name, or its build has not ended.
                    self.again.push_back((now + AGAIN_AFTER, Hint { slot, key: key.into(), id }));
                } else if let Sweep::From(_) = sweep {
                    self.suspects.push_front((id, sweep));
                }
            }
        }
        if self.is_between_passes() {
            self.mark.inspect(|mark| maxmemory.settle(keyspace, *mark));
            self.requests[0].clear();
            return Ok(!self.requests[1].is_empty());
        }
        let is_over_limit = || (1..keyspace.size()).contains(&maxmemory.size());
        Ok(!self.suspects.is_empty() || is_over_limit())
    }

    fn is_between_passes(&self) -> bool {
        self.cursor.is_none() && self.suspects.is_empty()
    }

    /// Adds the ids of all owner rows.
    fn load(&mut self, meta: &CaskTable) -> Result<(), Error> {
        for row in meta.iter() {
            match row {
                Ok((key, row)) => {
                    if let Some((id, owner)) = owner_id(&key).zip(Owner::decode(&row)) {
                        self.add(Hint { slot: owner.slot, key: owner.key.into(), id });
                    }
                }
                Err(error) if error.is_corruption() => {
                    tracing::warn!(%error, "an owner row is damaged, so its parts stay: run slotcask check");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds an id, and makes the next pass read the head of its key.
    fn add(&mut self, Hint { slot, key, id }: Hint) {
        let known = self.known.entry((slot, key)).or_default();
        if !known.ids.contains(&id) {
            known.ids.push(id);
        }
        (known.size, self.sequence) = (0, None);
    }

    /// Continues the pass over the known keys, unless nothing was written since the last one.
    fn look(&mut self, server: &Server) -> Result<(), Error> {
        let keyspace = &server.keyspace;
        if self.cursor.is_none() {
            let sequence = keyspace.only_shard.and_then(|shard| server.last_sequence(shard));
            if std::mem::replace(&mut self.sequence, sequence) == sequence && sequence.is_some() {
                return Ok(());
            }
        }
        let parts = keyspace.find(Slot::PARTS)?.filter(|_| self.mark.is_some());
        let begin = self.cursor.take().map_or(Unbounded, Excluded);
        let (mut snapshot, mut unused) = (None::<Snapshot>, Vec::new());
        for (at, (name, known)) in self.known.range_mut((begin, Unbounded)).enumerate() {
            let table = keyspace.find(name.0)?.map(|table| &table.cask);
            let size = table.map_or(0, |table| table.size_on_disk(&name.1));
            if size == 0 || size != known.size {
                let head = match (table.filter(|_| size > 0), &mut snapshot) {
                    (None, _) => Ok(None),
                    // A snapshot's reads do not count as uses for eviction.
                    (Some(table), Some(snapshot)) => table.at(snapshot).get(&name.1),
                    (Some(table), none) => {
                        table.at(none.insert(keyspace.store().snapshot()?)).get(&name.1)
                    }
                };
                // If the head cannot be read now, its parts stay.
                if let Ok(head) = head {
                    if let Some((table, parts)) = table.zip(parts) {
                        let attached = head.as_deref().map_or(0, |it| attached(&parts.cask, it));
                        table.set_attached(&name.1, attached);
                    }
                    let id = head.map_or(0, |head| Value::id_of(&head));
                    self.suspects.extend(
                        known.ids.extract_if(.., |it| *it != id).map(|it| (it, Sweep::From(0))),
                    );
                    known.size = size;
                }
                if known.ids.is_empty() {
                    unused.push(name.clone());
                }
            }
            if at == KEYS_MAX {
                self.cursor = Some(name.clone());
                break;
            }
        }
        unused.iter().for_each(|name| drop(self.known.remove(name)));
        Ok(())
    }
}

/// Estimates the bytes of the parts of a stored value.
fn attached(parts: &CaskTable, stored: &[u8]) -> u64 {
    let Value::Head(_, head) = Value::decode(stored) else { return 0 };
    let summary = Summary::of(head).unwrap_or_default();
    size_of_parts(summary, LOOKS_MAX, |number| parts.size_on_disk(part_key(summary.id, number)))
        as u64
}

/// Commits one step of these sweeps. After a conflict, their states stay.
fn sweep(
    server: &Server,
    runtime: &Handle,
    sweeps: &mut [(u64, Sweep)],
) -> Result<(), CommandError> {
    let Some(cluster) = &server.cluster else {
        let (mut evaluation, mut next) = (Evaluation::default(), sweeps.to_vec());
        let mut view = View::new(&server.keyspace, &mut evaluation);
        view.sweep(&mut next)?;
        if view.commit(true, drop)?.is_some() {
            sweeps.copy_from_slice(&next);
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
