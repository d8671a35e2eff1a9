//! Reads a hint from front to back, a range of stripes at a time.
//!
//! The structure of the entries is verified before they are used, but the checksum is known only at the end. A caller
//! must discard everything that it has built from a hint that turns out to be damaged.

use crate::CaskIdent;
use crate::error::Result;
use crate::hash::STRIPES;
use crate::hints::{Contents, OpenHint, damaged, hint_of, unless_unreadable};
use slotcask_format::hint::{
    HintChecksum, HintEntry, HintHeader, HintTables, ShortEntry, check_entries,
};
use slotcask_format::manifest::DataFileState;
use slotcask_format::{BLOCK_SIZE, Reason, round_up};
use slotcask_io::{AlignedBuf, Env, File, IoError, OpenMode};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use zerocopy::FromBytes;

/// A hint that is being read.
pub(crate) struct HintStream<'a> {
    /// `None` once the hint was found to be damaged.
    source: Option<Source<'a>>,
    /// The tables that were not read to their end, last first, with their numbers of unread entries.
    left: Vec<(u32, usize)>,
    /// Number of entries that the last call of [`HintStream::advance`] has read.
    count: usize,
}

enum Source<'a> {
    File(Box<HintFile>),
    /// A rebuilt hint, and its entries from the current ones on in the current table.
    Memory(&'a HintTables, &'a [HintEntry]),
}

/// A window on a hint file.
struct HintFile {
    path: PathBuf,
    file: Arc<dyn File>,
    size: usize,
    data_end: u64,
    checksum: HintChecksum,
    /// The last bytes that were read, and their offset in the file.
    window: AlignedBuf,
    start: usize,
    /// Offset of the current entries in the file.
    at: usize,
    entry_size: usize,
    /// If the entries are short: those of the window from `at` on, in their long form.
    widened: Option<Vec<HintEntry>>,
}

/// The reason why a hint cannot be read.
enum Fault {
    Io(IoError),
    Damage(Reason),
}

impl<'a> HintStream<'a> {
    /// Opens the hint of a data file. Returns `None` if the hint is missing or its header is damaged.
    pub(crate) fn open(env: &Env, ident: &CaskIdent, data: &DataFileState) -> Result<Option<Self>> {
        let Some(hint) = OpenHint::of(env, ident, data, OpenMode::Pooled)? else { return Ok(None) };
        let OpenHint { path, file, header, first: window, size, .. } = hint;
        let mut checksum = HintChecksum::new(&hint_of(ident, data), &header);
        checksum.add(&window[HintHeader::SIZE..]);
        let (data_end, at) = (data.end, HintHeader::SIZE);
        let (entry_size, widened) = (header.entry_size(), None);
        let mut hint = HintFile {
            path,
            file,
            size,
            data_end,
            checksum,
            window,
            start: 0,
            at,
            entry_size,
            widened,
        };
        let directory = hint.directory(&header);
        let Some(mut left) = unless_damaged(&hint.path, directory)? else { return Ok(None) };
        left.reverse();
        Ok(Some(Self { source: Some(Source::File(Box::new(hint))), left, count: 0 }))
    }

    /// Reads a hint that is in memory.
    pub(crate) fn of(hint: &'a HintTables) -> Self {
        let left = hint.iter().rev().map(|(table, entries)| (*table, entries.len())).collect();
        Self { source: Some(Source::Memory(hint, &[])), left, count: 0 }
    }

    /// The tables that were not read to their end.
    pub(crate) fn tables(&self) -> impl Iterator<Item = u32> {
        self.left.iter().map(|(table, _)| *table)
    }

    /// A summary of the unread entries. It can be trusted only after [`HintStream::finish`].
    pub(crate) fn contents(&self) -> Contents {
        Contents::of_counts(self.left.iter().copied())
    }

    /// Returns the number of unread entries of `table`, if it is the next table.
    pub(crate) fn left_of(&self, table: u32) -> Option<usize> {
        self.left.last().filter(|(next, _)| *next == table).map(|(_, left)| *left)
    }

    /// Reads the entries of `stripes` in the next table. The ranges for one table must cover all stripes in order. A
    /// read from the disk fills at least `window` bytes of memory.
    pub(crate) fn advance(&mut self, stripes: &Range<u16>, window: usize) -> Result<()> {
        let before = std::mem::take(&mut self.count);
        let tables_left = self.left.len();
        let Some(((_, left), source)) = self.left.last_mut().zip(self.source.as_mut()) else {
            return Ok(());
        };
        let count = match source {
            Source::Memory(tables, rest) => {
                let (_, entries) = &tables[tables.len() - tables_left];
                *rest = &entries[entries.len() - *left..];
                Some(rest.partition_point(|entry| entry.stripe.get() < stripes.end))
            }
            Source::File(file) => {
                file.pass(before);
                let count = file.read_stripes(stripes, *left, window);
                unless_damaged(&file.path, count)?
            }
        };
        let Some(count) = count else {
            (self.source, self.left) = (None, Vec::new());
            return Ok(());
        };
        (self.count, *left) = (count, *left - count);
        if usize::from(stripes.end) == STRIPES {
            self.left.pop();
        }
        Ok(())
    }

