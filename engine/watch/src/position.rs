//! Position of a watch: the last record that the watch has seen on each shard. Its text form is a token that is valid
//! in other processes and for all copies of the store.
//!
//! A position also says how far the watch has *passed* records that did not concern it. Only a later watch of the same
//! *subject* uses that, and only if the log has lost the earlier place. So a copy that lacks some of the passed records
//! still accepts the position.
//!
//! In a token, each passed place follows the used epochs as two further entries: its epoch, and then its shard and
//! sequence. A last entry has the subject. Earlier releases ignore such entries.

use slotcask_format::StoreId;
use slotcask_format::bytes::push_varint;
use slotcask_format::checksum::Seed;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// First byte of a token.
const VERSION: u8 = 1;

/// Identifies an epoch by its number and the first half of its random id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct EpochMark {
    /// Number of the epoch; 0 before the first one.
    pub number: u32,
    /// First half of its id.
    pub id: [u8; 8],
}

/// Position in the log of one shard, just after a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Place {
    /// Epoch whose history contains the record.
    pub epoch: EpochMark,
    /// Sequence of that record; 0 before the first record.
    pub sequence: u64,
}

/// Position in the changes of a store. A watch at this position has seen all earlier changes and no later change.
///
/// Its text form (`to_string`, `parse`) is an opaque token. The token stays valid for every copy of the store, and
/// after restarts and promotions.
///
/// Equality ignores [`Position::passed`]. To learn whether a position is worth saving again, compare the tokens.
#[derive(Clone)]
pub struct Position {
    store: StoreId,
    /// One place per shard; then, if `has_passed`, one passed place per shard.
    places: Arc<[Place]>,
    has_passed: bool,
    /// If `has_passed`, a hash of the table, keys and kinds of changes that the watch asked for.
    subject: u32,
    /// The shard whose entry in `places` is overridden by `moved_to`. Successive events mostly come from the same shard,
    /// so `places` is rarely copied.
    moved: Option<u8>,
    moved_to: Place,
}

/// The text is not a position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this is no position of a watch: {reason}; pass the text of one as it was given")]
pub struct PositionError {
    reason: &'static str,
}

impl Position {
    /// Creates a position from one place per shard.
    #[must_use]
    pub fn new(store: StoreId, places: impl Into<Arc<[Place]>>) -> Self {
        Self {
            store,
            places: places.into(),
            has_passed: false,
            subject: 0,
            moved: None,
            moved_to: Place::default(),
        }
    }

    /// Id of the store, shared by all its copies.
    #[must_use]
    pub const fn store(&self) -> StoreId {
        self.store
    }

    /// Number of shards.
    #[must_use]
    pub fn shard_count(&self) -> usize {
        self.places.len() >> u8::from(self.has_passed)
    }

    /// Returns the place on a shard.
    ///
    /// # Panics
    /// If the shard does not exist.
    #[must_use]
    pub fn place(&self, shard: u8) -> Place {
        match self.moved {
            Some(moved) if moved == shard => self.moved_to,
            _ => self.places[..self.shard_count()][usize::from(shard)],
        }
    }

    /// Returns a copy of the position in which the place of `shard` is replaced.
    #[must_use]
    pub fn with(&self, shard: u8, place: Place) -> Self {
        let places = match self.moved.is_none_or(|moved| moved == shard) {
            true => self.places.clone(),
            false if !self.has_passed => self.places().collect(),
            false => self.places().chain(self.all_passed()).collect(),
        };
        Self { places, moved: Some(shard), moved_to: place, ..*self }
    }

    /// The place up to which a shard has no further event for the watch.
    ///
    /// # Panics
    /// If the shard does not exist.
    #[must_use]
    pub fn passed(&self, shard: u8) -> Place {
        match self.has_passed && self.moved != Some(shard) {
            true => self.places[self.shard_count() + usize::from(shard)],
            false => self.place(shard),
        }
    }

    /// Forgets the passed places if a watch of another subject has passed them.
    pub(crate) fn for_subject(self, subject: u32) -> Self {
        match self.has_passed && self.subject != subject {
            true => Self::new(self.store, Vec::from_iter(self.places())),
            false => self,
        }
    }

    /// Returns a copy that has passed these places too, one per shard.
    pub(crate) fn passing(&self, subject: u32, places: &[Place]) -> Self {
        let later = |shard: usize| {
            let (old, new) = (self.passed(shard as u8), places[shard]);
            // A later epoch may have cut off records that were passed.
            let floor =
                if new.epoch.number > old.epoch.number { self.place(shard as u8) } else { old };
            if new.sequence > floor.sequence { new } else { old }
        };
        let passed = || (0..places.len()).map(later);
        if passed().eq(self.all_passed()) {
            return self.clone();
        }
        Self {
            places: self.places().chain(passed()).collect(),
            has_passed: true,
            subject,
            moved: None,
            ..*self
        }
    }

    fn places(&self) -> impl Iterator<Item = Place> {
        (0..self.shard_count()).map(|shard| self.place(shard as u8))
    }

    fn all_passed(&self) -> impl Iterator<Item = Place> {
        (0..self.shard_count()).map(|shard| self.passed(shard as u8))
    }
}

impl PartialEq for Position {
    fn eq(&self, other: &Self) -> bool {
        self.store == other.store && self.places().eq(other.places())
    }
}

