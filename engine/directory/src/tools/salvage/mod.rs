//! Reads the intact records of a store that cannot be opened.
//!
//! Each key gets its newest intact record. If the newest record is damaged, an older value or a deleted key may come
//! back. The findings list the damaged places.

mod finders;
pub(super) mod frames;
mod large;
mod out;

use crate::read_history;
use crate::tools::check::Finding;
use crate::tools::logs::LogEnds;
use finders::{First, Second};
use frames::{End, Frames};
use out::Out;
use slotcask_cask::{KeyHash, name_of};
use slotcask_format::file_name::{HISTORY, ShardFile};
use slotcask_format::flush::flush_seed;
use slotcask_format::guards::LOADING;
use slotcask_format::history::{Epoch, EpochKind, History};
use slotcask_format::manifest::{DataFileState, DataOrigin, ManifestState, TableState};
use slotcask_format::record::{Record, RecordKind, SLOT_NONE, deadline_extension};
use slotcask_format::schema::{Ddl, DdlAction, TableKind, TableSchema};
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_format::slot::{SlotKind, SlotLayout, decode_slot, slot_seed};
use slotcask_format::slot_file::SLOT_FILE_DATA_OFFSET;
use slotcask_format::superblock::Superblock;
use slotcask_format::{BLOCK_SIZE, Reason, StoreId};
use slotcask_io::{AlignedBuf, Env, File, OpenMode};
use slotcask_log::{LogError, ManifestScan};
use slotcask_shard::{Error, Result, ShardContext, is_on_shard};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Special values of `Newest::file`: `SLOTS` for a row in a slot file, and `GONE` for a deleted row.
const SLOTS: u32 = u32::MAX;
const GONE: u32 = u32::MAX - 1;

/// Takes the number and the bytes of a slot. Returns the reason if the slot is damaged.
type VisitSlot<'a> = dyn FnMut(u32, &[u8]) -> std::result::Result<(), Reason> + 'a;

/// Sequence and place of the newest record of a key or slot.
#[derive(Debug, Clone, Copy)]
struct Newest {
    sequence: u64,
    file: u32,
    offset: u64,
}

struct Opened {
    path: PathBuf,
    file: Arc<dyn File>,
    generation: u64,
    end: u64,
    is_log: bool,
    is_sorted: bool,
    before: End,
    /// A later opening discarded the records from this sequence on.
    limit: u64,
}

/// The catalogue of tables as one shard knows it.
#[derive(Debug, Clone, Default)]
pub struct Tables {
    /// Number of the newest change of the catalogue.
    pub number: u64,
    /// Number of earlier changes whose records are lost.
    pub lost: u64,
    /// Highest table id ever used, dropped tables included.
    pub table_last: u32,
    /// Ids and schemas of the tables.
    pub tables: Vec<(u32, TableSchema)>,
}

/// The intact content of a shard.
pub struct Salvage {
    context: ShardContext,
    number: u8,
    /// The history of epochs is lost, so records that a promotion or restore removed cannot be recognized.
    has_no_history: bool,
    files: Vec<Opened>,
    manifest: ManifestState,
    tables: BTreeMap<u32, TableState>,
    changes: Vec<(u64, Ddl)>,
    changes_lost: u64,
    /// The files of load records, by generation.
    loaded: BTreeMap<u64, DataFileState>,
    keys: HashMap<(u32, KeyHash), Newest>,
    slots: HashMap<(u32, u32), Newest>,
    last: u64,
    findings: Vec<Finding>,
}

/// Reads the history of epochs. If it is damaged, returns a history with one epoch, and a finding.
pub fn history_of(env: &Env, root: &Path, superblock: &Superblock) -> (History, Option<Finding>) {
    let shards = superblock.shard_count.get() as u8;
    match read_history(env, root, StoreId(superblock.store), shards) {
        Ok(history) => (history, None),
        Err(error) => {
            let cuts = vec![0; usize::from(shards)];
            let kind = EpochKind::Created;
            let epoch = Epoch { number: 1, kind, id: [0; 16], time_ms: 0, cuts };
            let reason =
                format!("{error}; records that a promotion or restore removed may be back");
            let path = root.join(HISTORY);
            (History { epochs: vec![epoch] }, Some(Finding::damage(&path, 0, reason)))
        }
    }
}

impl Salvage {
    /// Creates the empty result for an unreadable shard. Its tables are taken from the other shards.
    #[must_use]
    pub fn nothing(context: ShardContext, number: u8) -> Self {
        Self::of(context, number, false, ManifestState::default())
    }

