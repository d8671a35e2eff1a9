//! Scrubbing: reads pages of fixed tables back from disk, and compares them with the page map. A damaged page is
//! rewritten from memory.
//!
//! The shard's thread checks some pages whenever it has no other work, at `Options::scrub_rate` over all shards. A
//! damaged page causes an immediate checkpoint. `Store::scrub` checks all pages.

use crate::error::{Error, Result};
use crate::shard::{ScrubCursor, Shard, Upkeep};
use slotcask_fixed::Verdict;
use std::time::Duration;

/// Bytes to read while holding the upkeep lock, which delays checkpoints.
const CHUNK: u64 = 1 << 20;
/// Pause between two passes, so that small tables are not read again and again.
const PASS_PAUSE: Duration = Duration::from_secs(20);
/// Number of table ids to visit in that time. Most may have no pages to read.
const TABLES_PER_CHUNK: u32 = 32;

/// Result of a scrub, see `Store::scrub`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubReport {
    /// Number of pages read.
    pub pages: u64,
    /// Number of bytes read.
    pub bytes: u64,
    /// Number of pages that were unreadable or differed from the last checkpoint. They were rewritten from memory.
    pub damaged: u64,
}

impl ScrubReport {
    #[doc(hidden)]
    pub fn add(&mut self, other: Self) {
        self.pages += other.pages;
        self.bytes += other.bytes;
        self.damaged += other.damaged;
    }
}

impl Shard {
    /// Checks all pages of the shard.
    ///
    /// # Errors
    /// Fails if a damaged page cannot be rewritten.
    pub fn scrub_all(&self) -> Result<ScrubReport> {
        let mut report = ScrubReport::default();
        let mut cursor = ScrubCursor::default();
        loop {
            let mut upkeep = self.upkeep.lock();
            self.check_open()?;
            let (part, ended) = self.scrub_from(&mut upkeep, &mut cursor, CHUNK)?;
            report.add(part);
            if ended {
                return Ok(report);
            }
        }
    }

    /// Checks as many pages as the configured rate allows for the time `passed`. Called by the shard's thread. Returns
    /// whether a pass is under way.
    ///
    /// # Errors
    /// Same as [`Shard::scrub_all`].
    pub(crate) fn scrub_slowly(&self, passed: Duration) -> Result<bool> {
        let rate = self.options.scrub_rate;
        if rate == 0 {
            return Ok(false);
        }
        // Other upkeep has priority.
        let Some(mut upkeep) = self.upkeep.try_lock() else { return Ok(true) };
        let (mut cursor, now) = (upkeep.scrub, self.env.clock.monotonic());
        if self.check_open().is_err() || self.log.poison_cause().is_some() || now < cursor.pass_at {
            return Ok(false);
        }
        let share = (u128::from(rate) * passed.as_micros() / 1_000_000).min(u128::from(CHUNK));
        cursor.credit = (cursor.credit + share as u64).min(CHUNK);
        let credit = cursor.credit;
        let scrubbed = self.scrub_from(&mut upkeep, &mut cursor, credit);
        cursor.credit = scrubbed.as_ref().map_or(0, |(part, _)| credit.saturating_sub(part.bytes));
        let has_ended = scrubbed.as_ref().is_ok_and(|(_, has_ended)| *has_ended);
        if has_ended {
            cursor.pass_at = now + PASS_PAUSE;
        }
        upkeep.scrub = cursor;
        scrubbed.map(|_| !has_ended)
    }

    /// Checks up to `bytes` of whole pages from `cursor` on. Also returns whether the last page of the last table was
    /// checked.
    fn scrub_from(
        &self,
        upkeep: &mut Upkeep,
        cursor: &mut ScrubCursor,
        bytes: u64,
    ) -> Result<(ScrubReport, bool)> {
        let mut report = ScrubReport::default();
        let (first, mut opened) = (cursor.table, Ok(()));
        let ended = loop {
            // No checkpoint is running, because the upkeep lock is held.
            let (table, reader) = {
                let guard = self.lock();
                let tables = guard.state_ref().tables.iter().skip(cursor.table as usize);
                let mut left =
                    tables.take((TABLES_PER_CHUNK - (cursor.table - first)) as usize).flatten();
                match left.find_map(|table| Some((table.table(), table.page_reader()?))) {
                    Some(found) => found,
                    None => {
                        let next = first + TABLES_PER_CHUNK;
                        let ended = next as usize >= guard.state_ref().tables.len();
                        (cursor.table, cursor.page) = (if ended { 0 } else { next }, 0);
                        break ended;
                    }
                }
            };
            if table != cursor.table {
                (cursor.table, cursor.page) = (table, 0);
            }
            if cursor.page >= reader.pages {
                (cursor.table, cursor.page) = (table + 1, 0);
                continue;
            }
            let mut buf = reader.buffer();
            let size = buf.len() as u64;
            // A single page may be larger than `bytes`.
            let fits = |read: u64| read + size <= bytes || (read == 0 && bytes >= CHUNK);
            if !fits(report.bytes) {
                break false;
            }
            opened = reader.open().map(drop).map_err(|error| Error::of_fixed(error, self.id(), ""));
            if opened.is_err() {
                // The other tables get their turn, and the damage found so far is repaired.
                (cursor.table, cursor.page) = (table + 1, 0);
                break false;
            }
            while cursor.page < reader.pages && fits(report.bytes) {
                let page = cursor.page;
                cursor.page += 1;
                report.pages += 1;
                report.bytes += size;
                let read = reader.read(page, &mut buf);
                let mut guard = self.lock();
                let Some(state) = guard.state().table(table) else { break };
                let verdict = match &read {
                    Ok(()) => state.verify_page(&reader, page, &buf),
                    Err(_) if page < state.room().used_pages => Verdict::Damaged,
                    Err(_) => Verdict::Unknown,
                };
                if verdict == Verdict::Damaged {
                    state.mark_dirty(page);
                    drop(guard);
                    report.damaged += 1;
                    let error = read.err().map(|error| error.to_string());
                    tracing::error!(
                        shard = self.number,
                        table,
                        page,
                        error,
                        "a page is damaged on disk; the next checkpoint rewrites it from memory"
                    );
                }
            }
        };
        {
            let mut figures = self.figures.lock();
            figures.scrub_pages += report.pages;
            figures.scrub_damaged += report.damaged;
            figures.scrub_passes += u64::from(ended);
        }
        metrics::counter!("slotcask_scrub_pages_total").increment(report.pages);
        if report.damaged > 0 {
            metrics::counter!("slotcask_scrub_damaged_total").increment(report.damaged);
            // Repaired at once, because after a crash the next opening would refuse the damaged page.
            self.checkpoint(upkeep, &mut || self.between())?;
        }
        opened.map(|()| (report, ended))
    }
}
