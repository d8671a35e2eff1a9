//! Iterates over all pairs of an ordered table as they were when the iteration began.

use crate::ordered::{OrderedTable, Pair, Range};
use crate::snapshot::{Snapshot, TableView};
use slotcask_shard::{Error, Result};

/// Iterator over a whole ordered table. If its snapshot ends, the iterator continues with the current pairs.
#[derive(Debug)]
pub struct Whole<T>
where
    T: OrderedTable,
    TableView<T>: OrderedTable,
{
    table: T,
    descending: bool,
    at: Option<Range<TableView<T>>>,
    live: Option<Range<T>>,
    /// Last returned key.
    last: Option<Vec<u8>>,
}

impl<T> Whole<T>
where
    T: OrderedTable,
    TableView<T>: OrderedTable,
{
    /// Creates the iterator. If `snapshot` is `None`, for example inside an `update`, it iterates over the current
    /// pairs.
    pub(crate) fn new(table: T, snapshot: Option<Snapshot>, descending: bool) -> Result<Self> {
        let mut whole = Self { table, descending, at: None, live: None, last: None };
        match snapshot {
            Some(snapshot) => {
                let view = TableView { table: whole.table.clone(), snapshot };
                let range = Range::of_prefix(&view, &[])?;
                whole.at = Some(if descending { range.descending() } else { range });
            }
            None => whole.go_live()?,
        }
        Ok(whole)
    }

    fn go_live(&mut self) -> Result<()> {
        let range = Range::of_prefix(&self.table, &[])?;
        let range = if self.descending { range.descending() } else { range };
        self.at = None;
        self.live = Some(match &self.last {
            Some(last) => range.after(last),
            None => range,
        });
        Ok(())
    }
}

impl<T> Iterator for Whole<T>
where
    T: OrderedTable,
    TableView<T>: OrderedTable,
{
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(range) = &mut self.at {
            match range.next() {
                Some(Err(Error::SnapshotOver { .. })) => {
                    if let Err(error) = self.go_live() {
                        return Some(Err(error));
                    }
                }
                Some(Ok((key, value))) => {
                    let last = self.last.get_or_insert_default();
                    last.clear();
                    last.extend_from_slice(&key);
                    return Some(Ok((key, value)));
                }
                other => return other,
            }
        }
        self.live.as_mut()?.next()
    }
}
