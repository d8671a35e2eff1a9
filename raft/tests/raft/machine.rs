//! A replicated store: applied entries, and the transfer and installation of snapshots.

use crate::common::machine::{
    command, commands, contents, fresh, get, open, put, replay_after_power_loss, states, transfer,
    twice,
};
use bytes::Bytes;
use slotcask_io::sim::CrashPlan;
use slotcask_raft::machine::StateMachine;
use slotcask_raft::store::{Operation, Query, Reply};
use slotcask_raft::{Error, LogId};
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[test]
pub fn entries_that_are_given_again_change_nothing() {
    let (disk, handler) = fresh();
    twice(&handler).unwrap();
    // Entries after a gap are refused.
    let error = handler.apply_chunk(&[command(9, 0, vec![put("k", "C")])]).unwrap_err();
    assert!(matches!(error, Error::Gap { expected: 4, given: 9 }), "{error}");
    handler.machine().sync().unwrap();
    drop(handler);
    assert_eq!(open(&disk).unwrap().last_applied(), Some(LogId::new(1, 3)));
}

#[test]
pub fn a_store_is_the_same_everywhere_whenever_the_power_went() {
    for seed in [1, 2, 3, 11] {
        crate::planted::begin_case();
        replay_after_power_loss(seed).unwrap();
    }
}

#[test]
pub fn a_snapshot_is_taken_in_and_takes_the_place_of_the_store() {
    let ((_one, from), (two, to)) = (fresh(), fresh());
    let entries = commands(4, 60);
    from.apply_chunk(&entries).unwrap();
    to.apply_chunk(&entries[..7]).unwrap();
    let applied = transfer(&from, &to).unwrap();
    assert_eq!(applied.last, Some(LogId::new(1, 60)));
    assert_eq!(contents(&to).unwrap(), contents(&from).unwrap());
    assert_eq!((to.last_applied(), to.pending_range()), (applied.last, 61..61));
    // The receiver keeps the snapshot as its own, and continues after it, also after a restart.
    assert_eq!(to.newest_snapshot().unwrap().unwrap().applied, applied);
    to.apply_chunk(&[command(61, 0, vec![put("key-1", "new")])]).unwrap();
    to.machine().sync().unwrap();
    drop(to);
    let to = open(&two).unwrap();
    assert_eq!(
        (get(&to, "key-1"), to.last_applied()),
        (Some("new".into()), Some(LogId::new(1, 61)))
    );
    // An older snapshot is refused.
    let old = from.newest_snapshot().unwrap().unwrap();
    assert!(matches!(to.offer_snapshot(9, &old), Err(Error::OldSnapshot { .. })));
}

/// A simulated machine repeats its random numbers after each restart, and with them the ids of its snapshots.
#[test]
fn a_transfer_resumes_only_for_the_same_snapshot() {
    let (disk, to) = (fresh().0, fresh().1);
    let restart = |indexes: std::ops::Range<u64>| {
        let from = open(&disk).unwrap();
        for index in indexes {
            from.apply_chunk(&[command(
                index,
                0,
                vec![put(&index.to_string(), &"v".repeat(1000))],
            )])
            .unwrap();
        }
        from.machine().sync().unwrap();
        (from.create_snapshot().unwrap(), from)
    };
    restart(1..2);
    let first = restart(2..3).0;
    to.offer_snapshot(1, &first).unwrap();
    let (second, from) = restart(3..40);
    assert_eq!(first.id, second.id);
    let (mut ack, reader) =
        (to.offer_snapshot(2, &second).unwrap(), from.load_snapshot(2).unwrap().unwrap());
    while !ack.complete {
        let next = to.receive_chunk(&reader.chunk(ack.next).unwrap().unwrap()).unwrap();
        assert!(next.next > ack.next, "the transfer stands still");
        ack = next;
    }
    assert_eq!(to.install(&to.finish_receiving().unwrap()).unwrap(), second.applied);
}

#[test]
fn an_installation_is_all_or_nothing() {
    let ((_one, from), (two, to)) = (fresh(), fresh());
    let entries = commands(8, 40);
    let states = states(&entries);
    from.apply_chunk(&entries).unwrap();
    from.create_snapshot().unwrap();
    to.apply_chunk(&entries[..5]).unwrap();
    to.machine().sync().unwrap();
    let meta = from.newest_snapshot().unwrap().unwrap();
    let mut ack = to.offer_snapshot(1, &meta).unwrap();
    let reader = from.load_snapshot(1).unwrap().unwrap();
    while !ack.complete {
        ack = to.receive_chunk(&reader.chunk(ack.next).unwrap().unwrap()).unwrap();
    }
    let received = to.finish_receiving().unwrap();
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let taken = cuts.clone();
    two.watch(move |disk| taken.lock().unwrap().push(disk));
    to.install(&received).unwrap();
    two.unwatch();
    let mut found = [0, 0];
    let count = cuts.lock().unwrap().len();
    for (at, cut) in cuts.lock().unwrap().iter().enumerate() {
        for mut plan in
            [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(at as u64)]
        {
            let handler = open(&cut.crash(&mut plan))
                .unwrap_or_else(|error| panic!("call {at}, {plan:?}: {error}"));
            let last = handler.last_applied();
            let last = last.unwrap_or_else(|| panic!("call {at} of {count}, {plan:?}: empty"));
            let last = last.index as usize;
            assert!(last == 5 || last == 40, "call {at}, {plan:?}: {last}");
            assert_eq!(contents(&handler).unwrap(), states[last], "call {at}, {plan:?}");
            found[usize::from(last == 40)] += 1;
        }
    }
    assert!(found[0] > 0 && found[1] > 0, "{found:?}");
}

