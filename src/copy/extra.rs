//! Saves the end of a store's log as a separate store.

use super::backup::{begin_copy, give_away};
use crate::copy::apply::Sequences;
use crate::follower::aside::Complete;
use crate::options::Options;
use crate::store::Store;
use slotcask_directory::look;
use slotcask_format::feature::Feature;
use slotcask_format::record::{RecordKind, decode};
use slotcask_log::LogError;
use slotcask_shard::{Error, Result};
use std::path::Path;

/// Bytes of records to read at once.
const PIECE: usize = 1 << 20;

impl Store {
    /// Creates a store in `path` with the tables of this store and the rows of the records after `cuts`. Returns the
    /// number of these records, or `None` if a shard's log no longer has them, or nothing completes their values.
    pub(crate) fn copy_end(
        &self,
        cuts: &[u64],
        path: &Path,
        complete: Option<Complete>,
    ) -> Result<Option<u64>> {
        let inner = &self.inner;
        let is_there = |(shard, cut): (&std::sync::Arc<slotcask_shard::Shard>, &u64)| {
            shard.log.oldest() <= cut + 1 || shard.lock().last_sequence() <= *cut
        };
        let has_parts = complete.is_none() && self.requires(&Feature::REDIS_TYPES);
        if has_parts || !inner.shards.iter().zip(cuts).all(is_there) {
            return Ok(None);
        }
        let (superblock, _) = look(&inner.env, &inner.root)?.store(&inner.root)?;
        let options = Options::new().huge_pages(inner.options.huge_pages);
        let history = self.history();
        let copy = begin_copy(&inner.outside, path, &superblock, history.clone(), options.clone())?;
        let mut records = 0;
        for (shard, cut) in cuts.iter().enumerate() {
            copy.apply(shard, &inner.shards[shard].creations(), Sequences::Own)?;
            records += self.copy_behind(&copy, shard, *cut)?;
        }
        let ends = copy.inner.shards.iter().map(|shard| shard.lock().last_sequence());
        let ends: Vec<u64> = ends.collect();
        copy.release(history, &ends)?;
        if let Some(complete) = complete {
            let copy = options.background(false).open_in(inner.outside.clone(), path);
            if let Err(error) = copy.and_then(|copy| complete(self, &copy).and(copy.close())) {
                tracing::warn!(%error, "the last records cannot be kept without the whole store");
                return Ok(None);
            }
            give_away(&inner.outside, path, u64::MAX)?;
        }
        Ok(Some(records))
    }

    fn copy_behind(&self, copy: &Store, number: usize, cut: u64) -> Result<u64> {
        let shard = &self.inner.shards[number];
        let end = shard.lock().last_sequence();
        shard.wait_durable(end, None)?;
        let of_log = |error: LogError| Error::of_log(error, shard.id());
        if end <= cut {
            return Ok(0);
        }
        let cursor = shard.log.cursor(cut + 1);
        let mut cursor = cursor.map_err(|gone| of_log(LogError::Gone(gone)))?;
        let seed = shard.log.ident().record_seed();
        let (mut records, mut rows) = (Vec::new(), Vec::new());
        while shard.log.read_run(&mut cursor, PIECE, &mut records).map_err(of_log)?.is_some() {
            let mut rest = &records[..];
            while !rest.is_empty() {
                let (record, size) = decode(seed, rest).map_err(|reason| {
                    Error::corrupt(&shard.log.ident().dir, 0, reason.to_string())
                })?;
                use RecordKind::{ClearTable, CreateTable, DropTable};
                // The new store already has the current tables.
                if !matches!(record.kind, CreateTable | DropTable | ClearTable) {
                    rows.extend_from_slice(&rest[..size]);
                }
                rest = &rest[size..];
            }
            copy.apply(number, &rows, Sequences::Aside)?;
            records.clear();
            rows.clear();
        }
        Ok(end - cut)
    }
}
