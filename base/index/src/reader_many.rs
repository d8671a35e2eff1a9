//! Batched lookups, which overlap their cache misses by prefetching.

use crate::copy;
use crate::reader::SlotReader;
use crate::slot::SlotMeta;

/// Number of lookups to prefetch together. CPUs can fetch 10 to 16 cache lines at once, so a larger
/// group would not help.
const GROUP: usize = 16;

impl SlotReader {
    /// Looks up many keys. `keys` and `values` hold the concatenated keys and values, in the order
    /// of `hashes`. The value of a missing key is unspecified. Each lookup is atomic, but the batch
    /// is not a snapshot.
    ///
    /// # Panics
    /// Panics if the lengths of the slices do not match the number of hashes.
    pub fn get_many(
        &self,
        hashes: &[u64],
        keys: &[u8],
        values: &mut [u8],
        found: &mut [Option<SlotMeta>],
    ) {
        let (key_len, value_len) = (self.geometry.key_len, self.geometry.value_len);
        assert_eq!(keys.len(), hashes.len() * key_len);
        assert_eq!(values.len(), hashes.len() * value_len);
        assert_eq!(found.len(), hashes.len());
        for &hash in hashes.iter().take(GROUP) {
            self.prefetch(hash);
        }
        let mut at = 0;
        while at < hashes.len() {
            let end = (at + GROUP).min(hashes.len());
            for &hash in &hashes[at..end] {
                self.prefetch_slot(hash);
            }
            // Prefetch the buckets of the next group while this group's slots are copied.
            for &hash in hashes[end..].iter().take(GROUP) {
                self.prefetch(hash);
            }
            for number in at..end {
                let key = &keys[number * key_len..][..key_len];
                let value = copy::as_uninit(&mut values[number * value_len..][..value_len]);
                found[number] = self.lookup_meta(hashes[number], key, value).map(|(_, meta)| meta);
            }
            at = end;
        }
    }
}
