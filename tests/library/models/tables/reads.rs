//! Operations that compare a table and its open snapshots with their models.

use super::any::{Any, Kind, on};
use super::life::Life;
use super::model::{ALL, Pair, Rows, Span, pairs, ticks_of, within};
use slotcask::{Error, Result, Snapshot};
use std::ops::Bound::{Included, Unbounded};

/// A snapshot, with the model and the length that each table had.
pub struct Moment {
    snapshot: Snapshot,
    models: Vec<Rows>,
    lens: Vec<u64>,
}

fn collect<T>(items: impl Iterator<Item = Result<T>>) -> Vec<T> {
    items.map(Result::unwrap).collect()
}

impl Life {
    pub fn snapshot(&mut self) -> Result<()> {
        let (models, lens) = (self.models.clone(), self.tables.iter().map(Any::len).collect());
        self.snapshots.insert(0, Moment { snapshot: self.store.snapshot()?, models, lens });
        self.snapshots.truncate(self.workload.open_max);
        Ok(())
    }

    pub fn drop_snapshot(&mut self) -> Result<()> {
        if let Some(at) = self.random.choice(0..self.snapshots.len()) {
            self.snapshots.remove(at);
        }
        Ok(())
    }

    /// The snapshots at which the picked table can be read.
    fn moments(&self) -> impl Iterator<Item = &Moment> {
        let len = |it: &Moment| on!(self.tables[self.at], table => table.at(&it.snapshot).len());
        let is_over = move |it| matches!(len(it), Err(Error::SnapshotOver { .. }));
        self.snapshots.iter().filter(move |it| !(self.workload.ends_snapshots && is_over(it)))
    }

    /// The picked table as it is now, and then at each snapshot, with the models.
    pub fn views(&self) -> impl Iterator<Item = (Option<&Snapshot>, &Rows)> {
        let past = self.moments().map(|it| (Some(&it.snapshot), &it.models[self.at]));
        [(None, self.rows())].into_iter().chain(past)
    }

    fn compare_key(&self, key: &[u8]) -> Result<()> {
        let table = &self.tables[self.at];
        for (snapshot, rows) in self.views() {
            let found = on!(table, table at snapshot => table.get(key))?;
            let expected = rows.get(key).map(|row| &row.value);
            assert_eq!(found.as_ref(), expected, "a get at {snapshot:?} of {key:?}");
        }
        if !matches!(table, Any::Fixed(_)) {
            let cached = on!(Cask | Large: table, it => it.get_cached_with(key, <[u8]>::to_vec))?;
            let expected = self.rows().get(key).map(|row| &row.value);
            assert!(cached.is_none_or(|cached| cached.as_ref() == expected), "{key:?}");
        }
        Ok(())
    }

    pub fn get(&mut self) -> Result<()> {
        let (_, key) = (self.pick_any(), self.key());
        self.compare_key(&key)
    }

    /// Compares the other calls that read one key.
    pub fn look_up(&mut self) -> Result<()> {
        let (table, key) = (self.pick_any(), self.key());
        let row = self.rows().get(&key);
        assert_eq!(on!(table, it => it.get_many(&[&key]))?, [row.map(|row| row.value.clone())]);
        assert_eq!(on!(table, it => it.expiry(&key))?.map(ticks_of), row.map(|row| row.ticks));
        if let Any::Cask(table) = table {
            assert_eq!(table.version(&key)?.is_some(), row.is_some());
        }
        Ok(())
    }

    pub fn compare_len(&mut self) -> Result<()> {
        for (at, table) in self.tables.iter().enumerate() {
            self.at = at;
            let (len, live) = (table.len(), self.rows().len() as u64);
            let counts_expired = self.workload.expiring_percent > 0 && !self.kind().is_large();
            assert!(len == live || counts_expired && len > live, "{len} keys instead of {live}");
            for Moment { snapshot, lens, .. } in self.moments() {
                assert_eq!(on!(table, table => table.at(snapshot).len())?, lens[self.at]);
            }
        }
        Ok(())
    }

