//! Sequences of failures in which other replicated stores have lost writes, or returned stale ones.

use super::trio::{PATIENCE, RUNTIME, SEGMENT, Trio, addresses, ask, settled, start, wait_for};
use slotcask::WriteOptions;
use slotcask_io::sim::env_of;
use slotcask_io::{Env, OsOptions};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::cluster::watch::{Event, EventKind, Watcher};
use slotcask_raft::cluster::{Change, Lock};
use slotcask_raft::machine::StateMachine;
use slotcask_raft::store::{Head, Payload, Stamp, TableMachine, WriteSet};
use slotcask_raft::{Entry, Error, LogId};
use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_MS: i64 = 3_600_000;

#[test]
fn a_write_whose_answer_is_lost_is_not_repeated() {
    let trio = Trio::relayed();
    let [_, follower, _] = trio.roles();
    // The leader closes the follower's connections while it runs this request.
    let name = follower.to_string();
    let outcome = ask(trio.member(follower), name.clone());
    // The request succeeds if the follower has become the leader meanwhile.
    assert_matches!(outcome, Err(Error::Consensus { .. }) | Ok(_));
    settled(|| ask(trio.member(follower), "later")).unwrap();
    assert_eq!(trio.values(&name), [1; 3]);
}

#[test]
fn a_leader_in_a_minority_answers_with_errors_and_no_stale_read() {
    let trio = Trio::relayed();
    let [old, other, _] = trio.roles();
    let open = |at: usize| settled(|| trio.member(at).map::<String, u32>("map")).unwrap();
    let (stale, current) = (open(old), open(other));
    settled(|| stale.put("key", &1)).unwrap();
    trio.relays().isolate(old);
    std::thread::scope(|scope| {
        let write = scope.spawn(|| stale.put("lost", &1));
        trio.leader_but(old);
        settled(|| current.put("key", &2)).unwrap();
        assert_matches!(stale.get("key").unwrap_err(), Error::NotLeader { .. });
        write.join().unwrap().unwrap_err();
    });
    assert_eq!(trio.member(old).status().leader, None);
    trio.relays().heal();
    assert_eq!(settled(|| stale.get_many(&["key", "lost"])).unwrap(), [Some(2), None]);
}

#[test]
fn a_change_of_the_members_in_a_partition_makes_no_second_majority() {
    let trio = Trio::relayed();
    let [old, one, other] = trio.roles();
    trio.relays().isolate(old);
    for at in [one, other] {
        let remove = Change::Remove { address: trio.addresses[at].clone() };
        RUNTIME.block_on(trio.member(old).change(remove)).unwrap_err();
    }
    trio.leader_but(old);
    trio.relays().heal();
    trio.equal_rows();
    assert_eq!(trio.member(old).status().members.iter().filter(|member| member.votes).count(), 3);
}

#[test]
fn a_restarted_leader_begins_a_new_term() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let term = |expected: &str| {
        let member = start(dir.path(), &own, &own[0]).unwrap();
        assert_eq!(ask(&member, "count").unwrap(), expected);
        member.status().term
    };
    assert!(term("1") < term("2"));
}

#[test]
fn an_empty_disk_does_not_vote_while_the_others_are_down() {
    let mut trio = Trio::new();
    let [leader, wiped, behind] = trio.roles();
    trio.stop(behind);
    settled(|| ask(trio.member(leader), "kept")).unwrap();
    let kept = trio.values("kept")[0];
    trio.stop(wiped);
    trio.stop(leader);
    std::fs::remove_dir_all(trio.dir_of(wiped)).unwrap();
    // If the wiped member could vote, the member that lacks the write would become the leader.
    trio.start(behind);
    trio.start(wiped);
    assert!(trio.member(behind).wait_ready(Duration::from_millis(1500)).is_err());
    assert_eq!(trio.member(wiped).status().cluster, None);
    trio.start(leader);
    trio.member(wiped).wait_ready(PATIENCE).unwrap();
    wait_for("the replacement", || {
        let members = trio.member(leader).status().members;
        (members.len() == 3 && members.iter().any(|one| one.id == trio.member(wiped).status().id))
            .then_some(())
    });
    assert_eq!(trio.values("kept"), [kept; 3]);
}

