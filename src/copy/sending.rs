//! Sends the image of a shard: its live records, and then the log that was written meanwhile.

use crate::copy::holds::CopyHolds;
use crate::copy::place::Reached;
use crate::copy::source::{Reader, of_store};
use slotcask_format::mutants;
use slotcask_format::record::decode;
use slotcask_format::schema::Ddl;
use slotcask_replication::position::FollowerId;
use slotcask_replication::store::{ImagePart, ImageSource, LogReader, Read, Result, StoreError};
use slotcask_shard::{Image, Shard};
use std::sync::Arc;

/// The holds of a shard, and the follower that gets the image.
type Hold = (Arc<CopyHolds>, FollowerId);

/// Progress of sending live records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Live {
    /// Nothing was sent. The first part is sent even without records, because it tells the follower at which sequence
    /// the log continues.
    First,
    /// The last part named this sequence as the end of the shard.
    More(u64),
    /// The last part of live records was sent.
    Last,
    /// All live records were sent. The follower's shard is consistent once it also has the log up to this sequence.
    Sent(u64),
}

pub(super) struct Sending {
    reader: Reader,
    /// The image, which retains the log while it exists. `None` if the follower has all live records.
    image: Option<Image>,
    live: Live,
    last: u64,
    catalogue: u64,
    hold: Hold,
}

impl ImageSource for Sending {
    fn next(&mut self, max: usize) -> Result<ImagePart> {
        let end = match self.live {
            Live::Sent(end) => end,
            Live::First | Live::More(_) | Live::Last => {
                if let Some(part) = self.next_live(max)? {
                    return Ok(part);
                }
                // Include all records that were accepted during the copy.
                let is_short = mutants::active("image_without_log")
                    || mutants::active("copy_served_early")
                        && !self.reader.shard.lock().state_ref().large.parts.is_empty();
                let end = if is_short { self.last } else { self.reader.end()? };
                self.live = Live::Sent(end);
                end
            }
        };
        if self.last < end {
            match self.reader.read(self.last, max)? {
                Read::Run(run) => {
                    self.last = run.last;
                    self.catalogue = self.catalogue.max(self.newest_change(&run.records));
                    return Ok(ImagePart::Log(run));
                }
                Read::Nothing => {}
                Read::Gone { .. } => {
                    let reason = "the leader had no room to keep its log until the copy was complete; the copy starts again";
                    return Err(StoreError::Unavailable(reason.into()));
                }
            }
        }
        self.hold.0.finish(self.hold.1, self.last);
        let position = self.reader.shard.log.wave_position().unwrap_or_default().to_vec();
        Ok(ImagePart::Complete { sequence: self.last, catalogue: self.catalogue, position })
    }
}

impl Sending {
    pub(super) fn live(shard: Arc<Shard>, image: Image, hold: Hold) -> Self {
        let (last, catalogue) = (image.up_to(), image.catalogue());
        let reader = Reader::new(shard);
        Self { reader, image: Some(image), live: Live::First, last, catalogue, hold }
    }

    /// Sends only the log after `last`.
    pub(super) fn log(shard: Arc<Shard>, last: u64, hold: Hold) -> Result<Self> {
        let reader = Reader::new(shard);
        let live = Live::Sent(reader.end()?);
        let catalogue = reader.shard.lock().state_ref().catalogue.number();
        Ok(Self { reader, image: None, live, last, catalogue, hold })
    }

    /// Returns the next part of live records, or `None` after the last one.
    fn next_live(&mut self, max: usize) -> Result<Option<ImagePart>> {
        let Some(image) = self.image.as_mut().filter(|_| self.live != Live::Last) else {
            return Ok(None);
        };
        let mut records = Vec::new();
        let more = image.next(max, &mut records).map_err(|error| of_store(&error))?;
        let shard = &self.reader.shard;
        let (history, end) = loop {
            let history = shard.history.lock().clone();
            let end = shard.lock().last_sequence();
            // If an epoch began in between, `end` may lie beyond its cut, and would look like lost records.
            if shard.history.lock().last() == history.last() {
                break (history, end);
            }
        };
        // If the shard has changed, this read may have omitted records. A last part without records then names the end.
        if !more && self.live == Live::More(end) {
            return Ok(None);
        }
        self.live = if more { Live::More(end) } else { Live::Last };
        let place = image.place().map(|place| Reached::new(place, &history, end).encode());
        Ok(Some(ImagePart::Live { up_to: image.up_to(), place, records }))
    }

    /// Number of the newest change of the catalogue in `records`; 0 for none.
    fn newest_change(&self, records: &[u8]) -> u64 {
        let seed = self.reader.shard.log.ident().record_seed();
        let (mut rest, mut newest) = (records, 0);
        while let Ok((record, size)) = decode(seed, rest) {
            if record.kind.is_ddl() {
                newest = Ddl::decode(record.value).map_or(newest, |ddl| ddl.number.max(newest));
            }
            rest = &rest[size..];
        }
        newest
    }
}
