//! The superblock file.

use crate::place::{kind_seed, seal_front};
use crate::target::Outcome;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::superblock::{SHARD_COUNT_MAX, STORE_MAGIC, Superblock};
use zerocopy::IntoBytes;

/// The golden file without trailing zeros. These are never read, and copying them would take most of the time.
pub fn seeds() -> Vec<Vec<u8>> {
    let golden = include_bytes!("../../golden/format/superblock_v1.bin");
    vec![golden[..BLOCK_SIZE + Superblock::SIZE].to_vec()]
}

/// An accepted superblock equals one of the two copies, is within all limits, and does not change when it is sealed
/// again.
pub fn target(data: &[u8]) -> Outcome {
    let Ok((block, damage)) = Superblock::decode_file(data) else { return Outcome::Rejected };
    assert_eq!(block.invalid(), None);
    assert!((1..=SHARD_COUNT_MAX).contains(&block.shard_count.get()));
    let first = data.get(..Superblock::SIZE) == Some(block.as_bytes());
    let second = data.get(BLOCK_SIZE..BLOCK_SIZE + Superblock::SIZE) == Some(block.as_bytes());
    assert!(first || second);
    assert_eq!(damage.is_none(), first && second, "damage is reported, and only damage");
    let mut again = block;
    again.seal();
    assert_eq!(again, block, "a superblock changed when it was sealed again");
    Outcome::Accepted
}

/// Repairs the checksum of the first copy. If the second copy still has a valid magic, overwrites it with the first.
pub fn reseal(data: &mut [u8]) {
    seal_front(kind_seed(STORE_MAGIC), data, Superblock::SIZE);
    if data.len() >= BLOCK_SIZE + Superblock::SIZE {
        let (first, second) = data.split_at_mut(BLOCK_SIZE);
        if second[8..12] == STORE_MAGIC.to_le_bytes() {
            second[..Superblock::SIZE].copy_from_slice(&first[..Superblock::SIZE]);
        }
    }
}
