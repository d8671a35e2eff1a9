//! The machine on tables in memory.

mod auth;
mod costs;
mod leases;

use crate::wire::*;
use crate::{
    BatchContext, Error, Machine, Result, Span, State, Table, Tables, View, Visit, Writes,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Default, Clone)]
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

const ROOM: usize = 256 << 10;
const TICK: Command = Command::Tick(Empty {});

#[derive(Debug, Default)]
struct Server {
    tables: Memory,
    machine: Machine,
    term: u64,
    now: Duration,
}

impl Server {
    /// Evaluates a batch without applying it.
    fn evaluate(&mut self, commands: &[Command]) -> (Vec<Outcome>, Writes) {
        let context = BatchContext { term: self.term, now: self.now, room: ROOM, is_shared: false };
        self.machine.run(&self.tables, commands, context).unwrap()
    }

    fn batch(&mut self, commands: &[Command]) -> Vec<Outcome> {
        let (outcomes, writes) = self.evaluate(commands);
        assert!(writes.size() <= ROOM);
        self.apply(&writes);
        outcomes
    }

    fn apply(&mut self, writes: &Writes) {
        for (table, key, value) in writes.iter() {
            match value {
                Some(value) => {
                    self.tables.0[table as usize].insert(key.to_vec(), value.to_vec().into())
                }
                None => self.tables.0[table as usize].remove(key),
            };
        }
    }

    fn run(&mut self, command: Command) -> Reply {
        self.batch(&[command]).remove(0).reply.unwrap()
    }

    fn state(&self) -> State {
        State::read(&self.tables).unwrap()
    }

    fn keys(&self, state: State, revision: i64) -> Result<Vec<KeyValue>> {
        let (key, range_end) = (Bytes::from_static(&[0]), Bytes::from_static(&[0]));
        let view = View::new(&self.tables, state);
        let found = view.range(&RangeRequest { key, range_end, revision, ..Default::default() });
        view.verify(found).map(|found| found.kvs)
    }

    fn count(&self) -> usize {
        self.keys(self.state(), 0).unwrap().len()
    }

    /// Advances the time by `seconds`, with one tick per second.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            self.run(TICK);
        }
    }
}

fn pair(key: u64, lease: i64) -> PutRequest {
    PutRequest {
        key: format!("{key:04}").into(),
        // Changes with a large value have links.
        value: "value".repeat(if key < 12 && key % 3 == 1 { 250 } else { 1 }).into(),
        lease,
        ..Default::default()
    }
}

fn between(from: u64, to: u64) -> DeleteRangeRequest {
    DeleteRangeRequest { key: pair(from, 0).key, range_end: pair(to, 0).key, prev_kv: false }
}

fn txn(ops: impl IntoIterator<Item = Op>) -> Command {
    Command::Txn(TxnRequest {
        success: ops.into_iter().map(Into::into).collect(),
        ..Default::default()
    })
}

fn grant(id: i64, ttl: i64) -> Command {
    Command::Grant(LeaseGrantRequest { id, ttl })
}

#[test]
fn every_kept_revision_reads_the_same_while_compactions_remove_the_rest() {
    let (mut server, mut alone, mut random) = (Server::default(), Server::default(), 1_u64);
    let mut below = |end: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) % end
    };
    let mut past = BTreeMap::from([(1, Vec::new())]);
    for _ in 0..300 {
        let command = |_| match (below(4), below(12)) {
            (0, key) => Command::Delete(between(key, key + below(4))),
            (1, key) => {
                txn([Op::Put(pair(key, 0)), Op::Delete(between(0, 3)), Op::Put(pair(key, 0))])
            }
            (_, key) => Command::Put(pair(key, 0)),
        };
        let mut commands: Vec<Command> = (0..4).map(command).collect();
        // A batch must give the same result as its commands run one by one on a server that never compacts.
        for command in &commands {
            alone.run(command.clone());
            past.insert(alone.state().revision, alone.keys(alone.state(), 0).unwrap());
        }
        let revision = server.state().revision - below(30) as i64;
        commands.extend([Command::Compact(CompactionRequest { revision, physical: false }), TICK]);
        server.batch(&commands);
        for (revision, keys) in past.range(server.state().compacted..) {
            assert_eq!(server.keys(server.state(), *revision).as_ref(), Ok(keys), "at {revision}");
        }
    }
    let overtaken = server.state();
    server.run(Command::Delete(between(0, 100)));
    server.run(Command::Put(pair(0, 0)));
    server.run(Command::Compact(CompactionRequest {
        revision: server.state().revision,
        physical: true,
    }));
    while server.state().has_work() {
        server.run(TICK);
    }
    assert_eq!(server.tables.0.each_ref().map(BTreeMap::len), [1, 1, 1]);
    assert_eq!(server.keys(overtaken, 0), Err(Error::Changed));
}

#[test]
fn a_delete_beyond_the_room_of_a_batch_is_one_revision_even_under_another_leader() {
    for removal in [Command::Delete(between(0, 9999)), Command::Revoke(LeaseId { id: 1 })] {
        let mut server = Server::default();
        server.run(grant(1, 100));
        (0..2000).for_each(|key| drop(server.run(Command::Put(pair(key, 1)))));
        let refused = server.run(txn([Op::Delete(between(0, 9999))]));
        assert!(matches!(refused, Reply::Failed(Failure { code: 3, .. })), "{refused:?}");
        let outcome = server.batch(&[removal]).remove(0);
        assert_eq!((outcome.revision, outcome.is_unfinished), (2002, true));
        server.machine = Machine::default();
        while let Reply::Again(_) = server.run(Command::Put(pair(5, 0))) {
            let expected = if server.state().revision == 2001 { 2000 } else { 0 };
            assert_eq!(server.count(), expected);
        }
        let history = View::new(&server.tables, server.state()).history(2002, usize::MAX).unwrap();
        assert_eq!(history.iter().map(|it| it.changes.len()).collect::<Vec<_>>(), [2000, 1]);
        assert_eq!(server.count(), 1);
    }
}

#[test]
fn a_watcher_of_quiet_keys_skips_to_their_next_change() {
    let mut server = Server::default();
    // Revisions 2 to 11.
    for key in [0, 1, 9, 9, 1, 9, 9, 2, 9, 9] {
        server.run(Command::Put(pair(key, 0)));
    }
    server.run(Command::Delete(between(2, 3)));
    let view = View::new(&server.tables, server.state());
    let next = |first: u64, end: u64, from: i64| {
        let span = Span::new(&pair(first, 0).key, &pair(end, 0).key);
        view.next_change([span].iter(), from).unwrap()
    };
    assert_eq!([next(0, 1, 2), next(0, 1, 3), next(1, 2, 4), next(0, 3, 7)], [2, 13, 6, 9]);
    assert_eq!([next(2, 3, 10), next(5, 6, 2)], [12, 13]);
}
