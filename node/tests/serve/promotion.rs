//! A leader fails, and its follower is promoted. The former leader returns as a follower, and keeps the records that
//! only it had in a separate store.

use crate::common::{Place, assert_has, json, leader_and_follower, run, wait_until};
use crate::replicated::{await_answer, follow, lead, lead_with_a, start_with_a};
use crate::unknown_lag::Relay;
use std::path::{Path, PathBuf};

/// Directories with records that the new leader did not have.
fn aside(dir: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_aside = |path: &PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("aside-"))
    };
    entries.filter(is_aside).collect()
}

#[test]
fn a_former_leader_heals_and_keeps_its_own_writes() {
    let place = Place::new();
    let (first, second) = (place.at("first"), place.at("second"));
    let (leader, replicate) = lead(&first, "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET shared 1"), "OK");
    let mut follower = follow(&second, &replicate);
    await_answer(follower.address, "GET shared", "'1'");
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    let address = follower.address.to_string();
    wait_until("the follower to hear that it has all", || {
        json(&["status", &address], 0)["state"] == "following"
    });
    let live = json(&["promote", &address, "--dry-run"], 0);
    assert_eq!(live["missing"], 0, "{live}");
    follower.stop();
    // These three writes reach no follower.
    for key in ["a", "b", "c"] {
        assert_eq!(client.ask(&format!("SET {key} alone")), "OK");
    }
    drop((client, leader));

    let unknown = json(&["promote", &second, "--dry-run"], 1);
    assert!(unknown["missing"].is_null(), "{unknown}");
    let known = json(&["promote", &second, "--dry-run", "--compare", &first], 1);
    assert_eq!((&known["missing"], &known["own"]), (&3.into(), &0.into()), "{known}");
    assert_eq!(json(&["status", &second], 0)["role"], "follower", "nothing was changed");

    run(&["promote", &second], 1);
    run(&["promote", &second, "--accept-loss"], 0);
    let (new, replicate) = lead(&second, "127.0.0.1:0", &[]);
    // The former leader returns before the first write to the new one.
    let old = follow(&first, &replicate);
    await_answer(old.address, "GET a", "nil");
    assert_eq!(old.client().ask("GET shared"), "'1'");
    assert_eq!(new.client().ask("SET d 4"), "OK");
    await_answer(old.address, "GET d", "'4'");
    let kept = aside(&first);
    assert_eq!(kept.len(), 1, "{kept:?}");
    let status = old.status();
    assert_eq!(status["aside"], kept[0].to_str().unwrap(), "{status}");
    // The store was not copied again, and the three records are listed.
    assert_eq!(status["shards"][0]["copied_bytes"], 0, "{status}");
    let listed = json(&["aside", &first], 0);
    assert_eq!(listed[0]["tables"][0]["rows"], 3, "{listed}");
    own_writes_are_in(&kept[0]);
    let name = listed[0]["name"].as_str().unwrap();
    run(&["aside", &first, "--remove", name], 1);
    run(&["aside", &first, "--remove", name, "--yes"], 0);
    assert!(aside(&first).is_empty());
}

/// Loses writes to large collections in a failover. Returns the store that the former leader sets aside under `follow`.
fn lose_collections<F>(place: &Place, follow: fn(&str, &str) -> F) -> String {
    let (leader, mut follower, _) = leader_and_follower(place);
    let (first, second, mut client) = (place.at("first"), place.at("second"), leader.client());
    let fields = String::from_iter((0..300).map(|at| format!(" field-{at} value-{at}")));
    for key in ["changed", "timed", "same"] {
        assert_eq!(client.ask(&format!("HSET {key}{fields}")), ":300");
    }
    client.ask("HEXPIRE changed 9000 FIELDS 1 field-1");
    assert_eq!([client.ask("SWAPDB 0 1"), client.ask("WAIT 1 0")], ["OK", ":1"]);
    follower.stop();
    assert_eq!([client.ask(&format!("HSET gone{fields}")), client.ask("FLUSHDB")], [":300", "OK"]);
    let lost = ["SELECT 1", "HSET changed extra 1", "EXPIRE timed 9000"];
    assert_eq!(lost.map(|command| client.ask(command)), ["OK", ":1", ":1"]);
    drop((client, leader));
    run(&["promote", &second, "--accept-loss"], 0);
    let (_new, replicate) = lead(&second, "127.0.0.1:0", &[]);
    let _old = follow(&first, &replicate);
    wait_until("a store aside", || {
        aside(&first).first().is_some_and(|it| it.extension().is_none())
    });
    wait_until("its end", || !Path::new(&first).join("install").exists());
    aside(&first)[0].to_str().unwrap().to_owned()
}

#[test]
fn a_program_that_follows_a_server_sets_no_parts_aside() {
    let place = Place::new();
    let start = |dir: &str, leader: &str| slotcask::Follower::start(dir, leader, <_>::default());
    let kept = lose_collections(&place, start);
    run(&["redis", "export", &kept, &place.at("aside.rdb")], 0);
}

