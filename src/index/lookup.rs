//! Lookups in an index. An entry counts only if its row exists, and still has the entry's key.

use super::declared::Index;
use super::entries::{self, SeenRows};
use super::stored::{State, Stored};
use super::table::{IndexedTable, Known, is_too_long};
use crate::backing::{Backing, Outcome, Placed, after};
use crate::store::Store;
use slotcask_shard::Error;
use slotcask_typed::{
    AsKey, Key, KeyPrefix, KeyRange, Malformed, Map, Pairs, Place, ReadRows, Span, TransactIndex,
    Transaction, Value, offload, span_of_prefix,
};
use std::collections::{BTreeMap, btree_map};
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

/// The lookups of an index with keys `I`, in a map from `K` to `V`; see [`IndexedMap::by`](crate::IndexedMap::by). Each
/// lookup reads one snapshot, and returns the keys and values of rows. They fail with `Error::IndexBuilding` until the
/// index is built. A follower whose leader has another version of the index, or builds it, reads all rows instead.
pub struct By<K, V: Value, I, R: Backing> {
    table: IndexedTable<R>,
    index: Index<V::Item, I>,
    /// `None` for a new snapshot at each lookup.
    snapshot: Option<R::Snapshot>,
    types: PhantomData<fn() -> K>,
}

/// The keys that a lookup wants.
enum Wanted {
    /// Bounds that are encoded as whole keys.
    Range(Span),
    /// The start of keys that are encoded as inner fields.
    Prefix(Vec<u8>),
}

/// Iterator over the rows that a lookup finds: in the order of their keys in the index, then of their own keys. A row
/// comes once for each of its keys that match. `.rev()` begins with the last one.
pub struct Found<K, V: Value, I, R: Backing> {
    by: By<K, V, I, R>,
    wanted: Option<Wanted>,
    is_descending: bool,
    open: Option<Open<R>>,
}

struct Open<R: Backing> {
    index: Stored,
    entries: Entries<R>,
    rows: R::View,
    seen: SeenRows,
}

enum Entries<R: Backing> {
    Stored(Pairs<Vec<u8>, Vec<u8>, R::View>),
    Computed(btree_map::IntoIter<Vec<u8>, Vec<u8>>),
}

/// Maximum bytes of the entries that a lookup computes from the rows.
const COMPUTED_MAX: usize = 64 << 20;

type Row<K, V> = (K, <V as Value>::Item);

impl<K: Key, V: Value, I: Key, R: Backing> By<K, V, I, R> {
    pub(super) const fn new(table: IndexedTable<R>, index: Index<V::Item, I>) -> Self {
        Self { table, index, snapshot: None, types: PhantomData }
    }

    /// Returns the lookups as of a snapshot.
    #[must_use]
    pub fn at(&self, snapshot: &R::Snapshot) -> Self {
        Self { snapshot: Some(snapshot.clone()), ..self.clone() }
    }

    /// Returns the row that has `key`. If the index is not unique, that is the row with the lowest key of its own.
    ///
    /// # Errors
    /// `IndexBuilding`, `IndexChanged`, and the errors of reads.
    pub fn get<Q: AsKey<I> + ?Sized>(&self, key: &Q) -> Outcome<Option<Row<K, V>>, R> {
        if !self.index.is_unique {
            return self.all(key).next().transpose();
        }
        let (snapshot, known) = self.open()?;
        let Ok((guard, index)) = self.stored(&known) else {
            return self.at(&snapshot).all(key).next().transpose();
        };
        let mut entry = Vec::with_capacity(entries::USUAL_LEN);
        entry.push(index.number);
        key.write(&mut entry, Place::Inner);
        let row = match guard.view(&snapshot).get_with(&entry, <[u8]>::to_vec) {
            Ok(Some(row)) => row,
            Err(error) if !is_too_long(&error) => return Err(error),
            _ => return Ok(None),
        };
        let value = self.table.rows().view(&snapshot).get_with(&row, V::of_value)?;
        let Some(value) = value.map(|value| self.typed(value)).transpose()? else {
            return Ok(None);
        };
        let len = entry.len();
        let has_key = (self.index.keys)(&value).iter().any(|key| {
            entry.truncate(len);
            key.write(&mut entry, Place::Inner);
            entry[1..len] == entry[len..]
        });
        Ok(has_key.then_some((self.typed(K::of_bytes(&row))?, value)))
    }

