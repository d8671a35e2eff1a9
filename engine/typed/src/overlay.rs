//! Pending writes on top of ordered tables.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included};

/// A range of keys.
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Receives a key and its value, and returns whether the scan continues.
type Visit<'a, E> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, E>;

/// Writes that are not committed yet, with tables named by `T`, keys `K` and values `V`. Reads see the newest write to
/// each key. The owner reads the stored rows, and commits the writes.
#[derive(Debug)]
pub struct Overlay<T, K, V> {
    writes: Vec<Write<T, K, V>>,
    tables: BTreeMap<T, Newest<K>>,
    size: usize,
    overhead: fn(&T) -> usize,
}

#[derive(Debug)]
struct Write<T, K, V> {
    table: T,
    key: K,
    /// `None` for a delete.
    value: Option<V>,
    /// Index of the previous write to this key.
    before: Option<usize>,
}

/// Index of the newest write to each key of a table. Deletes are kept apart, so that a range never steps over them.
#[derive(Debug)]
struct Newest<K> {
    puts: BTreeMap<K, usize>,
    deletes: BTreeMap<K, usize>,
}

impl<K: Ord + Borrow<[u8]>> Newest<K> {
    fn get(&self, key: &[u8]) -> Option<usize> {
        self.puts.get(key).or_else(|| self.deletes.get(key)).copied()
    }

    /// Makes the write at `index` the newest one. Returns the index of the previous one.
    fn set(&mut self, key: K, is_put: bool, index: usize) -> Option<usize> {
        let Self { puts, deletes } = self;
        let (own, other) = if is_put { (puts, deletes) } else { (deletes, puts) };
        let moved = other.remove::<K>(&key);
        own.insert(key, index).or(moved)
    }
}

impl<T: Ord + Clone, K: Ord + Clone + Borrow<[u8]>, V: AsRef<[u8]>> Overlay<T, K, V> {
    /// Creates an overlay without writes. `overhead` returns the bytes that a write to a table adds to
    /// [`Overlay::size`], besides its key and value.
    pub const fn new(overhead: fn(&T) -> usize) -> Self {
        Self { writes: Vec::new(), tables: BTreeMap::new(), size: 0, overhead }
    }

    /// Number of writes. It also serves as a savepoint for [`Overlay::undo`].
    pub const fn count(&self) -> usize {
        self.writes.len()
    }

    /// Size of all writes in bytes.
    pub const fn size(&self) -> usize {
        self.size
    }

    fn size_of(&self, Write { table, key, value, .. }: &Write<T, K, V>) -> usize {
        let value = value.as_ref().map_or(0, |value| value.as_ref().len());
        (self.overhead)(table) + key.borrow().len() + value
    }

    /// Adds a put, or a delete if there is no value. Earlier writes to the key are kept, and still count.
    pub fn push(&mut self, table: T, key: K, value: Option<V>) {
        let empty = || Newest { puts: BTreeMap::new(), deletes: BTreeMap::new() };
        let newest = self.tables.entry(table.clone()).or_insert_with(empty);
        let before = newest.set(key.clone(), value.is_some(), self.writes.len());
        let write = Write { table, key, value, before };
        self.size += self.size_of(&write);
        self.writes.push(write);
    }

    /// As [`Overlay::push`], but overwrites the newest write to the key if there is one. An undo does not restore it.
    pub fn replace(&mut self, table: T, key: K, value: Option<V>) {
        let found = self.tables.get_mut(&table).and_then(|it| Some((it.get(key.borrow())?, it)));
        let Some((index, newest)) = found else { return self.push(table, key, value) };
        newest.set(key, value.is_some(), index);
        self.size -= self.size_of(&self.writes[index]);
        self.writes[index].value = value;
        self.size += self.size_of(&self.writes[index]);
    }

    /// Discards all writes but the first `count`.
    pub fn undo(&mut self, count: usize) {
        while self.writes.len() > count
            && let Some(write) = self.writes.pop()
        {
            self.size -= self.size_of(&write);
            let newest = self.tables.get_mut(&write.table).expect("a write has its table");
            match write.before {
                Some(index) => newest.set(write.key, self.writes[index].value.is_some(), index),
                None => {
                    newest.puts.remove::<K>(&write.key).or(newest.deletes.remove::<K>(&write.key))
                }
            };
        }
    }

    /// Returns the newest write to a key: `Some(None)` for a delete, `None` if there is no write.
    pub fn get<Q: Ord + ?Sized>(&self, table: &Q, key: &[u8]) -> Option<Option<&V>>
    where
        T: Borrow<Q>,
    {
        Some(self.writes[self.tables.get(table)?.get(key)?].value.as_ref())
    }

    /// All writes in the order in which they were added.
    pub fn history(&self) -> impl Iterator<Item = (&T, &K, Option<&V>)> {
        self.writes.iter().map(|write| (&write.table, &write.key, write.value.as_ref()))
    }

