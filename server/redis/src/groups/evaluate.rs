//! Runs the steps of a group on its leader. A step that may change the state has a batch of its own.

use crate::groups::command::stage_name;
use crate::keyspace::feature::PROBED_WITHIN;
use crate::keyspace::frozen::Frozen;
use crate::keyspace::owners::{Owner, owner_id};
use crate::keyspace::tables::Slot;
use crate::keyspace::timers::{Timer, timer_key};
use crate::keyspace::{notes, ownership};
use crate::lanes;
use crate::server::Server;
use crate::types::value::lifetime;
use bytes::Bytes;
use slotcask_format::feature::Feature;
use slotcask_groups::{
    Answer, Context, Ending, Outcome, Refusal, Request, Row, State, Step, Table,
};
use slotcask_raft::Error;
use slotcask_raft::cluster::{Evaluated, Running};
use slotcask_raft::store::WriteSet;
use std::sync::Arc;

/// Maximum bytes of a request that only asks for a report.
const LOOK_LEN_MAX: usize = 32;

fn refused(reason: impl ToString) -> Answer {
    Answer::Refused { reason: reason.to_string() }
}

/// Applies a step to a state, at the time `now_ms`.
fn apply(
    server: &Server,
    state: &State,
    step: &Step,
    now_ms: u64,
) -> Result<(Outcome, Option<State>), Answer> {
    let keyspace = &server.keyspace;
    if !keyspace.has_hash_slots() {
        let leader = server.host.nodes().0.first().map(|it| it.address.clone()).unwrap_or_default();
        return Err(refused(format!(
            "the leader {leader} lacks --redis-cluster: give it to all members of each group"
        )));
    }
    keyspace.check_names().map_err(refused)?;
    let used = keyspace.used_databases();
    if let (Step::Found { .. }, Some(db)) = (step, used.iter().find(|db| **db != 0)) {
        return Err(refused(format!(
            "the database {db} has keys, and groups serve only database 0"
        )));
    }
    let context = Context { now_ms, is_empty: used.is_empty(), ..server.group_facts() };
    let doubt = keyspace.ownership.doubts(state).then(|| keyspace.ownership.doubt.lock().clone());
    let admitted = doubt.map_or(Ok(()), |doubt| doubt.admit(state, step, context.cluster));
    admitted.and_then(|()| state.apply(step, &context)).map_err(|refusal| {
        match refusal.is_temporary() {
            true => Answer::Later { reason: refusal.to_string() },
            false => refused(refusal),
        }
    })
}

fn done(outcome: Outcome) -> Answer {
    Answer::Done { report: if let Outcome::Report(report) = outcome { Some(report) } else { None } }
}

/// Answers a request for a report beside the batches. Returns `None` for any other.
pub fn read(server: Arc<Server>, request: &[u8]) -> Option<Running> {
    let request = Request::decode(Some(request).filter(|it| it.len() <= LOOK_LEN_MAX)?).ok()?;
    let Step::Look { .. } = request.step else { return None };
    Some(Box::pin(async move {
        let reading = server.cluster.as_ref().ok_or(Error::Stopped)?.read().await?;
        let answer = lanes::run_apart(move || {
            let frozen = Frozen::new(&reading);
            server.refresh_users();
            let state = server.keyspace.ownership_in(|table, key| frozen.stored(table, key))?;
            let applied = apply(&server, &state, &request.step, reading.time_ms());
            Ok::<_, Error>(applied.map_or_else(|answer| answer, |(outcome, _)| done(outcome)))
        });
        Ok(answer.await?.encode().into())
    }))
}

/// Runs a request as a whole batch, whose writes may have `room` bytes.
pub fn run(server: &Server, request: &[u8], room: usize) -> Evaluated {
    let mut writes = WriteSet::new();
    let answer = lanes::run(|| commit(server, request, room, &mut writes));
    if answer.is_err() {
        writes = WriteSet::new();
    }
    Evaluated { answers: vec![Bytes::from(answer.unwrap_or_else(|it| it).encode())], writes }
}

