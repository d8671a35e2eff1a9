//! Operations that write. Each changes the model first, so after an error the model has the change.

use super::any::{Any, Kind, on};
use super::life::Life;
use super::model::{ALL, Pair, Row, Span, expiring, ticks_of, ttl, within};
use slotcask::{Result, WriteOptions};
use std::ops::Bound::Included;

/// Selects a third of the pairs.
fn is_taken(value: &[u8]) -> bool {
    value.first().is_none_or(|byte| byte.is_multiple_of(3))
}

impl Life {
    pub fn put_key(&mut self, key: &[u8]) -> Result<()> {
        let row = self.row();
        self.set(key, Some(row.clone()));
        on!(self.tables[self.at], table => table.put_with(key, &row.value, &expiring(row.ticks)))
    }

    pub fn delete_key(&mut self, key: &[u8]) -> Result<()> {
        let old = self.set(key, None);
        assert_eq!(on!(self.tables[self.at], table => table.delete(key))?, old.is_some());
        Ok(())
    }

    pub fn fill(&mut self) -> Result<()> {
        let mut keys = self.workload.keys.clone();
        for at in 0..self.tables.len() {
            self.at = at;
            self.random.shuffle(&mut keys);
            keys[..self.workload.fill].iter().try_for_each(|key| self.put_key(key))?;
        }
        Ok(())
    }

    pub fn put(&mut self) -> Result<()> {
        let (_, key) = (self.pick_any(), self.key());
        self.put_key(&key)
    }

    /// Puts 30 neighbouring keys.
    pub fn put_run(&mut self) -> Result<()> {
        self.pick(Kind::is_ordered);
        let first = self.random.usize(..self.workload.keys.len());
        let keys: Vec<_> = self.workload.keys[first..].iter().take(30).cloned().collect();
        keys.iter().try_for_each(|key| self.put_key(key))
    }

    pub fn delete(&mut self) -> Result<()> {
        let (_, key) = (self.pick_any(), self.key());
        self.delete_key(&key)
    }

    pub fn put_if_absent(&mut self) -> Result<()> {
        let (table, key, row) = (self.pick_any(), self.key(), self.row());
        let (is_absent, options) = (!self.rows().contains_key(&key), expiring(row.ticks));
        self.models[self.at].entry(key.clone()).or_insert(row.clone());
        let stored = on!(table, table => table.put_if_absent_with(&key, &row.value, &options))?;
        assert_eq!(stored, is_absent);
        Ok(())
    }

    /// Replaces or deletes a value. Half of the updates keep its expiry time.
    pub fn update(&mut self) -> Result<()> {
        let (table, key, mut row) = (self.pick_any(), self.key(), self.row());
        let mut options = expiring(row.ticks);
        if self.random.bool() {
            row.ticks = self.rows().get(&key).map_or(row.ticks, |old| old.ticks);
            options = options.keep_ttl();
        }
        let new = (self.random.u32(..8) > 0).then_some(row);
        let old = self.set(&key, new.clone()).map(|row| row.value);
        let new = new.map(|row| row.value);
        let replace = |found: Option<&[u8]>| {
            assert_eq!(found, old.as_deref());
            new.clone()
        };
        assert_eq!(on!(table, table => table.update_with(&key, &options, replace))?, new);
        Ok(())
    }

    /// Sets or removes the expiry time of a key.
    pub fn expire(&mut self) -> Result<()> {
        let (table, key, Row { ticks, .. }) = (self.pick_any(), self.key(), self.row());
        let row = self.models[self.at].get_mut(&key);
        let old = row.map(|row| std::mem::replace(&mut row.ticks, ticks));
        let found = match ticks {
            Some(ticks) => on!(table, table => table.expire_in(&key, ttl(ticks)))?,
            None => on!(table, table => table.persist(&key))?,
        };
        assert_eq!(found.map(ticks_of), old);
        Ok(())
    }

    /// Up to 70 keys: ascending, or in random order with repetitions.
    fn many_keys(&mut self) -> Vec<Vec<u8>> {
        let mut keys: Vec<_> = (0..self.random.usize(..70)).map(|_| self.key()).collect();
        if self.random.bool() {
            keys.sort();
            keys.dedup();
        } else {
            keys.extend_from_within(..keys.len() / 5);
        }
        keys
    }

    pub fn put_many(&mut self) -> Result<()> {
        let (table, Row { ticks, .. }) = (self.pick_any(), self.row());
        let pairs: Vec<Pair> =
            self.many_keys().into_iter().map(|key| (key, self.row().value)).collect();
        for (key, value) in &pairs {
            self.set(key, Some(Row { value: value.clone(), ticks }));
        }
        on!(table, table => table.put_many_with(&pairs, &expiring(ticks)))
    }

    /// Commits puts and deletes. Each write is the index of a table, a key, and whether it is a delete.
    fn commit(&mut self, writes: Vec<(usize, Vec<u8>, bool)>) -> Result<()> {
        let mut batch = self.store.batch();
        for (at, key, deletes) in writes {
            self.at = at;
            let row = (!deletes).then(|| self.row());
            on!(self.tables[at], table => match &row {
                Some(row) => batch.put_with(table, &key, &row.value, &expiring(row.ticks))?,
                None => batch.delete(table, &key)?,
            });
            self.set(&key, row);
        }
        batch.commit()
    }

