//! Receives an image, followed by the log after it. The image is either new or the rest of an interrupted image.

use super::steps::invalid;
use super::*;
use crate::records::{check_live, check_run};
use crate::wire::{ImageMark, ImagePlace};

impl FollowerSession {
    pub(super) fn begun_image(&mut self, mark: Option<ImageMark>) -> Step {
        if let Some(mark) = mark {
            self.image = Image::Resuming { log: mark.sequence };
            let (room, expects) = match self.window.streams {
                true => (0, Expects::Told),
                false => (self.limits.room, Expects::AskSent { sync: false }),
            };
            self.window.ask(Asked { at: self.now, wait: Duration::ZERO }, room)?;
            return self.expect(expects, FollowerEffect::Send(Frame::Resume(mark)));
        }
        self.image = Image::Receiving { log: 0 };
        match self.first.take() {
            Some(batch) => self.image_part(batch, 0),
            None => self.ask(),
        }
    }

    /// Handles the first part after a Resume: the image continues after `log`, or begins anew.
    pub(super) fn resumed(&mut self, batch: SlotBatch, log: u64) -> Step {
        if batch.has(BATCH_RESUMED) {
            return self.image_part(batch, log);
        }
        self.first = Some(batch);
        let begin = FollowerEffect::BeginImage { parted: None, leader: None };
        self.expect(Expects::ImageBegun, begin)
    }

    /// Handles a part of an image. `log` is the end of the log received so far, or 0 while live records arrive.
    pub(super) fn image_part(&mut self, batch: SlotBatch, log: u64) -> Step {
        let SlotBatch { last, catalogue, place, .. } = batch;
        if batch.has(BATCH_IMAGE) {
            let records = batch.records;
            if log != 0 && log != last {
                let text = "live records of an image changed their end, or followed its log";
                return Err(SessionEnd::Protocol(text.to_owned()));
            }
            check_live(self.seed, &records, last).map_err(invalid)?;
            self.image = Image::Receiving { log: last };
            let mark = place.and_then(|place| self.mark(last, Some(place)));
            return self.take_part(ImagePart::Live { up_to: last, place, records }, mark);
        }
        let (is_log, run) = (batch.has(BATCH_IMAGE_LOG), self.run_of(batch)?);
        let part = if is_log {
            // Changes of the catalogue need no barrier here: all shards reach these changes before the image replaces
            // the shard.
            check_run(self.seed, &run, log).map_err(invalid)?;
            self.image = Image::Receiving { log: last };
            ImagePart::Log(run)
        } else {
            if last != log {
                let text = format!("an image ends at {last}, its records at {log}");
                return Err(SessionEnd::Protocol(text));
            }
            self.image = Image::Received(Held { applied: last, durable: last, catalogue });
            ImagePart::Complete { sequence: last, catalogue, position: run.position }
        };
        let mark = self.mark(last, None);
        self.take_part(part, mark)
    }

    /// Adds log records to a finished image, which ends at `held` and waits for other shards.
    pub(super) fn extend_image(&mut self, batch: SlotBatch, held: Held) -> Step {
        let (last, run) = (batch.last, self.run_of(batch)?);
        let cuts = check_run(self.seed, &run, held.applied).map_err(invalid)?;
        let catalogue = cuts.iter().map(|cut| cut.2).fold(held.catalogue, u64::max);
        self.image = Image::Received(Held { applied: last, durable: last, catalogue });
        let mark = self.mark(last, None);
        self.take_part(ImagePart::Log(run), mark)
    }

    fn take_part(&mut self, part: ImagePart, mark: Option<ImageMark>) -> Step {
        self.expect(Expects::ImagePart, FollowerEffect::ReceiveImage(part, mark))
    }

    /// The progress of the image, if the leader can resume it.
    fn mark(&self, sequence: u64, place: Option<ImagePlace>) -> Option<ImageMark> {
        let newest = self.begun(sequence).last().map(|epoch| EpochId::of(epoch));
        let epoch = newest.unwrap_or(self.epoch_id);
        let leader = self.resumes.filter(|_| epoch.number != 0)?;
        Some(ImageMark { leader, epoch, sequence, place })
    }
}
