//! Runs transactions, lease requests and lock requests on the leader, and revokes expired leases.

use crate::cluster::leader::application::Evaluated;
use crate::cluster::leader::job::Job;
use crate::cluster::leader::lessor::Lessor;
use crate::cluster::leader::overlay::{OWN, Rows};
use crate::cluster::leader::tables::{guard_of, types_key, types_of};
use crate::cluster::leader::uncommitted::Uncommitted;
use crate::cluster::wire::request::{
    Answer, Change, End, Hasher, Life, Place, Put, Read, Refusal, Request,
};
use crate::consensus::wire::Wire;
use crate::store::WriteSet;
use slotcask::backing::Bar;
use slotcask::{LeaseId, Store};
use slotcask_format::field::{Field, Protocol};
use std::time::Duration;

/// Key of the row that stores the last fencing token.
const TOKEN: &[u8] = b"f";
/// Latest possible expiry time. The store interprets larger values as lease ids.
const DEADLINE_MAX_MS: u64 = (1 << 63) - 1;
/// Bytes reserved in an entry for creating tables.
const ROOM_FOR_TABLES: usize = 32 << 10;
/// A batch creates at most this number of tables.
const CREATED_MAX: usize = 100;
/// A batch stops revoking expired leases once it reaches this size in bytes.
const ENDED_SIZE: usize = 1 << 20;

/// Maximum size of a transaction's writes, if a batch may write `room` bytes.
pub(crate) const fn size_max(room: usize) -> usize {
    room.saturating_sub(ROOM_FOR_TABLES)
}

