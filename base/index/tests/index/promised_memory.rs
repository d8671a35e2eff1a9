//! Strict overcommit and the data size limit both count writable address space as used memory.
//! Under such a limit, a table must work while its actual use fits, and otherwise fail with an
//! error that names the setting. The test needs its own process, because the limit is process-wide.

#![cfg(all(target_os = "linux", not(loom)))]

use slotcask_format::slot::{SlotKind, SlotLayout};
use slotcask_index::{IndexError, SlotMeta, SlotWriter, TableOptions, slot_table};
use slotcask_testing::alone::alone;

const META: SlotMeta = SlotMeta { sequence: 1, epoch: 1, kind: SlotKind::Live, deadline_ms: 0 };
const LIMIT: u64 = 512 << 20;

fn limit_data(bytes: u64) {
    let limit = libc::rlimit { rlim_cur: bytes, rlim_max: libc::RLIM_INFINITY };
    // SAFETY: `limit` is valid for reads for the length of the call.
    assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_DATA, &raw const limit) }, 0);
}

fn hash(key: u32) -> u64 {
    u64::from(key).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn put(table: &mut SlotWriter, key: u32) {
    table.write(key, META, &key.to_le_bytes(), &[7; 1000]);
    table.insert(hash(key), key);
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn tables_take_memory_as_they_grow_where_none_is_promised_ahead() {
    alone(|| {
        limit_data(LIMIT);
        let layout = SlotLayout::new(4, 1000, false);
        // The table may grow to 16 GiB of slots, far beyond the limit.
        let options = TableOptions { slot_max: 16 << 20, huge_pages: true };
        let mut table = slot_table(layout, options).expect("address space is no memory");
        let refused = (0..).find_map(|key| match table.extend(key + 1) {
            Ok(()) => {
                put(&mut table, key);
                None
            }
            Err(error) => Some((key, error)),
        });
        // The rest of the test needs memory of its own.
        limit_data(2 * LIMIT);
        let (count, error) = refused.expect("the limit is met");
        assert!(matches!(error, IndexError::NotPromised { .. }), "{error}");
        assert!(error.to_string().contains("vm.overcommit_memory"), "{error}");
        assert!(u64::from(count) * 1000 > LIMIT / 2, "only {count} slots found memory");
        let reader = table.reader().clone();
        let mut value = [0; 1000];
        for key in 0..count {
            assert!(reader.get(hash(key), &key.to_le_bytes(), &mut value).is_some(), "key {key}");
        }
        // Loading a slot file under the limit also works, or fails with an error.
        let mut other = slot_table(layout, options).unwrap();
        assert!(matches!(other.prepare_load(16 << 20), Err(IndexError::NotPromised { .. })));
        drop((table, reader));
        other.prepare_load(1000).unwrap();
        assert!(other.load_pages(0, 1000).iter().all(|byte| *byte == 0));
    });
}
