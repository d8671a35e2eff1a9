//! Reads every object that a restore could need, and checks that nothing lacks between them.

use crate::error::{Error, Result};
use crate::lines::Chunk;
use crate::names::{GROUP, LineId};
use crate::objects::{ChunkHead, Kind, Piece};
use crate::survey::{Chain, Survey};

/// The most findings in one report.
const FINDINGS_MAX: usize = 1000;

/// The result of checking an archive.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Verification {
    /// Number of parts and chunks that were read.
    pub objects: u64,
    /// Their stored bytes.
    pub bytes: u64,
    /// The objects that are missing, damaged or unreadable; at most 1,000. Empty for a whole archive.
    pub findings: Vec<Error>,
}

/// A check in progress.
struct Check<'a> {
    survey: &'a Survey,
    report: Verification,
    progress: &'a mut dyn FnMut(u64) -> bool,
}

impl Survey {
    /// Checks all objects of the times that can be restored. `progress` gets the bytes so far, and returns whether to
    /// go on.
    ///
    /// # Errors
    /// [`Error::Empty`], [`Error::Interrupted`], and errors of the back end.
    pub fn verify(&self, progress: &mut dyn FnMut(u64) -> bool) -> Result<Verification> {
        if self.chains.is_empty() && self.troubles.is_empty() {
            return Err(Error::Empty { url: self.bucket.url().to_owned() });
        }
        let mut check = Check { survey: self, report: Verification::default(), progress };
        self.losses()?.into_iter().for_each(|loss| check.note(loss));
        self.check_unmixed().unwrap_or_else(|mixed| check.note(mixed));
        for chain in self.chains.iter().rev() {
            chain.bases.iter().try_for_each(|(line, number, _)| check.base(*line, *number))?;
            check.log(chain)?;
        }
        self.warn_of_empty_line();
        Ok(check.report)
    }

    /// Warns if the newest writer restores nothing. No object tells whether it has just begun, or has lost its log.
    pub fn warn_of_empty_line(&self) {
        let newest = self.lines.iter().rfind(|(_, found)| found.line.kind != Kind::TakeOver);
        if let Some((line, _)) =
            newest.filter(|(id, _)| self.chains.iter().all(|it| it.head() < **id))
        {
            tracing::warn!(%line, "the newest line restores nothing: if its server has taken writes, the archive lacks them");
        }
    }
}

impl Check<'_> {
    fn note(&mut self, finding: Error) {
        if self.report.findings.len() < FINDINGS_MAX {
            self.report.findings.push(finding);
        }
    }

    fn count(&mut self, size: u64) -> Result<()> {
        self.report.objects += 1;
        self.report.bytes += size;
        if (self.progress)(self.report.bytes) { Ok(()) } else { Err(Error::Interrupted) }
    }

    fn base(&mut self, line: LineId, number: u64) -> Result<()> {
        let bucket = &self.survey.bucket;
        let parts = match self.survey.parts_of(line, number) {
            Err(error) if error.is_loss() => {
                self.note(error);
                return Ok(());
            }
            parts => parts?,
        };
        bucket.read_each(&parts, Clone::clone, |(_, size), name, content| {
            let decode = |it: Vec<u8>| {
                Piece::decode_all(&it).map(drop).map_err(|it| bucket.damaged(name, it))
            };
            content.and_then(decode).unwrap_or_else(|finding| self.note(finding));
            self.count(*size)
        })
    }

    fn log(&mut self, chain: &Chain) -> Result<()> {
        let (bucket, (line, number, mut reached_ms)) = (&self.survey.bucket, chain.bases[0]);
        let mut next = self.survey.base(line, number).first;
        for (line, until) in chain.links.iter().copied() {
            for group in bucket.groups(line)? {
                if group < next / GROUP {
                    continue;
                }
                let mut chunks = bucket.chunks_in(line, group)?;
                chunks.retain(|(name, _)| (next..until).contains(&name.number));
                let name_of = |(name, size): &Chunk| (name.object(), *size);
                bucket.read_each(&chunks, name_of, |(chunk, size), name, content| {
                    if chunk.number > next {
                        self.note(bucket.missing(&line.some_chunk(next)).after(reached_ms));
                    }
                    let decode = |content: Vec<u8>| {
                        let pieces =
                            ChunkHead::decode(&content).and_then(|it| Piece::decode_all(it.1));
                        pieces.map(drop).map_err(|reason| bucket.damaged(name, reason))
                    };
                    content.and_then(decode).unwrap_or_else(|it| self.note(it.after(reached_ms)));
                    next = chunk.number + 1;
                    // After a finding, the times up to the next base are lost. The first finding names the last one.
                    if self.report.findings.is_empty() {
                        reached_ms = reached_ms.max(chunk.time_ms);
                    }
                    self.count(*size)
                })?;
            }
            if next < until {
                self.note(bucket.missing(&line.some_chunk(next)).after(reached_ms));
                next = until;
            }
        }
        Ok(())
    }
}
