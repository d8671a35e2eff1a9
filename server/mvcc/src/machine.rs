//! Evaluates batches of commands, on a single server and on the leader of a cluster.

use crate::auth::{Access, Grants};
use crate::error::{Error, Result};
use crate::lease_deadlines::{LeaseDeadlines, Renewals};
use crate::rows::{MEMBER, STATE, State, meta_key};
use crate::tables::{Table, Tables, Writes};
use crate::view::View;
use crate::wire::{
    AlarmMember, AlarmRequest, AlarmResponse, Command, Empty, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Op, Outcome, Principal, Reply,
};
use bytes::Bytes;
use prost::Message;
use std::time::Duration;

/// Maximum size of the state row. During a large delete, the row includes a key and a range end.
pub const STATE_ROOM: usize = 160 << 10;
/// A batch ends once its replies reach this size in bytes.
const REPLIES_LEN: usize = 4 << 20;
/// Maximum number of leases that one tick revokes.
const EXPIRIES_MAX: usize = 4096;
const ALARMS_MAX: usize = 64;

const DONE: Reply = Reply::Done(Empty {});

/// The term, time and size limit of a batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchContext {
    /// Changes whenever another leader may have evaluated batches.
    pub term: u64,
    /// Monotonic time.
    pub now: Duration,
    /// Upper limit for [`Writes::size`] of the batch.
    pub room: usize,
    /// True if other writes in the same batch already use part of the room.
    pub is_shared: bool,
}

/// Evaluates commands. In memory, it has only the lease deadlines and a cache of permissions.
#[derive(Debug, Default)]
pub struct Machine {
    deadlines: LeaseDeadlines,
    grants: Grants,
    has_users: bool,
}

impl Machine {
    /// Returns a handle that renews leases without waiting for a batch.
    #[must_use]
    pub fn renewals(&self) -> Renewals {
        self.deadlines.renewals.clone()
    }

    /// Returns whether there had been a user or role by the end of the last batch.
    #[must_use]
    pub const fn has_users(&self) -> bool {
        self.has_users
    }

    /// Returns whether the next batch must wait until the last one is applied or lost. It forgets the deadlines of leases that
    /// it finds gone, so it must not see a revocation that could still be lost.
    #[must_use]
    pub const fn has_doubts(&self) -> bool {
        self.deadlines.has_doubts()
    }

    /// As [`Machine::run_as`], for anonymous callers.
    ///
    /// # Errors
    /// As [`Machine::run_as`].
    pub fn run(
        &mut self,
        tables: &dyn Tables,
        commands: &[Command],
        context: BatchContext,
    ) -> Result<(Vec<Outcome>, Writes)> {
        self.run_as(tables, &mut commands.iter().map(|command| (command, None)), context)
    }

    /// Evaluates commands in order, each with the permissions that its caller has after the commands before it.
    /// Returns an outcome for each. `tables` must not change during the call. The
    /// outcomes are valid once the writes are applied. The caller may instead discard both the outcomes and the writes.
    ///
    /// # Errors
    /// Errors of the tables that affect all commands.
    pub fn run_as(
        &mut self,
        tables: &dyn Tables,
        commands: &mut dyn ExactSizeIterator<Item = (&Command, Option<&Principal>)>,
        context: BatchContext,
    ) -> Result<(Vec<Outcome>, Writes)> {
        let BatchContext { term, now, room, is_shared } = context;
        let before = State::read(tables)?;
        let mut view = View::new(tables, before.clone());
        view.room = room.saturating_sub(STATE_ROOM);
        self.deadlines.begin(&view, term, now)?;
        let Self { deadlines, grants, has_users } = self;
        let mut batch = Batch { view, deadlines, grants, now, has_ticked: false };
        let has_room = !is_shared || room >= 8 * STATE_ROOM;
        if has_room && let Some(removal) = batch.view.state.removal.take() {
            if removal.lease != 0 {
                batch.deadlines.doubt(removal.lease);
            }
            batch.view.state.removal = batch.view.remove_some(removal)?;
            batch.end_command();
        }
        let (mut outcomes, mut replies_len) = (Vec::with_capacity(commands.len()), 0);
        for (command, caller) in commands {
            let is_open = has_room && batch.has_room() && replies_len < REPLIES_LEN;
            let (count, before) = (batch.view.writes.count(), batch.view.state.clone());
            let is_first = !is_shared && count == 0;
            let result = match command {
                Command::Barrier(_) | Command::Renew(_) => batch.run(command),
                _ if is_open => batch.permit(command, caller).and_then(|()| batch.run(command)),
                _ => Ok(Reply::Again(Empty {})),
            };
            replies_len += batch.view.collected.take();
            let is_unfinished =
                result.is_ok() && before.removal.is_none() && batch.view.state.removal.is_some();
            let reply = result.unwrap_or_else(|error| {
                batch.view.writes.undo(count);
                (batch.view.state, batch.view.changes) = (before, 0);
                match error {
                    Error::TooManyWrites { .. } if !is_first => Reply::Again(Empty {}),
                    error => Reply::Failed(error.into()),
                }
            });
            batch.end_command();
            let revision = batch.view.state.revision + i64::from(is_unfinished);
            outcomes.push(Outcome { reply: Some(reply), revision, sequence: 0, is_unfinished });
        }
        let View { mut writes, mut state, .. } = batch.view;
        *has_users = state.auth.is_some();
        if writes.count() > 0 || state != before {
            state.sequence += 1;
            writes.push(Table::Meta, Bytes::from_static(STATE), Some(state.encode_to_vec().into()));
        }
        outcomes.iter_mut().for_each(|outcome| outcome.sequence = state.sequence);
        Ok((outcomes, Writes(writes)))
    }
}

