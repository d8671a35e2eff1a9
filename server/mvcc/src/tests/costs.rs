//! Reads fetch what they return, in batches, whatever was written since.

use super::*;
use crate::RevisionKey;
use crate::watch::Watchers;
use std::cell::Cell;

/// Tables that count the bytes that are read, and the fetches of records.
struct Counted<'a> {
    tables: &'a Memory,
    bytes: Cell<usize>,
    fetches: Cell<usize>,
}

impl Counted<'_> {
    fn note<'r>(&self, rows: impl IntoIterator<Item = &'r Option<Bytes>>) {
        self.bytes
            .update(|bytes| bytes + rows.into_iter().flatten().map(Bytes::len).sum::<usize>());
    }
}

impl Tables for Counted<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        self.fetches.update(|count| count + usize::from(table == Table::Revisions));
        self.tables.get(table, key).inspect(|row| self.note([row]))
    }

    fn revisions(&self, keys: &[RevisionKey], size: usize) -> Result<Vec<Option<Bytes>>> {
        self.fetches.update(|count| count + 1);
        self.tables.revisions(keys, size).inspect(|rows| self.note(rows))
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.tables.scan(table, from, to, &mut |key, row| {
            self.bytes.update(|bytes| bytes + row.len());
            visit(key, row)
        })
    }
}

impl Server {
    fn put(&mut self, key: u64, len: usize) {
        self.run(Command::Put(PutRequest { value: vec![7; len].into(), ..pair(key, 0) }));
    }