#[test]
fn a_clock_that_is_an_hour_off_is_named_and_ends_no_value() {
    let mut trio = Trio::new();
    let [wrong, other, _] = trio.roles();
    let map = settled(|| trio.member(other).map::<String, u32>("map")).unwrap();
    let put =
        |key: &str, ttl| settled(|| map.put_with(key, &1, &WriteOptions::new().ttl(ttl))).unwrap();
    put("before", HOUR / 2);
    for (offset_ms, text) in
        [(HOUR_MS, "s ahead of that of most"), (-HOUR_MS, "s behind that of most")]
    {
        trio.clocks[wrong].1.store(offset_ms, Ordering::Relaxed);
        // Restart the member, because opening the store also reads the clock.
        trio.stop(wrong);
        trio.start(wrong);
        trio.lead(wrong);
        wait_for(text, || {
            trio.member(wrong).status().warnings.concat().contains(text).then_some(())
        });
        put(text, HOUR / 2);
        put("short", Duration::from_millis(20));
        wait_for("an expiry", || settled(|| map.get("short")).unwrap().is_none().then_some(()));
    }
    trio.lead(other);
    for pair in &map {
        let left =
            settled(|| map.expiry(&pair.clone().unwrap().0)).unwrap().unwrap().left().unwrap();
        assert!(left > HOUR / 4 && left < HOUR, "{left:?}");
    }
    assert_eq!(trio.equal_rows(), 4);
}

#[test]
fn an_expired_row_does_not_revive_after_a_failover() {
    let mut trio = Trio::new();
    let [leader, other, _] = trio.roles();
    let map = settled(|| trio.member(other).map::<String, u32>("map")).unwrap();
    settled(|| map.put_with("key", &1, &WriteOptions::new().ttl(Duration::from_millis(20))))
        .unwrap();
    wait_for("an expiry", || settled(|| map.get("key")).unwrap().is_none().then_some(()));
    trio.clocks.iter().for_each(|clock| clock.1.store(-HOUR_MS, Ordering::Relaxed));
    trio.stop(leader);
    trio.start(leader);
    assert_eq!(settled(|| map.get("key")).unwrap(), None);
    assert_eq!(trio.equal_rows(), 1);
}

#[test]
fn a_cut_off_leader_ends_no_lease_that_was_renewed() {
    let trio = Trio::relayed();
    let [old, other, _] = trio.roles();
    let (leases, locks) =
        (trio.member(other).leases(), settled(|| trio.member(other).cask("locks")).unwrap());
    let ttl = Duration::from_secs(2);
    let short = settled(|| leases.grant(ttl)).unwrap();
    settled(|| locks.put_with("short", "", &WriteOptions::new().lease(short))).unwrap();
    trio.relays().isolate(old);
    trio.leader_but(old);
    // Once this lease has expired, `short` has expired on the old leader too.
    let timer = settled(|| leases.grant(ttl / 2)).unwrap();
    let renew = || settled(|| leases.keep_alive(short)).unwrap();
    wait_for("the old leader to give up", || {
        renew();
        let has_ended = settled(|| leases.get(timer)).unwrap().is_none();
        (has_ended && trio.member(old).status().leader.is_none()).then_some(())
    });
    trio.relays().heal();
    wait_for("the old leader to follow", || {
        renew();
        trio.member(old).status().leader
    });
    assert_eq!(renew(), ttl);
    assert!(settled(|| locks.get("short")).unwrap().is_some());
}

#[test]
fn a_batch_of_an_earlier_term_is_void() {
    let env = env_of(1, &SimDisk::new(SimOptions::default()));
    let options = slotcask::Options::new().log_size(1 << 20).background(false);
    let machine = TableMachine::open(&env, "/machine", options).unwrap();
    let entry = |index, term| {
        let mut writes = WriteSet::new();
        writes.delete("leases", b"renewed");
        let head = Head { stamp: Stamp { run: 1, number: index }, term, ..Head::default() };
        Entry::new(LogId::new(3, index), Payload::Command(writes.encode(head)).encode())
    };
    let replies = machine.apply(&[entry(0, 1), entry(1, 3), entry(2, 3)]).unwrap();
    assert_eq!(replies, [TableMachine::VOID, TableMachine::APPLIED, TableMachine::VOID]);
    assert_eq!([0, 1, 2].map(|index| machine.is_void(index).unwrap()), [true, false, true]);
}

