//! The work of a group's leader on rows: it sends those of a move, hands the hash slots over, and deletes the rows of other
//! groups. The state refuses the steps of a leader that was deposed meanwhile.

use crate::groups::changes::Changes;
use crate::groups::link::{self, ANSWER_WITHIN, Asked, Failure, Link};
use crate::groups::rows::{self, Chunk, Meta, Sieve};
use crate::server::Server;
use slotcask::{CaskTable, driven};
use slotcask_groups::{Ending, MoveId, Outgoing, Row, Stage, Standing, State, Step, Table};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::runtime::Handle;

/// A move fails after this much silence of its target.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Maximum wait for one member of the target to commit a chunk.
const CHUNK_WITHIN: Duration = Duration::from_secs(10);
/// Maximum wait for a target that deletes rows, or receives another move.
const BEGUN_WITHIN: Duration = Duration::from_secs(600);
/// Time within which an answer must come, for a comparison of clocks to count.
const PROMPT: Duration = Duration::from_millis(250);
/// A move fails if writes would wait longer. It is below the time after which they get an error.
const FROZEN_MAX: Duration = Duration::from_secs(3);
/// Maximum wait for open receipts, while blocking pops go on. Those of a lost member end after 10 seconds.
const RECEIPTS_END_WITHIN: Duration = Duration::from_secs(15);
/// Maximum wait for the removal of expired keys. The move then goes on.
const REMOVED_WITHIN: Duration = Duration::from_secs(60);

/// The changed rows are few if sending them takes one request, or this long.
const PASS_TIME: Duration = Duration::from_millis(40);
/// The first and the last period of slowed writers, and the number of passes with the last one.
const SLOWED_MS: [u64; 2] = [32, 512];
const SLOWEST_PASSES: u32 = 8;

/// Number of rows after which a scan looks at the log.
const LOOK_EVERY_ROWS: usize = 1024;
/// Pauses before a step is repeated: one that writes wait for, and any other.
const PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(50)];
/// Maximum wait for one member of a group that hears of a finished move.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(500);

/// The error is the reason for the operator.
type Done<T = ()> = Result<T, String>;

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Returns whether a state has work for the mover.
pub fn has_work(state: &State, cluster: u128) -> bool {
    state.standing(cluster) == Standing::Serving
        && (state.outgoing.is_some() || !state.strays.is_empty())
}

/// Runs on a thread that may block.
pub struct Mover {
    pub server: Arc<Server>,
    pub link: Link,
    pub runtime: Handle,
}

impl Mover {
    /// Does the next job.
    pub fn work(&self) -> Done {
        let state = self.state()?;
        let Some(outgoing) = &state.outgoing else { return self.purge(&state) };
        let copied = match outgoing.stage {
            Stage::Requested => self.copy(outgoing),
            Stage::Given => Ok(Vec::new()),
            _ => Err("the leader of the source has changed: request the move again".to_owned()),
        };
        self.stop_slowing();
        match copied {
            Ok(expired) => self.hand_over(outgoing.id, expired),
            Err(reason) => self.end(outgoing.id, Ending::Failed, reason),
        }
    }

    fn stop_slowing(&self) {
        self.server.keyspace.ownership.slowed_ms.store(0, Ordering::Relaxed);
    }

    /// The current state, while this member leads.
    fn state(&self) -> Done<Arc<State>> {
        if self.link.0.leads_in().is_none() || self.server.keyspace.owners.is_stopped() {
            return Err("the leader of the source has changed: request the move again".to_owned());
        }
        self.server.keyspace.current_ownership().map_err(text)
    }

    /// The current state, while it has this move.
    fn state_of(&self, id: MoveId) -> Done<Arc<State>> {
        let (state, cluster) = (self.state()?, self.server.keyspace.ownership.cluster);
        let goes_on = state.outgoing.as_ref().is_some_and(|it| it.id == id);
        (goes_on && has_work(&state, cluster))
            .then_some(state)
            .ok_or_else(|| text("the move has ended"))
    }