    /// Returns the result of `read`, the bytes that it has read, and its number of fetches.
    fn cost<T>(&self, read: impl FnOnce(&View<'_>) -> Result<T>) -> (T, usize, usize) {
        let tables = Counted { tables: &self.tables, bytes: 0.into(), fetches: 0.into() };
        let result = read(&View::new(&tables, self.state())).unwrap();
        (result, tables.bytes.get(), tables.fetches.get())
    }

    fn drop_links(&mut self) {
        self.tables.0[Table::Meta as usize].retain(|key, _| key[0] != crate::rows::LINK);
    }
}

fn all_at(revision: i64) -> RangeRequest {
    let DeleteRangeRequest { key, range_end, .. } = between(0, 9999);
    RangeRequest { key, range_end, revision, ..Default::default() }
}

#[test]
fn an_old_revision_costs_the_same_whatever_the_later_changes() {
    for len in [10, 4000] {
        let mut server = Server::default();
        server.put(0, 5);
        (0..1000).for_each(|_| server.put(0, len));
        for revision in [2, 3, 500] {
            let (found, bytes, fetches) = server.cost(|view| view.range(&all_at(revision)));
            assert_eq!(found.kvs[0].version, revision - 1);
            assert!(bytes < 5000 && fetches < 64, "{len}: {bytes} bytes, {fetches} fetches");
        }
    }
}

#[test]
fn counts_keys_and_limits_read_no_other_values() {
    let mut server = Server::default();
    // Revision 101 has 100 keys. Later, half of them are replaced, a fifth deleted, and 50 added.
    (0..100).chain(50..150).for_each(|key| server.put(key, 20_000));
    server.run(Command::Delete(between(0, 20)));
    let requests = [
        (RangeRequest { count_only: true, ..all_at(101) }, 0),
        (RangeRequest { limit: 2, ..all_at(101) }, 2),
        (RangeRequest { keys_only: true, key: pair(20, 0).key, ..all_at(101) }, 0),
    ];
    for (request, values) in requests {
        let (found, bytes, _) = server.cost(|view| view.range(&request));
        assert_eq!(found.count, if request.keys_only { 80 } else { 100 });
        assert!(bytes < (values + 1) * 20_000, "{request:?}: {bytes} bytes");
    }
}

#[test]
fn lists_pages_and_previous_values_are_fetched_in_batches() {
    let mut server = Server::default();
    (0..1000).for_each(|at| server.put(at * 7 % 500, 100));
    for revision in [501, 0] {
        let (found, _, fetches) = server.cost(|view| view.range(&all_at(revision)));
        assert!(found.kvs.is_sorted_by_key(|kv| &kv.key) && found.kvs.len() == 500);
        assert!(fetches < 20, "{fetches}");
        let (page, _, fetches) = server.cost(|view| view.page(&Bytes::new(), revision, 1 << 20));
        assert!(page == found.kvs && fetches < 20, "{fetches}");
    }
    let mut watchers = Watchers::default();
    let create = WatchCreateRequest { range_end: "\0".into(), prev_kv: true, ..Default::default() };
    let (id, _) = watchers.create(&create).unwrap();
    watchers.fall_behind(id, 502, 1001);
    let (response, _, fetches) = server.cost(|view| {
        let history = view.history(502, usize::MAX)?;
        watchers.deliver(502, &history, 1001)[0].next(view.base, -1, usize::MAX)
    });
    let events = response.unwrap().events.into_iter().map(|it| Event::decode(it).unwrap());
    let pairs: Vec<_> = events.map(|it| (it.kv.unwrap(), it.prev_kv.unwrap())).collect();
    assert!(pairs.iter().all(|(kv, old)| kv.key == old.key && old.version == 1));
    assert!(pairs.len() == 500 && fetches < 5, "{fetches}");
}

#[test]
fn a_plan_reads_the_changes_of_its_keys_and_no_others() {
    let mut server = Server::default();
    for at in 0..2000 {
        match at % 100 {
            0 | 1 => server.put(at % 3, 2000),
            2..=5 => server.put(at % 3, 10),
            6 => drop(server.run(Command::Delete(between(1, 3)))),
            _ => server.put(100 + at, 4000),
        }
    }
    let spans = [Span::new(&pair(0, 0).key, &pair(3, 0).key), Span::Key(pair(1, 0).key)];
    let events = |revisions: &[std::sync::Arc<crate::watch::Revision>]| -> Vec<Bytes> {
        let changes = revisions.iter().flat_map(|it| &it.changes);
        changes.filter(|it| spans[0].contains(&it.key)).map(|it| it.event.clone()).collect()
    };
    let expected = events(&server.cost(|view| view.history(50, usize::MAX)).0);
    for bytes_max in [150_000, 250_000] {
        let (found, bytes, _) = server.cost(|view| {
            let (plan, mut found) = (view.plan(spans.iter(), 50)?.unwrap(), Vec::new());
            let mut from = 50;
            while from <= plan.upto() {
                found.extend(view.planned(&plan, from, 5000)?);
                from = found.last().unwrap().number + 1;
            }
            Ok(found)
        });
        assert!(events(&found) == expected && bytes < bytes_max, "{bytes} bytes");
        // The tables of earlier releases have no links.
        server.drop_links();
    }
    let everything = Span::Range(Bytes::new(), None);
    assert!(server.cost(|view| view.plan([everything].iter(), 50)).0.is_none());
}

#[test]
fn every_revision_reads_the_same_with_any_links_missing() {
    let (mut server, mut past) = (Server::default(), BTreeMap::new());
    for at in 0..300 {
        match at % 7 {
            0 => drop(server.run(Command::Delete(between(at % 4, at % 4 + 2)))),
            _ => server.put(at % 5, if at % 3 == 0 { 2000 } else { 3 }),
        }
        past.insert(server.state().revision, server.keys(server.state(), 0).unwrap());
        if at == 100 {
            server.drop_links();
        }
    }
    for (revision, mut kvs) in past {
        assert_eq!(server.keys(server.state(), revision).unwrap(), kvs);
        let keys = RangeRequest { keys_only: true, ..all_at(revision) };
        kvs.iter_mut().for_each(|kv| kv.value.clear());
        assert_eq!(server.cost(|view| view.range(&keys)).0.kvs, kvs);
    }
}
