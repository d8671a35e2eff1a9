//! A reader that rebuilds large tables from their changes. It must get all rows, or be told that it cannot.

use super::Tally;
use crate::cuts::{Cut, end_of};
use crate::life::{cask_key, large_value};
use crate::model::State;
use crate::op::Op;
use crate::script::{EXHAUSTIVE, Script, script};
use crate::tables::Tables;
use slotcask::Store;
use slotcask::changes::{Action, Change, Next};
use slotcask_format::schema::DdlAction;
use slotcask_io::sim::Profile;
use std::collections::BTreeMap;

type Verdict<T = ()> = Result<T, Box<dyn std::error::Error>>;
/// Rows by the id of their table.
type Rows = BTreeMap<u32, BTreeMap<Vec<u8>, Vec<u8>>>;

pub(super) fn live(seed: u64, tally: &mut Tally) -> Verdict {
    let script = script(EXHAUSTIVE + seed, Tables::Large);
    let empty = Script { ops: Vec::new(), ..script };
    let (Cut { mut model, .. }, mut life) = end_of(&empty, Profile::Sector512, false)?;
    let (mut rows, mut next) = (Rows::new(), 1);
    for (at, op) in script.ops.iter().enumerate() {
        life.run(*op, &mut model)?;
        tally.openings += u64::from(matches!(op, Op::Reopen | Op::Kill));
        // The reader pauses now and then.
        if (seed + at as u64).is_multiple_of(3) {
            continue;
        }
        life.run(Op::Sync, &mut model)?;
        let store = life.store.as_ref().ok_or("the store is closed")?;
        let (expected, mut changes) = (expected(store, &model.last())?, store.changes(0, next)?);
        loop {
            match changes.read()? {
                Next::Run(run) => {
                    tally.records += run.len() as u64;
                    run.into_iter().for_each(|change| apply(&mut rows, change));
                }
                Next::CaughtUp => break,
                Next::Gone { oldest } if oldest > next => {
                    tally.gone += 1;
                    rows.clone_from(&expected);
                    break;
                }
                Next::Gone { oldest } => {
                    return Err(format!("{next} has gone, and {oldest} is the oldest").into());
                }
            }
        }
        next = store.accepted(0)?.sequence() + 1;
        if let Some((id, _)) =
            expected.iter().find(|(id, own)| rows.entry(**id).or_default() != *own)
        {
            return Err(format!(
                "after {:?} the changes give other rows of table {id}",
                &script.ops[..=at]
            )
            .into());
        }
    }
    Ok(())
}

fn expected(store: &Store, state: &State) -> Verdict<Rows> {
    let mut tables = Rows::new();
    for (name, rows) in [("l", &state.l), ("m", &state.m)] {
        let Some(rows) = rows else { continue };
        let rows = rows.iter().map(|(key, n)| (cask_key(*key), large_value(*n)));
        tables.insert(store.open_large(name)?.info().id, rows.collect());
    }
    Ok(tables)
}

fn apply(tables: &mut Rows, change: Change) {
    let rows = tables.entry(change.table).or_default();
    match change.action {
        Action::Put { key, value, deadline_ms: None } => drop(rows.insert(key, value)),
        // Each operation ends after the expiry times that it has set.
        Action::Put { key, .. } | Action::Delete { key, .. } => drop(rows.remove(&key)),
        Action::DeleteRange { start, end } => {
            rows.retain(|key, _| *key < start || end.as_ref().is_some_and(|end| key >= end));
        }
        Action::Catalogue(ddl) if matches!(ddl.action, DdlAction::Clear) => {
            drop(tables.remove(&ddl.table))
        }
        _ => {}
    }
}
