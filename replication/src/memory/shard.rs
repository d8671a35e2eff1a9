//! One shard of the in-memory store: a state, and the log after it.

use crate::durable::DurableCursor;
use crate::store::{ImageEnd, ImagePart, Kept, Read, Run};
use crate::wire::ImageMark;
use slotcask_format::Seed;
use slotcask_format::record::{FLAG_BATCH, FLAG_BATCH_LAST, RecordKind, decode};
use slotcask_format::schema::{Ddl, DdlAction};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Live records by table and key. Entries under table 0 are the records that created tables, keyed by table id.
pub(super) type Live = BTreeMap<(u32, Vec<u8>), Vec<u8>>;

/// The result of applying records.
#[derive(Debug, Clone, Default)]
pub(super) struct State {
    pub(super) sequence: u64,
    pub(super) catalogue: u64,
    pub(super) live: Live,
}

impl State {
    /// Applies a verified record.
    pub(super) fn apply(&mut self, seed: Seed, bytes: &[u8]) {
        let (record, _) = decode(seed, bytes).expect("records were verified");
        self.sequence = self.sequence.max(record.sequence);
        let place = (record.table, record.key.to_vec());
        match record.kind {
            RecordKind::Put => drop(self.live.insert(place, bytes.to_vec())),
            RecordKind::Delete | RecordKind::Expire => drop(self.live.remove(&place)),
            RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
                let ddl = Ddl::decode(record.value).expect("records were verified");
                self.catalogue = self.catalogue.max(ddl.number);
                let place = (0, ddl.table.to_le_bytes().to_vec());
                match ddl.action {
                    DdlAction::Create(_) => drop(self.live.insert(place, bytes.to_vec())),
                    DdlAction::Rename(_) => {}
                    DdlAction::Drop | DdlAction::Clear => {
                        self.live.retain(|(table, _), _| *table != ddl.table);
                        if ddl.action == DdlAction::Drop {
                            self.live.remove(&place);
                        }
                    }
                }
            }
            // The in-memory store never writes the other kinds of records.
            _ => {}
        }
    }
}

/// A record in the log.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) sequence: u64,
    pub(super) epoch: u32,
    /// True for the last record of a batch, and for a record outside any batch.
    pub(super) ends_batch: bool,
    pub(super) bytes: Vec<u8>,
}

/// Splits a run into entries.
pub(super) fn entries(seed: Seed, run: &Run) -> Vec<Entry> {
    let (mut at, mut entries) = (0, Vec::new());
    while at < run.records.len() {
        let (record, size) = decode(seed, &run.records[at..]).expect("records were verified");
        entries.push(Entry {
            sequence: record.sequence,
            epoch: record.epoch,
            ends_batch: record.flags & (FLAG_BATCH | FLAG_BATCH_LAST) != FLAG_BATCH,
            bytes: run.records[at..at + size].to_vec(),
        });
        at += size;
    }
    entries
}

/// An image that is being received.
#[derive(Debug, Clone, Default)]
pub(super) struct Incoming {
    pub(super) keep_aside: bool,
    /// This part extends a finished image with log records.
    pub(super) extends: bool,
    /// Progress of the image, if its leader can resume it.
    pub(super) mark: Option<ImageMark>,
    pub(super) end: ImageEnd,
    pub(super) shard: Content,
}

/// A base state, the log after it, and the resulting state.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    base: State,
    log: Vec<Entry>,
    tip: State,
}

impl Content {
    pub(super) fn end(&self) -> u64 {
        self.tip.sequence
    }

    /// Sequence after which the log is available.
    pub(super) fn oldest(&self) -> u64 {
        self.base.sequence
    }

    pub(super) fn tip(&self) -> &State {
        &self.tip
    }

    pub(super) fn append(&mut self, seed: Seed, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            self.tip.apply(seed, &entry.bytes);
            self.log.push(entry);
        }
    }

    /// The state at `sequence`, which must not be before the start of the log.
    pub(super) fn state_at(&self, seed: Seed, sequence: u64) -> State {
        let mut state = self.base.clone();
        let log = self.log.iter().take_while(|entry| entry.sequence <= sequence);
        log.for_each(|entry| state.apply(seed, &entry.bytes));
        state
    }

    /// Removes all records after `sequence`.
    pub(super) fn cut(&mut self, seed: Seed, sequence: u64) {
        self.log.retain(|entry| entry.sequence <= sequence);
        self.tip = self.state_at(seed, u64::MAX);
    }

    /// Removes whole batches up to `sequence` from the log.
    pub(super) fn forget(&mut self, seed: Seed, sequence: u64) {
        let whole = |entry: &&Entry| entry.ends_batch && entry.sequence <= sequence;
        if let Some(up_to) = self.log.iter().rfind(whole).map(|entry| entry.sequence) {
            self.base = self.state_at(seed, up_to);
            self.log.retain(|entry| entry.sequence > up_to);
        }
    }

    /// An image lacks the rows that changed while it was read, so it is whole only at the end of its log.
    pub(super) fn without_log(self) -> Self {
        Self { base: self.tip.clone(), log: Vec::new(), tip: self.tip }
    }

    /// Adds a part of an image.
    pub(super) fn receive(&mut self, seed: Seed, part: ImagePart) {
        match part {
            ImagePart::Live { up_to, records, .. } => {
                let run = Run { records, ..Run::default() };
                for entry in entries(seed, &run) {
                    self.base.apply(seed, &entry.bytes);
                }
                self.base.sequence = up_to;
                self.tip = self.base.clone();
            }
            ImagePart::Log(run) => self.append(seed, entries(seed, &run)),
            ImagePart::Complete { catalogue, .. } => {
                // The last change may be the drop of a table, which leaves no record.
                self.base.catalogue = self.base.catalogue.max(catalogue);
                self.tip.catalogue = self.tip.catalogue.max(catalogue);
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct MemoryShard {
    pub(super) content: Content,
    pub(super) durable: u64,
    pub(super) cursor: Arc<DurableCursor>,
    pub(super) incoming: Option<Incoming>,
    /// The durable part of `incoming`.
    pub(super) saved: Option<Incoming>,
    /// A complete image that has not replaced the contents yet.
    pub(super) finished: Option<Incoming>,
    /// Former contents that were kept aside.
    pub(super) aside: Vec<Content>,
    /// Number of images that are being read. The log is not truncated while any image is open.
    pub(super) images: usize,
}

impl MemoryShard {
    pub(super) fn kept(&self) -> Kept {
        Kept { oldest: self.content.oldest(), end: self.durable }
    }

    /// Reads durable whole batches of one epoch after the sequence `after`.
    pub(super) fn read(&self, after: u64, max: usize) -> Read {
        let oldest = self.content.oldest();
        if after < oldest {
            return Read::Gone { oldest };
        }
        let mut run = Run::default();
        // End of the last whole batch: its last sequence, and the number of bytes.
        let mut whole = (0, 0);
        let log = &self.content.log;
        let from = log.partition_point(|entry| entry.sequence <= after);
        for entry in &log[from..] {
            let other_epoch = run.first != 0 && entry.epoch != run.epoch;
            if entry.sequence > self.durable || other_epoch || (whole.1 > 0 && whole.1 >= max) {
                break;
            }
            if run.first == 0 {
                (run.first, run.epoch) = (entry.sequence, entry.epoch);
            }
            run.records.extend_from_slice(&entry.bytes);
            if entry.ends_batch {
                whole = (entry.sequence, run.records.len());
            }
        }
        if whole.1 == 0 {
            return Read::Nothing;
        }
        run.last = whole.0;
        run.records.truncate(whole.1);
        Read::Run(run)
    }
}
