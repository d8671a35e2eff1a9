//! A read-only store beside a writer: its handles, its snapshots, and the files that the writer keeps for it.

use crate::common::{ROOT, assert_says, picture, timed_world, tiny};
use slotcask::{CaskOptions, Error, Options, Store};
use slotcask_io::sim::{OpFilter, OpKind, SimClock};
use slotcask_io::{Disk, Env, SimDisk};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

struct Scene {
    env: Env,
    disk: SimDisk,
    clock: Arc<SimClock>,
    writer: Store,
}

impl Scene {
    fn new(shards: u32) -> Self {
        let (env, disk, clock) = timed_world(1);
        Self { writer: tiny(shards).open_in(env.clone(), ROOT).unwrap(), env, disk, clock }
    }

    fn reader(&self) -> Store {
        Options::new().read_only(true).value_cache(0).open_in(self.env.clone(), ROOT).unwrap()
    }

    /// Replaces all rows and all files of a map.
    fn rewrite(&self, version: u8) {
        let map = self.writer.map::<u8, Vec<u8>>("rows").unwrap();
        (0..60).for_each(|key| map.put(&key, &vec![version; 1000]).unwrap());
        self.writer.rotate().and_then(|()| self.writer.checkpoint()).unwrap();
        self.writer.merge().unwrap();
    }

    /// The bytes that the writer keeps after it has looked for readers.
    fn kept_bytes(&self) -> u64 {
        self.clock.advance(Duration::from_secs(1));
        self.writer.poll().unwrap();
        self.writer.stats().unwrap().shards[0].kept_for_readers_bytes
    }
}

#[test]
fn handles_follow_a_refresh_while_snapshots_and_iterators_keep_their_state() {
    let scene = Scene::new(2);
    let counts = scene.writer.fixed_map::<u64, u64>("counts").unwrap();
    counts.put(&1, &1).unwrap();
    scene.rewrite(1);
    let reader = scene.reader();
    let (rows, seen) = (
        reader.map::<u8, Vec<u8>>("rows").unwrap(),
        reader.fixed_map::<u64, u64>("counts").unwrap(),
    );
    let (snapshot, mut iter) = (reader.snapshot().unwrap(), rows.iter());
    assert_eq!(iter.next().unwrap().unwrap().1[0], 1);
    counts.put(&1, &2).unwrap();
    scene.rewrite(2);
    assert_eq!((rows.get(&7).unwrap().unwrap()[0], seen.get(&1).unwrap()), (1, Some(1)));
    assert!(reader.refresh().unwrap());
    scene.rewrite(3);
    assert_eq!((rows.get(&7).unwrap().unwrap()[0], seen.get(&1).unwrap()), (2, Some(2)));
    assert_eq!(rows.at(&snapshot).get(&7).unwrap().unwrap()[0], 1);
    assert_eq!(iter.filter(|row| row.as_ref().unwrap().1[0] == 1).count(), 59);
    assert!(matches!(rows.put(&1, &vec![]), Err(Error::ReadOnly { .. })));
    assert!(reader.recovery().beside_writer && !scene.writer.refresh().unwrap());
    reader.close().unwrap();
    assert!(matches!((reader.refresh(), rows.get(&7)), (Err(Error::Closed), Err(Error::Closed))));
}

#[test]
fn a_handle_stands_for_the_table_that_has_its_name() {
    let scene = Scene::new(2);
    let put = |name, value| scene.writer.map::<u8, u32>(name).unwrap().put(&1, &value).unwrap();
    put("prices", 10);
    put("gone", 0);
    let reader = scene.reader();
    let [prices, gone] = ["prices", "gone"].map(|name| reader.map::<u8, u32>(name).unwrap());
    let before = reader.snapshot().unwrap();
    put("import", 20);
    put("new", 30);
    scene.writer.rename_table("import", "prices").unwrap();
    scene.writer.drop_table("gone").unwrap();
    reader.refresh().unwrap();
    assert_eq!(
        [prices.get(&1).unwrap(), prices.at(&before).get(&1).unwrap()],
        [Some(20), Some(10)]
    );
    assert!(matches!(gone.get(&1), Err(Error::TableDropped { .. })));
    assert_eq!(gone.at(&before).get(&1).unwrap(), Some(0));
    let new = reader.map::<u8, u32>("new").unwrap();
    assert_eq!(new.get(&1).unwrap(), Some(30));
    assert!(matches!(new.at(&before).get(&1), Err(Error::SnapshotOver { .. })));
    scene.writer.drop_table("prices").unwrap();
    scene.writer.map::<u8, i32>("prices").unwrap().put(&1, &-1).unwrap();
    reader.refresh().unwrap();
    assert!(matches!(prices.get(&1), Err(Error::SchemaMismatch { .. })));
}

