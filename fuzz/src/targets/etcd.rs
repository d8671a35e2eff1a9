//! The rows of etcd's tables, its tokens, and the file of `etcdctl snapshot save`.

use crate::target::Outcome;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use slotcask::Options;
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_mvcc::auth::{Access, AuthState, Grants, ROOT, SECRET_LEN, Token};
use slotcask_mvcc::wire::{
    AuthChange, AuthCommand, AuthRoleRequest, Command, CompactionRequest, DeleteRangeRequest,
    Empty, LeaseId, NewPassword, Principal, PutRequest, RangeRequest,
};
use slotcask_mvcc::{Circumstances, Machine, Result, Span, State, Table, Tables, View, Visit};
use std::collections::BTreeMap;
use std::time::Duration;

const ROOM: usize = 256 << 10;

#[derive(Debug, Default)]
struct Memory([BTreeMap<Vec<u8>, Bytes>; 3]);

impl Tables for Memory {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.0[table as usize].get(key).cloned())
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        for (key, value) in self.0[table as usize].range(from.to_vec()..) {
            if to.is_some_and(|to| **key >= *to) || !visit(key, value)? {
                break;
            }
        }
        Ok(())
    }
}

/// Parses rows: table, length of the key, length of the value, key, value.
fn tables_of(mut data: &[u8]) -> Option<Memory> {
    let mut tables = Memory::default();
    while let [table, key_len, value_len, rest @ ..] = data {
        let (key, rest) = rest.split_at_checked(usize::from(*key_len))?;
        let (value, rest) = rest.split_at_checked(usize::from(*value_len))?;
        let table = tables.0.get_mut(usize::from(*table))?;
        table.insert(key.to_vec(), Bytes::copy_from_slice(value));
        data = rest;
    }
    Some(tables)
}

/// Reads and changes the tables in every way that decodes rows.
fn exercise(tables: &Memory) -> Result<()> {
    let (state, all) = (State::read(tables)?, Bytes::from_static(&[0]));
    let (revision, from) = (state.revision, state.watchable());
    let view = View::new(tables, state);
    let range = |revision| {
        let (key, range_end) = (all.clone(), all.clone());
        view.range(&RangeRequest { key, range_end, revision, ..Default::default() })
    };
    let plan = view.plan([Span::new(&all, &all)].iter(), from);
    let planned = plan.and_then(|plan| plan.map(|it| view.planned(&it, from, ROOM)).transpose());
    let history = view.history(from, ROOM);
    let reads = [range(0).err(), range(from.max(1)).err(), history.err(), planned.err()];
    let commands = [
        Command::Put(PutRequest { key: "/a".into(), prev_kv: true, ..Default::default() }),
        Command::Revoke(LeaseId { id: 5 }),
        Command::Delete(DeleteRangeRequest { key: all.clone(), range_end: all, prev_kv: true }),
        Command::Compact(CompactionRequest { revision, physical: false }),
        Command::Tick(Empty {}),
    ];
    let now = Circumstances { term: 1, now: Duration::ZERO, room: ROOM, is_shared: false };
    let (outcomes, writes) = Machine::default().run(tables, &commands, now)?;
    assert!(outcomes.len() == commands.len() && writes.size() <= ROOM);
    reads.into_iter().flatten().next().map_or(Ok(()), Err)
}

/// Reads and commands on any rows give an answer or an error, and end.
pub fn rows(data: &[u8]) -> Outcome {
    tables_of(data).is_some_and(|tables| exercise(&tables).is_ok()).into()
}

/// Checks the permissions of each user, and changes the users and roles.
fn exercise_users(tables: &Memory) -> Result<()> {
    let (view, grants) = (View::new(tables, State::read(tables)?), Grants::default());
    let (all, mut commands) = (Bytes::from_static(&[0]), Vec::new());
    let change = |change| {
        Command::Auth(AuthCommand { change: Some(change), random: vec![1; SECRET_LEN].into() })
    };
    for name in view.user_names()? {
        let principal = Principal { name: name.clone(), ..Principal::default() };
        let access = Access::of(&view, &grants, Some(&principal))?;
        if access.read(&Span::new(&Bytes::new(), &all)).is_ok() {
            assert!(access.read(&Span::Key(name.clone().into())).is_ok());
        }
        drop((access.write_lease(5), access.see_role(ROOT)));
        commands
            .push(change(AuthChange::ChangePassword(NewPassword { name, ..Default::default() })));
    }
    for role in view.role_names()? {
        view.role(&role)?;
        commands.push(change(AuthChange::DeleteRole(AuthRoleRequest { role })));
    }
    commands.extend([AuthChange::Disable(Empty {}), AuthChange::Enable(Empty {})].map(change));
    let server = Principal { is_server: true, ..Principal::default() };
    let mut each = commands.iter().map(|command| (command, Some(&server)));
    let now = Circumstances { term: 1, now: Duration::ZERO, room: ROOM, is_shared: false };
    let (outcomes, writes) = Machine::default().run_as(tables, &mut each, now)?;
    assert!(outcomes.len() == commands.len() && writes.size() <= ROOM);
    Ok(())
}

/// As [`rows`], for the rows of users and roles.
pub fn users(data: &[u8]) -> Outcome {
    tables_of(data).is_some_and(|tables| exercise_users(&tables).is_ok()).into()
}

/// The claims of a token have only one spelling.
pub fn token(data: &[u8]) -> Outcome {
    let Some((token, signature)) = Token::parse(data) else { return Outcome::Rejected };
    let (signed, claims) = (token.sign(&AuthState::default()), 2 * signature.len());
    assert_eq!(signed.as_bytes()[claims..], data[claims..]);
    Outcome::Accepted
}

/// The input is a snapshot without its padding and checksum. A restored one has no more items than fit into it.
pub fn snapshot(data: &[u8]) -> Outcome {
    let mut file = data.to_vec();
    file.resize((file.len() + 1).next_multiple_of(512), 0);
    file.extend(Sha256::digest(&file));
    let disk = SimDisk::new(SimOptions::default());
    let options = Options::new().log_size(1 << 20).background(false);
    let store = options.open_in(env_of(1, &disk), "/store").expect("a simulated disk works");
    let Ok(copied) = slotcask_etcd::copy::restore(&file[..], &store, 0) else {
        return Outcome::Rejected;
    };
    assert!(copied.revision >= 1 && 5 * (copied.keys + copied.leases) <= file.len() as u64);
    Outcome::Accepted
}
