//! Writes to a map with indexes.

use super::declared::Declarations;
use super::entries::{Entries, Entry, Indexes};
use super::stored::{self, LIST, State, Stored};
use crate::backing::{Backend, Backing, Failure, Outcome, Running};
use crate::options::WriteOptions;
use parking_lot::{Mutex, RwLock};
use slotcask_cask::Location;
use slotcask_format::mutants;
use slotcask_shard::Error;
use slotcask_typed::{ReadRows, TransactionBackend};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// The table under an [`IndexedMap`](crate::IndexedMap).
pub struct IndexedTable<R>(pub(super) Arc<Shared<R>>);

pub(super) struct Shared<R> {
    pub rows: R,
    pub declared: Declarations,
    /// The indexes as they were last seen.
    known: RwLock<Arc<Known<R>>>,
}

/// The indexes of a map at some moment.
pub(super) struct Known<R> {
    pub guard: Option<R>,
    /// The encoded list; `None` before the first index.
    pub bytes: Option<Vec<u8>>,
    /// In a store, the place at which these bytes were last seen.
    pub list_at: Mutex<Option<Location>>,
    pub list: Vec<Stored>,
    /// The indexes that writers maintain, or the reason why this handle cannot.
    pub maintained: Result<Indexes, Error>,
}

impl<R> Known<R> {
    /// The guard, if it has lost its last index and waits for its drop.
    pub(super) fn closed_guard(&self) -> Option<&R> {
        self.guard.as_ref().filter(|_| self.bytes.as_ref().is_some_and(Vec::is_empty))
    }
}

impl<R> IndexedTable<R> {
    pub(super) fn new(rows: R, declared: Declarations) -> Self {
        let maintained = Ok(Indexes::default());
        let known = Known {
            guard: None,
            bytes: None,
            list_at: Mutex::default(),
            list: Vec::new(),
            maintained,
        };
        Self(Arc::new(Shared { rows, declared, known: RwLock::new(Arc::new(known)) }))
    }

    /// The table that holds the rows. It refuses writes while the map has indexes.
    pub fn rows(&self) -> &R {
        &self.0.rows
    }
}

impl<R: Backing> IndexedTable<R> {
    pub(super) fn last_known(&self) -> Arc<Known<R>> {
        Arc::clone(&self.0.known.read())
    }

    /// The indexes in a transaction, which conflicts if they change.
    pub(super) fn known_in(
        &self,
        (backend, reads): Running<'_, R::Backend>,
    ) -> Outcome<Arc<Known<R>>, R> {
        let known = self.last_known();
        let guard = self.rows().indexes_in(backend, known.guard.as_ref())?;
        let mut bytes = None;
        if let Some(guard) = &guard {
            let read;
            (bytes, read) = guard.look(backend, LIST)?;
            reads.push(read);
        }
        Ok(self.learn(&known, guard, bytes)?.unwrap_or(known))
    }

    /// The indexes at a snapshot.
    pub(super) fn known_at(&self, snapshot: &R::Snapshot) -> Outcome<Arc<Known<R>>, R> {
        let known = self.last_known();
        let guard = self.rows().indexes_at(snapshot, known.guard.as_ref())?;
        let is_known = matches!(guard, Some(Cow::Borrowed(_)));
        let new =
            |it: &[u8]| (!is_known || known.bytes.as_deref() != Some(it)).then(|| it.to_vec());
        let read = guard.as_ref().map(|guard| guard.view(snapshot).get_with(LIST, new));
        let bytes = match read.transpose()?.flatten() {
            Some(None) => return Ok(known),
            bytes => bytes.flatten(),
        };
        Ok(self.learn(&known, guard, bytes)?.unwrap_or(known))
    }

