//! One flush of a log with several segments and openings is damaged. The error of the opening must name that segment,
//! and not the healthy one at which the damage shows.

use crate::common::{ROOT, crash_keeping_all, files_named, tiny, world};
use slotcask::{Error, Options};
use slotcask_format::BLOCK_SIZE;
use slotcask_format::flush::FLUSH_MAGIC;
use slotcask_io::sim::env_of;
use slotcask_io::{AlignedBuf, Disk, OpenMode, SimDisk};

fn options() -> Options {
    tiny(1).segment_size(32 << 10).log_size(1 << 20)
}

/// Writes in three openings, each of which ends without a close.
fn written() -> SimDisk {
    let (_, mut disk) = world(1);
    for (opening, flushes) in [(0, 9), (1, 2), (2, 9)] {
        let store = options().open_in(env_of(opening, &disk), ROOT).unwrap();
        let table = store.cask("t").unwrap();
        (0..flushes).for_each(|key| table.put([key], [7; 200]).unwrap());
        disk = crash_keeping_all(&disk);
    }
    disk
}

#[test]
fn the_error_names_the_damaged_segment() {
    let (disk, mut refused) = (written(), 0);
    let segments = files_named(&disk, 0, ".segment");
    assert!(segments.len() >= 5, "{segments:?}");
    for path in &segments {
        let bytes = disk.read_all(path).unwrap();
        let blocks = bytes.chunks(BLOCK_SIZE).enumerate();
        for (number, block) in
            blocks.filter(|(_, block)| block[16..20] == FLUSH_MAGIC.to_le_bytes())
        {
            // The header's checksum, the magic number, and the body.
            for byte in [0, 17, 200] {
                let (damaged, mut block) = (disk.fork(), AlignedBuf::copy_of(block));
                block[byte] ^= 4;
                let offset = (number * BLOCK_SIZE) as u64;
                damaged.open(path, OpenMode::ReadWrite).unwrap().write_at(offset, &block).unwrap();
                // The last flush before a crash may be torn, so its damage is no error.
                let Err(error) = options().open_in(env_of(9, &damaged), ROOT) else { continue };
                let is_named = matches!(&error, Error::Corrupt { path: named, at, .. } if named == path && *at == offset);
                assert!(is_named, "byte {byte} at {offset} of {}: {error}", path.display());
                refused += 1;
            }
        }
    }
    assert!(refused > 40, "{refused}");
}