    /// Iterates over the rows that have `key`.
    pub fn all<Q: AsKey<I> + ?Sized>(&self, key: &Q) -> Found<K, V, I, R> {
        let mut prefix = Vec::new();
        key.write(&mut prefix, Place::Inner);
        self.find(Wanted::Prefix(prefix))
    }

    /// Iterates over the rows with keys in `range`.
    pub fn range(&self, range: impl KeyRange<I>) -> Found<K, V, I, R> {
        self.find(Wanted::Range(range.span()))
    }

    /// Iterates over the rows with a key prefix: the first parts of a tuple, or the beginning of a string.
    pub fn prefix<P: KeyPrefix<I> + ?Sized>(&self, prefix: &P) -> Found<K, V, I, R> {
        let mut bytes = Vec::new();
        prefix.write_inner_prefix(&mut bytes);
        self.find(Wanted::Prefix(bytes))
    }

    /// Iterates over the whole index.
    pub fn iter(&self) -> Found<K, V, I, R> {
        self.find(Wanted::Prefix(Vec::new()))
    }

    fn find(&self, wanted: Wanted) -> Found<K, V, I, R> {
        Found { by: self.clone(), wanted: Some(wanted), is_descending: false, open: None }
    }

    /// The snapshot of a lookup, and its indexes.
    fn open(&self) -> Outcome<(R::Snapshot, Arc<Known<R>>), R> {
        let Some(snapshot) = &self.snapshot else { return self.table.snapshot() };
        Ok((snapshot.clone(), self.table.known_at(snapshot)?))
    }