#[test]
fn leases_and_locks_have_their_whole_time_after_a_failover() {
    let mut trio = Trio::new();
    let [leader, one, other] = trio.roles();
    let lock =
        |at: usize| Lock::new(&settled(|| trio.member(at).cask("locks")).unwrap(), "job", HOUR);
    let (first, second, leases) = (lock(one), lock(other), trio.member(other).leases());
    let held = first.acquire("one", PATIENCE).unwrap();
    let left = || settled(|| leases.get(held.lease())).unwrap().unwrap().left;
    let before = wait_for("time to pass", || {
        Some(left()).filter(|left| *left < HOUR - Duration::from_millis(300))
    });
    let clock = &trio.clocks[0].clone();
    let stopped = slotcask_io::Clock::monotonic(&**clock);
    trio.stop(leader);
    // The new leader has restarted the time to live, however long the election took.
    let after = left();
    assert!(
        after + (slotcask_io::Clock::monotonic(&**clock) - stopped)
            > before + Duration::from_millis(250)
    );
    assert!(settled(|| second.try_acquire("other")).unwrap().is_none());
    let token = held.token();
    held.release().unwrap();
    assert!(second.acquire("other", PATIENCE).unwrap().token() > token);
}

fn changes(watcher: &mut Watcher, count: usize) -> Vec<Event> {
    let events = std::iter::from_fn(|| watcher.recv_timeout(PATIENCE));
    events.filter(|event| event.kind != EventKind::Created).take(count).collect()
}

#[test]
fn a_watcher_that_moves_to_a_lagging_member_gets_no_old_events() {
    let trio = Trio::relayed();
    let [leader, behind, _] = trio.roles();
    let table = settled(|| trio.member(leader).cask("table")).unwrap();
    let mut first = trio.member(leader).watch("table").start().unwrap();
    trio.relays().isolate(behind);
    settled(|| table.put_many(&[("a", ""), ("b", "")])).unwrap();
    settled(|| table.put_many(&[("c", ""), ("d", ""), ("e", "")])).unwrap();
    let all = changes(&mut first, 5);
    // Resume in the middle of an entry that this member lacks.
    let position = all[2].position.to_string().parse().unwrap();
    let mut second = trio.member(behind).watch("table").from(position).start().unwrap();
    assert_eq!(second.try_next().unwrap().kind, EventKind::Created);
    assert_eq!(second.try_next(), None);
    trio.relays().heal();
    assert_eq!(changes(&mut second, 2), all[3..]);
}

/// Number of complete copies of the store that the members keep.
fn images(trio: &Trio) -> usize {
    let dirs = (0..3).flat_map(|at| std::fs::read_dir(trio.dir_of(at).join("snapshots")).unwrap());
    dirs.flatten().filter(|image| image.path().join("snapshot").exists()).count()
}

#[test]
fn purges_and_an_image_under_load_stop_no_member_and_compact_watches() {
    let mut trio = Trio::new();
    let [leader, behind, _] = trio.roles();
    let table = settled(|| trio.member(leader).map::<u32, Vec<u8>>("table")).unwrap();
    let position = trio.member(leader).watch("table").start().unwrap().position();
    trio.stop(behind);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The bound limits the data to 60 MB if the test fails.
            for number in (0..4000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                settled(|| table.put(&(number % 20), &vec![number as u8; 15_000])).unwrap();
            }
        });
        let is_compacted = |trio: &Trio, at: usize| {
            let mut watcher = trio.member(at).watch("table").from(position).start().unwrap();
            watcher.try_next();
            let EventKind::Compacted { oldest } = watcher.try_next()?.kind else { return None };
            assert!(oldest > position && watcher.recv().is_none());
            Some(())
        };
        for at in (0..3).filter(|at| *at != behind) {
            wait_for("a purge", || is_compacted(&trio, at));
        }
        assert_eq!(images(&trio), 0, "a purge needs no image, and neither does a stopped member");
        trio.start(behind);
        wait_for("an image", || is_compacted(&trio, behind));
        is_done.store(true, Ordering::Relaxed);
    });
    assert_eq!(trio.equal_rows(), 21);
    wait_for("the removal of the images", || (images(&trio) == 0).then_some(()));
}