    /// Opens a snapshot for a lookup, and returns it with its indexes.
    pub(super) fn snapshot(&self) -> Outcome<(R::Snapshot, Arc<Known<R>>), R> {
        // The snapshot serves only if it has the guard. The first attempt may have to learn of that.
        for _ in 0..2 {
            let expected = self.last_known();
            let snapshot = self.rows().own_snapshot(expected.guard.as_ref())?;
            let known = self.known_at(&snapshot)?;
            if Arc::ptr_eq(&known, &expected) {
                return Ok((snapshot, known));
            }
        }
        let snapshot = self.rows().snapshot()?;
        self.known_at(&snapshot).map(|known| (snapshot, known))
    }

    /// Decodes and remembers the list, unless it is the known one.
    fn learn(
        &self,
        known: &Known<R>,
        guard: Option<Cow<'_, R>>,
        bytes: Option<Vec<u8>>,
    ) -> Outcome<Option<Arc<Known<R>>>, R> {
        let is_same = matches!((&guard, &known.guard), (None, None) | (Some(Cow::Borrowed(_)), _));
        if is_same && bytes == known.bytes {
            return Ok(None);
        }
        let guard = guard.map(Cow::into_owned);
        let list = stored::decode(bytes.as_deref().unwrap_or_default())
            .map_err(|error| ReadRows::malformed(guard.as_ref().unwrap_or(self.rows()), error))?;
        let mut maintained = Indexes::default();
        let is_ignored = |index: &Stored| {
            index.state == State::Retired
                || index.state == State::Building && mutants::active("build_before_guard")
        };
        let mut used = list.iter().filter(|index| !is_ignored(index));
        let checked = used.try_for_each(|index| {
            maintained.declared.push(self.declaration_of(index)?);
            maintained.stored.push(index.clone());
            Ok(())
        });
        let known = Arc::new(Known {
            guard,
            bytes,
            list_at: Mutex::default(),
            list,
            maintained: checked.map(|()| maintained),
        });
        *self.0.known.write() = Arc::clone(&known);
        Ok(Some(known))
    }

    /// The position of a stored index among the declared ones.
    pub(super) fn declaration_of(&self, index: &Stored) -> Result<usize, Error> {
        let Some(at) = self.0.declared.position(&index.name, index.version) else {
            let table = self.rows().name().to_owned();
            let index = Some((index.name.clone(), index.version));
            return Err(Error::IndexNotDeclared { table, index });
        };
        let declared = &self.0.declared.indexes[at];
        match index.difference(declared.is_unique, &declared.key_type) {
            Some(reason) => Err(self.changed(&index.name, reason)),
            None => Ok(at),
        }
    }

    pub(super) fn changed(&self, index: &str, reason: String) -> Error {
        Error::IndexChanged {
            table: self.rows().name().to_owned(),
            index: index.to_owned(),
            reason,
        }
    }

    /// Refuses an entry of a unique index that another row has. The other row counts only if it still has the key: at the
    /// end of a lease, rows and entries go at different moments.
    pub(super) fn check_free(
        &self,
        (backend, reads): Running<'_, R::Backend>,
        (guard, indexes): (&R, &Indexes),
        (entry, at): Entry<'_>,
        row: &[u8],
    ) -> Outcome<(), R> {
        let index = &indexes.stored[at];
        if !index.is_unique {
            return Ok(());
        }
        let owner = guard.living((backend, reads), entry)?.map(|(owner, _)| owner);
        let Some(owner) = owner.filter(|owner| owner != row) else { return Ok(()) };
        let Some((value, _)) = self.rows().living((backend, reads), &owner)? else { return Ok(()) };
        if indexes.entries(&self.0.declared, &owner, &value).is_ok_and(|all| !all.contains(entry)) {
            return Ok(());
        }
        // Report the duplicate only if the reads belong to one moment.
        backend.compare(reads)?;
        let declared = &self.0.declared;
        Err(Error::Duplicate {
            table: self.rows().name().into(),
            index: index.name.as_str().into(),
            key: (declared.indexes[indexes.declared[at]].show)(&entry[1..]),
            owner: (declared.show_row)(&owner),
            row: (declared.show_row)(row),
        }
        .into())
    }

