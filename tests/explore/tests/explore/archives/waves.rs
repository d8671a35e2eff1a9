//! Stores with waves, in backups, archives and the hands of the tools.

use slotcask::Index;
use slotcask::tools::{check, reshard, salvage};
use slotcask_explore::archives::transfers::bank::{Bank, SHARDS};
use slotcask_explore::archives::{Site, transfers};
use slotcask_io::SimDisk;
use std::path::Path;

const ROOT: &str = "/store";

#[test]
fn copies_of_a_bank_are_states_that_it_had() {
    let (counts, violation) = transfers::run(2, 1);
    assert_eq!(violation, None);
    let transfers::Counts { restores, backups, continued, partial_waves, .. } = counts;
    assert!([restores, backups, continued, partial_waves].iter().all(|it| *it > 0), "{counts:?}");
}

/// Replaces the files of shard 1 with those on an older disk.
fn roll_back_shard(disk: &SimDisk, older: &SimDisk) {
    let dir = Path::new(ROOT).join(slotcask_format::file_name::shard_dir(1));
    let files = |disk: &SimDisk| disk.files().into_iter().filter(|(it, _)| it.starts_with(&dir));
    files(disk).for_each(|(path, _)| disk.delete_file(&path));
    files(older).for_each(|(path, _)| disk.put_file(&path, &older.read_all(&path).unwrap()));
}

#[test]
fn a_log_without_its_part_of_a_durable_wave_is_damage() {
    for is_closed in [false, true] {
        let mut site = Site::new(1, SHARDS);
        let mut node = site.create().unwrap();
        drop(Bank::found(&node.store).unwrap());
        let mut disks = Vec::new();
        for _ in 0..2 {
            let mut bank = Bank::audit(&node.store).unwrap();
            (0..4).for_each(|_| bank.write(8).and_then(|()| node.store.sync()).unwrap());
            if is_closed {
                let disk = node.close().unwrap();
                disks.push(disk.fork());
                node = site.open(disk).unwrap();
            } else {
                disks.push(node.disk.after_kill());
            }
        }
        roll_back_shard(&disks[1], &disks[0]);
        let (env, root) = (site.env(&disks[1]), Path::new(ROOT));
        let report = check(&env, root, &mut |_, _| {}).unwrap();
        let [finding] = &report.findings[..] else { panic!("{:?}", report.findings) };
        assert!(!report.is_sound() && finding.reason.contains("proves that it was durable"));

        let findings = salvage(&env, root, Path::new("/saved")).unwrap().findings;
        assert!(findings[0].reason.ends_with("transactions may be partial"), "{findings:?}");
        let saved = site.options().open_in(env, "/saved").unwrap();
        for name in ["0", "2", "3"] {
            let lens = [&saved, &node.store].map(|store| store.open_cask(name).unwrap().len());
            assert_eq!(lens[0], lens[1], "shard {name} has lost rows");
        }
    }
}

#[test]
fn copies_keep_the_choice_of_their_source() {
    for (shards, independent, to, has_waves) in
        [(4, false, 2, true), (4, true, 2, false), (1, false, 2, true), (4, false, 1, false)]
    {
        let mut site = Site::new(1, shards);
        site.independent = independent;
        let mut node = site.create().unwrap();
        drop(Bank::found(&node.store).unwrap());
        let had_waves = node.store.has_waves();
        site.flush(&mut node).unwrap();
        node.store.backup("/backup").unwrap();
        let disk = node.close().unwrap();
        let env = site.env(&disk);
        reshard(&env, Path::new(ROOT), Path::new("/resharded"), to).unwrap();
        site.independent = false;
        assert_eq!(site.restore(None).unwrap().store.has_waves(), had_waves);
        for (path, expected) in [("/backup", had_waves), ("/resharded", has_waves)] {
            let copy = slotcask::Options::new().read_only(true).open_in(env.clone(), path).unwrap();
            assert_eq!(copy.has_waves(), expected, "{path} of {shards} shards");
            Bank::audit(&copy).unwrap();
        }
    }
}

#[test]
fn a_resharded_map_with_indexes_stays_spread() {
    const DOUBLE: Index<u64, u64> = Index::unique("double", 1, |value| vec![value * 2]);
    let mut site = Site::new(1, SHARDS);
    let node = site.create().unwrap();
    let map = node.store.map::<u64, u64>("m").unwrap();
    (0..40).for_each(|key| map.put(&key, &key).unwrap());
    node.store.indexed_map::<u64, u64>("m", &[&DOUBLE]).unwrap().build_indexes().unwrap();
    let env = site.env(&node.close().unwrap());
    reshard(&env, Path::new(ROOT), Path::new("/resharded"), 2).unwrap();
    let copy = slotcask::Options::new().background(false).open_in(env, "/resharded").unwrap();
    let map = copy.indexed_map::<u64, u64>("m", &[&DOUBLE]).unwrap();
    let before = copy.accepted(1).unwrap().sequence();
    (40..80).for_each(|key| map.put(&key, &key).unwrap());
    assert!(copy.accepted(1).unwrap().sequence() > before, "the map lies on shard 0");
    for key in [7, 77] {
        assert_eq!(map.by(&DOUBLE).get(&(key * 2)).unwrap().unwrap().0, key);
    }
}
