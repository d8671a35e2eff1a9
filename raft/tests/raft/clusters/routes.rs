//! Requests with a tag reach the extension of a route, and are applied once.

use super::trio::{PATIENCE, RUNTIME, addresses, options};
use bytes::Bytes;
use slotcask::Store;
use slotcask_raft::Cluster;
use slotcask_raft::cluster::{Application, Evaluated, Extension, Route, Running};
use slotcask_raft::store::WriteSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Counts its requests in a table. In the first batch of several requests, it leaves out the last answer.
#[derive(Debug, Default)]
struct Counter {
    was_short: AtomicBool,
}

fn count_in(store: &Store) -> usize {
    let value = store.open_cask("counts").unwrap().get("count").unwrap();
    value.map_or(0, |value| usize::from_le_bytes(value.try_into().unwrap()))
}

impl Extension for Counter {
    fn run(
        &self,
        (store, _): (&Store, u64),
        requests: &[Bytes],
        writes: &mut WriteSet,
        _: usize,
    ) -> Vec<Bytes> {
        writes.put("counts", b"count", &(count_in(store) + requests.len()).to_le_bytes(), None);
        let is_short = requests.len() > 1 && !self.was_short.swap(true, Ordering::Relaxed);
        requests[..requests.len() - usize::from(is_short)].to_vec()
    }

    fn read(&self, _: &Bytes) -> Option<Running> {
        None
    }
}

struct Unused;

impl Application for Unused {
    fn run(&self, _: &Store, requests: &[Bytes], _: usize) -> Evaluated {
        panic!("requests with the tag have reached the application: {requests:?}")
    }
}

#[test]
fn a_missing_answer_discards_a_batch_that_has_only_tagged_requests() {
    let (dir, own, counter) =
        (tempfile::tempdir().unwrap(), addresses(1), Arc::<Counter>::default());
    let options = options(&own, &own[0]).route(Route::new(b"#", counter.clone()));
    let member = Cluster::start(dir.path(), &options, Arc::new(Unused)).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    member.cask("counts").unwrap().put("other", "").unwrap();
    let mut sent = 0;
    while !counter.was_short.load(Ordering::Relaxed) {
        assert!(sent < 10_000, "no two requests have shared a batch");
        for running in [(); 50].map(|()| member.run("#")) {
            assert_eq!(RUNTIME.block_on(running).unwrap(), "#");
            sent += 1;
        }
    }
    assert_eq!(count_in(&member.store()), sent);
}
