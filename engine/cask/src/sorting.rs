//! Sorts items by evenly distributed hash bits. The first bits determine the approximate final position of each item,
//! so hardly any item has to move again (Dobosiewicz, "Sorting by distributive partitioning", 1978). The permutation is
//! done in place, as in McIlroy, Bostic and McIlroy, "Engineering radix sort", 1993.

/// Reusable working memory.
#[derive(Debug, Default)]
pub(crate) struct Sorting {
    nexts: Vec<u32>,
    ends: Vec<u32>,
}

impl Sorting {
    /// Sorts `items` by `rank`. `bits` must be monotonic in `rank`. The bits should also be evenly distributed.
    /// Otherwise the result is still correct, but sorting is no faster than a comparison sort.
    ///
    /// # Panics
    /// Panics if there are 2^32 items or more.
    pub(crate) fn sort<T: Copy, K: Ord>(
        &mut self,
        items: &mut [T],
        bits: impl Fn(&T) -> u64,
        rank: impl Fn(&T) -> K + Copy,
    ) {
        assert!(u32::try_from(items.len()).is_ok(), "fewer items than numbers");
        let first = items.len().max(2).ilog2();
        let home = |item: &T| (bits(item) >> (u64::BITS - first)) as usize;
        self.ends.clear();
        self.ends.resize(1 << first, 0);
        for item in &*items {
            self.ends[home(item)] += 1;
        }
        self.nexts.clear();
        let mut sum = 0;
        for end in &mut self.ends {
            self.nexts.push(sum);
            sum += *end;
            *end = sum;
        }
        for bucket in 0..self.ends.len() {
            // Swap the item at this position into its bucket, and repeat until the item swapped in
            // belongs here.
            while self.nexts[bucket] < self.ends[bucket] {
                let at = self.nexts[bucket] as usize;
                let belongs = home(&items[at]);
                let next = self.nexts[belongs];
                self.nexts[belongs] += 1;
                items.swap(at, next as usize);
            }
        }
        let mut start = 0;
        for end in &self.ends {
            let end = *end as usize;
            match end - start {
                0 | 1 => {}
                2 if rank(&items[start]) <= rank(&items[start + 1]) => {}
                2 => items.swap(start, start + 1),
                // A larger bucket usually holds many versions of one key.
                _ => items[start..end].sort_unstable_by_key(rank),
            }
            start = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn items_are_sorted_whatever_their_bits(
            words in prop::collection::vec((any::<u64>(), 0..4_u8, 0..5_u64), 0..400),
        ) {
            let items: Vec<(u64, u64, usize)> = words
                .into_iter()
                .enumerate()
                .map(|(number, (word, crowd, age))| {
                    // Evenly distributed bits, bits clustered at either end, and equal bits.
                    let bits = match crowd {
                        0 => word,
                        1 => word >> 50,
                        2 => !(word >> 50),
                        _ => 7,
                    };
                    (bits, age, number)
                })
                .collect();
            let (mut ranked, mut sorting) = (items.clone(), Sorting::default());
            sorting.sort(&mut [(3, 0, 0), (1, 0, 0), (2, 0, 0)], |item| item.0, |item| item.0);
            sorting.sort(&mut ranked, |item| item.0, |item| (item.0, item.1));
            prop_assert!(ranked.is_sorted_by_key(|item| (item.0, item.1)));
            ranked.sort_unstable_by_key(|item| item.2);
            prop_assert_eq!(ranked, items);
        }
    }
}
