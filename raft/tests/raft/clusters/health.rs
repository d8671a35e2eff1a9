//! A member notices that its store is damaged, that its directory is an old copy, or that one of its tasks has panicked.

use super::trio::{PATIENCE, Trio, addresses, ask, options, settled, wait_for};
use slotcask::Options;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::Cluster;
use slotcask_testing::files::picture_of_dir;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Changes the first byte of each occurrence of `text` in the files below `dir`.
fn damage(dir: &Path, text: &[u8]) {
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            damage(&path, text);
        // The store may rename its spare files meanwhile.
        } else if let Ok(mut file) = std::fs::File::options().read(true).write(true).open(path) {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).unwrap();
            for (at, _) in bytes.windows(text.len()).enumerate().filter(|(_, part)| *part == text) {
                file.write_all_at(b"?", at as u64).unwrap();
            }
        }
    }
}

#[test]
fn a_leader_with_a_damaged_record_hands_over_and_is_named() {
    const NAME: &str = "the key that gets damaged";
    let (trio, damaged, other) = (Trio::unstarted(), 0, 1);
    // The rows of a founder's store are on its disk, and not in its memory.
    let store = Options::new().log_size(8 << 20).open(trio.dir_of(damaged)).unwrap();
    let table = store.cask("counters").unwrap();
    table.put(NAME, "1").unwrap();
    for number in 0..20 {
        table.put(number.to_string(), [7; 10_000]).unwrap();
    }
    store.close().unwrap();
    let trio = trio.started();
    trio.lead(damaged);
    damage(&trio.dir_of(damaged).join("data"), NAME.as_bytes());
    let table = trio.member(damaged).store().open_cask("counters").unwrap();
    assert!(table.get(NAME).unwrap_err().is_corruption());
    trio.leader_but(damaged);
    let warning = format!("{}: its store is damaged", trio.addresses[damaged]);
    for at in [damaged, other] {
        let warns = || trio.member(at).status().warnings.concat().contains(&warning);
        wait_for("a warning", || warns().then_some(()));
    }
}

#[test]
fn a_member_on_an_old_copy_ends_and_is_named() {
    let mut trio = Trio::new();
    let old = trio.roles()[1];
    trio.stop(old);
    let copy = picture_of_dir(&trio.dir_of(old));
    // Only the leader that has sent the later entries misses them, and a loaded machine may elect another one.
    let trouble = wait_for("a leader that stays", || {
        trio.start(old);
        let leader = trio.leader();
        let term = trio.member(leader).status().term;
        let before = trio.member(leader).status().members.iter().filter_map(|it| it.matched).max();
        settled(|| ask(trio.member(leader), "count")).unwrap();
        let stays = |trio: &Trio| {
            let status = trio.members[leader].as_ref().map(Cluster::status);
            status.is_some_and(|it| it.is_leader() && it.term == term)
        };
        wait_for("an acknowledgement", || {
            let status = trio.member(leader).status();
            // The status may still be that from before the write.
            (!stays(&trio) || status.members.iter().all(|it| it.matched > before)).then_some(())
        });
        trio.stop(old);
        // The files keep their places, as when a disk returns to a snapshot.
        for (path, _) in picture_of_dir(&trio.dir_of(old)) {
            if !copy.iter().any(|(kept, _)| *kept == path) {
                Env::system(OsOptions::default()).disk.remove(&path).unwrap();
            }
        }
        for (path, bytes) in &copy {
            let file = std::fs::File::options().write(true).create(true).truncate(true).open(path);
            file.unwrap().write_all_at(bytes, 0).unwrap();
        }
        trio.start(old);
        let trouble = wait_for("the end of the member", || {
            let trouble = trio.member(old).status().trouble;
            (trouble.is_some() || !stays(&trio)).then_some(trouble)
        });
        trio.members[old] = None;
        trouble
    });
    assert!(trouble.contains("old copy") && trouble.contains("empty directory"), "{trouble}");
    for at in (0..3).filter(|at| *at != old) {
        wait_for("a warning", || {
            let members = trio.member(at).status().members;
            let member = members.iter().find(|it| it.address == trio.addresses[old])?;
            (!member.is_reachable && member.warnings.first()?.contains("old copy")).then_some(())
        });
    }
    std::fs::remove_dir_all(trio.dir_of(old)).unwrap();
    trio.start(old);
    trio.member(old).wait_ready(PATIENCE).unwrap();
    let values = trio.values("count");
    assert!(values.iter().all(|value| *value > 0 && *value == values[0]), "{values:?}");
}

#[test]
fn a_panic_on_a_thread_of_the_cluster_stops_its_member() {
    let (dir, founders) = (tempfile::tempdir().unwrap(), addresses(2));
    let members = [0, 1].map(|at: usize| {
        let options = options(&founders, &founders[at]).on_broadcast(|_| panic!("a planned panic"));
        Cluster::open(dir.path().join(at.to_string()), &options).unwrap()
    });
    members.iter().for_each(|member| member.wait_ready(PATIENCE).unwrap());
    members[0].broadcast("hello");
    let trouble = wait_for("the stop", || members[1].status().trouble);
    assert!(trouble.contains("panicked"), "{trouble}");
    members[1].wait_ready(PATIENCE).unwrap_err();
    assert_eq!(members[0].status().trouble, None);
}
