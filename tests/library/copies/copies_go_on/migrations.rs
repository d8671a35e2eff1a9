//! A follower is promoted during a migration, with one shard as far ahead of the other as replication allows.

use super::{Process, SHARDS, options, source};
use crate::common::{ROOT, world};
use slotcask::Store;
use slotcask::parts::CopyOutcome;

fn migrate(store: &Store) -> bool {
    let (old, new) =
        (store.map::<u32, u32>("old").unwrap(), store.large_map::<u32, u32>("new").unwrap());
    let has_run = store.migrate_rows("001", &old, &new, |key, value| Some((key, value))).unwrap();
    assert!(new.iter().map(Result::unwrap).eq((0..600).zip(0..)));
    has_run
}

#[test]
fn a_promoted_follower_completes_a_migration() {
    let store = options().shards(SHARDS).history_size(4 << 20).open_in(world(1).0, ROOT).unwrap();
    store.map::<u32, u32>("old").unwrap().put_many(&Vec::from_iter((0..600).zip(0..))).unwrap();
    store.sync().unwrap();
    let (first, source) = (world(2).1, source(&store));
    let mut follower = Process::start(&first, 3);
    follower.finish(&store);
    follower.stop();
    assert!(migrate(&store));
    store.sync().unwrap();
    for sessions in 1..100 {
        let follower = Process::start(&first.fork(), 4);
        for shard in [1, 0].into_iter().cycle().take(sessions) {
            // Shard 1 gets few records at a time.
            follower.session_with(&source, shard, if shard == 0 { usize::MAX } else { 2 });
        }
        follower.dir.turned(&follower.target, CopyOutcome::Stop).unwrap();
        follower.dir.close();
        if !migrate(&follower.dir.promote().unwrap()) {
            return;
        }
    }
    panic!("the follower never gets the end of the migration");
}