    fn wait<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.runtime.block_on(async {
            tokio::select! {
                done = work => done,
                () = self.server.stage.drain.begun() => Err(Failure::Refused(text("the server stops"))),
            }
        })
    }

    fn own(&self, step: Step, rows: Vec<Row>) -> Done {
        self.wait(self.link.own(step, rows)).map(drop).map_err(text)
    }

    fn end(&self, id: MoveId, ending: Ending, reason: String) -> Done {
        self.state_of(id)?;
        self.own(Step::End { epoch: id.epoch, ending, reason }, Vec::new())
    }

    /// Sends a request to the target once, and waits up to `within` for each of its members.
    fn ask_target(&self, id: MoveId, request: &bytes::Bytes, within: Duration) -> Asked {
        let state = self.state_of(id).map_err(Failure::Refused)?;
        let addresses = state.known.group(id.target).map(link::addresses).unwrap_or_default();
        self.wait(self.link.at(&addresses, request, within))
    }

    fn table(&self, table: Table) -> Done<Option<&CaskTable>> {
        let slot = rows::table(table, self.server.table_of_keys().map_err(text)?);
        Ok(self.server.keyspace.find(slot).map_err(text)?.map(|table| &table.cask))
    }

    /// Runs a move up to its decision. Returns [`Changes::last_expired`].
    fn copy(&self, outgoing: &Outgoing) -> Done<Vec<Row>> {
        let Outgoing { id, ref hash_slots, .. } = *outgoing;
        self.own(Step::Advance { epoch: id.epoch, stage: Stage::Copying }, Vec::new())?;
        self.begin(outgoing)?;
        // The watch comes first, so that it or the scans have each change.
        let watcher = self.link.0.watch("").all_tables().start().map_err(text)?;
        let mut changes =
            Changes::new(watcher, self.server.table_of_keys().map_err(text)?, hash_slots);
        for (count, row) in
            self.table(Table::Meta)?.into_iter().flat_map(CaskTable::iter).enumerate()
        {
            row.map(|(key, row)| changes.note_meta(&key, &row)).map_err(text)?;
            if count.is_multiple_of(LOOK_EVERY_ROWS) {
                self.state_of(id)?;
            }
        }
        let (chunk, sent, frozen_at) = (Chunk::default(), 0, None);
        Copy { mover: self, id, changes, chunk, sent, frozen_at }.run()
    }

    fn begin(&self, Outgoing { id, hash_slots, began_ms, .. }: &Outgoing) -> Done {
        let (began, mut heard, mut sends_clock) = (Instant::now(), Instant::now(), false);
        loop {
            let (hash_slots, time_ms) = (hash_slots.clone(), self.link.0.time_ms());
            // After a clock that was ahead, the group's time stands still, and the target need not reach it.
            let clock_ms = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64);
            let stands = time_ms == *began_ms;
            let now_ms = if sends_clock && stands { clock_ms } else { time_ms };
            let request = link::encode(Step::Begin { id: *id, hash_slots, now_ms }, Vec::new());
            let asked = Instant::now();
            match self.ask_target(*id, &request, ANSWER_WITHIN) {
                Ok(_) => return Ok(()),
                Err(Failure::Refused(_)) if stands && !sends_clock => sends_clock = true,
                // To the target, a late request looks like a wrong clock.
                Err(Failure::Refused(_))
                    if asked.elapsed() > PROMPT && heard.elapsed() < SILENCE_MAX => {}
                Err(Failure::Later(_)) if began.elapsed() < BEGUN_WITHIN => {
                    // The target's own move may wait for this purge.
                    self.purge(&*self.state()?)?;
                    heard = Instant::now();
                }
                Err(Failure::Silent(_)) if heard.elapsed() < SILENCE_MAX => {}
                Err(failure) => return Err(format!("the target: {failure}")),
            }
            std::thread::sleep(PAUSES[1]);
        }
    }

    /// Repeats the decision until the target has it, or for a while.
    fn hand_over(&self, id: MoveId, expired: Vec<Row>) -> Done {
        let given = self.state_of(id)?.outgoing.clone().filter(|it| it.stage == Stage::Given);
        let Some(given) = given else { return Ok(()) };
        let (given_ms, hash_slots) = (given.given_ms(), given.hash_slots);
        let (request, began) =
            (link::encode(Step::Take { id, hash_slots, given_ms }, expired), Instant::now());
        loop {
            match self.ask_target(id, &request, ANSWER_WITHIN) {
                Ok(_) => break,
                Err(Failure::Later(_)) if began.elapsed() < SILENCE_MAX => {
                    std::thread::sleep(PAUSES[0])
                }
                Err(Failure::Silent(_)) if began.elapsed() < SILENCE_MAX => {
                    std::thread::sleep(PAUSES[1])
                }
                Err(failure) => {
                    return Err(format!("the target has not taken its hash slots: {failure}"));
                }
            }
        }
        // Tools compare the maps of all nodes as soon as the move has ended.
        drop(self.wait(async {
            let report =
                link::report(self.link.own(Step::Look { digest: None }, Vec::new()).await)?;
            Ok(self.link.announce(report, ANNOUNCED_WITHIN).await)
        }));
        self.end(id, Ending::Success, String::new())
    }

    /// Deletes the rows of the strays. Stops for a new move, so that its operator need not wait.
    fn purge(&self, state: &State) -> Done {
        if state.strays.is_empty() {
            return Ok(());
        }
        let (mut sieve, mut chunk, version) =
            (Sieve::new(&state.strays), Chunk::default(), state.strays_version);
        let mut delete = |table, key| {
            let full = chunk.add(Row { table, key, value: None, expires_ms: None });
            full.map_or(Ok(()), |rows| self.own(Step::Purge { version, is_last: false }, rows))
        };
        let mut count = 0_usize;
        let mut must_stop = || {
            count += 1;
            Ok::<_, String>(
                count.is_multiple_of(LOOK_EVERY_ROWS) && self.state()?.outgoing != state.outgoing,
            )
        };
        // The parts are found by their owner rows, so these go last.
        let mut last = Vec::new();
        for row in self.table(Table::Meta)?.into_iter().flat_map(CaskTable::iter) {
            match row.map(|(key, row)| (sieve.meta(&key, &row), key)) {
                _ if must_stop()? => return Ok(()),
                Ok((Some(Meta::Owner(id, _)), _)) => drop(sieve.ids.insert(id)),
                Ok((Some(_), key)) => last.push(key),
                Err(error) if !error.is_corruption() => return Err(text(error)),
                _ => {}
            }
        }
        for table in [Table::Keys, Table::Parts, Table::Meta] {
            let is_needed = table == Table::Keys || !sieve.ids.is_empty();
            let Some(mut keys) = self.table(table)?.filter(|_| is_needed).map(CaskTable::iter)
            else {
                continue;
            };
            while let Some(key) = keys.next_key().map_err(text)? {
                if must_stop()? {
                    return Ok(());
                } else if sieve.has(table, &key) {
                    delete(table, key)?;
                }
            }
        }
        for key in last {
            delete(Table::Meta, key)?;
        }
        self.own(Step::Purge { version, is_last: true }, chunk.take())
    }
}