impl Eq for Position {}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sequences: Vec<u64> = self.places().map(|place| place.sequence).collect();
        write!(f, "Position({sequences:?})")
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut epochs: Vec<EpochMark> = Vec::new();
        let mut shards = Vec::new();
        for place in self.places() {
            let known = epochs.iter().position(|epoch| *epoch == place.epoch);
            let at = known.unwrap_or_else(|| {
                epochs.push(place.epoch);
                epochs.len() - 1
            });
            push_varint(&mut shards, at as u64);
            push_varint(&mut shards, place.sequence);
        }
        let used = epochs.len();
        for (number, passed) in (0..).zip(self.all_passed()) {
            if passed != self.place(number as u8) {
                epochs.extend([
                    passed.epoch,
                    EpochMark { number, id: passed.sequence.to_le_bytes() },
                ]);
            }
        }
        if epochs.len() > used {
            epochs.push(EpochMark { number: self.subject, id: [0; 8] });
        }
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&self.store.0);
        push_varint(&mut bytes, epochs.len() as u64);
        for epoch in epochs {
            push_varint(&mut bytes, u64::from(epoch.number));
            bytes.extend_from_slice(&epoch.id);
        }
        push_varint(&mut bytes, self.shard_count() as u64);
        bytes.extend_from_slice(&shards);
        bytes.extend_from_slice(&check(&self.store, &bytes).to_le_bytes());
        bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Position {
    type Err = PositionError;

    fn from_str(text: &str) -> Result<Self, PositionError> {
        let error = |reason| PositionError { reason };
        let digits = text.as_bytes();
        let digit = |at: usize| (digits[at] as char).to_digit(16).map(|digit| digit as u8);
        if !digits.len().is_multiple_of(2) {
            return Err(error("it was cut short"));
        }
        let bytes = (0..digits.len() / 2).map(|at| Some(digit(at * 2)? << 4 | digit(at * 2 + 1)?));
        let bytes: Vec<u8> = bytes
            .collect::<Option<_>>()
            .ok_or_else(|| error("it has other characters than 0-9, a-f"))?;
        if bytes.first().is_some_and(|version| *version != VERSION) {
            return Err(error("another version of slotcask wrote it"));
        }
        let (body, sum) = bytes.split_last_chunk::<4>().ok_or_else(|| error("it is too short"))?;
        let mut rest = body.get(1..).unwrap_or_default();
        let store = StoreId(take(&mut rest).ok_or_else(|| error("it is too short"))?);
        if check(&store, body) != u32::from_le_bytes(*sum) {
            return Err(error("it was changed, or cut short"));
        }
        read(store, &mut rest)
            .filter(|_| rest.is_empty())
            .ok_or_else(|| error("it holds no places"))
    }
}

fn read(store: StoreId, rest: &mut &[u8]) -> Option<Position> {
    let mut epochs = Vec::new();
    for _ in 0..take_number(rest)? {
        let number = u32::try_from(take_number(rest)?).ok()?;
        epochs.push(EpochMark { number, id: take(rest)? });
    }
    let count = take_number(rest).filter(|count| (1..=255).contains(count))?;
    let mut used = 0;
    let places = (0..count).map(|_| {
        let at = usize::try_from(take_number(rest)?).ok()?;
        let epoch = *epochs.get(at)?;
        used = used.max(at + 1);
        Some(Place { epoch, sequence: take_number(rest)? })
    });
    let places: Vec<Place> = places.collect::<Option<_>>()?;
    let mut passed = places.clone();
    for [epoch, EpochMark { number, id }] in epochs[used..].as_chunks().0 {
        *passed.get_mut(*number as usize)? =
            Place { epoch: *epoch, sequence: u64::from_le_bytes(*id) };
    }
    Some(Position::new(store, places).passing(epochs.last()?.number, &passed))
}

fn check(store: &StoreId, bytes: &[u8]) -> u32 {
    Seed::store(*store).narrow(u32::from_le_bytes(*b"SCWP"), 0).checksum_32(bytes)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, behind) = rest.split_first_chunk::<N>()?;
    *rest = behind;
    Some(*first)
}

/// Reads what [`push_varint`] wrote.
fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = take(rest)?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(epoch: u32, sequence: u64) -> Place {
        Place { epoch: EpochMark { number: epoch, id: [epoch as u8; 8] }, sequence }
    }

    #[test]
    fn a_token_is_the_position() {
        let of = |places: Vec<Place>| Position::new(StoreId([7; 16]), places);
        for position in [
            of(vec![Place::default()]),
            of(vec![place(3, 1 << 40), place(2, u64::MAX), place(3, 127), place(3, 128)]),
            of(vec![place(1, 5); 255])
                .with(9, place(2, 6))
                .with(9, place(2, 7))
                .with(254, place(1, 9)),
        ] {
            let token = position.to_string();
            assert_eq!(token.parse::<Position>().unwrap(), position, "{token}");
        }
        let moved = of(vec![place(1, 5); 4]).with(1, place(1, 6)).with(2, place(1, 7));
        assert_eq!(moved, of(vec![place(1, 5), place(1, 6), place(1, 7), place(1, 5)]));
    }

    #[test]
    fn what_is_no_token_is_refused() {
        let token = Position::new(StoreId([7; 16]), vec![place(1, 500); 4]).to_string();
        let mut refused = 0;
        for at in 0..token.len() {
            assert!(token[..at].parse::<Position>().is_err());
            let mut other = token.clone().into_bytes();
            other[at] = if other[at] == b'0' { b'1' } else { b'0' };
            refused += usize::from(String::from_utf8(other).unwrap().parse::<Position>().is_err());
        }
        assert_eq!(refused, token.len());
        for text in ["", "01", "start", "é€", "0"] {
            assert!(text.parse::<Position>().is_err(), "{text:?}");
        }
    }
}
