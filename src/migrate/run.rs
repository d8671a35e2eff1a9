//! Copies the rows of a frozen map in steps.
//!
//! Three things must become durable in this order, also on followers: the copied rows, the cursor in the guard, and the
//! name in the list of migrations. With waves they commit together. Without them, those that lie on one shard do, and a
//! barrier separates the others:
//!
//! | the new map lies on | the guard lies on | a step commits |
//! | --- | --- | --- |
//! | shard 0, or a cluster | the same | rows, cursor and name |
//! | one other shard | the same | rows and cursor |
//! | several shards | shard 0 | the rows of each shard. After a crash, the steps since the last cursor run again |

use super::in_place::INTERIM;
use super::read::{self, Part, Row};
use super::{Running, begun, maps_hash, maps_key, refusal, stopped_by};
use crate::backing::{Backing, Failure, Outcome, SOON, step};
use crate::cask::CaskTable;
use crate::options::Expiration;
use crate::reentry::{Closure, ReentryGuard};
use slotcask_format::mutants;
use slotcask_shard::Error;
use slotcask_typed::{AsKey, BackendTable, Key, Map, ReadRows};

/// Maximum number of steps between two cursors that need a barrier. The number starts at 1, and doubles.
const STEPS_MAX: u64 = 256;

/// The value in the guard: the name of the new map, a witness, and the position in the old map.
pub(super) type Stored = (String, Option<Witness>, Vec<u8>);

/// Whether a copied row expires, and its key. The least one shows that the copies still exist: a clear of the new map removes
/// it first.
type Witness = (bool, Vec<u8>);

#[derive(Clone, Default)]
pub(super) struct Cursor {
    witness: Option<Witness>,
    pub position: Option<Vec<u8>>,
    /// Number of rows before the position that the function has left out.
    pub left_out: u64,
}

/// The key in the guard for [`Cursor::left_out`].
pub(super) fn left_out_key(name: &str) -> String {
    format!("{name}\0left")
}

/// The key in the guard while all steps of the run were transactions over shards, so that no copy lies beyond the cursor.
pub(super) fn whole_key(name: &str) -> String {
    format!("{name}\0whole")
}

/// Returns whether the steps of a run can be transactions over all shards. A run that began without waves ends as it began.
pub(super) fn is_whole<R: Backing>(guard: &R, name: &str) -> Outcome<bool, R> {
    let has_waves = guard.placed().is_some_and(|it| it.store().is_in_waves());
    Ok(has_waves && (!guard.has(name.as_bytes())? || guard.has(whole_key(name).as_bytes())?))
}

/// Reads [`Cursor::left_out`]. Earlier releases did not count, so any number is possible.
pub(super) fn left_out_of(stored: Option<&[u8]>) -> u64 {
    stored.and_then(|it| it.try_into().ok()).map_or(u64::MAX, u64::from_le_bytes)
}

/// Returns the new row for an old one, or `None` to leave it out.
pub(super) type Convert<'a, R> = &'a mut dyn FnMut(&Row) -> Outcome<Option<Row>, R>;

/// A new row, with the key of the old one.
pub(super) type Copied = (Row, Vec<u8>);

/// The result of a step's transaction.
struct Step {
    cursor: Cursor,
    /// The old rows that remain to be copied, because the transaction cannot reach the new map.
    left: Vec<Row>,
    is_first: bool,
    is_last: bool,
}

/// One call of a migration.
pub(super) struct Run<'a, R, S, T, W> {
    pub name: &'a str,
    /// The list of migrations.
    pub list: &'a Map<String, u64, R>,
    pub guard: R,
    pub old: &'a S,
    pub new: &'a T,
    /// Writes to `new` and to its indexes.
    pub writer: &'a W,
    /// See [`is_whole`].
    pub is_whole: bool,
}

