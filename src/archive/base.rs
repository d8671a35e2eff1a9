//! Reads a base from an open store: the live records of all shards in turns, then their logs up to one moment.

use crate::archive::options::ArchiveOptions;
use crate::archive::reading::{PATIENCE, PROBE_TIME};
use crate::archive::source::{PIECE, held_bytes, read_log};
use crate::copy::BackupReport;
use crate::store::Store;
use slotcask_archive::writer::{BaseReader, Moment, back_up};
use slotcask_archive::{Description, Error, Piece, PieceKind, Pieces, Result};
use slotcask_directory::look;
use slotcask_log::{Cursor, Keeping};
use slotcask_shard::{Image, Place};

/// A base in progress.
#[derive(Debug)]
pub struct StoreBase {
    store: Store,
    shards: Vec<Part>,
    /// The shard whose turn it is.
    turn: usize,
    records: Vec<u8>,
}

/// The progress of one shard.
#[derive(Debug)]
struct Part {
    live: Live,
    /// The epoch of the live records.
    epoch: u32,
    /// The last sequence that the live records and the log read so far cover.
    last: u64,
    /// The last sequence of the base; 0 until the moment is chosen.
    end: u64,
    kept: Keeping,
    cursor: Option<Cursor>,
}

#[derive(Debug)]
enum Live {
    Reading(Box<Image>),
    /// The image was dropped, so that merges can run. A new one continues here.
    Paused(Place),
    Complete,
}

impl StoreBase {
    /// Takes a checkpoint of each shard, and begins its image.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn begin(store: &Store) -> Result<Self> {
        let inner = &store.inner;
        inner.check_maintained("archive it")?;
        let begin = |(at, shard): (usize, &std::sync::Arc<slotcask_shard::Shard>)| {
            let image = Box::new(inner.image_of(at)?);
            let (last, epoch) = (image.up_to(), inner.epoch.lock().history.last());
            let kept = shard.log.keep_from(last + 1);
            image.keep_log_from(u64::MAX);
            Ok(Part { live: Live::Reading(image), epoch, last, end: 0, kept, cursor: None })
        };
        let shards = inner.shards.iter().enumerate().map(begin).collect::<Result<_>>()?;
        Ok(Self { store: store.clone(), shards, turn: 0, records: Vec::new() })
    }

    /// Reads the next records of one shard. Returns their kind, or `None` if the shard has none now.
    fn read_shard(&mut self, at: usize, max: usize) -> Result<Option<PieceKind>> {
        let (inner, part) = (&self.store.inner, &mut self.shards[at]);
        if let Live::Paused(place) = part.live {
            let mut image = Box::new(inner.image_of(at)?);
            image.go_on(place, part.last, part.epoch);
            image.keep_log_from(u64::MAX);
            part.live = Live::Reading(image);
        }
        if let Live::Reading(image) = &mut part.live {
            if image.next(max.min(PIECE), &mut self.records)? {
                return Ok(Some(PieceKind::Live));
            }
            part.live = Live::Complete;
            return Ok(Some(PieceKind::LiveEnd));
        }
        if part.last >= part.end {
            return Ok(None);
        }
        let shard = &inner.shards[at];
        inner.await_flush(shard, part.end)?;
        part.last = read_log(shard, (&mut part.cursor, false), part.last, &mut self.records)?.last;
        part.kept.move_to(part.last + 1);
        Ok(Some(PieceKind::Log))
    }
}

impl BaseReader for StoreBase {
    fn read(&mut self, max: usize, out: &mut Pieces) -> Result<bool> {
        self.store.inner.check_open()?;
        for _ in 0..self.shards.len() {
            let at = self.turn;
            self.turn = (at + 1) % self.shards.len();
            self.records.clear();
            if let Some(kind) = self.read_shard(at, max)? {
                let (stream, last) = (at as u8, self.shards[at].last);
                out.push(&Piece { kind, stream, time_ms: 0, last, bytes: &self.records });
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn choose(&mut self) -> Result<(Moment, Vec<u8>)> {
        let inner = &self.store.inner;
        let (sequences, time_ms, tables) = {
            // No change of the catalogue is under way, so all shards have the same tables.
            let _catalogue = inner.catalogue.lock();
            // No deadlock: other threads hold at most one of these locks.
            let guards: Vec<_> = inner.shards.iter().map(|shard| shard.lock()).collect();
            let tables = guards[0].state_ref().catalogue.tables.iter();
            let tables = tables.map(|(id, entry)| (*id, entry.schema.name.clone())).collect();
            // The time of a member's store stands still between entries.
            let time_ms = if inner.options.is_time_driven {
                inner.env.clock.wall_ms()
            } else {
                inner.now_ms()
            };
            (Vec::from_iter(guards.iter().map(|guard| guard.last_sequence())), time_ms, tables)
        };
        self.shards.iter_mut().zip(&sequences).for_each(|(part, end)| part.end = *end);
        let (superblock, _) = look(&inner.env, &inner.root)?.store(&inner.root)?;
        let moment = Moment { time_ms, ends: sequences.clone() };
        let description = Description {
            superblock: *superblock,
            history: self.store.history(),
            sequences,
            tables,
        };
        Ok((moment, description.encode()))
    }

    fn pause(&mut self) {
        for part in &mut self.shards {
            let Live::Reading(image) = &mut part.live else { continue };
            if let Some(place) = image.place() {
                part.live = Live::Paused(place);
            }
        }
    }

    fn held_bytes(&self) -> u64 {
        let shards = self.store.inner.shards.iter().zip(&self.shards);
        shards.map(|(shard, part)| held_bytes(shard, part.last)).sum()
    }
}

impl Store {
    /// As [`Store::backup_with`], to a URL at which there is nothing yet. The backup is an archive with one base, so
    /// [`Archive::restore`](super::Archive::restore) reads it. Needs the cargo feature `archive`.
    ///
    /// # Errors
    /// [`Error::NotEmpty`]; errors of the store, and of the back end. A failed backup leaves objects that restore
    /// nothing.
    pub fn backup_to(
        &self,
        options: &ArchiveOptions,
        progress: &dyn Fn(u64),
    ) -> Result<BackupReport> {
        let inner = &self.inner;
        let bucket = options.bucket_for(&inner.env, &inner.root, inner.options.keys.as_ref())?;
        bucket.patient(PROBE_TIME).probe()?;
        let (line, size) = (inner.archive_line()?, options.settings.object_size);
        let base = back_up(
            (&bucket.patient(PATIENCE), size),
            &line,
            &mut StoreBase::begin(self)?,
            progress,
        );
        let base = base.map_err(|error| match error {
            Error::LogGone => Error::Behind {
                reason: "the store had no room to keep its log; free some space".to_owned(),
            },
            error => error,
        })?;
        Ok(BackupReport { sequences: base.ends, bytes: base.bytes })
    }
}