fn commit(
    server: &Server,
    request: &[u8],
    room: usize,
    writes: &mut WriteSet,
) -> Result<Answer, Answer> {
    let other_release =
        |reason| refused(format!("a member of another release sent a step: {reason}"));
    let (Request { step, rows }, keyspace) =
        (Request::decode(request).map_err(other_release)?, &server.keyspace);
    let (state, mut now_ms) = (keyspace.current_ownership().map_err(refused)?, None);
    keyspace.store().begin_at(&mut now_ms, None).map_err(refused)?;
    let (outcome, next) = apply(server, &state, &step, now_ms.unwrap_or_default())?;
    let is_chunk = matches!(step, Step::Chunk { .. });
    let has_taken = matches!(step, Step::Take { .. }) && next.is_some();
    if (outcome == Outcome::Rows || has_taken) && !rows.is_empty() {
        add_rows(server, &rows, writes).map_err(refused)?;
    }
    if let Some(next) = &next {
        if server.cluster.is_some() && state.version == 0 {
            keyspace
                .check_releases(&Feature::HASH_SLOTS, "groups", PROBED_WITHIN)
                .map_err(refused)?;
        }
        ownership::put(writes, next);
        log(&step, &state, next);
    }
    if !is_chunk {
        // A group whose disk is nearly full must be able to give hash slots away.
        writes.mark_as_cleanup();
    }
    if writes.size() > room {
        return Err(refused(format!("a row exceeds the {room} bytes of an entry of the target")));
    }
    Ok(done(outcome))
}

/// Adds the rows of a chunk or a purge. The source may have database 0 in another table than this group.
fn add_rows(server: &Server, rows: &[Row], writes: &mut WriteSet) -> Result<(), slotcask::Error> {
    let (keyspace, slot) = (&server.keyspace, server.table_of_keys()?);
    let meta = keyspace.name(Slot::META);
    let timed =
        |row: &&Row| row.table == Table::Keys && row.value.as_deref().and_then(lifetime).is_some();
    let timers =
        Vec::from_iter(rows.iter().filter(timed).map(|row| Timer { slot, key: row.key.clone() }));
    writes.require_redis_types();
    if !timers.is_empty() {
        writes.require_field_expiry();
    }
    for Row { table, key, value, expires_ms } in rows {
        let name = keyspace.name(super::rows::table(*table, slot));
        let owner = value.as_deref().filter(|_| *table == Table::Meta && owner_id(key).is_some());
        match (owner.and_then(Owner::decode), value) {
            (Some(owner), _) => writes.put(name, key, &Owner { slot, ..owner }.encode(), None),
            (None, Some(value)) => writes.put(name, key, value, *expires_ms),
            (None, None) => writes.delete(name, key),
        }
    }
    for timer in timers {
        writes.put(meta, &timer_key(None, slot, &timer.key), &timer.to_row(), None);
    }
    // Notes without events replace those that the rows imply.
    if let Some((key, value)) = notes::keys().next().zip(notes::encode(std::iter::empty(), 1)) {
        writes.put(meta, &key, &value, None);
    }
    Ok(())
}

/// Logs a step that changes the state, before its commit.
fn log(step: &Step, before: &State, after: &State) {
    if before.cluster.is_some() && after.cluster.is_none() {
        tracing::error!("another group knows a later state of this one: {}", Refusal::Restored);
    }
    let step = match step {
        Step::Move { .. } => "requested",
        Step::Advance { stage, .. } => stage_name(*stage),
        Step::Begin { .. } => "receiving",
        Step::Chunk { is_last: true, .. } => "received",
        Step::Take { .. } => "taken",
        Step::End { ending: Ending::Success, .. } => "success",
        Step::End { reason, .. } => {
            return tracing::warn!(reason, "a move of hash slots has ended");
        }
        Step::Purge { is_last: true, .. } => "purged",
        Step::Join { .. } => "joined",
        Step::Leave { .. } => "removed",
        Step::Hold { .. } => "recovering",
        Step::Resume { .. } => "recovered",
        _ => return,
    };
    tracing::info!(step, group = %after.id, hash_slots = after.owned().len(), "the group changes");
}
