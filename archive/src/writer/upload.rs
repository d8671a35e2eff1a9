//! Cuts a base into parts, and puts them.
//!
//! A base has two series of parts: the live records, and the log that is written meanwhile. Both are uploaded side by
//! side, so that the store need not keep its log for the whole duration. A restore reads the live records first.

use crate::bucket::{Bucket, Sealed};
use crate::error::Result;
use crate::names::{LineId, Series};
use crate::objects::{Base, Pieces};
use crate::writer::BaseReader;
use crate::writer::pace::Pace;

/// Parts to upload at once. The chunks need room on the same connection.
const PARTS_AT_ONCE: usize = 4;

/// Chooses the moment of a base, and returns the fields of `done` that depend on it.
pub(super) type Choose<'a> = &'a dyn Fn(&mut dyn BaseReader) -> Result<Base>;

/// A base that is being uploaded.
#[derive(Debug)]
pub(super) struct Upload {
    pub line: LineId,
    pub number: u64,
    /// The content of `done`, as far as it is known.
    pub base: Base,
    is_chosen: bool,
    /// All parts are made.
    pub is_read: bool,
    /// Records of the log that fill no part yet.
    log: Pieces,
    /// Parts that are not confirmed.
    pub pending: Vec<Sealed>,
    pace: Pace,
    done: Option<Sealed>,
}

/// Calls `read` until `pieces` has `size` bytes. Returns false if `read` had no more before that.
fn fill(
    pieces: &mut Pieces,
    size: usize,
    mut read: impl FnMut(usize, &mut Pieces) -> Result<bool>,
) -> Result<bool> {
    while pieces.0.len() < size {
        if !read(size - pieces.0.len(), pieces)? {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Upload {
    pub(super) fn new(line: LineId, number: u64) -> Self {
        let (base, log, pending, pace, done) = Default::default();
        Self { line, number, base, is_chosen: false, is_read: false, log, pending, pace, done }
    }

    /// Makes parts of `size` bytes until enough are pending. Without `choose`, reads only the log.
    pub(super) fn read(
        &mut self,
        (bucket, size): (&Bucket, usize),
        reader: &mut dyn BaseReader,
        choose: Option<Choose<'_>>,
    ) -> Result<()> {
        while !self.is_read && self.pending.len() < PARTS_AT_ONCE {
            let has_more_log = fill(&mut self.log, size, |_, out| reader.read_log(out))?;
            self.is_read = self.is_chosen && !has_more_log;
            if has_more_log || self.is_read {
                let log = std::mem::take(&mut self.log);
                self.add(bucket, Series::Log, &log);
            }
            match choose.filter(|_| !self.is_chosen) {
                Some(choose) => {
                    let mut live = Pieces::default();
                    self.is_chosen = !fill(&mut live, size, |max, out| reader.read_live(max, out))?;
                    self.add(bucket, Series::Live, &live);
                    if self.is_chosen {
                        self.base = Base {
                            parts: self.base.parts,
                            bytes: self.base.bytes,
                            ..choose(reader)?
                        };
                    }
                }
                None if !has_more_log => break,
                None => {}
            }
        }
        Ok(())
    }

    fn add(&mut self, bucket: &Bucket, series: Series, pieces: &Pieces) {
        if !pieces.0.is_empty() {
            let count = &mut self.base.parts[series as usize];
            self.pending
                .push(bucket.seal(self.line.part(self.number, (series, *count)), &pieces.0));
            *count += 1;
            self.base.bytes += pieces.0.len() as u64;
        }
    }

    /// Puts pending parts, and adds the confirmed bytes to `bytes`.
    pub(super) fn put_parts(&mut self, bucket: &Bucket, bytes: &mut u64) -> Result<()> {
        let (mut results, mut first_error) =
            (self.pace.put(bucket, &self.pending).into_iter(), Ok(()));
        self.pending.retain(|part| match results.next() {
            Some(Ok(())) => {
                *bytes += part.bytes.len() as u64;
                false
            }
            failed => {
                first_error = first_error.clone().and(failed.unwrap_or(Ok(())));
                true
            }
        });
        first_error
    }

    /// Returns whether `done` may exist, so that the parts must stay.
    pub(super) const fn may_be_done(&self) -> bool {
        self.done.is_some()
    }

    /// Puts `done`. `until` counts only in the first call, because a repeated put must have the same content.
    pub(super) fn put_done(&mut self, bucket: &Bucket, until: u64) -> Result<()> {
        bucket.put(self.done.get_or_insert_with(|| {
            self.base.until = until;
            bucket.seal(self.line.done(self.number), &self.base.encode())
        }))
    }
}
