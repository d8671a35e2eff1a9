//! Reads the changes between two times, so that an operator finds the moment before a mistake.

use crate::archive::reading::Archive;
use crate::archive::replay::{after, description_of};
use slotcask_archive::{Error, LineId, Piece, Plan, Result, Span, Time};
use slotcask_format::range_delete::RangeDelete;
use slotcask_format::record::{FLAG_LZ4, Record, RecordKind, deadline_of, is_evicted, take_apart};
use slotcask_format::schema::{Ddl, DdlAction};
use slotcask_format::{LeaseId, Reason};
use std::collections::BTreeMap;

/// A change in an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change<'a> {
    /// Restores have the change from this time on. A restore to one millisecond earlier lacks it.
    pub time: Time,
    /// The name that the table had before the change.
    pub table: &'a str,
    /// The kind of the change.
    pub kind: ChangeKind<'a>,
}

/// The kinds of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind<'a> {
    /// A value was stored.
    Put {
        /// Its key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// Its expiry time, if it has one and no lease.
        expires: Option<Time>,
    },
    /// A key was deleted.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// A key has expired, or was evicted. The log does not name all such keys.
    Expire {
        /// The key.
        key: &'a [u8],
    },
    /// A range of keys was deleted. A large range, and each shard, appears several times.
    DeleteRange {
        /// The first key of the range.
        from: &'a [u8],
        /// The key after it; `None` if the range is open.
        to: Option<&'a [u8]>,
        /// Number of deleted rows; 0 in a large table, which does not count them.
        rows: u64,
    },
    /// The table was created. Clusters create tables with their first row, and do not report it.
    Create,
    /// The table was emptied.
    Clear,
    /// The table was dropped.
    Drop,
    /// The table was renamed.
    Rename {
        /// Its new name.
        to: &'a str,
    },
}