impl<R, S, T, W> Run<'_, R, S, T, W>
where
    R: Backing,
    S: Backing<Backend = R::Backend, Error = R::Error>,
    T: Backing<Backend = R::Backend, Error = R::Error>,
    W: BackendTable<R::Backend>,
{
    /// Copies the remaining rows. Returns false if another caller has completed the migration.
    pub(super) fn finish(&self, convert: Convert<'_, R>) -> Outcome<bool, R> {
        // A migration in place has compared its copies before it opened their map.
        if !self.is_in_place() {
            let mut ahead = None;
            let result =
                self.compare_copies(convert).and_then(|()| self.copy_rest(&mut ahead, convert));
            // The program may correct its function now, and the next call compares only the rows before the cursor.
            if let (Err(_), Some(cursor)) = (&result, ahead) {
                drop(
                    self.barrier()
                        .and_then(|()| self.guard.transact(&SOON, |it| self.save(it, &cursor))),
                );
            }
            return result;
        }
        let store = self.new.placed().filter(|_| self.is_cache()).map(|it| it.store().clone());
        let shards = || store.iter().flat_map(|it| &it.shards);
        let evicted = || shards().map(|it| it.stats_in_memory().evicted).sum::<u64>();
        let before = evicted();
        let result = self.copy_rest(&mut None, convert).and_then(|has_completed| {
            if evicted() != before {
                let (what, remedy) = (
                    "has evicted rows from its new map",
                    "raise that map's limit, or leave rows out",
                );
                self.guard.transact(&SOON, |transaction| self.doubt(transaction, what, remedy))?;
                self.barrier()?;
            }
            Ok(has_completed)
        });
        let may_resume = |it: &Error| {
            matches!(
                it,
                Error::DiskFull { .. } | Error::TimedOut { .. } | Error::NotEnoughReplicas { .. }
            )
        };
        if result.as_ref().is_err_and(|error| !error.of_store().is_some_and(may_resume)) {
            // The program may correct its function now. If the store has failed, the next call compares the copies.
            let voided = self.guard.transact(&SOON, |it| self.save(it, &Cursor::default()));
            drop(voided.and_then(|()| self.barrier()));
        }
        result
    }

    /// `ahead` is the cursor, while the guard has an older one.
    fn copy_rest(&self, ahead: &mut Option<Cursor>, convert: Convert<'_, R>) -> Outcome<bool, R> {
        for count in 1_u64.. {
            let stepped = step(&self.guard, &SOON, |transaction, limit| {
                if self.is_complete(transaction)? {
                    return Ok(None);
                }
                let cursor = self.cursor(transaction, ahead.clone(), count == 1)?;
                self.note_repeats(transaction, cursor.position.is_none(), count == 1)?;
                self.advance(transaction, cursor, limit, convert).map(Some)
            })?;
            let Some(Step { mut cursor, left, is_first, is_last }) = stepped else {
                return Ok(false);
            };
            if !left.is_empty() {
                if is_first {
                    *ahead = None;
                    // An earlier cursor must be void before its witness appears again.
                    self.barrier()?;
                }
                let copies = {
                    let _mark = ReentryGuard::set(Closure::Transaction);
                    Self::converted(left, &mut cursor, convert)?
                };
                if self
                    .guard
                    .transact(&SOON, |transaction| self.check_keys(transaction, &copies))?
                {
                    // A run that repeats this step would not see the row that it replaces.
                    self.barrier()?;
                }
                self.put_by_shard(copies)?;
            }
            if !self.is_near(self.new) {
                if is_last || count.is_power_of_two() || count % STEPS_MAX == 0 {
                    self.barrier()?;
                    self.guard.transact(&SOON, |transaction| self.save(transaction, &cursor))?;
                }
                *ahead = Some(cursor);
            }
            if !self.is_atomic() && (count == 1 || is_last) {
                self.barrier()?;
                self.guard.transact(&SOON, |transaction| self.mark(transaction, is_last))?;
            }
            if is_last {
                break;
            }
        }
        // Neither a later write to the new map nor a drop of the old one may survive a crash without the name.
        self.barrier().map(|()| true)
    }

    /// Reads the rows after the cursor, and copies them if the transaction can.
    fn advance(
        &self,
        transaction: &Running<R>,
        Cursor { witness, position, left_out }: Cursor,
        limit: usize,
        convert: Convert<'_, R>,
    ) -> Outcome<Step, R> {
        let (is_first, near) = (position.is_none(), self.is_near(self.old).then_some(transaction));
        let Part { rows, position, is_last } = read::part(self.old, near, position, limit)?;
        let mut cursor = Cursor { witness, position, left_out };
        if mutants::active("cursor_commits_alone") && !is_last {
            self.save(transaction, &cursor)?;
            return Ok(Step { cursor, left: rows, is_first, is_last });
        }
        if !self.is_near(self.new) {
            if is_first {
                self.save(transaction, &Cursor::default())?;
            }
            // The last step copies nothing, so it has looked for the witness after all writes.
            return Ok(Step { cursor, is_first, is_last: is_last && rows.is_empty(), left: rows });
        }
        let copies = Self::converted(rows, &mut cursor, convert)?;
        self.check_keys(transaction, &copies)?;
        self.put(transaction, &copies)?;
        self.save(transaction, &cursor)?;
        if self.is_atomic() && (is_first || is_last) {
            self.mark(transaction, is_last)?;
        }
        Ok(Step { cursor, left: Vec::new(), is_first, is_last })
    }

    /// Returns the cursor, or an empty one if the new map lacks the rows before it. The first step of a call `resumes`.
    pub(super) fn cursor(
        &self,
        transaction: &Running<R>,
        ahead: Option<Cursor>,
        resumes: bool,
    ) -> Outcome<Cursor, R> {
        let Some(stored) = transaction.get_row(&self.guard, self.name.as_bytes())? else {
            return self.check_old(transaction).map(|()| Cursor::default());
        };
        let (map, witness, position) =
            Stored::of_bytes(&stored).map_err(|error| ReadRows::malformed(&self.guard, error))?;
        if resumes
            && (map != self.new.name()
                || !read::is_valid(self.old, &position)
                || !self.has_rows(transaction, self.new)?)
        {
            return Ok(Cursor::default());
        }
        let left_out = transaction.get_row(&self.guard, left_out_key(self.name).as_bytes())?;
        let (position, left_out) = (Some(position), left_out_of(left_out.as_deref()));
        let cursor = ahead.unwrap_or(Cursor { witness, position, left_out });
        // A witness that expires, or that a cache evicts, would make a call start over again and again.
        match cursor.witness.as_ref().filter(|(expires, _)| resumes || !expires && !self.is_cache())
        {
            Some((_, key)) if !self.has(transaction, self.new, key)? => Ok(Cursor::default()),
            _ => Ok(cursor),
        }
    }

    /// Refuses an empty map that has replaced the old one, and notices the copies of a cancelled run. The guard has no cursor.
    fn check_old(&self, transaction: &Running<R>) -> Outcome<(), R> {
        let (name, new) = (self.name, self.new.name());
        if !self.has(transaction, self.list.table(), begun(name).as_bytes())? {
            return Ok(());
        }
        if !self.has_rows(transaction, self.old)? {
            return Err(refusal(format!(
                "{name:?} is unfinished, and its old map {:?} was dropped or renamed; put that map back, or use another name to go on without its rows",
                self.old.name()
            )).into());
        }
        if self.has_rows(transaction, self.new)? {
            let what = format!(
                "was cancelled, and {new:?} may have copies of rows that were deleted since"
            );
            self.doubt(
                transaction,
                &what,
                &format!("clear {new:?}, or use another name to keep them"),
            )?;
        }
        Ok(())
    }

    fn converted(
        rows: Vec<Row>,
        cursor: &mut Cursor,
        convert: Convert<'_, R>,
    ) -> Outcome<Vec<Copied>, R> {
        let (mut copies, count) = (Vec::with_capacity(rows.len()), rows.len());
        for row in rows {
            copies.extend(convert(&row)?.map(|copy| (copy, row.key)));
        }
        cursor.left_out = cursor.left_out.saturating_add((count - copies.len()) as u64);
        let least = copies.iter().map(|(row, _)| (row.life.vanish.is_some(), &row.key)).min();
        let least = least.map(|(expires, key)| (expires, key.clone()));
        cursor.witness = cursor.witness.take().into_iter().chain(least).min();
        Ok(copies)
    }

    /// Stages the rows, except those that have ended since they were read.
    fn put(&self, transaction: &Running<R>, copies: &[Copied]) -> Outcome<(), R> {
        for (Row { key, value, life }, origin) in copies {
            match life.vanish {
                Some(Expiration::At(at)) if at <= transaction.now_ms()? => {}
                Some(Expiration::With(_))
                    if !self.is_near(self.new) && !self.old.has(origin)? => {}
                _ => transaction
                    .set_row(self.writer, key, Some(value), Some(life))
                    .map_err(|error| stopped_by(error, self.old.name(), origin))?,
            }
        }
        Ok(())
    }

    fn put_by_shard(&self, mut copies: Vec<Copied>) -> Outcome<(), R> {
        let new = self.new.placed();
        let shard = |(row, _): &Copied| new.as_ref().map(|new| new.shard_of(&row.key));
        // The sort is stable, so the later of two rows with one key stays.
        copies.sort_by_cached_key(shard);
        for mut rest in copies.chunk_by(|one, other| shard(one) == shard(other)) {
            while !rest.is_empty() {
                rest = step(&self.guard, &SOON, |transaction, limit| {
                    let (part, rest) = rest.split_at(limit.min(rest.len()));
                    self.put(transaction, part).map(|()| rest)
                })?;
            }
        }
        Ok(())
    }

    /// Stages a cursor. An empty one names no map, so the next call starts over.
    pub(super) fn save(&self, transaction: &Running<R>, cursor: &Cursor) -> Outcome<(), R> {
        let Cursor { witness, position, left_out } = cursor.clone();
        self.stage(transaction, left_out_key(self.name).as_bytes(), Some(&left_out.to_le_bytes()))?;
        if self.is_whole {
            self.stage(transaction, whole_key(self.name).as_bytes(), Some(&[]))?;
        }
        let map = if position.is_some() { self.new.name() } else { "" };
        let stored = AsKey::<Stored>::to_bytes(&(map, witness, position.unwrap_or_default()));
        self.stage(transaction, self.name.as_bytes(), Some(&stored))
    }

    /// Stages a put or a delete in the guard.
    pub(super) fn stage(
        &self,
        transaction: &Running<R>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Outcome<(), R> {
        transaction.with_backend(|backend| {
            self.guard.pass_as_guard(backend)?;
            self.guard.stage_passing(backend, key, value, None)
        })
    }

    /// Lists the migration as complete, or as begun.
    fn mark(&self, transaction: &Running<R>, is_complete: bool) -> Outcome<(), R> {
        let (begun, now_ms) = (begun(self.name), transaction.now_ms()?);
        if !is_complete {
            return transaction.put(self.list, &begun, &now_ms);
        }
        transaction.delete(self.list, &begun)?;
        let (key, old) = (maps_key(self.name), self.old.name());
        match self.new.placed().filter(|_| self.is_in_place()) {
            None => transaction.put(self.list, &key, &maps_hash(old, self.new.name()))?,
            // A misspelt map has no rows.
            Some(_) if self.has_rows(transaction, self.old)? => {
                transaction.delete(self.list, &key)?
            }
            Some(new) => {
                transaction.put(self.list, &key, &maps_hash(old, &new.0.id().to_string()))?
            }
        }
        transaction.put(self.list, self.name, &now_ms)
    }

    pub(super) fn is_complete(&self, transaction: &Running<R>) -> Outcome<bool, R> {
        self.has(transaction, self.list.table(), self.name.as_bytes())
    }

    /// Returns whether a table has a key. The transaction reads it if it can.
    fn has(
        &self,
        transaction: &Running<R>,
        table: &impl Backing<Backend = R::Backend, Error = R::Error>,
        key: &[u8],
    ) -> Outcome<bool, R> {
        match self.is_near(table) {
            true => Ok(transaction.get_row(table, key)?.is_some()),
            false => table.has(key),
        }
    }

    pub(super) fn has_rows(
        &self,
        transaction: &Running<R>,
        table: &impl Backing<Backend = R::Backend, Error = R::Error>,
    ) -> Outcome<bool, R> {
        let near = self.is_near(table).then_some(transaction);
        Ok(read::part(table, near, None, 1)?.position.is_some())
    }

    pub(super) fn is_in_place(&self) -> bool {
        self.new.name().strip_prefix(INTERIM) == Some(self.name)
    }

    pub(super) fn is_cache(&self) -> bool {
        self.new.as_cask().is_some_and(CaskTable::is_cache)
    }

    /// Returns whether a transaction can combine all rows of a table with the guard.
    pub(super) fn is_near(&self, table: &impl Backing) -> bool {
        self.is_whole
            || table.placed().map(|it| it.shard()) == self.guard.placed().map(|it| it.shard())
    }

    /// Returns whether rows, cursor and name commit together.
    fn is_atomic(&self) -> bool {
        self.is_near(self.new) && self.is_near(self.list.table())
    }

    fn barrier(&self) -> Outcome<(), R> {
        Ok(self.guard.placed().map_or(Ok(()), |guard| guard.store().barrier())?)
    }
}
