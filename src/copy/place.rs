//! Encoding of positions in an image for followers.

use slotcask_format::history::{Epoch, History};
use slotcask_replication::wire::ImagePlace;
use slotcask_shard::Place;

/// Kind of a position, stored in the lowest byte of its first number.
const SLOT: u32 = 1;
const RECORD: u32 = 2;
const LARGE: u32 = 3;

/// A position in the live records of a shard, and the end of its log at that time.
///
/// The image omits a live record that was replaced while the image was read, because the log has the replacement. If
/// the leader then loses the end of its log, the older record is live again, but missing from the image. Such an image
/// must not be resumed. The leader checks this while it sends live records; afterwards only the follower knows the
/// position, and checks it before it uses the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reached {
    pub place: Place,
    /// Newest epoch of the leader.
    epoch: u32,
    /// Three bytes of the epoch's id. The number alone is ambiguous: a leader restored from a backup reuses the numbers
    /// of its lost epochs.
    tag: u32,
    /// Last sequence of the shard.
    end: u64,
}

fn tag_of(epoch: &Epoch) -> u32 {
    u32::from_le_bytes([epoch.id[0], epoch.id[1], epoch.id[2], 0])
}

impl Reached {
    pub(super) fn new(place: Place, history: &History, end: u64) -> Self {
        let tag = history.epochs.last().map_or(0, tag_of);
        Self { place, epoch: history.last(), tag, end }
    }

    pub(super) fn encode(&self) -> ImagePlace {
        let [kind, first, second] = match self.place {
            Place::Slot { table, slot } => [SLOT, table, slot],
            Place::Large { table, key } => [LARGE, table, u32::from_le_bytes(key)],
            // Both values fit in 32 bits, as they do in the keydir. `u32::MAX` encodes the position after all files.
            Place::Record { generation, offset } => {
                [RECORD, generation.min(u32::MAX.into()) as u32, offset as u32]
            }
        };
        let mut bytes = [0; ImagePlace::SIZE];
        for (at, number) in
            [kind | self.tag << 8, self.epoch, first, second].into_iter().enumerate()
        {
            bytes[4 * at..4 * (at + 1)].copy_from_slice(&number.to_le_bytes());
        }
        bytes[16..].copy_from_slice(&self.end.to_le_bytes());
        ImagePlace(bytes)
    }

    /// Returns `None` for a position in an unknown encoding, from another build.
    pub(super) fn decode(place: &ImagePlace) -> Option<Self> {
        let (numbers, _) = place.0.as_chunks();
        let [kind, epoch, first, second, low, high] =
            [0, 1, 2, 3, 4, 5].map(|at| u32::from_le_bytes(numbers[at]));
        let place = match kind & 0xff {
            SLOT => Place::Slot { table: first, slot: second },
            LARGE => Place::Large { table: first, key: second.to_le_bytes() },
            RECORD => {
                let generation = if first == u32::MAX { u64::MAX } else { first.into() };
                Place::Record { generation, offset: second.into() }
            }
            _ => return None,
        };
        let end = u64::from(high) << 32 | u64::from(low);
        (epoch > 0).then_some(Self { place, epoch, tag: kind >> 8, end })
    }

    /// Returns whether a shard with this history, which ends at `last`, has all records that the leader had when this
    /// position was reached. A leader that has lost records begins its next epoch only with its first write.
    pub(super) fn is_in(&self, history: &History, shard: usize, last: u64) -> bool {
        let mut later = history.epochs.iter().filter(|epoch| epoch.number > self.epoch);
        let is_same = |epoch: &Epoch| epoch.number == self.epoch && tag_of(epoch) == self.tag;
        self.end <= last
            && history.epochs.iter().any(is_same)
            && later.all(|epoch| epoch.cuts[shard] >= self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::history::EpochKind;

    #[test]
    fn a_place_comes_back_as_it_was() {
        let slot = Place::Slot { table: 7, slot: u32::MAX };
        let record = |generation| Place::Record { generation, offset: 4097 };
        for place in
            [slot, Place::Large { table: 8, key: [2, 1, 0, 255] }, record(9), record(u64::MAX)]
        {
            let reached = Reached { place, epoch: 3, tag: 0xab_cdef, end: u64::MAX - 1 };
            assert_eq!(Reached::decode(&reached.encode()), Some(reached));
        }
        assert_eq!(Reached::decode(&ImagePlace([9; ImagePlace::SIZE])), None);
    }

    /// The image omitted a record that the leader's last record, number 62, had replaced.
    #[test]
    fn an_image_does_not_go_on_when_the_leader_has_lost_replacements() {
        let epoch = |number, cut| Epoch {
            number,
            kind: EpochKind::Recovered,
            id: [number as u8; 16],
            time_ms: 0,
            cuts: vec![cut],
        };
        let history = History { epochs: vec![epoch(1, 0)] };
        let reached = Reached::new(Place::Slot { table: 1, slot: 4 }, &history, 62);
        let is_in = |epochs| reached.is_in(&History { epochs }, 0, 80);
        assert!(reached.is_in(&history, 0, 62) && !reached.is_in(&history, 0, 61));
        assert!(is_in(vec![epoch(1, 0)]));
        assert!(is_in(vec![epoch(1, 0), epoch(2, 62)]));
        assert!(!is_in(vec![epoch(1, 0), epoch(2, 61), epoch(3, 70)]));
        // The epoch itself was lost, and a different epoch has the same number.
        assert!(!is_in(vec![Epoch { id: [7; 16], ..epoch(1, 0) }]));
        assert!(!is_in(Vec::new()));
    }
}