#[test]
fn large_collections_are_set_aside_whole() {
    let place = Place::new();
    let (kept, dump) = (lose_collections(&place, follow), place.at("aside.rdb"));
    run(&["check", &kept], 0);
    run(&["redis", "export", &kept, &dump], 0);
    let reader = crate::common::Server::start(&place.at("reader"), &[]);
    run(&["redis", "import", &dump, &reader.address.to_string()], 0);
    let mut client = reader.client();
    let reads = ["DBSIZE", "SELECT 1", "DBSIZE", "HLEN changed", "HGET timed field-7"];
    assert_eq!(reads.map(|command| client.ask(command)), [":0", "OK", ":2", ":301", "'value-7'"]);

    // An interrupted installation has moved only some files of a store aside.
    let (first, name) = (place.at("first"), kept.rsplit('/').next().unwrap());
    std::fs::remove_file(format!("{kept}/store")).unwrap();
    std::fs::create_dir(format!("{first}/install")).unwrap();
    assert_has(&run(&["aside", &first], 0), &["cannot be read"]);
    run(&["aside", &first, "--remove", name, "--yes"], 2);
}

fn own_writes_are_in(kept: &Path) {
    let kept = kept.to_str().unwrap();
    run(&["repair", kept, "--adopt", "--yes"], 0);
    for key in ["a", "b", "c"] {
        assert_eq!(run(&["get", kept, "keys", key], 0), "alone\n");
    }
}

#[test]
fn a_served_follower_is_promoted_through_its_port() {
    let place = Place::new();
    let (leader, follower, replicate) = leader_and_follower(&place);
    let address = follower.address.to_string();
    run(&["promote", &leader.address.to_string()], 2);
    // A leader that was killed may have acknowledged writes that it had not sent.
    drop(leader);
    run(&["promote", &address], 1);
    let (mut leader, _) = lead(&place.at("first"), &replicate, &[]);
    await_no_loss(&address);
    leader.stop();
    await_no_loss(&address);
    let promoted = json(&["promote", &address], 0);
    let replicate = promoted["replicate"].as_str().expect("others can follow it").to_owned();
    assert_eq!(follower.client().ask("SET a 2"), "OK");
    // The former leader returns as a follower of the new one.
    let old = follow(&place.at("first"), &replicate);
    await_answer(old.address, "GET a", "'2'");
    follower
        .await_status("the leader to see it", |status| status["followers"][0]["copying"] == false);
}

fn await_no_loss(address: &str) {
    wait_until("the follower to have everything", || {
        json(&["status", address], 0)["loss"].is_null()
    });
}

/// The follower's connections end as if the leader had closed them, but the leader keeps accepting writes.
#[test]
fn a_follower_that_was_cut_off_is_only_promoted_with_a_loss() {
    let place = Place::new();
    let backups = place.at("backups");
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let relay = Relay::to(&replicate);
    let options = ["--leader-addr", &relay.address, "--backups", &backups];
    let follower = start_with_a(&place.at("second"), &options);
    let address = follower.address.to_string();
    await_no_loss(&address);
    relay.cut();
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    let status = follower
        .await_status("the follower to miss its leader", |status| status["state"] == "connecting");
    assert!(status["loss"].as_str().unwrap().contains("has not announced its end"), "{status}");
    run(&["promote", &address], 1);
    assert!(follower.client().ask("SLOTCASK PROMOTE").starts_with("-LOSS "));
    assert_has(&run(&["promote", &address, "--dry-run"], 1), &["promote needs --accept-loss"]);
    let made = run(&["backup", &address, "monday"], 0);
    assert!(made.contains("a follower that was behind its leader by "), "{made}");
    run(&["promote", &address, "--accept-loss"], 0);
    assert_eq!(follower.client().ask("GET a"), "'1'");
}

/// A follower can have followers. A follower that lacks writes fetches them from another follower before it becomes the
/// leader.
#[test]
fn a_promotion_takes_what_another_follower_has() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("leader"));
    let options = ["--leader-addr", &replicate, "--replicate", "127.0.0.1:0"];
    let mut late = start_with_a(&place.at("late"), &options);
    let ahead = start_with_a(&place.at("ahead"), &options);
    late.stop();
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    await_answer(ahead.address, "GET a", "'2'");
    drop(leader);

    let late = start_with_a(&place.at("late"), &options);
    let address = late.address.to_string();
    let status = ahead.status();
    let sibling = status["replicate"].as_str().unwrap();
    let nobody = run(&["promote", &address, "--from", "127.0.0.1:1"], 6);
    assert_eq!(nobody, "", "what went wrong is on standard error");
    await_answer(late.address, "GET a", "'1'");
    let promoted = json(&["promote", &address, "--from", sibling], 0);
    assert!(promoted["replicate"].is_string(), "{promoted}");
    assert_eq!(late.client().ask("GET a"), "'2'");
    assert_eq!(late.client().ask("SET a 3"), "OK");
    // The sibling misses a later follower, but not its visitor.
    await_answer(follow(&place.at("brief"), sibling).address, "GET a", "'2'");
    crate::health::await_verdict(&ahead, "failing no_leader unreachable");
}
