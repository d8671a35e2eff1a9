//! After a copy on a file system with shared blocks, overwriting existing data needs free space. The store allocates it
//! before it writes, so a full disk refuses a checkpoint or a log segment with an error, and poisons no shard.

use crate::common::{b, crash, reopen, store, table};
use slotcask::Error;
use slotcask_io::SimDisk;
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind};

/// Simulates a disk without space to unshare the blocks of some files.
fn share(disk: &SimDisk, part: &str) {
    let fault = Fault::forever(OpFilter::Kind(OpKind::Claim), 0, FaultError::Enospc);
    disk.inject(fault.on_path(part));
}

#[test]
fn a_checkpoint_without_room_is_refused_and_done_later() {
    for part in [".slots", ".map"] {
        let (store, disk) = store(1, 1);
        let (t, other) = (table(&store, "t"), table(&store, "u"));
        for n in 0..200 {
            t.put(b(n), b(n)).unwrap();
            other.put(b(n), b(n)).unwrap();
        }
        // The checkpoint fails at the second table, when it has written the pages of the first.
        share(&disk, &format!("table-00000002{part}"));
        for _ in 0..2 {
            let error = store.checkpoint().unwrap_err();
            assert!(matches!(error, Error::DiskFull { .. }), "{part}: {error}");
            assert!(store.stats().unwrap().shards[0].poisoned.is_none(), "{part}");
        }
        t.put(b(1000), b(1)).unwrap();
        assert!(other.delete(b(0)).unwrap());
        let image = crash(&disk);
        image.clear_faults();
        let found = reopen(&image, 1).unwrap();
        assert_eq!(found.open_table("t").unwrap().len(), 201);
        assert_eq!(found.open_table("u").unwrap().len(), 199);

        disk.clear_faults();
        store.checkpoint().unwrap();
        store.close().unwrap();
        drop((t, other, store));
        let found = reopen(&disk, 1).unwrap();
        assert!(found.recovery().clean);
        assert_eq!(found.open_table("u").unwrap().len(), 199);
    }
}

#[test]
fn a_log_segment_without_room_refuses_writes_by_name() {
    let (store, disk) = store(2, 1);
    let t = table(&store, "t");
    share(&disk, ".spare");
    let (count, error) = (0..100_000)
        .find_map(|n| t.put(b(n % 50), b(n)).err().map(|error| (n, error)))
        .expect("the log needs segments");
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert!(store.stats().unwrap().shards[0].poisoned.is_none());
    disk.clear_faults();
    for n in count..count + 2000 {
        t.put(b(n % 50), b(n)).unwrap();
    }
    assert_eq!(t.get(b((count + 1999) % 50)).unwrap().unwrap(), b(count + 1999));
}
