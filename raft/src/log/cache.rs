//! Cache of the newest entry payloads. All groups share its limits.

use crate::ids::GroupId;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// The newest payloads of each group.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    groups: BTreeMap<GroupId, Cached>,
    /// Eviction order, as runs of a group and a number of its payloads. The counts still include truncated and purged
    /// payloads, which eviction skips.
    order: VecDeque<(GroupId, u64)>,
    items: usize,
    bytes: usize,
    items_max: usize,
    bytes_max: usize,
}

/// Payloads of the entries before `end`.
#[derive(Debug, Default)]
struct Cached {
    end: u64,
    payloads: VecDeque<Bytes>,
}

impl Cache {
    pub(crate) fn new(items_max: usize, bytes_max: usize) -> Self {
        Self { items_max, bytes_max, ..Self::default() }
    }

    pub(crate) const fn items(&self) -> usize {
        self.items
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, group: GroupId, index: u64) -> Option<&Bytes> {
        let cached = self.groups.get(&group)?;
        let behind = cached.end.checked_sub(index + 1)?;
        let at = (cached.payloads.len() as u64).checked_sub(behind + 1)?;
        cached.payloads.get(at as usize)
    }

    /// Adds the payloads of appended entries, beginning at index `first`.
    pub(crate) fn extend<'a>(
        &mut self,
        group: GroupId,
        first: u64,
        payloads: impl ExactSizeIterator<Item = &'a Bytes>,
    ) {
        let count = payloads.len() as u64;
        let cached = self.groups.entry(group).or_default();
        if cached.end != first {
            // The entries do not follow the cached ones: the group continues at another index.
            self.items -= cached.payloads.len();
            self.bytes -= cached.payloads.drain(..).map(|payload| payload.len()).sum::<usize>();
        }
        cached.end = first + count;
        self.items += payloads.len();
        cached.payloads.extend(payloads.inspect(|payload| self.bytes += payload.len()).cloned());
        match self.order.back_mut() {
            Some((last, counted)) if *last == group => *counted += count,
            _ => self.order.push_back((group, count)),
        }
        self.shrink_to(self.items_max, self.bytes_max);
        if self.order.len() > 2 * self.items + 64 {
            // Rebuild the eviction order, because most of it refers to removed payloads.
            let kept =
                self.groups.iter().map(|(group, cached)| (*group, cached.payloads.len() as u64));
            self.order = kept.filter(|(_, count)| *count > 0).collect();
        }
    }

    /// Evicts the oldest payloads until the cache is within both limits. They can still be read from the log.
    pub(crate) fn shrink_to(&mut self, items: usize, bytes: usize) {
        while self.items > items || self.bytes > bytes {
            let Some((group, count)) = self.order.front_mut() else { break };
            let payload = self.groups.get_mut(group).and_then(|cached| cached.payloads.pop_front());
            *count -= 1;
            if *count == 0 {
                self.order.pop_front();
            }
            if let Some(payload) = payload {
                self.items -= 1;
                self.bytes -= payload.len();
            }
        }
    }

    /// Removes the payloads from `index` on.
    pub(crate) fn truncate(&mut self, group: GroupId, index: u64) {
        let Some(cached) = self.groups.get_mut(&group) else { return };
        if cached.end <= index {
            return;
        }
        let kept = index.saturating_sub(cached.first()) as usize;
        let gone = cached.payloads.split_off(kept.min(cached.payloads.len()));
        cached.end = index;
        self.forget(&gone);
    }

    /// Removes the payloads before `index`. Returns them, so that the caller can free them without the lock.
    pub(crate) fn purge(&mut self, group: GroupId, index: u64) -> VecDeque<Bytes> {
        let Some(cached) = self.groups.get_mut(&group) else { return VecDeque::new() };
        let gone = index.saturating_sub(cached.first()) as usize;
        let kept = cached.payloads.split_off(gone.min(cached.payloads.len()));
        let gone = std::mem::replace(&mut cached.payloads, kept);
        self.forget(&gone);
        gone
    }

    fn forget(&mut self, gone: &VecDeque<Bytes>) {
        self.items -= gone.len();
        self.bytes -= gone.iter().map(Bytes::len).sum::<usize>();
    }
}

impl Cached {
    fn first(&self) -> u64 {
        self.end - self.payloads.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: GroupId = GroupId(1);
    const TWO: GroupId = GroupId(2);

    fn payload(index: u64) -> Bytes {
        Bytes::from(vec![index as u8; 10])
    }

    fn held(cache: &Cache, group: GroupId) -> Vec<u64> {
        (0..100)
            .filter(|at| {
                cache.get(group, *at).inspect(|found| assert_eq!(**found, payload(*at))).is_some()
            })
            .collect()
    }

    #[test]
    fn the_oldest_go_whichever_group_they_are_of() {
        let mut cache = Cache::new(5, usize::MAX);
        (3..6).for_each(|at| cache.extend(ONE, at, [&payload(at)].into_iter()));
        (8..12).for_each(|at| cache.extend(TWO, at, [&payload(at)].into_iter()));
        assert_eq!((held(&cache, ONE), held(&cache, TWO)), (vec![5], vec![8, 9, 10, 11]));
        assert_eq!((cache.items(), cache.bytes()), (5, 50));
        cache.shrink_to(0, 0);
        assert_eq!((cache.items(), cache.bytes()), (0, 0));
    }

    #[test]
    fn what_is_cut_off_is_forgotten() {
        let mut cache = Cache::new(usize::MAX, 1000);
        (0..10).for_each(|at| cache.extend(ONE, at, [&payload(at)].into_iter()));
        cache.truncate(ONE, 7);
        cache.purge(ONE, 3);
        assert_eq!(held(&cache, ONE), [3, 4, 5, 6]);
        cache.purge(ONE, 90);
        assert_eq!((held(&cache, ONE), cache.items(), cache.bytes()), (vec![], 0, 0));
        (90..93).for_each(|at| cache.extend(ONE, at, [&payload(at)].into_iter()));
        assert_eq!(held(&cache, ONE), [90, 91, 92]);
    }

    #[test]
    fn the_order_is_no_longer_than_what_it_orders() {
        let mut cache = Cache::new(100, 1000);
        for at in 0..10_000 {
            cache.extend(ONE, at, [&payload(at)].into_iter());
            cache.extend(TWO, at, [&payload(at)].into_iter());
            cache.purge(ONE, at + 1);
            cache.purge(TWO, at + 1);
        }
        assert!(cache.order.len() <= 70, "{}", cache.order.len());
        cache.truncate(ONE, 3);
        cache.extend(ONE, 3, [&payload(3)].into_iter());
        assert_eq!(held(&cache, ONE), [3]);
    }
}
