//! Names that lead to the wrong member, links that work in one direction, and members that vanish during a change.

use super::trio::{PATIENCE, RUNTIME, Trio, ask, settled, wait_for};
use slotcask_raft::cluster::Change;
use slotcask_testing::relays::Link;
use std::time::Duration;

#[test]
pub fn members_find_each_other_after_their_names_led_astray() {
    let mut trio = Trio::relayed();
    (0..3).for_each(|at| trio.stop(at));
    trio.relays().redirect(1);
    (0..3).for_each(|at| trio.start(at));
    let warnings = |at: usize| trio.member(at).status().warnings.len();
    wait_for("two wrong members each", || (0..3).all(|at| warnings(at) >= 2).then_some(()));
    // Open connections keep their old ends.
    trio.relays().redirect(0);
    wait_for("no warnings", || (0..3).all(|at| warnings(at) == 0).then_some(()));
    for at in 0..3 {
        settled(|| ask(trio.member(at), "count")).unwrap();
    }
}

#[test]
fn a_member_that_only_hears_its_leader_is_not_ready() {
    let trio = Trio::relayed();
    let [_, deaf, _] = trio.roles();
    trio.relays().set(Link::Cut, |from, _| from == deaf);
    wait_for("a member that is not ready", || {
        let error = trio.member(deaf).wait_ready(Duration::ZERO).err()?;
        error.to_string().contains("it cannot use its leader").then_some(())
    });
    assert!(!trio.member(deaf).status().reaches_leader());
}

#[test]
fn an_addition_ends_when_the_new_member_does() {
    let mut trio = Trio::relayed();
    let [leader, lost, _] = trio.roles();
    trio.stop(lost);
    std::fs::remove_dir_all(trio.dir_of(lost)).unwrap();
    // The new member needs several round trips to catch up.
    trio.relays().set(Link::Slow(Duration::from_millis(200)), |_, to| to == lost);
    trio.start(lost);
    let add = Change::Add { address: trio.addresses[lost].clone(), votes: true };
    let added = trio.member(leader).change(add);
    wait_for("a learner", || (trio.member(leader).status().members.len() == 4).then_some(()));
    trio.stop(lost);
    let waited = RUNTIME.block_on(async { tokio::time::timeout(PATIENCE, added).await });
    let error = waited.expect("the addition ends").unwrap_err().to_string();
    assert!(error.contains("does not answer") || error.contains("repeat this"), "{error}");
}

#[test]
fn a_change_behind_the_removal_of_the_leader_goes_to_the_next_one() {
    let trio = Trio::new();
    let [leader, one, last] = trio.roles();
    let remove = |at: usize| {
        trio.member(leader).change(Change::Remove { address: trio.addresses[at].clone() })
    };
    for removed in [remove(leader), remove(one)] {
        // A loaded machine may take too long for the election.
        let error = RUNTIME.block_on(removed).err().map(|error| error.to_string());
        assert!(
            error.as_ref().is_none_or(|error| error.contains("leader has changed")),
            "{error:?}"
        );
    }
    settled(|| ask(trio.member(last), "count")).unwrap();
}
