//! Writes the files of a new layer: from the frozen memtables of a table, or from sorted rows.

use crate::cursor::{Cursor, Origin};
use crate::dead::Survey;
use crate::error::{LargeError, Result};
use crate::home::Home;
use crate::layers::{Layer, Layers, Piece, containing};
use crate::memtable::Memtable;
use crate::part::Part;
use crate::writer::{FileWriter, Host, Style};
use slotcask_format::layer::rows::Row;
use slotcask_format::mutants;
use slotcask_format::span::KeySpan;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Number of rows between two calls of [`Host::goes_on`].
const ROWS_PER_CALL: usize = 4096;
/// A file ends after this many rows were read for it, however few it has taken.
const VISITS_MAX: usize = 8 << 20;
/// A file takes about this many bytes of range marks from each source at most. Gets load them all.
const MARKS_MAX: u64 = 1 << 20;
/// Number of keys of a memtable that a spill looks up in the layers.
pub(crate) const SAMPLE: usize = 16;

/// Writes the first rows of `span`, which the cursor reads, and their range marks to one file.
/// Returns the file unless it would be empty, and the first key that it has left.
pub(crate) fn write_file(
    (home, style): (&Arc<Home>, Style),
    (mut cursor, span): (Cursor, &KeySpan),
    now_ms: u64,
    host: &mut dyn Host,
) -> Result<(Option<Piece>, Option<Vec<u8>>)> {
    let (mut writer, mut done, mut visits) = (None::<FileWriter>, span.clone(), 0);
    if !style.is_oldest {
        done.end = cursor.end_of_marks(span, style.file.min(MARKS_MAX))?.or(done.end);
    }
    let is_cut = done.end != span.end;
    while cursor.advance()? {
        let mut row = cursor.row();
        if is_cut && !done.ends_after(row.key) {
            break;
        }
        if visits == VISITS_MAX || writer.as_ref().is_some_and(FileWriter::is_full) {
            done.end = Some(row.key.to_vec());
            break;
        }
        visits += 1;
        if visits % ROWS_PER_CALL == 0 && !host.goes_on() {
            return Err(LargeError::Cancelled);
        }
        // An expired row must go on hiding the older rows of its key.
        if row.live(now_ms).is_none() {
            let bug =
                if row.value.is_some() { "drops_expired_early" } else { "drops_delete_early" };
            if style.is_oldest || mutants::active(bug) {
                continue;
            }
            row = Row::delete(row.key);
        }
        let writer = match &mut writer {
            Some(writer) => writer,
            None => writer.insert(FileWriter::create(home, style, host)?),
        };
        writer.push(&row, host)?;
        writer.note_origin(cursor.is_cached());
    }
    let marks = if style.is_oldest { Vec::new() } else { cursor.marks_in(&done)? };
    if writer.is_none() && !marks.is_empty() {
        writer = Some(FileWriter::create(home, style, host)?);
    }
    Ok((writer.map(|writer| writer.finish(marks, host)).transpose()?, done.end))
}

/// Synced files for the newest layer of a table.
#[derive(Debug)]
pub struct Spill {
    /// The files. Whoever does not commit them must discard them.
    pub pieces: Vec<Piece>,
    /// Number of frozen memtables whose rows the files have.
    pub memtables: usize,
    /// Sequence of the last record in them.
    pub last: u64,
    /// See [`Layers::era`].
    pub era: u64,
    marks: Vec<KeySpan>,
    hides: u64,
}

impl Spill {
    /// Writes the frozen memtables of a table; `None` if it has none. Rows that have expired at
    /// the time that `now_ms` returns lose their values. It is called once the rows are chosen.
    ///
    /// # Errors
    /// Errors of the disk. No file is left.
    pub fn write(
        part: &Part,
        now_ms: impl FnOnce() -> u64,
        host: &mut dyn Host,
    ) -> Result<Option<Self>> {
        let version = part.version();
        let Some(newest) = version.frozen.first() else { return Ok(None) };
        let now_ms = now_ms();
        let (layers, last) = (&version.layers, newest.rows.read().last);
        // Unread rows get only a part of the pool, so a bulk writer stays small.
        let bytes = part.home.blocks.bytes() + part.unspilled_bytes().1;
        let caches = bytes <= part.home.settings.cache
            || version.frozen.iter().any(|memtable| memtable.was_read.load(Relaxed));
        let style = Style { caches, ..Style::of(part, layers.bytes(), layers.bytes() == 0) };
        let cursor =
            |span: &KeySpan| Cursor::new(version.frozen.iter().map(Origin::frozen), span, false);
        let (mut pieces, mut start) = (Vec::new(), Some(Vec::new()));
        let marks = cursor(&KeySpan::default()).marks_in(&KeySpan::default())?;
        while let Some(span) = start.map(|start| KeySpan { start, end: None }) {
            let written = write_file((&part.home, style), (cursor(&span), &span), now_ms, host);
            let (piece, bound) = written.inspect_err(|_| discard(&pieces))?;
            pieces.extend(piece);
            start = bound;
        }
        let hidden = |memtable: &Arc<Memtable>| {
            let rows = memtable.rows.read();
            let ((keys, mut sample), (puts, deletes)) = (rows.sample(SAMPLE), rows.counts);
            // The range marks count for their keys.
            let sampled = sample.len().max(1) as u64;
            sample.retain(|key| !rows.is_marked(key));
            let sample = (keys * sample.len() as u64 / sampled, sample);
            drop(rows);
            // That sample misses a few deletes among many puts, although their rows may be large.
            let removed = (1..puts)
                .contains(&deletes)
                .then(|| Survey::of((part, layers), memtable, now_ms).hidden);
            hidden_bytes((part, layers), sample).max(removed.unwrap_or(0))
        };
        let hides = version.frozen.iter().map(hidden).sum::<u64>() + marked_bytes(layers, &marks);
        Ok(Some(Self {
            pieces,
            memtables: version.frozen.len(),
            last,
            era: layers.era,
            marks,
            hides,
        }))
    }