    /// Finds the index among the stored ones.
    fn stored<'a>(&self, known: &'a Known<R>) -> Result<(&'a R, &'a Stored), Error> {
        let Index { name, version, is_unique, .. } = self.index;
        let is_it =
            |it: &&Stored| it.state == State::Built && it.name == name && it.version == version;
        let Some((guard, index)) = known.guard.as_ref().zip(known.list.iter().find(is_it)) else {
            if self.table.0.declared.position(name, version).is_none() {
                let reason = format!(
                    "{name:?} is not declared in version {version}; pass it to `indexed_map`"
                );
                return Err(Error::Options { option: "indexes", reason });
            }
            let is_later = |it: &&Stored| {
                it.state != State::Retired && it.name == name && it.version > version
            };
            known
                .list
                .iter()
                .filter(is_later)
                .try_for_each(|it| self.table.declaration_of(it).map(drop))?;
            let table = self.table.rows().name().to_owned();
            return Err(Error::IndexBuilding { table, index: name.to_owned() });
        };
        match index.difference(is_unique, &I::type_name()) {
            Some(reason) => Err(self.table.changed(name, reason)),
            None => Ok((guard, index)),
        }
    }

    /// Returns a stored index of this name, if the lookup failed with `error` only because a follower's leader has another
    /// version, or is building it. A follower cannot build its own.
    #[cold]
    fn other_version<'a>(&self, known: &'a Known<R>, error: Error) -> Result<&'a Stored, Error> {
        let is_copy = |it: Placed| Store { inner: it.store().clone() }.is_copy();
        let is_due = matches!(error, Error::IndexBuilding { .. } | Error::IndexNotDeclared { .. })
            && self.table.rows().placed().is_some_and(is_copy);
        known.list.iter().find(|it| is_due && it.name == self.index.name).ok_or(error)
    }

    /// Computes the entries in `span` from all rows.
    #[cold]
    fn compute(
        &self,
        rows: &R::View,
        index: &Stored,
        span: &Span,
    ) -> Outcome<BTreeMap<Vec<u8>, Vec<u8>>, R> {
        let (mut entries, mut bytes) = (BTreeMap::new(), 0);
        for pair in rows.scan((Unbounded, Unbounded), false)? {
            let (row, value) = pair?;
            for key in (self.index.keys)(&self.typed(V::of_value(&value))?) {
                let mut entry = vec![index.number];
                key.write(&mut entry, Place::Inner);
                entry.extend(&row);
                if span.contains(&entry) {
                    bytes += entry.len() + row.len() + size_of::<[Vec<u8>; 4]>();
                    entries.insert(entry, row.clone());
                }
            }
            if bytes > COMPUTED_MAX {
                let (table, index) = (self.table.rows().name(), self.index.name);
                let reason = format!(
                    "the leader lacks this version of the index {index:?} of {table:?}, and the lookup matches too many rows to do without it; narrow it, or build the same version on the leader"
                );
                return Err(Error::Limit { reason }.into());
            }
        }
        Ok(entries)
    }

    fn typed<T>(&self, decoded: Result<T, Malformed>) -> Outcome<T, R> {
        decoded.map_err(|error| ReadRows::malformed(self.table.rows(), error))
    }

    /// The range of the entries that a lookup wants.
    fn entries(&self, index: &Stored, wanted: &Wanted) -> Outcome<Span, R> {
        let all_of = |prefix: &[u8]| span_of_prefix([&[index.number], prefix].concat());
        let (from, to) = match wanted {
            Wanted::Prefix(prefix) => return Ok(all_of(prefix)),
            Wanted::Range(span) => span,
        };
        let of_key = |key: &[u8]| {
            let mut inner = Vec::new();
            self.typed(I::of_bytes(key))?.write(&mut inner, Place::Inner);
            Ok::<_, R::Error>(all_of(&inner))
        };
        // The number of an index is below 255, so the entries of each key have an end.
        let key_of = |bound: Bound<Vec<u8>>| match bound {
            Included(key) | Excluded(key) => key,
            Unbounded => vec![u8::MAX],
        };
        let from = match from {
            Included(key) => of_key(key)?.0,
            Excluded(key) => Included(key_of(of_key(key)?.1)),
            Unbounded => all_of(&[]).0,
        };
        let to = match to {
            Included(key) => of_key(key)?.1,
            Excluded(key) => Excluded(key_of(of_key(key)?.0)),
            Unbounded => all_of(&[]).1,
        };
        Ok((from, to))
    }

    /// Decodes the row of an entry. Returns `None` if the row no longer has the entry.
    fn row(
        &self,
        (index, seen): (&Stored, &mut SeenRows),
        entry: &[u8],
        row: &[u8],
        value: &[u8],
    ) -> Outcome<Option<Row<K, V>>, R> {
        let value = self.typed(V::of_value(value))?;
        let Ok(has_entry) = seen.has::<Infallible>((row, entry), || {
            let keys = (self.index.keys)(&value);
            let mut own = entries::Entries::with_capacity(keys.len());
            keys.iter()
                .for_each(|key| own.push((index, 0), row, &|out| key.write(out, Place::Inner)));
            Ok(own)
        });
        Ok(has_entry.then_some((self.typed(K::of_bytes(row))?, value)))
    }
}

impl<K, V, I, R> By<K, V, I, R>
where
    K: Key + Send + 'static,
    V: Value<Item: Send> + 'static,
    I: Key + 'static,
    R: Backing,
{
    /// As [`By::get`], as a future for any executor.
    ///
    /// # Errors
    /// As [`By::get`].
    pub async fn get_async<Q: AsKey<I> + ?Sized>(&self, key: &Q) -> Outcome<Option<Row<K, V>>, R> {
        Ok(self.all(key).collect_async(1).await?.pop())
    }
}

impl<K: Key, V: Value, I: Key, R: Backing> TransactIndex<R::Backend> for By<K, V, I, R> {
    type Key = I;
    type Row = Row<K, V>;

    fn rows_in(
        &self,
        transaction: &Transaction<R::Backend>,
        span: &Span,
        limit: usize,
    ) -> Outcome<Vec<Row<K, V>>, R> {
        let known =
            transaction.with_reads(|backend, reads| self.table.known_in((backend, reads)))?;
        let (guard, index) = self.stored(&known)?;
        let (mut span, mut found) =
            (self.entries(index, &Wanted::Range(span.clone()))?, Vec::new());
        let mut seen = SeenRows::default();
        while found.len() < limit {
            let wanted = limit - found.len();
            let entries = transaction.get_rows(guard, &span, wanted)?;
            let is_last = entries.len() < wanted;
            for (entry, row) in entries {
                if let Some(value) = transaction.get_row(self.table.rows(), &row)? {
                    found.extend(self.row((index, &mut seen), &entry, &row, &value)?);
                }
                span.0 = after(Some(entry));
            }
            if is_last {
                break;
            }
        }
        transaction.with_reads(|_, _| Ok(found))
    }
}

