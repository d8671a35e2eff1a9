//! Sets of hash slots.

use crate::hash_slot::{self, COUNT};
use std::fmt;

/// A set of hash slots, as sorted inclusive ranges with gaps between them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HashSlots(Vec<(u16, u16)>);

impl HashSlots {
    /// The union of inclusive ranges. `None` if one ends before it begins, or after the last hash slot.
    pub fn new(ranges: impl IntoIterator<Item = (u16, u16)>) -> Option<Self> {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_unstable();
        let is_valid = ranges.iter().all(|(first, last)| first <= last && *last < COUNT);
        is_valid.then(|| Self::of_sorted(ranges))
    }

    pub(crate) fn of_sorted(ranges: impl IntoIterator<Item = (u16, u16)>) -> Self {
        let mut joined = Vec::<(u16, u16)>::new();
        for (first, last) in ranges {
            match joined.last_mut() {
                Some((_, end)) if first <= *end + 1 => *end = last.max(*end),
                _ => joined.push((first, last)),
            }
        }
        Self(joined)
    }

    /// The hash slots for which `has` returns true. Its result may change only at `starts`.
    pub(crate) fn select(starts: impl IntoIterator<Item = u16>, has: impl Fn(u16) -> bool) -> Self {
        Self::of_sorted(hash_slot::pieces(starts).into_iter().filter(|(first, _)| has(*first)))
    }

    /// The hash slots at which a range or a gap begins.
    pub(crate) fn starts(&self) -> impl Iterator<Item = u16> {
        self.0.iter().flat_map(|(first, last)| [*first, last + 1])
    }

    /// The inclusive ranges, in ascending order.
    #[must_use]
    pub fn ranges(&self) -> &[(u16, u16)] {
        &self.0
    }

    /// Returns whether the set has a hash slot.
    #[must_use]
    pub fn contains(&self, hash_slot: u16) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < hash_slot);
        self.0.get(at).is_some_and(|(first, _)| *first <= hash_slot)
    }

    /// Returns whether the set has the hash slot of a key.
    #[must_use]
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.contains(hash_slot::of(key))
    }

    /// Number of hash slots.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().map(|(first, last)| usize::from(last - first) + 1).sum()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The hash slots of both sets.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::select(self.starts().chain(other.starts()), |at| {
            self.contains(at) || other.contains(at)
        })
    }

    /// The hash slots that `other` lacks.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        Self::select(self.starts().chain(other.starts()), |at| {
            self.contains(at) && !other.contains(at)
        })
    }

    /// The lowest `count` hash slots, or all if there are fewer.
    #[must_use]
    pub fn lowest(&self, count: usize) -> Self {
        let all = self.0.iter().flat_map(|(first, last)| *first..=*last);
        Self::of_sorted(all.take(count).map(|at| (at, at)))
    }
}

/// The notation of `CLUSTER NODES`, such as `0-10 20`.
impl fmt::Display for HashSlots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.0.iter().enumerate() {
            write!(f, "{}{first}", if at == 0 { "" } else { " " })?;
            if first < last {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}
