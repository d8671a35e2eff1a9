//! A follower's copy is served without a leader. It reports its state, and can be promoted.

use crate::common::{Place, Server, assert_fails, json, run, serve};
use crate::replicated::{await_answer, follow_with_a, lead_with_a};

/// Creates the directory of a follower without a running leader.
fn copy(place: &Place) -> String {
    let (_leader, replicate) = lead_with_a(&place.at("first"));
    let mut follower = follow_with_a(&place.at("second"), &replicate);
    follower.stop();
    place.at("second")
}

#[test]
fn a_copy_without_a_leader_is_no_master_and_can_be_promoted() {
    let place = Place::new();
    let server = Server::start(&copy(&place), &["--replicate", "127.0.0.1:0"]);
    let address = server.address.to_string();
    assert_eq!(server.client().ask("ROLE"), "['slave' '' :0 'connect' :-1]");
    let info = server.client().ask("INFO replication");
    assert!(info.contains("role:slave\r\n"), "{info}");
    assert!(info.contains("master_link_status:down\r\n"), "{info}");
    let status = server.status();
    assert_eq!((&status["role"], &status["state"]), (&"follower".into(), &"stopped".into()));
    assert!(run(&["status", &address], 0).starts_with("a copy that follows no leader"));
    assert!(server.client().ask("SET a 2").starts_with("-READONLY "));
    // The leader may have written more since.
    assert!(run(&["promote", &address], 1).is_empty());
    assert!(server.client().ask("SLOTCASK PROMOTE").starts_with("-LOSS "));
    let promoted = json(&["promote", &address, "--accept-loss"], 0);
    assert_eq!(promoted["replicate"], status["replicate"], "followers find it where it was");
    assert_eq!(server.client().ask("SET a 2"), "OK");
}

#[test]
fn redis_clients_make_a_copy_without_a_leader_lead() {
    let place = Place::new();
    let server = Server::start(&copy(&place), &[]);
    assert_eq!(server.client().ask("REPLICAOF NO ONE"), "OK");
    await_answer(server.address, "SET a 2", "OK");
    assert!(server.client().ask("ROLE").starts_with("['master' "));
}

#[test]
fn a_first_copy_that_is_not_complete_is_named() {
    let place = Place::new();
    let db = place.path("db");
    std::fs::create_dir_all(db.join("next")).unwrap();
    let db = db.to_str().unwrap();
    for verb in [&["serve", db, "--listen", "127.0.0.1:0"][..], &["promote", db]] {
        let error = json(verb, 2)["error"].clone();
        assert!(error["what"].as_str().unwrap().contains("not complete"), "{error}");
        assert!(error["help"].as_str().unwrap().contains("--leader-addr"), "{error}");
    }
}

#[test]
fn options_that_cannot_work_are_refused() {
    let place = Place::new();
    let db = place.db();
    for (options, part) in [
        (&["--sync-replicas", "1"][..], "--replicate"),
        (&["--leader-addr", "db1.example"], "HOST:PORT"),
        (&["--leader-addr", "127.0.0.1:23999", "--replicate", "127.0.0.1:23999"], "itself"),
    ] {
        assert_fails(&mut serve(&db, options), 2, &[part]);
    }
    assert!(!std::path::Path::new(&db).exists(), "nothing was made");
}

#[test]
fn verbs_name_an_unfinished_first_copy() {
    let place = Place::new();
    std::fs::create_dir_all(place.at("copy/next")).unwrap();
    let (copy, to) = (place.at("copy"), place.at("to"));
    for verb in [&["status", &copy][..], &["check", &copy], &["backup", &copy, &to]] {
        let error = &json(verb, 2)["error"];
        assert!(error["help"].as_str().unwrap().contains("--leader-addr"), "{verb:?}: {error}");
    }
}
