//! A new follower skips sequences while the shard's thread writes an idle flush. The watermark in
//! that flush's header must stay correct.

use crate::common::{config, fresh, write};
use slotcask_format::flush::{FLUSH_IDLE, FLUSH_MAGIC, FlushHeader};
use slotcask_io::{AlignedBuf, OpenMode, SimOptions};
use std::path::Path;
use zerocopy::FromBytes;

#[test]
fn a_flush_that_waits_does_not_prove_what_was_left_out() {
    let (env, disk, log) = fresh(&config(0), SimOptions::default());
    write(&log, 3, 50);
    while log.lock().prepared() < 2 {
        log.prepare().unwrap();
    }
    {
        let mut guard = log.lock();
        assert!(guard.append_idle_flush(FLUSH_IDLE));
        assert!(guard.skip_to(10));
    }
    write(&log, 1, 50);
    let (mut idle, mut last) = (0, 0);
    let is_segment = |path: &Path| path.extension().is_some_and(|ending| ending == "segment");
    for (path, len) in disk.files().into_iter().filter(|(path, _)| is_segment(path)) {
        let mut bytes = AlignedBuf::zeroed(len as usize);
        env.disk.open(&path, OpenMode::Read).unwrap().read_at(0, &mut bytes).unwrap();
        for block in bytes.chunks(4096) {
            let Ok((header, _)) = FlushHeader::read_from_prefix(block) else { continue };
            if header.magic.get() != FLUSH_MAGIC {
                continue;
            }
            let (first, durable) = (header.first_sequence.get(), header.durable_sequence.get());
            assert!(durable < first, "a flush from {first} on says that {durable} is durable");
            idle += usize::from(header.flags.get() == FLUSH_IDLE);
            last = last.max(first);
        }
    }
    assert_eq!((idle, last), (1, 10));
}
