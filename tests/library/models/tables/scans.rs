//! Scans that stay open while other operations run.

use super::any::{Any, Kind, Pairs, on};
use super::life::Life;
use super::model::{ALL, Rows, Span};
use slotcask::{Error, Result};
use std::ops::Bound::Excluded;
use std::ops::RangeBounds;

/// A scan shows one moment, unless it is live. A live scan must return the current value of each key, and must not miss
/// a key that has existed throughout.
pub struct Scan {
    /// The index of the table.
    pub at: usize,
    pairs: Pairs,
    is_live: bool,
    /// `None` for a scan without order.
    descends: Option<bool>,
    /// The keys that may still come. It narrows while a scan in order advances.
    span: Span,
    /// The rows that must still come.
    due: Rows,
}

impl Scan {
    pub fn note_removal(&mut self, at: usize, key: &[u8]) {
        if self.is_live && self.at == at {
            self.due.remove(key);
        }
    }

    /// Checks the next pair. Returns false at the end.
    fn step(&mut self, current: &Rows) -> Result<bool> {
        let Some((key, value)) = self.pairs.next().transpose()? else {
            assert!(self.due.is_empty(), "{:?} was passed over", self.due.keys());
            return Ok(false);
        };
        let then = self.due.remove(&key);
        let expected = if self.is_live { current.get(&key) } else { then.as_ref() };
        assert_eq!(Some(&value), expected.map(|row| &row.value), "the value of {key:?}");
        assert!(self.span.contains(&key), "{key:?} is out of order");
        let (passed, nearest) = match self.descends {
            None => return Ok(true),
            Some(false) => (&mut self.span.0, self.due.keys().next()),
            Some(true) => (&mut self.span.1, self.due.keys().next_back()),
        };
        *passed = Excluded(key);
        assert!(nearest.is_none_or(|key| self.span.contains(key)), "{nearest:?} was passed over");
        Ok(true)
    }
}

impl Life {
    /// A scan of all `rows` of the picked table, at one moment and without order.
    fn scan_of(&self, pairs: Pairs, rows: &Rows) -> Scan {
        Scan { at: self.at, pairs, is_live: false, descends: None, span: ALL, due: rows.clone() }
    }

    fn keep(&mut self, scan: Scan) -> Result<()> {
        self.scans.insert(0, scan);
        self.scans.truncate(self.workload.open_max);
        Ok(())
    }

    /// Begins a range of the view at this position in [`Life::views`], if there is one.
    fn begin_range(&mut self, view: usize) -> Result<()> {
        let (table, descends) = (self.pick(Kind::is_ordered), self.random.bool());
        let span = if self.random.u32(..3) == 0 { ALL } else { self.span() };
        let Some((snapshot, rows)) = self.views().nth(view) else { return Ok(()) };
        let mut scan = self.scan_of(table.range(snapshot, &span, descends), rows);
        scan.due.retain(|key, _| span.contains(key));
        let is_live = snapshot.is_none() && !self.kind().is_large();
        self.keep(Scan { is_live, descends: Some(descends), span, ..scan })
    }

    pub fn scan(&mut self) -> Result<()> {
        self.begin_range(0)
    }

    pub fn scan_snapshot(&mut self) -> Result<()> {
        let view = self.random.usize(1..=self.snapshots.len().max(1));
        self.begin_range(view)
    }

    /// Begins a loop without order, over a table or one of its snapshots.
    pub fn iterate(&mut self) -> Result<()> {
        let table = self.pick_any();
        let view = if self.random.bool() { 0 } else { self.random.usize(..=self.snapshots.len()) };
        let Some((snapshot, rows)) = self.views().nth(view) else { return Ok(()) };
        self.keep(self.scan_of(table.iter(snapshot), rows))
    }

    /// Begins a loop over a table as a map. Its moment is that of its first pair.
    pub fn iterate_map(&mut self) -> Result<()> {
        let (table, descends) = (self.pick(Kind::is_ordered), self.random.bool());
        let pairs: Pairs = on!(table, table => {
            let pairs = table.as_map().iter();
            let mut pairs = if descends { pairs.descending() } else { pairs };
            Box::new(pairs.next().into_iter().chain(pairs))
        });
        self.keep(Scan { descends: Some(descends), ..self.scan_of(pairs, self.rows()) })
    }

    /// Advances one of the scans.
    pub fn advance(&mut self) -> Result<()> {
        let Some(index) = self.random.choice(0..self.scans.len()) else { return Ok(()) };
        self.at = self.scans[index].at;
        for _ in 0..self.random.usize(1..=self.workload.stride) {
            match self.scans[index].step(&self.models[self.at]) {
                Ok(true) => continue,
                Ok(false) => {}
                Err(Error::SnapshotOver { .. }) if self.workload.ends_snapshots => {}
                Err(error) => return Err(error),
            }
            self.scans.remove(index);
            break;
        }
        Ok(())
    }

    /// Puts or deletes a row shortly ahead of a scan, which may have copied it already.
    pub fn write_ahead(&mut self) -> Result<()> {
        let Some(scan) = self.random.choice(&self.scans) else { return Ok(()) };
        let (mut keys, distance) = (scan.due.keys(), self.random.usize(..6));
        let key =
            if scan.descends == Some(true) { keys.nth_back(distance) } else { keys.nth(distance) };
        let Some(key) = key.cloned() else { return Ok(()) };
        self.at = scan.at;
        if self.random.u32(..4) == 0 { self.delete_key(&key) } else { self.put_key(&key) }
    }
}