    /// Stages a put, or a delete if there is no value, and the changes of its entries. After an error nothing is staged,
    /// or the transaction cannot commit.
    pub(super) fn stage_with_entries(
        &self,
        (backend, reads): Running<'_, R::Backend>,
        row: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Outcome<(), R> {
        let (rows, known) = (self.rows(), self.known_in((backend, reads))?);
        let indexes = known.maintained.as_ref().map_err(Clone::clone)?;
        rows.pass(backend, known.guard.as_ref())?;
        let Some(guard) = known.guard.as_ref().filter(|_| !indexes.stored.is_empty()) else {
            return rows.stage_passing(backend, row, value, options);
        };
        guard.pass_as_guard(backend)?;
        options.map_or(Ok(()), WriteOptions::check_for_one_put)?;
        let common = backend.options();
        let (wanted, old) = (options.unwrap_or(&common), rows.living((backend, reads), row)?);
        let old_end = old.as_ref().map(|(_, life)| life.vanish);
        let vanish = old_end.filter(|_| wanted.keeps_ttl).unwrap_or(wanted.vanish);
        let life = WriteOptions { vanish, ..WriteOptions::new() };
        // Puts without options of their own are cheaper.
        let life = (common.keeps_ttl || common.vanish != vanish).then_some(&life);

        let entries_of = |value: &[u8]| indexes.entries(&self.0.declared, row, value);
        let new = value.map_or_else(|| Ok(Entries::default()), entries_of);
        let new = new.map_err(|error| match &old {
            // A change of the expiry time writes the stored value again.
            Some((stored, _)) if value == Some(&stored[..]) => ReadRows::malformed(rows, error),
            _ => rows.unstorable(error),
        })?;
        // A row that cannot be decoded must remain removable.
        let old = old.map_or_else(|| Ok(Entries::default()), |(value, _)| entries_of(&value));
        let (leaves_entries, old) = (old.is_err(), old.unwrap_or_default());
        // The entries of a row that expires, or did, are written again: they need the new time.
        let is_lasting = old_end == Some(None);
        let mut added =
            new.iter().filter(|(it, _)| !is_lasting || vanish.is_some() || !old.contains(it));
        added
            .clone()
            .try_for_each(|it| self.check_free((backend, reads), (guard, indexes), it, row))?;

        rows.stage_passing(backend, row, value, value.and(life))?;
        let lasting = WriteOptions::new();
        let life = if mutants::active("entry_outlives_row") { Some(&lasting) } else { life };
        let mut stage_entries = || {
            if leaves_entries {
                let token = rows.random().to_le_bytes();
                guard.stage_passing(
                    backend,
                    &stored::mark_of(row),
                    Some(&token),
                    Some(&lasting),
                )?;
            }
            for (entry, at) in old.iter().filter(|(entry, _)| !new.contains(entry)) {
                let index = &indexes.stored[at];
                let mut remove = || {
                    let is_ours = !index.is_unique
                        || is_lasting && index.state == State::Built
                        || guard
                            .living((backend, reads), entry)?
                            .is_some_and(|(owner, _)| owner == row);
                    if is_ours { guard.stage_passing(backend, entry, None, None) } else { Ok(()) }
                };
                // An entry that is too long was never stored, and its row must remain correctable.
                remove().or_else(|error| if is_too_long(&error) { Ok(()) } else { Err(error) })?;
            }
            added.try_for_each(|(entry, _)| guard.stage_passing(backend, entry, Some(row), life))
        };
        stage_entries().inspect_err(|error| backend.spoil(error.clone()))
    }
}

pub(super) fn is_too_long(error: &impl Failure) -> bool {
    matches!(error.of_store(), Some(Error::KeyTooLong { .. }))
}

impl<R> Clone for IndexedTable<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R: fmt::Debug> fmt::Debug for IndexedTable<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = f.debug_struct("IndexedTable");
        table.field("rows", self.rows()).field("indexes", &self.0.declared.indexes).finish()
    }
}
