//! A follower receives an image and then the log, and resumes from its position after every interruption.

use crate::common::{
    PATIENCE, STORE, caught_up, connect, epochs, fill, follow, follow_with, follower, leader,
    loopback, serve,
};
use slotcask_format::history::EpochKind;
use slotcask_format::schema::DdlAction;
use slotcask_replication::client::{ClientOptions, ShardStatus};
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::progress::NotEnoughReplicas;
use slotcask_replication::store::FollowerStore;
use slotcask_replication::store::LeaderStore;
use std::time::Duration;

#[test]
fn an_empty_follower_gets_an_image_and_then_the_log() {
    let (store, copy) = (leader(3), follower(1));
    fill(&store, 3, 0, 500);
    let (_server, client) = connect(&store, &copy, 3);
    fill(&store, 3, 500, 500);
    caught_up(&client, &store, &copy, 3);
    assert_eq!(epochs(&copy), epochs(&store));
}

#[test]
fn a_write_waits_for_followers_that_have_it_durable() {
    let (store, copies) = (leader(1), [follower(1), follower(2)]);
    let server = serve(&store, loopback());
    let progress = server.progress();
    let clients = [0, 1].map(|at: usize| follow(&copies[at], server.address(), None));
    store.write(0, &[(1, b"key", Some(b"value"))]);
    let last = store.flush(0);
    assert_eq!(progress.wait(0, last, 2, PATIENCE), Ok(()));
    assert!(copies.iter().all(|copy| copy.held(0).durable >= last));
    let missing = NotEnoughReplicas { shard: 0, sequence: last, have: 2, wanted: 3 };
    assert_eq!(progress.wait(0, last, 3, Duration::ZERO), Err(missing));
    drop(clients);
}

#[test]
fn a_follower_that_was_away_goes_on_where_it_was() {
    let (store, copy) = (leader(2), follower(1));
    fill(&store, 2, 0, 100);
    let (server, client) = connect(&store, &copy, 2);
    client.stop();
    client.stop();
    copy.crash();
    fill(&store, 2, 100, 100);
    // The leader was opened again meanwhile.
    store.lead(EpochKind::Reopened, [2; 16]);
    fill(&store, 1, 200, 100);
    let client = follow(&copy, server.address(), None);
    caught_up(&client, &store, &copy, 2);
    assert_eq!(epochs(&copy), epochs(&store));
    // The log still had all missing records, so no image replaced the follower's log.
    assert_eq!(copy.kept(0).oldest, 100);
}

#[test]
fn a_follower_connects_again_by_itself() {
    let (store, copy) = (leader(2), follower(1));
    fill(&store, 2, 0, 10);
    let (server, client) = connect(&store, &copy, 2);
    let mut options = loopback();
    options.address = server.address();
    drop(server);
    let ended = client.wait(PATIENCE, |status| status.iter().all(|one| one.ended > 0));
    assert!(ended, "{:?}", client.status());
    fill(&store, 2, 0, 100);
    let _server = serve(&store, options);
    caught_up(&client, &store, &copy, 2);
}

#[test]
fn a_follower_that_fell_behind_gets_an_image() {
    let (store, copy) = (leader(1), follower(1));
    fill(&store, 1, 0, 100);
    let (server, client) = connect(&store, &copy, 1);
    drop(client);
    fill(&store, 1, 100, 100);
    store.forget(0, 150);
    let client = follow(&copy, server.address(), None);
    caught_up(&client, &store, &copy, 1);
    assert_eq!(copy.kept(0).oldest, 200);
}

#[test]
fn an_epoch_that_begins_in_a_session_reaches_idle_shards() {
    let (store, copy) = (leader(3), follower(1));
    let (_server, client) = connect(&store, &copy, 3);
    store.lead(EpochKind::Reopened, [2; 16]);
    // Only one shard has records of the new epoch. The others must still pass its barrier.
    fill(&store, 1, 0, 10);
    caught_up(&client, &store, &copy, 3);
    assert_eq!(epochs(&copy), epochs(&store));
}

#[test]
fn changes_of_the_catalogue_pass_when_all_shards_have_reached_them() {
    let (store, copy) = (leader(3), follower(1));
    let (_server, client) = connect(&store, &copy, 3);
    for number in 1..=5 {
        fill(&store, 3, 0, 20);
        store.change_catalogue(number, 1, DdlAction::Clear, &[0, 1, 2]);
    }
    fill(&store, 2, 0, 20);
    caught_up(&client, &store, &copy, 3);
    assert_eq!((0..3).map(|shard| copy.held(shard).catalogue).collect::<Vec<_>>(), [5, 5, 5]);
}

