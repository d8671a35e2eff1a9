//! Address ranges in which tables can grow without moving, and without a reservation.
//!
//! Readers take no lock, so a table never moves once it is large. A reservation for its largest possible size would
//! take gigabytes, which `ulimit -v` counts. A table instead *claims* a range, and maps only the part that it uses.
//!
//! The kernel knows nothing of claims. They lie in the middle of the largest unused part of the address space, which
//! on x86-64 is terabytes away from the places where the kernel puts other mappings. A table never replaces a mapping
//! that it finds in its range: it fails to grow.

use slotcask_io::system::kernel_text;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{LazyLock, Mutex, PoisonError};

/// Alignment of the claims, a multiple of the size of huge pages.
const ALIGN: usize = 32 << 20;
/// Addresses from here on need five levels of page tables, or belong to the kernel.
const END: usize = 1 << 48;

static UNCLAIMED: LazyLock<Mutex<Unclaimed>> = LazyLock::new(|| {
    let maps = if cfg!(miri) { None } else { kernel_text("/proc/self/maps") };
    Mutex::new(Unclaimed::within(largest_gap(&maps.unwrap_or_default())))
});

/// A range of addresses that no other table of this process uses. Unmap it before dropping the claim.
pub(crate) struct Claim(Range<usize>);

impl Claim {
    /// Claims `len` bytes. Returns `None` if no such range is left, or if `/proc` cannot be read.
    pub(crate) fn new(len: usize) -> Option<Self> {
        let len = len.checked_next_multiple_of(ALIGN)?;
        UNCLAIMED.lock().unwrap_or_else(PoisonError::into_inner).take(len).map(Self)
    }

    /// The first address, aligned to huge pages.
    pub(crate) const fn start(&self) -> usize {
        self.0.start
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        UNCLAIMED.lock().unwrap_or_else(PoisonError::into_inner).give_back(self.0.clone());
    }
}

/// The ends of the unclaimed ranges, by their starts. No two ranges touch.
#[derive(Debug, PartialEq, Eq)]
struct Unclaimed(BTreeMap<usize, usize>);

impl Unclaimed {
    /// Leaves an eighth of `gap` at each end, because the neighbouring mappings and the heap grow into it.
    fn within(gap: Range<usize>) -> Self {
        let start = (gap.start + gap.len() / 8).next_multiple_of(ALIGN);
        let end = (gap.end - gap.len() / 8) / ALIGN * ALIGN;
        Self((start < end).then_some((start, end)).into_iter().collect())
    }

    /// Takes the highest range that fits. Its address is as random as that of the mapping above the gap.
    fn take(&mut self, len: usize) -> Option<Range<usize>> {
        let (&start, &end) = self.0.iter().rev().find(|(start, end)| *end - *start >= len)?;
        match end - len > start {
            true => self.0.insert(start, end - len),
            false => self.0.remove(&start),
        };
        Some(end - len..end)
    }

    fn give_back(&mut self, range: Range<usize>) {
        let end = self.0.remove(&range.end).unwrap_or(range.end);
        let before =
            self.0.range(..range.start).next_back().filter(|(_, end)| **end == range.start);
        self.0.insert(before.map_or(range.start, |(start, _)| *start), end);
    }
}

/// Returns the largest range below or between the mappings that `maps` lists in ascending order.
fn largest_gap(maps: &str) -> Range<usize> {
    let mapping = |line: &str| {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    };
    let mut from = 0;
    let mappings = maps.lines().filter_map(mapping).filter(|mapping| mapping.end <= END);
    let gaps = mappings.map(|mapping| std::mem::replace(&mut from, mapping.end)..mapping.start);
    gaps.max_by_key(Range::len).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_keep_away_from_mappings() {
        let maps = "00400000-00500000 r-xp 00000000 08:01 12 /bin/x\n\
                    7f0000000000-7f0000001000 rw-p 00000000 00:00 0\n\
                    7ffc00000000-7ffc00021000 rw-p 00000000 00:00 0 [stack]\n\
                    ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0 [vsyscall]\n";
        assert_eq!(largest_gap(maps), 0x50_0000..0x7f00_0000_0000);
        let claim = Unclaimed::within(largest_gap(maps)).take(ALIGN).unwrap();
        assert!(claim.end < 0x7000_0000_0000 && claim.start.is_multiple_of(ALIGN));
        assert_eq!(Unclaimed::within(largest_gap("")).take(ALIGN), None);
    }

    #[test]
    fn claims_never_overlap_and_come_back_whole() {
        let all = || Unclaimed::within(0..16 * ALIGN);
        let mut unclaimed = all();
        let claims: Vec<_> = std::iter::from_fn(|| unclaimed.take(3 * ALIGN)).collect();
        assert_eq!(claims.len(), 4);
        assert!(claims.windows(2).all(|pair| pair[1].end <= pair[0].start));
        for at in [2, 0, 3, 1] {
            unclaimed.give_back(claims[at].clone());
        }
        assert_eq!(unclaimed, all());
    }
}