    /// Compares the first `count` pairs of a span, in each way that the table can return them.
    fn compare_span(&self, span: &Span, descends: bool, count: usize) {
        let table = &self.tables[self.at];
        for (snapshot, rows) in self.views() {
            let expected = pairs(rows, span, descends, count);
            let found = collect(table.range(snapshot, span, descends).take(count));
            assert_eq!(found, expected, "a range at {snapshot:?} of {span:?}");
            if self.kind().is_large() {
                continue;
            }
            let keys: Vec<_> = expected.iter().map(|(key, _)| key.clone()).collect();
            on!(Fixed | Cask: table, table at snapshot => {
                let range = || table.range(span.clone()).unwrap();
                let range = || if descends { range().descending() } else { range() };
                assert_eq!(collect(range().limit(count)), expected, "a limit");
                assert_eq!(collect(range().limit(count).keys()), keys, "a limit of keys");
                assert_eq!(collect(range().keys().take(count)), keys, "the keys of a range");
            });
        }
    }

    pub fn range(&mut self) -> Result<()> {
        let (_, span, descends) = (self.pick(Kind::is_ordered), self.span(), self.random.bool());
        let count = if self.random.u32(..4) == 0 { usize::MAX } else { self.random.usize(..200) };
        self.compare_span(&span, descends, count);
        Ok(())
    }

    /// Compares a few pairs on each side of a key.
    pub fn short_ranges(&mut self) -> Result<()> {
        let (table, key) = (self.pick(Kind::is_ordered), Included(self.key()));
        let count = self.random.usize(..30);
        for (span, descends) in [((key.clone(), Unbounded), false), ((Unbounded, key), true)] {
            let found = collect(table.range(None, &span, descends).take(count));
            assert_eq!(found, pairs(self.rows(), &span, descends, count));
        }
        Ok(())
    }

    pub fn prefix(&mut self) -> Result<()> {
        let (table, mut prefix) = (self.pick(Kind::is_ordered), self.key());
        prefix.truncate(self.random.usize(..=prefix.len()));
        for (snapshot, rows) in self.views() {
            let mut expected = within(rows, &ALL);
            expected.retain(|(key, _)| key.starts_with(&prefix));
            assert_eq!(on!(table, table at snapshot => collect(table.prefix(&prefix)?)), expected);
        }
        Ok(())
    }

    pub fn ends(&mut self) -> Result<()> {
        let table = self.pick(Kind::is_ordered);
        assert_eq!(on!(table, table => table.first())?, pairs(self.rows(), &ALL, false, 1).pop());
        assert_eq!(on!(table, table => table.last())?, pairs(self.rows(), &ALL, true, 1).pop());
        Ok(())
    }

    /// Reads a whole table in descending pages.
    pub fn pages(&mut self) -> Result<()> {
        let table = self.pick(|kind| kind.is_ordered() && !kind.is_large());
        let mut found: Vec<Pair> = Vec::new();
        on!(Fixed | Cask: table, table => {
            let mut range = table.scan()?.descending();
            loop {
                let page = range.page(7)?;
                assert!(page.pairs.len() <= 7);
                found.extend(page.pairs);
                let Some(after) = page.next else { break };
                range = table.scan()?.descending().after(after);
            }
        });
        assert_eq!(found, pairs(self.rows(), &ALL, true, usize::MAX));
        Ok(())
    }

    pub fn scan_both_ways(&mut self) -> Result<()> {
        self.pick(Kind::is_ordered);
        self.compare_span(&ALL, false, usize::MAX);
        self.compare_span(&ALL, true, usize::MAX);
        Ok(())
    }

    /// Gets each key from each table.
    pub fn get_all(&mut self) -> Result<()> {
        (0..self.tables.len()).try_for_each(|at| {
            self.at = at;
            self.workload.keys.iter().try_for_each(|key| self.compare_key(key))
        })
    }

    /// Loops over each table.
    pub fn iterate_all(&mut self) -> Result<()> {
        for (table, rows) in self.tables.iter().zip(&self.models) {
            let mut found = collect(table.iter(None));
            found.sort();
            assert_eq!(found, within(rows, &ALL));
        }
        Ok(())
    }
}