#[test]
fn a_refresh_without_a_change_reads_a_few_blocks_and_a_reader_writes_nothing() {
    let scene = Scene::new(1);
    scene.rewrite(1);
    let before = picture(&scene.disk);
    let reader = scene.reader();
    let reads = || scene.disk.op_count(OpFilter::Kind(OpKind::Read));
    let opened = reads();
    assert!(!reader.refresh().unwrap());
    assert!(reads() - opened <= 6, "{} reads", reads() - opened);
    assert!(before == picture(&scene.disk));
}

#[test]
fn a_writer_keeps_only_the_files_of_its_readers_and_only_while_they_run() {
    let scene = Scene::new(1);
    scene.rewrite(1);
    let reader = scene.reader();
    scene.rewrite(2);
    let kept = scene.kept_bytes();
    assert!(kept >= 60_000, "{kept}");
    (3..8).for_each(|version| scene.rewrite(version));
    assert_eq!(scene.kept_bytes(), kept, "later files are of no use to the reader");
    reader.refresh().unwrap();
    assert_eq!(scene.kept_bytes(), 0);
    scene.rewrite(8);
    let files = scene.disk.files().len();
    drop(reader);
    assert!(scene.kept_bytes() == 0 && scene.disk.files().len() < files);
}

#[test]
fn the_holder_of_a_plain_lock_refuses_readers() {
    let Scene { env, disk, writer, .. } = Scene::new(1);
    writer.close().unwrap();
    let open =
        || Options::new().read_only(true).lock_timeout(Duration::ZERO).open_in(env.clone(), ROOT);
    // Earlier releases take this lock and nothing else.
    let earlier = disk.lock(&Path::new(ROOT).join("LOCK")).unwrap();
    assert!(matches!(open(), Err(Error::Locked { .. })));
    drop(earlier);
    assert!(!open().unwrap().recovery().beside_writer);
}

#[test]
fn a_reader_keeps_its_store_when_another_takes_the_directory() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("s");
    let create =
        |value| Store::open(&dir).unwrap().map::<u8, u8>("m").unwrap().put(&1, &value).unwrap();
    create(1);
    let reader = Options::new().read_only(true).open(&dir).unwrap();
    let map = reader.map::<u8, u8>("m").unwrap();
    // On Windows, the standard library removes a directory with open files only on NTFS.
    Options::new().env().disk.remove_dir_all(&dir).unwrap();
    create(2);
    assert_says(&reader.refresh().unwrap_err(), &["another store"]);
    assert_eq!(map.get(&1).unwrap(), Some(1));
}

#[test]
fn a_reader_whose_shard_was_replaced_is_told_to_refresh() {
    let home = tempfile::tempdir().unwrap();
    let (dir, copy) = (home.path().join("s"), home.path().join("copy"));
    let writer = Store::open(&dir).unwrap();
    writer.large("t").unwrap().put("key", "value").unwrap();
    writer.checkpoint().and_then(|()| writer.backup(&copy)).and_then(|_| writer.close()).unwrap();
    let reader = Options::new().read_only(true).open(&dir).unwrap();
    // A follower installs its new copy in this way.
    let disk = Options::new().env().disk;
    disk.remove_dir_all(&dir.join("shard-000")).unwrap();
    disk.rename(&copy.join("shard-000"), &dir.join("shard-000")).unwrap();
    let table = reader.large("t").unwrap();
    assert!(matches!(table.get("key"), Err(Error::SnapshotOver { .. })));
    assert!(reader.refresh().unwrap());
    assert_eq!(table.get("key").unwrap().unwrap(), b"value");
}

/// The backup runs ahead of its source. A follower that took its position for the leader's would skip later writes.
#[cfg(feature = "replication")]
#[test]
fn a_leader_refuses_the_backup_of_its_bulk_load_as_a_follower() {
    const ROWS: u32 = 30_000;
    let home = tempfile::tempdir().unwrap();
    let (dir, backup) = (home.path().join("s"), home.path().join("backup"));
    let writer = Store::open(&dir).unwrap();
    let table = writer.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
    let rows = |keys: std::ops::Range<u32>| keys.map(|key| (format!("{key:08}"), [1; 40]));
    table.load(rows(0..ROWS)).unwrap();
    let reader = Options::new().read_only(true).open(&dir).unwrap();
    assert!(reader.has_too_few_sequences());
    reader.backup(&backup).unwrap();
    assert!(
        slotcask::tools::check(&Options::new().env(), &backup, &mut |_, _| {}).unwrap().is_sound()
    );
    assert_eq!(
        Options::new().read_only(true).open(&backup).unwrap().cask("t").unwrap().len(),
        u64::from(ROWS)
    );
    let leader =
        slotcask::Leader::start(&writer, slotcask::LeaderOptions::new(([127, 0, 0, 1], 0).into()))
            .unwrap();
    table.put_many(&Vec::from_iter(rows(ROWS..3 * ROWS))).unwrap();
    let follower = Options::new().leader_addr(leader.address()).open(&backup).unwrap();
    let refusal = || follower.follower().unwrap().status().last_error.unwrap_or_default();
    crate::layers::until("the refusal", || refusal().contains("with an empty directory"));
    assert!(follower.wait_for(&writer.position().unwrap(), Duration::ZERO).is_err());
}