impl<K: Key, V: Value, I: Key, R: Backing> Found<K, V, I, R> {
    /// Reverses the order, as `.rev()` does. Unlike that, it leaves [`Found::collect_async`] available.
    #[must_use]
    pub const fn descending(mut self) -> Self {
        self.is_descending = !self.is_descending;
        self
    }

    fn next_at(&mut self, is_back: bool) -> Outcome<Option<Row<K, V>>, R> {
        let by = &mut self.by;
        if let Some(wanted) = self.wanted.take() {
            let (snapshot, known) = by.open()?;
            // The snapshot ends with the last row.
            by.snapshot = None;
            let (guard, index) = match by.stored(&known) {
                Ok((guard, index)) => (Some(guard), index),
                Err(error) => (None, by.other_version(&known, error)?),
            };
            let (span, rows) = (by.entries(index, &wanted)?, by.table.rows().view(&snapshot));
            let entries = match guard {
                Some(guard) => Entries::Stored(Map::new(guard.view(&snapshot)).range(span)),
                None => Entries::Computed(by.compute(&rows, index, &span)?.into_iter()),
            };
            // A computed entry always ends with its row.
            let index = Stored { is_unique: index.is_unique && guard.is_some(), ..index.clone() };
            self.open = Some(Open { index, entries, rows, seen: SeenRows::default() });
        }
        let Some(Open { index, entries, rows, seen }) = &mut self.open else { return Ok(None) };
        let is_back = is_back != self.is_descending;
        let mut next = || match entries {
            Entries::Stored(entries) if is_back => entries.next_back(),
            Entries::Stored(entries) => entries.next(),
            Entries::Computed(entries) if is_back => entries.next_back().map(Ok),
            Entries::Computed(entries) => entries.next().map(Ok),
        };
        while let Some(entry) = next() {
            let (entry, row) = entry?;
            let found = rows.get_with(&row, |value| by.row((index, seen), &entry, &row, value))?;
            if let Some(found) = found.transpose()?.flatten() {
                return Ok(Some(found));
            }
        }
        self.open = None;
        Ok(None)
    }
}

impl<K, V, I, R> Found<K, V, I, R>
where
    K: Key + Send + 'static,
    V: Value<Item: Send> + 'static,
    I: Key + 'static,
    R: Backing,
{
    /// Reads the first `limit` rows on another thread, as a future for any executor.
    ///
    /// # Errors
    /// The first error of the iterator.
    pub async fn collect_async(self, limit: usize) -> Outcome<Vec<Row<K, V>>, R> {
        let rows = self.by.table.rows().clone();
        offload(|work| rows.spawn(work), move || self.take(limit).collect()).await
    }
}

impl<K: Key, V: Value, I: Key, R: Backing> Iterator for Found<K, V, I, R> {
    type Item = Outcome<Row<K, V>, R>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_at(false).transpose()
    }
}

impl<K: Key, V: Value, I: Key, R: Backing> DoubleEndedIterator for Found<K, V, I, R> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.next_at(true).transpose()
    }
}

impl<K, V: Value, I, R: Backing> Clone for By<K, V, I, R> {
    fn clone(&self) -> Self {
        let (table, snapshot) = (self.table.clone(), self.snapshot.clone());
        Self { table, index: self.index, snapshot, types: PhantomData }
    }
}

impl<K, V: Value, I, R: Backing> fmt::Debug for By<K, V, I, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("By").field(&self.table.rows().name()).field(&self.index).finish()
    }
}

impl<K, V: Value, I, R: Backing> fmt::Debug for Found<K, V, I, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Found").field("by", &self.by).finish_non_exhaustive()
    }
}