    /// Returns `layers` with the new layer, and without the files that its range marks cover.
    #[must_use]
    pub fn on(&self, layers: &Layers) -> Layers {
        let is_covered = |piece: &Piece| is_covered(&self.marks, piece);
        let kept = |layer: &Arc<Layer>| match layer.pieces.iter().any(is_covered) {
            true => Layer::new(
                layer.pieces.iter().filter(|it| !is_covered(it)).cloned().collect(),
                layer.hides,
            ),
            false => Arc::clone(layer),
        };
        let new = (!self.pieces.is_empty()).then(|| Layer::new(self.pieces.clone(), self.hides));
        Layers {
            list: layers.list.iter().map(kept).chain(new).collect(),
            spilled: self.last,
            era: layers.era,
        }
    }
}

fn discard(pieces: &[Piece]) {
    pieces.iter().for_each(|piece| piece.file.discard());
}

pub(crate) fn is_covered(marks: &[KeySpan], piece: &Piece) -> bool {
    containing(marks, |mark| mark, &piece.state.span.start)
        .is_some_and(|mark| mark.covers(&piece.state.span))
}

/// Estimates the bytes that a number of keys have in `layers`, from a sample of them.
pub(crate) fn hidden_bytes(
    (part, layers): (&Part, &Layers),
    (keys, sample): (u64, Vec<Vec<u8>>),
) -> u64 {
    let (mut key_bytes, mut value_bytes) = (0, 0);
    for key in &sample {
        // A damaged block must not stop the spill.
        if let Ok(Some(len)) = layers.get(key, |row| row.value.map(<[u8]>::len)) {
            key_bytes += key.len() as u64;
            value_bytes += len as u64;
        }
    }
    let of_all = |bytes: u64| bytes * keys / sample.len().max(1) as u64;
    // Files may hold keys in fewer bytes, and values too if they are compressed.
    let rows: u64 =
        layers.pieces().map(|piece| u64::from(piece.state.rows - piece.state.deletes)).sum();
    let usual = 2 * keys * layers.bytes().div_ceil(rows.max(1));
    let certain = if part.compresses { 0 } else { of_all(value_bytes).min(layers.bytes()) };
    of_all(key_bytes + value_bytes).min(usual.max(certain))
}

/// Estimates the bytes of `layers` under range marks, apart from the files that go at once.
pub(crate) fn marked_bytes(layers: &Layers, marks: &[KeySpan]) -> u64 {
    let mut bytes = 0;
    for (mark, layer) in
        marks.iter().flat_map(|mark| layers.filled().map(move |layer| (mark, layer)))
    {
        for piece in layer.within(mark).iter().filter(|piece| !is_covered(marks, piece)) {
            // A damaged index must not stop the spill.
            let Ok(index) = piece.file.index() else { continue };
            let blocks = index.value.blocks_of(mark).len() as u64;
            bytes += piece.file.size * (2 * blocks).saturating_sub(1)
                / (2 * index.value.blocks().max(1) as u64);
        }
    }
    bytes
}

/// Writes sorted rows to the files of the first layer of a table. Dropping it deletes them.
pub struct Loader {
    home: Arc<Home>,
    style: Style,
    writer: Option<FileWriter>,
    pieces: Vec<Piece>,
}

impl std::fmt::Debug for Loader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Loader").field("files", &self.pieces.len()).finish_non_exhaustive()
    }
}

impl Loader {
    /// A loader for an empty table.
    #[must_use]
    pub fn new(part: &Part) -> Self {
        let style = Style::of(part, 0, true);
        Self { home: Arc::clone(&part.home), style, writer: None, pieces: Vec::new() }
    }

    /// Adds a put whose key is above all earlier ones.
    ///
    /// # Errors
    /// Errors of the disk. The loader must not be used any more.
    #[inline]
    pub fn push(&mut self, row: &Row<'_>, host: &mut dyn Host) -> Result<()> {
        if let Some(writer) = self.writer.as_mut().filter(|writer| !writer.is_full()) {
            return writer.push(row, host);
        }
        self.end_file(host)?;
        let loaded = self.pieces.iter().map(|piece| piece.file.size).sum();
        self.style.file = self.home.settings.sizes.file_beside(loaded);
        self.writer.insert(FileWriter::create(&self.home, self.style, host)?).push(row, host)
    }

    fn end_file(&mut self, host: &mut dyn Host) -> Result<()> {
        let piece = self.writer.take().map(|writer| writer.finish(Vec::new(), host));
        self.pieces.extend(piece.transpose()?);
        Ok(())
    }

    /// Completes the files. The caller sets [`Spill::last`].
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn finish(mut self, host: &mut dyn Host) -> Result<Spill> {
        self.end_file(host)?;
        let pieces = std::mem::take(&mut self.pieces);
        Ok(Spill { pieces, memtables: 0, last: 0, era: 0, marks: Vec::new(), hides: 0 })
    }

    /// Ends the loader without touching the directory, which may belong to another process by now.
    pub fn abandon(mut self) {
        self.pieces.clear();
        self.writer.take().into_iter().for_each(FileWriter::abandon);
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        discard(&self.pieces);
    }
}