/// A move before its decision.
struct Copy<'a> {
    mover: &'a Mover,
    id: MoveId,
    changes: Changes,
    chunk: Chunk,
    /// Number of chunks that the target has.
    sent: u64,
    frozen_at: Option<Instant>,
}

impl Copy<'_> {
    fn run(mut self) -> Done<Vec<Row>> {
        // After an abort, the target finds parts only by their owner rows. So these arrive first, and are deleted last.
        self.scan(Table::Meta)?;
        self.add_changes()?;
        self.scan(Table::Parts)?;
        self.scan(Table::Keys)?;
        self.flush(false)?;
        self.outwait_removals()?;
        self.outwait_receipts(RECEIPTS_END_WITHIN)?;
        self.advance(Stage::Closing)?;
        self.outwait_receipts(FROZEN_MAX / 2)?;
        self.frozen_at = Some(Instant::now());
        self.advance(Stage::Frozen)?;
        while !self.add_changes()? {}
        if self.changes.oldest_receipt().is_some() {
            return Err(text("a blocking pop has come too late: request the move again"));
        }
        self.flush(true)?;
        self.advance(Stage::Given)?;
        self.changes.last_expired(&self.mover.server.keyspace)
    }

    /// Enters a stage. Afterwards this member has applied all earlier entries, even if it no longer leads.
    fn advance(&self, stage: Stage) -> Done {
        self.mover.own(Step::Advance { epoch: self.id.epoch, stage }, Vec::new())?;
        let state = self.mover.state_of(self.id)?;
        let is_applied = state.outgoing.as_ref().is_some_and(|it| it.stage == stage);
        if !is_applied {
            return Err(text("the leader of the source has changed: request the move again"));
        }
        // The store has an entry just before the watchers do.
        let read = async { self.mover.link.0.read().await.map_err(|it| Failure::Silent(text(it))) };
        self.mover.wait(read).map(drop).map_err(text)
    }

    fn scan(&mut self, table: Table) -> Done {
        let is_needed = table == Table::Keys || !self.changes.sieve.ids.is_empty();
        let cask = self.mover.table(table)?.filter(|_| is_needed);
        let (Some(mut records), mut count) = (cask.map(CaskTable::iter), 0_usize) else {
            return Ok(());
        };
        while let Some(record) = records.next_record().map_err(text)? {
            let key = record.key();
            if self.changes.sieve.has(table, key) {
                if self.changes.is_touched(key) {
                    self.changes.add(table, key);
                } else {
                    let (value, expires_ms) = (Some(record.value().to_vec()), record.deadline_ms());
                    self.add(Row { table, key: key.to_vec(), value, expires_ms })?;
                }
            }
            count += 1;
            if count.is_multiple_of(LOOK_EVERY_ROWS) {
                self.mover.state_of(self.id)?;
                self.read_changes()?;
            }
            if self.changes.are_many() {
                self.catch_up()?;
                self.mover.stop_slowing();
            }
        }
        Ok(())
    }

    fn read_changes(&mut self) -> Done<bool> {
        self.changes.read(&self.mover.server.keyspace)
    }

    /// Adds the current values of changed rows. Returns whether these were all that the log had.
    fn add_changes(&mut self) -> Done<bool> {
        let are_all = self.read_changes()?;
        let (changed, ended) = self.changes.take();
        let changed = changed.into_iter().map(|(table, key)| (table, key, table != Table::Meta));
        for (table, key, may_delete) in
            changed.chain(ended.into_iter().map(|key| (Table::Meta, key, true)))
        {
            let read = |cask: &CaskTable| {
                cask.excerpt(&key, 0..usize::MAX, true, |it| {
                    (it.bytes.to_vec(), it.head.deadline_ms())
                })
            };
            let found = self.mover.table(table)?.map(read).transpose().map_err(text)?.flatten();
            let (value, expires_ms) = found.unzip();
            if value.is_some() || may_delete {
                self.add(Row { table, key, value, expires_ms: expires_ms.flatten() })?;
            }
        }
        Ok(are_all)
    }

    /// Sends changed rows until few are left. Slows their writers if they do not dwindle.
    fn catch_up(&mut self) -> Done {
        let slowed_ms = &self.mover.server.keyspace.ownership.slowed_ms;
        let (mut last, mut slowest_passes) = (Duration::MAX, 0);
        loop {
            let (began, sent) = (Instant::now(), self.sent);
            let are_all = self.add_changes()?;
            self.flush(false)?;
            let (took, period_ms) = (began.elapsed(), slowed_ms.load(Ordering::Relaxed));
            let is_slowest = period_ms == SLOWED_MS[1];
            let enough = if is_slowest { FROZEN_MAX / 3 } else { PASS_TIME };
            if are_all && (self.sent - sent <= 1 || took <= enough) {
                return Ok(());
            }
            // A backlog in the log, as after one large result, shows nothing about the rate of writes.
            if !are_all || took > last / 4 * 3 {
                slowed_ms
                    .store((2 * period_ms).clamp(SLOWED_MS[0], SLOWED_MS[1]), Ordering::Relaxed);
                slowest_passes += u32::from(is_slowest && are_all);
            }
            if slowest_passes > SLOWEST_PASSES {
                return Err(text(
                    "clients write to the hash slots faster than the target receives them",
                ));
            }
            last = took;
        }
    }

    /// Sends changes until the keys are removed that the scan has skipped as expired. Only this group can report them.
    fn outwait_removals(&mut self) -> Done {
        let (began, time_ms) = (Instant::now(), self.mover.link.0.time_ms());
        while driven::next_expiry_ms(self.mover.server.keyspace.store())
            .is_some_and(|it| it <= time_ms)
            && began.elapsed() < REMOVED_WITHIN
        {
            self.mover.state_of(self.id)?;
            self.mover.stop_slowing();
            std::thread::sleep(PAUSES[1]);
            self.catch_up()?;
        }
        Ok(())
    }

    /// Sends changes until the receipts have ended that are open now.
    fn outwait_receipts(&mut self, within: Duration) -> Done {
        self.catch_up()?;
        let began = Instant::now();
        loop {
            if self.changes.oldest_receipt().is_none_or(|found| found > began) {
                return Ok(());
            } else if began.elapsed() > within {
                return Err(text("a client does not read the answer to its blocking pop"));
            }
            self.mover.state_of(self.id)?;
            self.mover.stop_slowing();
            std::thread::sleep(PAUSES[0]);
            self.catch_up()?;
        }
    }

    fn add(&mut self, row: Row) -> Done {
        self.chunk.add(row).map_or(Ok(()), |rows| self.send(rows, false))
    }

    fn flush(&mut self, is_last: bool) -> Done {
        let rows = self.chunk.take();
        if rows.is_empty() && !is_last { Ok(()) } else { self.send(rows, is_last) }
    }

    fn send(&mut self, rows: Vec<Row>, is_last: bool) -> Done {
        let request = link::encode(Step::Chunk { id: self.id, number: self.sent, is_last }, rows);
        let (began, limit) =
            self.frozen_at.map_or((Instant::now(), SILENCE_MAX), |at| (at, FROZEN_MAX));
        let mut reason = text("it is too slow");
        while let Some(left) = limit.checked_sub(began.elapsed()) {
            let within = if self.frozen_at.is_some() { left / 2 } else { CHUNK_WITHIN };
            match self.mover.ask_target(self.id, &request, within) {
                Ok(_) => {
                    self.sent += 1;
                    // A slow scan must not let the log drop changes.
                    return self.read_changes().map(drop);
                }
                Err(Failure::Silent(silence)) => reason = silence,
                Err(failure) => return Err(format!("the target: {failure}")),
            }
            std::thread::sleep(PAUSES[1]);
        }
        Err(format!("the target: {reason}"))
    }
}