struct Batch<'a> {
    view: View<'a>,
    deadlines: &'a mut LeaseDeadlines,
    grants: &'a Grants,
    now: Duration,
    has_ticked: bool,
}

impl Batch<'_> {
    /// Returns whether the batch accepts another writing command. Always false while a large delete is incomplete.
    fn has_room(&self) -> bool {
        self.view.state.removal.is_none() && self.view.writes.size() <= self.view.batch_size()
    }

    fn end_command(&mut self) {
        match self.view.state.removal {
            Some(_) => self.view.changes = 0,
            None => self.view.end_revision(),
        }
    }

    fn permit(&self, command: &Command, caller: Option<&Principal>) -> Result<()> {
        if !command.needs_caller() {
            return Ok(());
        }
        Access::of(&self.view, self.grants, caller)?.command(command)
    }

    fn run(&mut self, command: &Command) -> Result<Reply> {
        self.check_alarms(command)?;
        Ok(match command {
            Command::Put(put) => Reply::Put(self.view.put(put)?),
            Command::Delete(delete) => Reply::Delete(self.view.delete(delete, true)?),
            Command::Txn(txn) => Reply::Txn(self.view.txn(txn)?),
            Command::Compact(compact) => self.view.compact(compact.revision).map(|()| DONE)?,
            Command::Grant(grant) => {
                let ttl = self.view.grant(grant)?;
                self.deadlines.start(grant.id, ttl, self.now);
                Reply::Lease(LeaseResponse { header: None, id: grant.id, ttl })
            }
            Command::Revoke(lease) => {
                self.deadlines.doubt(lease.id);
                self.view.revoke(lease.id).map(|()| DONE)?
            }
            Command::Renew(lease) => {
                let ttl = self.view.living_lease(lease.id)?;
                let ttl = ttl.filter(|ttl| self.deadlines.renew(lease.id, *ttl, self.now));
                Reply::Lease(LeaseResponse { header: None, id: lease.id, ttl: ttl.unwrap_or(0) })
            }
            Command::TimeToLive(request) => Reply::TimeToLive(self.time_to_live(request)?),
            Command::Alarm(request) => {
                Reply::Alarm(AlarmResponse { header: None, alarms: self.alarm(request)? })
            }
            Command::Announce(member) => {
                if self.view.member(member.id)?.as_ref() != Some(member) {
                    let key = meta_key(MEMBER, member.id.cast_signed(), &[]);
                    self.view.writes.push(Table::Meta, key, Some(member.encode_to_vec().into()));
                }
                DONE
            }
            Command::Auth(command) => self.view.change_auth(command).map(|()| DONE)?,
            Command::Barrier(_) => DONE,
            Command::Tick(_) => self.tick().map(|()| DONE)?,
        })
    }

    fn check_alarms(&self, command: &Command) -> Result<()> {
        let grows = match command {
            Command::Put(_) | Command::Grant(_) => true,
            Command::Txn(txn) => txn.ops().any(|op| matches!(op, Op::Put(_))),
            Command::Delete(_) | Command::Compact(_) | Command::Revoke(_) => false,
            _ => return Ok(()),
        };
        if self.view.state.has_alarm(AlarmMember::CORRUPT) {
            return Err(Error::Corrupt);
        }
        if grows && self.view.state.has_alarm(AlarmMember::NO_SPACE) {
            return Err(Error::NoSpace);
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.has_ticked, true) {
            return Ok(());
        }
        self.view.sweep()?;
        for id in self.deadlines.expired(self.now, EXPIRIES_MAX) {
            if !self.has_room() {
                break;
            }
            self.deadlines.doubt(id);
            if self.view.lease(id)?.is_some() {
                self.view.revoke(id)?;
                if self.view.state.removal.is_none() {
                    self.view.end_revision();
                }
            }
        }
        Ok(())
    }

    fn time_to_live(&self, request: &LeaseTimeToLiveRequest) -> Result<LeaseTimeToLiveResponse> {
        let id = request.id;
        let mut response = LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() };
        let Some(granted) = self.view.lease(id)? else { return Ok(response) };
        // Report less than the full time to live, even if the lease was granted in this batch.
        let remaining = self.deadlines.remaining(id, self.now + Duration::from_nanos(1));
        response.ttl = remaining.map_or(granted, |time| time.as_secs().cast_signed());
        response.granted_ttl = granted;
        if request.keys {
            response.keys = self.view.attached(id)?;
        }
        Ok(response)
    }

    /// Returns the alarms that the request lists, raises or clears.
    fn alarm(&mut self, request: &AlarmRequest) -> Result<Vec<AlarmMember>> {
        let alarms = &mut self.view.state.alarms;
        let named = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let found = alarms.iter().position(|alarm| *alarm == named);
        match (request.action, request.alarm) {
            (AlarmRequest::GET, AlarmMember::NONE) => Ok(alarms.clone()),
            (AlarmRequest::GET, kind) => {
                Ok(alarms.iter().filter(|alarm| alarm.alarm == kind).cloned().collect())
            }
            (AlarmRequest::ACTIVATE, AlarmMember::NONE) => Ok(Vec::new()),
            (AlarmRequest::ACTIVATE, AlarmMember::NO_SPACE | AlarmMember::CORRUPT)
                if alarms.len() < ALARMS_MAX =>
            {
                alarms.extend(found.is_none().then(|| named.clone()));
                Ok(vec![named])
            }
            (AlarmRequest::DEACTIVATE, _) => {
                Ok(found.map(|at| alarms.remove(at)).into_iter().collect())
            }
            _ => Err(Error::InvalidAlarm),
        }
    }
}
