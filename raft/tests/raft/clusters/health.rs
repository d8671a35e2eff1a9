//! A member notices that its store is damaged, or that one of its tasks has panicked.

use super::trio::{PATIENCE, Trio, addresses, options, wait_for};
use slotcask::Options;
use slotcask_raft::Cluster;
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