type Visit<'a> = &'a mut dyn FnMut(&str, ChangeKind<'_>);

/// Decodes the records of a store.
struct Records {
    /// Names by id. Dropped tables stay, because other shards may still have records of them.
    names: BTreeMap<u32, String>,
    /// Number of the newest change of the catalogue. Each shard repeats it.
    change: u64,
    base_ends: Vec<u64>,
    unpacked: Vec<u8>,
}

impl Archive {
    /// Passes the changes from the time `from` to the time `to` to `visit`, oldest first, until it returns false. `to`
    /// defaults to the newest state. Reads the log from the last base before `from` on. The changes include those of
    /// internal tables, whose names begin with a zero byte.
    ///
    /// Returns the spans that it has read. Changes outside them are unknown.
    ///
    /// # Errors
    /// [`Error::OutOfRange`] if the archive has none of these times, or `to` lies in a gap; errors of objects, of keys and of the back end.
    pub fn changes(
        &self,
        (from, to): (Time, Option<Time>),
        line: Option<LineId>,
        visit: &mut dyn FnMut(&Change<'_>) -> bool,
    ) -> Result<Vec<Span>> {
        let (survey, mut read) = (self.survey()?.without_parts(), Vec::new());
        // The newest state also has the writes that are dated after its time.
        let newest = to.is_none().then(|| survey.plan(None, line, None).ok()).flatten();
        let newest = newest.map(|plan| plan.time);
        for mut span in survey.stretches(line, from)? {
            (span.from, span.to) = (span.from.max(from), to.map_or(span.to, |to| to.min(span.to)));
            if span.from <= span.to {
                read.push(span);
                let at = Some(span.to).filter(|at| Some(*at) != newest);
                let plan = survey.plan(at, line, Some(span.from))?;
                // After a wrong clock, one base may serve several spans.
                let from = if plan.base.time_ms < span.from.ms() { span.from } else { from };
                if !self.read_changes(&plan, from, visit)? {
                    return Ok(read);
                }
            }
        }
        if read.is_empty() {
            survey.plan(Some(from), line, None)?;
        }
        // The log may have ended early, at a loss or a gap.
        match survey.plan(to, line, None) {
            Err(Error::OutOfRange { after: None, .. }) => survey.plan(None, line, None)?,
            plan => plan?,
        };
        Ok(read)
    }

    /// Passes on the changes of a plan from the time `from` on. Returns false if `visit` has ended that.
    fn read_changes(
        &self,
        plan: &Plan,
        from: Time,
        visit: &mut dyn FnMut(&Change<'_>) -> bool,
    ) -> Result<bool> {
        let (entries, names) =
            (self.entries_of(plan)?, description_of(plan)?.tables.into_iter().collect());
        let mut records =
            Records { names, change: 0, base_ends: plan.base.ends.clone(), unpacked: Vec::new() };
        let mut goes_on = true;
        let read = plan.read_log(&mut |pieces, _| {
            for piece in pieces {
                let time = Time::from_ms(piece.time_ms);
                let pass = &mut |table: &str, kind: ChangeKind<'_>| {
                    goes_on = goes_on && (time < from || visit(&Change { time, table, kind }));
                };
                match entries {
                    Some(entries) => {
                        entries.changes(piece.bytes, pass).map_err(|reason| plan.damaged(reason))?
                    }
                    None => records.decode(piece, pass).map_err(|reason| plan.damaged(reason))?,
                }
            }
            if goes_on { Ok(()) } else { Err(Error::Interrupted) }
        });
        match read {
            Err(error) if goes_on => Err(error),
            _ => Ok(goes_on),
        }
    }
}

impl Records {
    fn decode(&mut self, piece: &Piece<'_>, visit: Visit<'_>) -> std::result::Result<(), Reason> {
        let mut rest = after(piece.bytes, self.base_ends[usize::from(piece.stream)])?;
        while !rest.is_empty() {
            let (record, size) = take_apart(rest)?;
            rest = &rest[size..];
            if record.kind.is_ddl() {
                self.change_catalogue(Ddl::decode(record.value)?, visit);
            } else if let Some(kind) = row_change(&record, &mut self.unpacked)? {
                visit(self.names.get(&record.table).map_or("", String::as_str), kind);
            }
        }
        Ok(())
    }

    fn change_catalogue(&mut self, ddl: Ddl, visit: Visit<'_>) {
        if ddl.number <= self.change {
            return;
        }
        self.change = ddl.number;
        let name = self.names.get(&ddl.table).map_or("", String::as_str);
        match ddl.action {
            DdlAction::Drop => visit(name, ChangeKind::Drop),
            DdlAction::Clear => visit(name, ChangeKind::Clear),
            DdlAction::Create(schema) => {
                visit(&schema.name, ChangeKind::Create);
                self.names.insert(ddl.table, schema.name);
            }
            DdlAction::Rename(tables) => {
                for (id, to) in tables {
                    let from = self.names.insert(id, to.clone()).unwrap_or_default();
                    visit(&from, ChangeKind::Rename { to: &to });
                }
            }
        }
    }
}

/// Returns the change of rows that a record makes, if it has one to show.
fn row_change<'a>(
    record: &Record<'a>,
    unpacked: &'a mut Vec<u8>,
) -> std::result::Result<Option<ChangeKind<'a>>, Reason> {
    let key = record.key;
    Ok(match record.kind {
        _ if is_evicted(record.extension) => Some(ChangeKind::Expire { key }),
        RecordKind::Put => {
            let mut value = record.value;
            if record.flags & FLAG_LZ4 != 0 {
                unpacked.clear();
                slotcask_cask::decompress(record.value, unpacked)?;
                value = unpacked;
            }
            let deadline =
                deadline_of(record.extension)?.filter(|at| LeaseId::of_deadline(*at).is_none());
            Some(ChangeKind::Put { key, value, expires: deadline.map(Time::from_ms) })
        }
        RecordKind::Delete => Some(ChangeKind::Delete { key }),
        RecordKind::Expire => Some(ChangeKind::Expire { key }),
        RecordKind::RangeDelete => {
            let range = RangeDelete::decode(record.value)?;
            let rows = range.removed.len() as u64;
            (!range.is_expiry(key)).then_some(ChangeKind::DeleteRange {
                from: key,
                to: range.end,
                rows,
            })
        }
        _ => None,
    })
}