#[test]
fn a_full_disk_refuses_writes_before_they_are_proposed() {
    let mut trio = Trio::new();
    let [full, other, _] = trio.roles();
    let map_of = |trio: &Trio| trio.member(other).map::<String, u32>("map");
    settled(|| map_of(&trio)?.put("key", &1)).unwrap();
    trio.stop(full);
    trio.disk_reserve = u64::MAX;
    trio.start(full);
    let warning = format!("{}: its disk is nearly full", trio.addresses[full]);
    wait_for("a warning", || trio.member(other).status().warnings.contains(&warning).then_some(()));
    settled(|| map_of(&trio)?.put("key", &1)).unwrap();
    for at in (0..3).filter(|at| *at != full) {
        trio.stop(at);
        trio.start(at);
    }
    let error = wait_for("a refusal", || settled(|| map_of(&trio)?.put("key", &1)).err());
    assert_matches!(error, Error::DiskLow);
    assert_eq!(settled(|| map_of(&trio)?.get("key")).unwrap(), Some(1));
    // The leader hands over to the only member with free space.
    let roomy = (trio.leader() + 1) % 3;
    trio.disk_reserve = 0;
    trio.stop(roomy);
    trio.start(roomy);
    wait_for("a write", || settled(|| map_of(&trio)?.put("key", &2)).ok());
    assert_eq!(trio.leader(), roomy);
}

#[test]
fn a_nearly_full_disk_still_takes_deletes() {
    let mut trio = Trio::new();
    let map_of = |trio: &Trio| trio.member(0).map::<String, u32>("map");
    settled(|| map_of(&trio)?.put("key", &1)).unwrap();
    let disk = Env::system(OsOptions::default()).disk;
    trio.disk_reserve = 2 * disk.free_bytes(&trio.dir_of(0)).unwrap();
    for at in 0..3 {
        trio.stop(at);
        trio.start(at);
    }
    assert_matches!(settled(|| map_of(&trio)?.put("other", &1)).unwrap_err(), Error::DiskLow);
    settled(|| map_of(&trio)?.remove("key")).unwrap();
    assert_eq!(settled(|| map_of(&trio)?.get("key")).unwrap(), None);
}

#[test]
fn a_few_large_entries_do_not_fill_the_log() {
    let trio = Trio::new();
    let map = settled(|| trio.member(0).map::<u32, Vec<u8>>("map")).unwrap();
    // Each entry takes a segment, and the log has 24 of them.
    for number in 0..60 {
        settled(|| map.put(&0, &vec![number; SEGMENT as usize * 6 / 10])).unwrap();
    }
    assert_eq!(trio.equal_rows(), 2);
}

#[test]
fn a_write_set_above_the_limit_is_refused_and_not_split() {
    let trio = Trio::new();
    let map = settled(|| trio.member(0).map::<u32, Vec<u8>>("map")).unwrap();
    let rows =
        |count: u64| (0..count as u32).map(|key| (key, vec![1_u8; 1000])).collect::<Vec<_>>();
    for count in [SEGMENT / 1000, 25_000] {
        let error = settled(|| map.put_many(&rows(count))).unwrap_err();
        assert_matches!(error, Error::TooLarge { what: "a write set", .. });
    }
    assert_eq!(map.len(), 0);
    settled(|| map.put_many(&rows(SEGMENT / 1400))).unwrap();
    assert_eq!(trio.equal_rows(), SEGMENT / 1400 + 1);
}

#[test]
fn a_comparison_finds_a_member_that_differs() {
    let trio = Trio::new();
    settled(|| ask(trio.member(0), "count")).unwrap();
    assert_eq!(trio.equal_rows(), 1);
    let counters = trio.member(1).store().cask("counters").unwrap();
    slotcask::driven::writing(|| counters.put("count", "wrong")).unwrap();
    assert!(!settled(|| RUNTIME.block_on(trio.member(2).compare())).unwrap().agree());
}