#[test]
fn a_change_that_a_stop_of_the_leader_cut_short_does_not_stop_the_follower() {
    let (store, copy) = (leader(2), follower(1));
    let (server, client) = connect(&store, &copy, 2);
    client.stop();
    // The change comes before the new epoch on one shard, and after it on the other.
    store.change_catalogue(1, 1, DdlAction::Clear, &[0]);
    store.lead(EpochKind::Recovered, [2; 16]);
    store.change_catalogue(1, 1, DdlAction::Clear, &[1]);
    fill(&store, 2, 0, 10);
    let client = follow(&copy, server.address(), None);
    caught_up(&client, &store, &copy, 2);
}

#[test]
fn an_old_leader_keeps_aside_what_the_promoted_one_does_not_have() {
    let (old, new) = (leader(2), follower(1));
    fill(&old, 2, 0, 50);
    let server = serve(&old, loopback());
    let client = follow(&new, server.address(), None);
    caught_up(&client, &old, &new, 2);
    drop(client);
    drop(server);
    // No follower receives these records.
    fill(&old, 1, 50, 10);
    new.lead(EpochKind::Promoted, [9; 16]);
    fill(&new, 2, 100, 50);
    let server = serve(&new, loopback());
    let client = follow(&old, server.address(), None);
    caught_up(&client, &new, &old, 2);
    assert_eq!((old.kept_aside(0), old.kept_aside(1)), (1, 0));
    assert_eq!(epochs(&old), epochs(&new));
}

#[test]
fn an_old_leader_applies_a_change_of_the_catalogue_with_the_number_of_its_lost_one() {
    let (old, new) = (leader(2), follower(1));
    fill(&old, 2, 0, 50);
    let server = serve(&old, loopback());
    caught_up(&follow(&new, server.address(), None), &old, &new, 2);
    drop(server);
    old.change_catalogue(1, 1, DdlAction::Clear, &[0]);
    old.flush(0);
    new.lead(EpochKind::Promoted, [9; 16]);
    let server = serve(&new, loopback());
    let client = follow(&old, server.address(), None);
    fill(&new, 2, 100, 50);
    caught_up(&client, &new, &old, 2);
    new.change_catalogue(1, 1, DdlAction::Clear, &[0, 1]);
    fill(&new, 2, 150, 10);
    caught_up(&client, &new, &old, 2);
}

#[test]
fn an_image_of_an_empty_store_is_complete() {
    let (store, copy) = (MemoryStore::create(STORE, [1; 16], 1), follower(1));
    let (_server, _client) = connect(&store, &copy, 1);
    assert!(copy.contents(0).is_empty());
}

#[test]
fn an_idle_follower_hears_the_time_of_its_leader() {
    let (store, copy) = (leader(1), follower(1));
    let mut options = ClientOptions::new("");
    options.limits.heartbeat = Duration::from_millis(5);
    let server = serve(&store, loopback());
    options.leader = server.address().to_string();
    let client = follow_with(&copy, options);
    caught_up(&client, &store, &copy, 1);
    store.set_time_ms(1_767_225_600_000);
    // The session continues, and each heartbeat wakes the threads that wait for a status.
    let heard = |_: &[ShardStatus]| copy.time_ms() == 1_767_225_600_000;
    assert!(client.wait(PATIENCE, heard), "{}", copy.time_ms());
}

/// The heartbeat interval exceeds the test's timeout, so the leader must notice the closed connection itself.
#[test]
fn a_quiet_leader_notices_that_its_follower_has_left() {
    let (store, copy) = (leader(1), follower(1));
    fill(&store, 1, 0, 10);
    let mut serving = loopback();
    serving.limits.wait_max = PATIENCE * 2;
    let server = serve(&store, serving);
    let mut options = ClientOptions::new(server.address().to_string());
    options.limits.heartbeat = PATIENCE * 2;
    let client = follow_with(&copy, options);
    caught_up(&client, &store, &copy, 1);
    fill(&store, 1, 10, 1);
    assert_eq!(server.progress().wait(0, store.flush(0), 1, PATIENCE), Ok(()));
    client.stop();
    assert!(server.wait_for_ending(PATIENCE, |_| true).is_some());
    assert_eq!(server.progress().count(&[(0, 1)]), 0);
}