    /// Commits a few writes to any tables.
    pub fn batch(&mut self) -> Result<()> {
        let (count, tables) = (self.random.usize(..8), self.tables.len());
        let write = |_| (self.random.usize(..tables), self.key(), self.random.u32(..7) == 0);
        let writes = (0..count).map(write).collect();
        self.commit(writes)
    }

    /// Commits many writes to one table: puts and deletes, in stretches of random length.
    pub fn long_batch(&mut self) -> Result<()> {
        let (_, keys, mut deletes) = (self.pick_any(), self.many_keys(), self.random.bool());
        let write = |key| {
            deletes ^= self.random.u32(..20) == 0;
            (self.at, key, deletes)
        };
        let writes = keys.into_iter().map(write).collect();
        self.commit(writes)
    }

    /// Removes the selected pairs of a span from the model, and returns them.
    fn remove(&mut self, span: &Span, selects: impl Fn(&Pair) -> bool) -> Vec<Pair> {
        let mut pairs = within(self.rows(), span);
        pairs.retain(selects);
        pairs.iter().for_each(|(key, _)| drop(self.set(key, None)));
        pairs
    }

    pub fn pop(&mut self) -> Result<()> {
        let (table, is_first) = (self.pick(Kind::is_ordered), self.random.bool());
        let mut keys = self.rows().keys().cloned();
        let key = if is_first { keys.next() } else { keys.next_back() };
        let expected = key.and_then(|key| self.set(&key, None).map(|row| (key, row.value)));
        let found = on!(table, it => if is_first { it.pop_first() } else { it.pop_last() })?;
        assert_eq!(found, expected, "a popped pair");
        Ok(())
    }

    pub fn pop_all(&mut self) -> Result<()> {
        let table = self.pick(|kind| kind.is_ordered() && !kind.is_large());
        for pair in self.remove(&ALL, |_| true).into_iter().map(Some).chain([None]) {
            assert_eq!(on!(table, table => table.pop_first())?, pair);
        }
        assert!(on!(Fixed | Cask: table, table => table.is_empty()));
        Ok(())
    }

    fn delete_span(&mut self, span: fn(&mut Self) -> Span) -> Result<()> {
        let (table, span) = (self.pick(Kind::is_ordered), span(self));
        let count = self.remove(&span, |_| true).len() as u64;
        assert_eq!(on!(table, table => table.delete_range(span))?, count);
        Ok(())
    }

    pub fn delete_range(&mut self) -> Result<()> {
        self.delete_span(Self::span)
    }

    pub fn delete_narrow_range(&mut self) -> Result<()> {
        self.delete_span(Self::narrow_span)
    }

    pub fn delete_prefix(&mut self) -> Result<()> {
        let (table, mut prefix) = (self.pick(Kind::is_ordered), self.key());
        prefix.pop();
        let count = self.remove(&ALL, |(key, _)| key.starts_with(&prefix)).len() as u64;
        assert_eq!(on!(table, table => table.delete_prefix(&prefix))?, count);
        Ok(())
    }

    /// Removes some pairs of a span, by `retain` or by `extract_if`.
    pub fn extract(&mut self) -> Result<()> {
        let (table, span) = (self.pick(|kind| kind.is_ordered() && !kind.is_large()), self.span());
        let expected = self.remove(&span, |(_, value)| is_taken(value));
        on!(Fixed | Cask: table, table => if self.random.bool() {
            assert_eq!(table.retain(span, |_, value| !is_taken(value))?, expected.len() as u64);
        } else {
            let taken = table.extract_if(span, &WriteOptions::new(), |_, value| is_taken(value))?;
            assert_eq!(taken.collect::<Result<Vec<_>>>()?, expected);
        });
        Ok(())
    }

    pub fn erase(&mut self) -> Result<()> {
        let (table, key) = (self.pick(Kind::is_large), self.key());
        self.set(&key, None);
        on!(Large: table, table => table.erase(&key))
    }

    /// Clears a table. That ends snapshots and the loops that use one, but not the ranges of a large table.
    pub fn clear(&mut self) -> Result<()> {
        let table = self.pick_any();
        self.remove(&ALL, |_| true);
        if !self.workload.ends_snapshots {
            self.snapshots.clear();
            self.scans.retain(|scan| self.workload.tables[scan.at].is_large());
        }
        self.store.clear_table(on!(table, table => table.name()))
    }

    /// Commits the open transaction, which must fail if its read is outdated, and begins the next.
    pub fn transact(&mut self) -> Result<()> {
        if let Some((transaction, at, span, found)) = self.transaction.take() {
            self.at = at;
            let (key, Row { value, .. }) = (self.key(), self.row());
            on!(self.tables[at], table => transaction.put(table, &key, &value))?;
            if self.store.commit(transaction)? {
                assert_eq!(within(self.rows(), &span), found, "a commit overlooked {span:?}");
                self.set(&key, Some(Row { value, ticks: None }));
            }
        }
        let (table, transaction) = (self.pick_any(), self.store.begin(&WriteOptions::new())?);
        let (span, found) = if self.kind().is_ordered() && self.random.bool() {
            let span = self.narrow_span();
            (span.clone(), on!(table, table => transaction.range(table, span, usize::MAX))?)
        } else {
            let key = self.key();
            let found = on!(table, table => transaction.get(table, &key))?;
            let found = Vec::from_iter(found.map(|value| (key.clone(), value)));
            ((Included(key.clone()), Included(key)), found)
        };
        assert_eq!(found, within(self.rows(), &span));
        self.transaction = Some((transaction, self.at, span, found));
        Ok(())
    }
}