    fn of(
        context: ShardContext,
        number: u8,
        has_no_history: bool,
        manifest: ManifestState,
    ) -> Self {
        let tables = manifest.tables.iter().map(|table| (table.table, table.clone())).collect();
        Self {
            context,
            number,
            has_no_history,
            files: Vec::new(),
            manifest,
            tables,
            changes: Vec::new(),
            changes_lost: 0,
            loaded: BTreeMap::new(),
            keys: HashMap::new(),
            slots: HashMap::new(),
            last: 0,
            findings: Vec::new(),
        }
    }

    /// Reads all files of the shard, but its log only up to `ends`.
    ///
    /// # Errors
    /// Fails if no record of the manifest can be read, because no other file says which files belong to the shard.
    pub fn read(
        context: ShardContext,
        number: u8,
        has_no_history: bool,
        ends: &LogEnds,
    ) -> Result<Self> {
        let ident = context.ident(number);
        let (mut generations, mut segments) = (Vec::new(), Vec::new());
        for entry in context.env.disk.list(&ident.dir)? {
            match ShardFile::parse(&entry.name) {
                Some(ShardFile::Manifest(generation)) => generations.push(generation),
                Some(ShardFile::Segment(generation)) => segments.push(generation),
                _ => {}
            }
        }
        let (mut scan, damage) = match ManifestScan::read(&context.env, &ident, &generations) {
            Ok(scan) => (scan, None),
            Err(error) => {
                let is_damage = matches!(error, LogError::Corrupt { .. });
                let error = Error::of_log(error, u32::from(number));
                let past = || ManifestScan::read_past_damage(&context.env, &ident, &generations);
                let Some(scan) = is_damage.then(past).flatten() else { return Err(error) };
                let reason = format!("{error}; the last intact record of the manifest is used");
                let finding = Finding::damage(&scan.path, 0, reason);
                (scan, Some(finding))
            }
        };
        // Add segments that are newer than the last manifest record: a damaged manifest may have lost the records that
        // list them.
        let known = scan.state.generation_last;
        segments.retain(|generation| *generation > known);
        segments.sort_unstable();
        scan.state.segments.extend(segments);
        let mut found = Self::of(context, number, has_no_history, scan.state);
        found.findings.extend(damage);
        found.open();
        found.read_heads(&scan.path, scan.sequence);
        if let Some(accepted) = ends.shards.get(usize::from(number)) {
            for opened in found.files.iter_mut().filter(|opened| opened.is_log) {
                opened.end = *accepted.0.get(&opened.generation).unwrap_or(&opened.end);
            }
        }
        found.read_files()?;
        found.apply_changes();
        found.read_slots()?;
        Ok(found)
    }

    /// The damage that was found.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Highest sequence of a record.
    #[must_use]
    pub const fn last_sequence(&self) -> u64 {
        self.last
    }

    /// The catalogue as this shard knows it, without the tables of unfinished bulk loads.
    #[must_use]
    pub fn tables(&self) -> Tables {
        let tables = self.tables.iter().map(|(id, state)| (*id, state.schema.clone()));
        let tables =
            tables.filter(|(_, it)| it.kind != TableKind::Large || !it.name.starts_with(LOADING));
        Tables {
            number: self.manifest.ddl.as_ref().map_or(0, |ddl| ddl.number),
            lost: self.changes_lost,
            table_last: self.manifest.table_last,
            tables: tables.collect(),
        }
    }

    /// Returns false if a promotion or restore removed the record. Records whose epoch is newer than the history are
    /// kept.
    fn holds(&self, epoch: u32, sequence: u64) -> bool {
        let history = &self.context.history;
        self.has_no_history || epoch > history.last() || history.holds(self.number, epoch, sequence)
    }

    fn damage(&mut self, path: &Path, at: u64, reason: impl Into<String>) {
        self.findings.push(Finding::damage(path, at, reason));
    }

    /// Opens the data files and then the log segments, each group from oldest to newest.
    fn open(&mut self) {
        let data = self.manifest.data.iter().map(|file| (file.generation, Some(*file)));
        let log = self.manifest.segments.iter().map(|generation| (*generation, None));
        self.open_each(data.chain(log).collect());
    }