#[test]
fn a_killed_snapshot_does_not_block_the_next_one() {
    let (disk, handler) = fresh();
    handler.apply_chunk(&commands(8, 5)).unwrap();
    handler.machine().sync().unwrap();
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let taken = cuts.clone();
    disk.watch(move |disk| taken.lock().unwrap().push(disk));
    let expected = handler.create_snapshot().unwrap().applied;
    disk.unwatch();
    for (at, cut) in cuts.lock().unwrap().iter().enumerate() {
        let created = open(&cut.after_kill()).unwrap().create_snapshot();
        assert_eq!(created.unwrap_or_else(|error| panic!("call {at}: {error}")).applied, expected);
    }
}

/// openraft does this at the start after a crash during an installation.
#[test]
fn a_snapshot_of_the_handler_itself_is_installed_without_a_copy() {
    let ((_one, from), (disk, to)) = (fresh(), fresh());
    from.apply_chunk(&commands(8, 40)).unwrap();
    from.create_snapshot().unwrap();
    let received = to.copy_snapshot(&from.load_snapshot(1).unwrap().unwrap()).unwrap();
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let taken = cuts.clone();
    disk.watch(move |disk| taken.lock().unwrap().push(disk));
    to.install(&received).unwrap();
    disk.unwatch();
    let has_snapshot = |cut: &slotcask_io::SimDisk| {
        let disk = cut.after_kill();
        let handler = open(&disk).unwrap();
        handler.load_snapshot(0).unwrap().map(|reader| (disk, handler, reader))
    };
    let (disk, to, reader) = cuts.lock().unwrap().iter().find_map(has_snapshot).unwrap();
    let files = disk.files().len();
    let received = to.copy_snapshot(&reader).unwrap();
    assert_eq!(disk.files().len(), files);
    to.install(&received).unwrap();
    assert_eq!(contents(&to).unwrap(), contents(&from).unwrap());
}

#[test]
fn snapshots_are_kept_as_long_as_they_are_read() {
    let (_disk, handler) = fresh();
    handler.apply_chunk(&[command(1, 0, vec![put("k", "1")])]).unwrap();
    handler.create_snapshot().unwrap();
    let reader = handler.load_snapshot(1).unwrap().unwrap();
    for index in 2..6 {
        handler.apply_chunk(&[command(index, 0, vec![put("k", "2")])]).unwrap();
        let meta = handler.create_snapshot().unwrap();
        assert_eq!(meta.applied.last, Some(LogId::new(1, index)));
    }
    assert_eq!(reader.meta().applied.last, Some(LogId::new(1, 1)));
    let sent: u64 = reader.clone().map(|chunk| u64::from(chunk.unwrap().len)).sum();
    assert_eq!(sent, reader.meta().size());
    drop(reader);
    assert_eq!(handler.clean_up().unwrap(), 1);
    assert_eq!(handler.clean_up().unwrap(), 0);
}

/// A snapshot exists at every moment, while one thread replaces it and another receives a transfer.
#[test]
fn a_snapshot_can_be_opened_while_it_is_replaced() {
    let ((_one, from), (_two, handler)) = (fresh(), fresh());
    from.apply_chunk(&commands(4, 2)).unwrap();
    let mut offered = from.create_snapshot().unwrap();
    handler.apply_chunk(&[command(1, 0, vec![put("k", "1")])]).unwrap();
    handler.create_snapshot().unwrap();
    std::thread::scope(|scope| {
        let maker = scope.spawn(|| (0..300).for_each(|_| drop(handler.create_snapshot().unwrap())));
        while !maker.is_finished() {
            offered.id[0] ^= 1;
            handler.offer_snapshot(1, &offered).unwrap();
            let reader = handler.load_snapshot(1).unwrap().expect("there is a snapshot");
            assert!(reader.chunk(0).unwrap().is_some());
        }
    });
}

#[test]
fn time_is_that_of_the_commands() {
    let (_disk, handler) = fresh();
    let (table, key) = ("a".to_owned(), Bytes::from_static(b"k"));
    let put_until = |expires_ms| Operation::Put {
        table: table.clone(),
        key: key.clone(),
        value: Bytes::from_static(b"v"),
        expires_ms: Some(expires_ms),
    };
    handler.apply_chunk(&[command(1, 100, vec![put_until(200)])]).unwrap();
    assert_eq!(get(&handler, "k"), Some("v".into()));
    // A command with an earlier time does not set the time back.
    handler.apply_chunk(&[command(2, 200, vec![]), command(3, 150, vec![])]).unwrap();
    assert_eq!(get(&handler, "k"), None);
    let expire = Operation::DeleteExpired { table: table.clone() };
    let replies = handler.apply_chunk(&[command(4, 0, vec![expire])]).unwrap();
    assert_eq!(Reply::decode(replies[0].as_ref().unwrap()), Ok(Reply::Done { removed: 1 }));
    let query = Query { table, key };
    assert_eq!(handler.read(&query.encode()).unwrap(), None);
}

#[test]
fn whoever_waits_for_an_entry_is_told() {
    let (_disk, handler) = fresh();
    handler.update_pending(2);
    assert_eq!(handler.pending_range(), 0..3);
    assert!(matches!(
        handler.wait_applied(2, Duration::ZERO),
        Err(Error::TimedOut { index: 2, last: None })
    ));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| handler.wait_applied(2, Duration::from_secs(60)));
        handler.apply_chunk(&[command(1, 0, vec![put("k", "1")]), command(2, 0, vec![])]).unwrap();
        assert_eq!(waiting.join().unwrap().unwrap(), LogId::new(1, 2));
    });
    assert_eq!(handler.machine().applied().unwrap().last, Some(LogId::new(1, 2)));
    assert_eq!(handler.pending_range(), 3..3);
}