    /// The newest write to each key, sorted by table and key.
    pub fn sorted(&self) -> impl Iterator<Item = (&T, &K, Option<&V>)> {
        self.tables.iter().flat_map(move |(table, Newest { puts, deletes })| {
            let (mut puts, mut deletes) = (puts.iter().peekable(), deletes.iter().peekable());
            std::iter::from_fn(move || {
                let delete =
                    deletes.next_if(|delete| puts.peek().is_none_or(|put| delete.0 < put.0));
                let (key, index) = delete.or_else(|| puts.next())?;
                Some((table, key, self.writes[*index].value.as_ref()))
            })
        })
    }

    /// The keys within `bounds` whose newest write is a put, with their values. Reversed bounds are an empty range.
    pub fn puts<Q: Ord + ?Sized>(
        &self,
        table: &Q,
        bounds: Bounds<'_>,
        descending: bool,
    ) -> impl Iterator<Item = (&[u8], &V)>
    where
        T: Borrow<Q>,
    {
        let is_empty = match bounds {
            (Included(start), Included(end)) => start > end,
            (Included(start) | Excluded(start), Included(end) | Excluded(end)) => start >= end,
            _ => false,
        };
        let newest = self.tables.get(table).filter(|_| !is_empty);
        let mut range = newest.map(|it| it.puts.range::<[u8], _>(bounds)).unwrap_or_default();
        std::iter::from_fn(move || {
            let (key, index) = if descending { range.next_back() } else { range.next() }?;
            Some((key.borrow(), self.writes[*index].value.as_ref()?))
        })
    }

    /// Visits the rows within `bounds` as they will be after the commit. `stored` must pass the stored rows within
    /// `bounds` to its argument, in the same direction, until that returns false.
    ///
    /// # Errors
    /// Errors of `stored` and of `visit`.
    pub fn scan<Q: Ord + ?Sized, E>(
        &self,
        table: &Q,
        (bounds, descending): (Bounds<'_>, bool),
        stored: impl FnOnce(Visit<'_, E>) -> Result<(), E>,
        visit: Visit<'_, E>,
    ) -> Result<(), E>
    where
        T: Borrow<Q>,
    {
        let Some(newest) = self.tables.get(table) else { return stored(visit) };
        let (mut puts, mut goes_on) = (self.puts(table, bounds, descending).peekable(), true);
        stored(&mut |key, value| {
            let is_due = |put: &[u8]| if descending { put >= key } else { put <= key };
            while let Some((put, value)) = puts.next_if(|(put, _)| is_due(put)) {
                goes_on = visit(put, value.as_ref())?;
                if !goes_on || put == key {
                    return Ok(goes_on);
                }
            }
            goes_on = newest.deletes.contains_key(key) || visit(key, value)?;
            Ok(goes_on)
        })?;
        while goes_on && let Some((key, value)) = puts.next() {
            goes_on = visit(key, value.as_ref())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    type Rows = Overlay<u8, Vec<u8>, Vec<u8>>;

    #[test]
    fn scans_merge_the_stored_rows_with_the_writes_that_remain_after_an_undo() {
        // Each of five keys is left alone, put or deleted.
        for choices in 0..3_u32.pow(5) {
            let (mut rows, mut model) =
                (Rows::new(|_| 10), BTreeMap::from([(1, 0), (3, 0), (4, 0)]));
            for key in 1..=5_u8 {
                let value = match choices / 3_u32.pow(u32::from(key) - 1) % 3 {
                    0 => continue,
                    choice => (choice == 1).then_some(key),
                };
                rows.push(0, vec![key], value.map(|value| vec![value]));
                model.remove(&key);
                model.extend(value.map(|value| (key, value)));
            }
            let (count, size) = (rows.count(), rows.size());
            for value in [None, Some(vec![9])] {
                (1..=5).for_each(|key| rows.push(0, vec![key], value.clone()));
            }
            rows.undo(count);
            assert_eq!(rows.size(), size);
            assert!(rows.sorted().eq(rows.history()));
            for (descending, limit) in [(false, 2), (false, 9), (true, 1), (true, 9)] {
                let (mut keys, mut found) = ([1, 3, 4], Vec::new());
                let mut expected: Vec<_> =
                    model.clone().into_iter().filter(|it| it.0 < 5).collect();
                if descending {
                    keys.reverse();
                    expected.reverse();
                }
                let stored = |visit: Visit<'_, Infallible>| {
                    keys.iter().find(|key| visit(&[**key], &[0]) == Ok(false));
                    Ok(())
                };
                let range = ((Bound::Unbounded, Excluded(&[5][..])), descending);
                let Ok(()) = rows.scan(&0, range, stored, &mut |key, value| {
                    found.push((key[0], value[0]));
                    Ok(found.len() < limit)
                });
                expected.truncate(limit);
                assert_eq!(found, expected, "{choices}, {descending}, {limit}");
            }
        }
    }

    #[test]
    fn a_replaced_write_does_not_count() {
        let mut rows = Rows::new(|_| 10);
        for value in [Some(vec![0; 100]), None, Some(vec![1; 2])] {
            rows.replace(0, vec![7], value.clone());
            assert_eq!(rows.get(&0, &[7]), Some(value.as_ref()));
        }
        assert_eq!((rows.count(), rows.size(), rows.sorted().count()), (1, 13, 1));
        assert_eq!(rows.puts(&0, (Included(&[8]), Included(&[6])), false).count(), 0);
    }
}