    /// Opens files by their generations. A log segment has no state.
    fn open_each(&mut self, files: Vec<(u64, Option<DataFileState>)>) {
        let dir = self.context.ident(self.number).dir;
        for (generation, state) in files {
            let origin = state.map_or(DataOrigin::Sealed, |state| state.origin);
            let (name, end) = (name_of(generation, origin), state.map(|state| state.end));
            let path = dir.join(name.name());
            let opened = self.context.env.disk.open(&path, OpenMode::Read);
            match opened.and_then(|file| Ok((file.size()?, file))) {
                Ok((size, file)) => {
                    let is_log = end.is_none();
                    let whole = size / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
                    if end.is_some_and(|end| end > whole) {
                        let reason = format!("the file was truncated to {size} bytes");
                        self.damage(&path, size, reason);
                    }
                    let end = end.map_or(whole, |end| end.min(whole));
                    let before = End::default();
                    self.files.push(Opened {
                        path,
                        file,
                        generation,
                        end,
                        is_log,
                        is_sorted: origin == DataOrigin::Sorted,
                        before,
                        limit: u64::MAX,
                    });
                }
                Err(error) => self.damage(&path, 0, format!("it cannot be read: {error}")),
            }
        }
    }

    fn frames<'a>(&self, opened: &Opened, file: &'a dyn File) -> Frames<'a> {
        Frames {
            file,
            generation: opened.generation,
            end: opened.end,
            segment_size: opened.is_log.then_some(self.context.log.segment_size),
            before: opened.before,
            is_sorted: opened.is_sorted,
            flushes: flush_seed(self.context.store, self.number, opened.generation),
            records: self.context.ident(self.number).record_seed(),
        }
    }

    /// Reads the headers of the log: finds the end of each segment, the records that later segments invalidate, and
    /// missing records.
    fn read_heads(&mut self, manifest_path: &Path, manifest_sequence: u64) {
        // Records before the floor have left the log, and data files may no longer contain them.
        let mut end = End { last: self.manifest.floor_sequence.saturating_sub(1), epoch: 0 };
        let (mut durable, mut manifest) = (self.manifest.durable_sequence, 0);
        let (mut epoch, mut cut) = (self.manifest.epoch, None);
        for at in 0..self.files.len() {
            if !self.files[at].is_log {
                continue;
            }
            self.files[at].before = end;
            let (file, path) = (self.files[at].file.clone(), self.files[at].path.clone());
            let told = self.frames(&self.files[at], &*file).tell();
            if let Some(first) = told.first.filter(|first| *first > end.last + 1) {
                let reason =
                    format!("records {} to {} are missing before it", end.last + 1, first - 1);
                self.damage(&path, SEGMENT_DATA_OFFSET, reason);
            }
            // A later opening rewrote or dropped older records from this sequence on.
            if let Some(limit) = told.restart.or(told.first) {
                for older in &mut self.files[..at] {
                    older.limit = older.limit.min(if older.is_log { limit } else { u64::MAX });
                }
            }
            if told.restart.is_some() {
                cut = None;
            }
            if told.is_cut {
                cut = Some((path, self.files[at].end));
            }
            (durable, manifest) = (durable.max(told.durable), manifest.max(told.manifest));
            epoch = epoch.max(told.epoch);
            self.last = self.last.max(told.end.last);
            end = told.end;
        }
        if let Some((path, len)) = cut {
            self.damage(&path, len, "the file was truncated here; records may be lost");
        }
        if manifest > manifest_sequence {
            let reason = format!(
                "record {manifest} is missing, and with it changes to the list of files since record {manifest_sequence}"
            );
            self.damage(manifest_path, 0, reason);
        }
        let last = self.context.history.last();
        if epoch > last && !self.has_no_history {
            let path = self.context.root.join(HISTORY);
            let reason = format!(
                "it ends with epoch {last}, but there are records of epoch {epoch}; records that a promotion or restore removed may be back"
            );
            self.damage(&path, 0, reason);
        }
        self.note_durable(durable);
    }

    /// Reads the open files, and then the files that their load records name.
    fn read_files(&mut self) -> Result<()> {
        let listed = self.files.len();
        self.read_files_from(0)?;
        let mut loaded = std::mem::take(&mut self.loaded);
        loaded.retain(|generation, _| self.files.iter().all(|it| it.generation != *generation));
        self.open_each(
            loaded.into_iter().map(|(generation, file)| (generation, Some(file))).collect(),
        );
        self.read_files_from(listed)
    }

    fn read_files_from(&mut self, first: usize) -> Result<()> {
        for at in (first..self.files.len()).rev() {
            let opened = &self.files[at];
            let (file, path, limit) = (opened.file.clone(), opened.path.clone(), opened.limit);
            let frames = self.frames(opened, &*file);
            frames.walk(&mut First { found: self, at: at as u32, path, limit })?;
        }
        Ok(())
    }

    fn note_durable(&mut self, durable: u64) {
        if self.last < durable {
            let dir = self.context.ident(self.number).dir;
            let reason = format!(
                "the log ends with record {}, but was durable up to record {durable}",
                self.last
            );
            self.damage(&dir, 0, reason);
        }
    }

    /// Applies the logged changes of the catalogue to the tables of the manifest.
    fn apply_changes(&mut self) {
        let mut changes = std::mem::take(&mut self.changes);
        changes.sort_by_key(|(sequence, _)| *sequence);
        for (sequence, ddl) in changes {
            let known = self.manifest.ddl.as_ref().map_or(0, |known| known.number);
            if known >= ddl.number {
                continue;
            }
            self.changes_lost += ddl.number - known - 1;
            match &ddl.action {
                DdlAction::Create(schema) => {
                    let (table, schema) = (ddl.table, schema.clone());
                    let checkpoint = Default::default();
                    let state =
                        TableState { table, schema, clear_sequence: 0, checkpoint, slots: None };
                    self.tables.insert(ddl.table, state);
                }
                DdlAction::Drop => drop(self.tables.remove(&ddl.table)),
                DdlAction::Rename(names) => {
                    for (table, name) in names {
                        if let Some(state) = self.tables.get_mut(table) {
                            state.schema.name.clone_from(name);
                        }
                    }
                }
                DdlAction::Clear => {
                    if let Some(state) = self.tables.get_mut(&ddl.table) {
                        state.clear_sequence = sequence;
                    }
                }
            }
            self.manifest.table_last = self.manifest.table_last.max(ddl.table);
            self.manifest.ddl = Some(ddl);
        }
    }

    /// Stores the state of a key or slot, unless a newer state is known.
    fn note<K: std::hash::Hash + Eq>(states: &mut HashMap<K, Newest>, key: K, newest: Newest) {
        let known = states.entry(key).or_insert(newest);
        if newest.sequence > known.sequence {
            *known = newest;
        }
    }

    fn read_slots(&mut self) -> Result<()> {
        for state in self.fixed() {
            let mut slots = std::mem::take(&mut self.slots);
            let (number, store) = (self.number, self.context.store);
            let findings = self.each_slot(&state, &mut |slot, bytes| {
                let decoded = decode_slot(slot_seed(store, number, state.table), slot, bytes);
                // The page was torn while it was written. The log has the newest record of this slot.
                if decoded.is_err() && slots.contains_key(&(state.table, slot)) {
                    return Ok(());
                }
                let (header, kind) = decoded?;
                let (sequence, epoch) = (header.sequence.get(), header.epoch.get());
                if self.holds(epoch, sequence) {
                    let file = if kind == SlotKind::Live { SLOTS } else { GONE };
                    let newest = Newest { sequence, file, offset: 0 };
                    Self::note(&mut slots, (state.table, slot), newest);
                }
                Ok(())
            });
            self.slots = slots;
            self.findings.extend(findings);
        }
        Ok(())
    }

    fn fixed(&self) -> Vec<TableState> {
        let is_here = |state: &&TableState| {
            state.schema.kind == TableKind::Fixed && is_on_shard(&state.schema, self.number)
        };
        self.tables.values().filter(is_here).cloned().collect()
    }

    /// Passes the bytes of each slot to `visit`, and returns the damage.
    fn each_slot(&self, state: &TableState, visit: &mut VisitSlot<'_>) -> Vec<Finding> {
        let layout = SlotLayout::of(&state.schema);
        let path = self.context.ident(self.number).dir.join(ShardFile::Slots(state.table).name());
        let mut findings = Vec::new();
        let mut damage =
            |at: u64, reason: String| findings.push(Finding::damage(&path, at, reason));
        if let Some(slots) = &state.slots {
            for (bytes, slot) in slots.chunks_exact(layout.slot_size).zip(0..) {
                if let Err(reason) = visit(slot, bytes) {
                    damage(0, format!("slot {slot} in the manifest: {reason}"));
                }
            }
            return findings;
        }
        let file = match self.context.env.disk.open(&path, OpenMode::Read) {
            Ok(file) => file,
            Err(error) => {
                if state.checkpoint.pages > 0 {
                    damage(0, format!("it cannot be read: {error}"));
                }
                return findings;
            }
        };
        let mut page = AlignedBuf::zeroed(layout.page_size);
        for number in 0..state.checkpoint.pages {
            let offset = SLOT_FILE_DATA_OFFSET + u64::from(number) * layout.page_size as u64;
            if let Err(error) = file.read_at(offset, &mut page) {
                damage(offset, format!("a page cannot be read: {error}"));
                continue;
            }
            for within in 0..layout.slots_per_page {
                let slot = number * layout.slots_per_page as u32 + within as u32;
                let bytes = &page[within * layout.slot_size..][..layout.slot_size];
                if let Err(reason) = visit(slot, bytes) {
                    damage(offset, format!("slot {slot}: {reason}"));
                }
            }
        }
        findings
    }

    /// Passes the tables of `catalogue`, then their live records, to `take` in encoded pieces. Returns the number of
    /// records. [`Salvage::give_large`] passes those of large tables.
    ///
    /// # Errors
    /// Errors of `take`.
    pub fn give(
        &self,
        catalogue: &Tables,
        take: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<u64> {
        let seed = self.context.ident(self.number).record_seed();
        let mut out = Out::new(seed, self.context.history.last(), take);
        let (number, sequence) = (catalogue.number, self.last.max(1));
        for (table, schema) in &catalogue.tables {
            let action = DdlAction::Create(schema.clone());
            out.change(sequence, &Ddl { number, table: *table, action })?;
        }
        let table = catalogue.table_last;
        if catalogue.tables.last().is_none_or(|(last, _)| *last < table) && table > 0 {
            // Record the drop of the newest table, so that its id is not reused: stored types of maps refer to tables
            // by id.
            out.change(sequence, &Ddl { number, table, action: DdlAction::Drop })?;
        }
        let is_there = |table: u32| {
            catalogue.tables.iter().any(|(id, it)| *id == table && it.kind != TableKind::Large)
        };
        // Slots first, log records last: after a lost delete, two slots may hold the same key, and the record in the
        // log must win.
        for state in self.fixed().iter().filter(|state| is_there(state.table)) {
            self.give_slots(state, &mut out)?;
        }
        for (at, opened) in self.files.iter().enumerate() {
            self.frames(opened, &*opened.file).walk(&mut Second {
                found: self,
                at: at as u32,
                is_there: &is_there,
                out: &mut out,
            })?;
        }
        out.give()?;
        Ok(out.rows)
    }

    fn give_slots(&self, state: &TableState, out: &mut Out<'_>) -> Result<()> {
        let layout = SlotLayout::of(&state.schema);
        let mut result = Ok(());
        self.each_slot(state, &mut |slot, bytes| {
            let known = self.slots.get(&(state.table, slot));
            let is_live = known.is_some_and(|newest| {
                newest.file == SLOTS && newest.sequence > state.clear_sequence
            });
            let (Ok(()), true) = (&result, is_live) else { return Ok(()) };
            let deadline = layout
                .deadline_offset
                .map_or(0, |at| u64::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte])));
            let extension = (deadline != 0).then(|| deadline_extension(deadline));
            result = out.row(&Record {
                sequence: known.map_or(1, |newest| newest.sequence),
                epoch: 0,
                table: state.table,
                slot: SLOT_NONE,
                kind: RecordKind::Put,
                flags: 0,
                extension: extension.as_ref().map_or(&[][..], |bytes| &bytes[..]),
                key: &bytes[layout.key_offset..][..layout.key_len],
                value: &bytes[layout.value_offset..][..layout.value_len],
            });
            Ok(())
        });
        result
    }

    /// True if the record is the newest of its key, and the table was not cleared after it.
    fn is_live(&self, record: &Record<'_>, file: u32, offset: u64) -> bool {
        let cleared = self.tables.get(&record.table).map_or(0, |state| state.clear_sequence);
        let newest = match record.slot {
            SLOT_NONE => {
                let hash = KeyHash::of(self.context.hash_seed, record.key);
                self.keys.get(&(record.table, hash))
            }
            slot => self.slots.get(&(record.table, slot)),
        };
        let is_it = |newest: &Newest| (newest.file, newest.offset) == (file, offset);
        record.kind == RecordKind::Put && record.sequence > cleared && newest.is_some_and(is_it)
    }
}