    /// The entries that the last call of [`HintStream::advance`] has read.
    pub(crate) fn entries(&self) -> &[HintEntry] {
        match &self.source {
            Some(Source::File(file)) => file.entries(self.count),
            Some(Source::Memory(_, rest)) => &rest[..self.count],
            None => &[],
        }
    }

    /// Returns whether the hint was intact. All its tables must have been read.
    pub(crate) fn finish(self) -> Result<bool> {
        let Some(Source::File(mut file)) = self.source else { return Ok(self.source.is_some()) };
        file.pass(self.count);
        file.widened = None;
        let end = file.fill(file.size - file.at).and_then(|()| {
            file.checksum.check(&file.window[file.at - file.start..]).map_err(Fault::Damage)
        });
        Ok(unless_damaged(&file.path, end)?.is_some())
    }
}

impl HintFile {
    /// Reads the directory of tables, and moves to the first entry.
    fn directory(&mut self, header: &HintHeader) -> std::result::Result<Vec<(u32, usize)>, Fault> {
        self.fill(header.directory_size())?;
        let directory = header.directory(&self.window[HintHeader::SIZE..], self.size);
        self.at += header.directory_size();
        let directory = directory.map_err(Fault::Damage)?;
        self.widened = header.is_short().then(Vec::new);
        self.widen();
        Ok(directory)
    }

    /// Moves past `count` entries.
    fn pass(&mut self, count: usize) {
        self.at += count * self.entry_size;
        self.widened.iter_mut().for_each(|entries| drop(entries.drain(..count)));
    }

    /// Converts the short entries that the window has gained.
    fn widen(&mut self) {
        if let Some(entries) = &mut self.widened {
            let from = self.at - self.start + entries.len() * ShortEntry::SIZE;
            entries.extend(ShortEntry::widen(&self.window[from..]));
        }
    }

    /// Reads the entries of `stripes`, which are among the next `left` entries. Returns their number.
    fn read_stripes(
        &mut self,
        stripes: &Range<u16>,
        left: usize,
        window: usize,
    ) -> std::result::Result<usize, Fault> {
        let is_last = usize::from(stripes.end) == STRIPES;
        // Hashes are evenly distributed, so the first read nearly always suffices.
        let expected = left * stripes.len() / (STRIPES - usize::from(stripes.start));
        let mut wanted = expected + 4 * expected.isqrt() + 1;
        loop {
            let entries = self.entries(left);
            let has_all = |last: &HintEntry| !is_last && last.stripe.get() >= stripes.end;
            if entries.len() == left || entries.last().is_some_and(has_all) {
                let is_within = |entry: &HintEntry| is_last || entry.stripe.get() < stripes.end;
                let count = entries.partition_point(is_within);
                // The entry after the range is checked too, so that the order is verified across ranges.
                let checked = &entries[..entries.len().min(count + 1)];
                check_entries(checked, self.data_end).map_err(Fault::Damage)?;
                return Ok(count);
            }
            wanted = left.min(if wanted > entries.len() { wanted } else { 2 * entries.len() });
            // Short entries take their memory twice.
            let window = if self.widened.is_some() { window / 3 } else { window };
            self.fill((wanted * self.entry_size).max(window))?;
        }
    }

    /// Up to `count` entries from the current position on, as far as they are in the window.
    fn entries(&self, count: usize) -> &[HintEntry] {
        if let Some(entries) = &self.widened {
            return &entries[..count.min(entries.len())];
        }
        let bytes = &self.window[self.at - self.start..];
        let len = count.min(bytes.len() / HintEntry::SIZE) * HintEntry::SIZE;
        <[HintEntry]>::ref_from_bytes(&bytes[..len]).expect("entries need no alignment")
    }

    /// Moves the window so that it holds `len` bytes from the current position on, or the rest of the file.
    fn fill(&mut self, len: usize) -> std::result::Result<(), Fault> {
        let (start, read) = (self.at / BLOCK_SIZE * BLOCK_SIZE, self.start + self.window.len());
        let end = round_up(self.at + len).min(self.size);
        if end <= read {
            return Ok(());
        }
        let (kept, len) = (start - self.start..self.window.len(), end - start);
        if len > self.window.capacity() {
            let mut larger = AlignedBuf::with_capacity(len + len / 8);
            larger.set_len(kept.len());
            larger.copy_from_slice(&self.window[kept]);
            self.window = larger;
        } else {
            self.window.copy_within(kept, 0);
        }
        self.window.set_len(len);
        self.start = start;
        let new = &mut self.window[read - start..];
        self.file.read_at(read as u64, new).map_err(Fault::Io)?;
        self.checksum.add(new);
        self.widen();
        Ok(())
    }
}

/// Logs a fault that rebuilding the hint repairs, and returns `None` for it.
fn unless_damaged<T>(
    path: &std::path::Path,
    result: std::result::Result<T, Fault>,
) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Fault::Io(error)) => unless_unreadable(path, Err(error)),
        Err(Fault::Damage(reason)) => {
            damaged(path, &reason);
            Ok(None)
        }
    }
}