/// A batch of requests that the leader is running.
pub(crate) struct Batch<'a> {
    pub(super) rows: Rows<'a>,
    /// The change of tables as a whole, if that is the batch's only request.
    pub(super) tables: WriteSet,
    lessor: &'a mut Lessor,
    term: u64,
    time_ms: u64,
    /// Maximum size of the writes.
    room: usize,
    wants_digest: bool,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(
        store: &'a Store,
        lessor: &'a mut Lessor,
        (term, time_ms): (u64, u64),
        room: usize,
    ) -> Self {
        let (rows, room) = (Rows::new(store), size_max(room));
        Self { rows, tables: WriteSet::new(), lessor, term, time_ms, room, wants_digest: false }
    }

    /// Makes the requests see the writes of earlier batches.
    pub(crate) const fn on(mut self, uncommitted: Option<&'a Uncommitted>) -> Self {
        self.rows.uncommitted = uncommitted;
        self
    }

    /// Runs requests until the batch is full, then revokes expired leases unless `keeps_leases` is set. This order lets
    /// a queued renewal save its lease.
    pub(crate) fn run<'j>(
        mut self,
        jobs: impl IntoIterator<Item = &'j Job>,
        keeps_leases: bool,
    ) -> Evaluated {
        let mut answers = Vec::new();
        for job in jobs {
            let mark = self.rows.writes.count();
            let decoded;
            let request = match job {
                Job::Own(request) => Ok(&**request),
                _ => {
                    decoded = Request::decode(&job.bytes());
                    decoded.as_ref().map_err(|reason| Refusal::Failed(reason.to_string()))
                }
            };
            let is_alone = request.as_ref().is_ok_and(|request| request.is_alone());
            if is_alone && !answers.is_empty() {
                break;
            }
            let answer = request.and_then(|request| self.answer(request));
            if answer.is_err() {
                self.rows.writes.undo(mark);
            }
            // Retry the request in the next batch, where it may fit.
            if mark > 0 && matches!(answer, Err(Refusal::TooLarge { .. })) {
                break;
            }
            answers.push(answer.encode().into());
            if is_alone || self.rows.created.len() >= CREATED_MAX {
                break;
            }
        }
        let keeps_leases = keeps_leases || !self.tables.is_empty();
        while let Some(id) =
            self.lessor.due().filter(|_| !keeps_leases && self.rows.writes.size() < ENDED_SIZE)
        {
            let mark = self.rows.writes.count();
            if let Err(refusal) = self.revoke(id) {
                self.rows.writes.undo(mark);
                if mark == 0 {
                    // The leader of the next term retries the revocation.
                    tracing::error!(lease = id.get(), ?refusal, "a lease could not be ended");
                    self.lessor.forget(id);
                }
                break;
            }
        }
        let mut writes = self.tables;
        let removes = !writes.is_empty() && !writes.takes_space();
        writes.append(self.rows.finish());
        if removes {
            writes.mark_as_cleanup();
        }
        if self.wants_digest {
            writes.digest();
        }
        Evaluated { answers, writes }
    }

    /// Runs a request. State other than the rows changes only in the last step.
    fn answer(&mut self, request: &Request) -> Answer {
        let mut body = Vec::new();
        match *request {
            Request::Barrier => {}
            Request::Digest => self.wants_digest = true,
            Request::Open { ref table, ref types } => self.open(table, types)?,
            Request::Commit { ref reads, ref writes } => {
                reads.iter().try_for_each(|read| self.compare(read))?;
                self.check_typed(reads, writes)?;
                let passes = reads.iter().filter(|read| read.place == Place::Pass);
                let passes: Vec<&str> = passes.map(|read| read.table.as_str()).collect();
                writes.iter().try_for_each(|change| self.write(change, &passes))?;
            }
            Request::Guard { ref guard, ref migration } => self.guard(guard, migration)?,
            Request::Unguard(ref guard) => self.unguard(guard)?,
            Request::Clear(ref table) => self.clear(table)?,
            Request::Drop(ref table) => self.rename(table, None)?,
            Request::Rename { ref from, ref to } => self.rename(from, Some(to))?,
            Request::Grant { lease, ttl_ms } => {
                self.rows.grant(lease, ttl_ms)?;
                self.check_room()?;
                self.lessor.start(lease, Duration::from_millis(ttl_ms));
            }
            Request::Renew(id) => {
                let ttl = self.lessor.list(Some(id)).next().ok_or(Refusal::NoSuchLease(id))?.ttl;
                self.lessor.start(id, ttl);
                ttl.write(&mut body);
            }
            Request::Revoke(id) => self.revoke(id)?,
            Request::Leases(id) => self.lessor.list(id).for_each(|lease| lease.write(&mut body)),
            Request::Keys(id) => {
                self.rows.attached(id)?.iter().for_each(|key| Field::<Wire>::write(key, &mut body))
            }
            Request::Lock { ref table, ref key, ref holder, lease, ttl_ms } => {
                if self.rows.expiry(table, key)?.is_some() {
                    return Err(Refusal::Conflict);
                }
                self.rows.grant(lease, ttl_ms)?;
                let last = self.rows.get(OWN, TOKEN)?;
                let token = last.map_or(Ok(0), |last| Wire::decode::<u64>(&last))? + 1;
                self.rows.set_own(TOKEN.into(), Some(Wire::encode(&token)));
                let life = Life { keeps: false, end: End::With(lease) };
                let value = Some(Put { bytes: holder.clone().into(), expiry: life });
                self.write(&Change { table: table.clone(), key: key.clone(), value }, &[])?;
                self.lessor.start(lease, Duration::from_millis(ttl_ms));
                body = Wire::encode(&(self.term, token));
            }
        }
        Ok(body)
    }

    pub(super) const fn check_room(&self) -> Result<(), Refusal> {
        if self.rows.writes.size() <= self.room {
            return Ok(());
        }
        Err(Refusal::TooLarge { size: self.rows.writes.size() as u64, max: self.room as u64 })
    }

    fn revoke(&mut self, id: LeaseId) -> Result<(), Refusal> {
        self.rows.revoke(id)?;
        self.check_room()?;
        self.lessor.forget(id);
        Ok(())
    }

    fn open(&mut self, name: &str, types: &str) -> Result<(), Refusal> {
        let table = self.rows.table(name)?;
        if !types.is_empty() {
            if table.as_ref().is_some_and(|table| !table.info().ordered) {
                return Err(slotcask::Error::NotOrdered { table: name.into() }.into());
            }
            let key = types_key(name);
            match types_of(self.rows.store, name, self.rows.get(OWN, &key)?)? {
                Some(known) if known != types => return Err(Refusal::Types(known)),
                Some(_) => {}
                None => self.rows.set_own(key, Some(types.into())),
            }
            self.check_room()?;
        }
        if table.is_none() {
            self.rows.created.insert(name.into());
        }
        Ok(())
    }

    fn compare(&self, read: &Read) -> Result<(), Refusal> {
        let digest = match &read.place {
            Place::Value(key) => Hasher::of_value(self.rows.get(&read.table, key)?.as_deref()),
            Place::Expiry(key) => Hasher::of_expiry(self.rows.expiry(&read.table, key)?),
            Place::Range { span, descending, limit } => {
                let mut hasher = Hasher::default();
                self.rows.range(&read.table, span, (*descending, *limit), |key, value| {
                    hasher.add(key);
                    hasher.add(value);
                })?;
                hasher.finish()
            }
            Place::Pass => read.digest,
            Place::Types if read.digest == Hasher::of_value(None) => read.digest,
            Place::Types => {
                let row = self.rows.get(OWN, &types_key(&read.table))?;
                let types = types_of(self.rows.store, &read.table, row)?;
                types.map_or(read.digest, |types| Hasher::of_value(Some(types.as_bytes())))
            }
        };
        if digest == read.digest { Ok(()) } else { Err(Refusal::Conflict) }
    }

    /// `passes` names the guarded tables that the request may write to.
    fn write(
        &mut self,
        Change { table, key, value }: &Change,
        passes: &[&str],
    ) -> Result<(), Refusal> {
        // A pair that the table refuses would stop all members.
        let bytes = value.as_ref().map_or(&[][..], |put| &put.bytes);
        let stored = self.existing(table)?;
        stored.check_pair(key, bytes)?;
        if let Some(guard) = guard_of(&stored)
            && (stored.bar() == Bar::Migrated || !passes.contains(&table.as_str()))
        {
            return Err(Refusal::Guarded(guard));
        }
        let Some(Put { bytes, expiry: life }) = value else {
            if self.rows.expiry(table, key)?.is_some() {
                self.rows.attach(table, key, None)?;
                self.rows.writes.push(table.clone(), key.clone(), None);
            }
            return self.check_room();
        };
        let kept = if life.keeps { self.rows.expiry(table, key)? } else { None };
        let expires_ms = match kept {
            Some(kept) => kept,
            None => {
                let (expires_ms, lease) = match life.end {
                    End::Never => (None, None),
                    End::After(ms) => (Some(self.time_ms.saturating_add(ms)), None),
                    End::At(at) => (Some(at), None),
                    End::With(lease) => (None, Some(lease)),
                };
                let is_valid = |at: &u64| *at > self.time_ms && *at <= DEADLINE_MAX_MS;
                if let Some(deadline_ms) = expires_ms.filter(|at| !is_valid(at)) {
                    return Err(Refusal::Deadline { deadline_ms, now_ms: self.time_ms });
                }
                self.rows.attach(table, key, lease)?;
                expires_ms
            }
        };
        let put = Put { bytes: bytes.clone(), expiry: expires_ms };
        self.rows.writes.push(table.clone(), key.clone(), Some(put));
        self.check_room()
    }
}
