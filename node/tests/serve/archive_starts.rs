//! A server that its archive would refuse says so before it does harm.

use crate::archives::{options, status, uploaded};
use crate::common::{Place, Server, assert_fails, json, refusal, run, serve, slotcask, wait_until};
use crate::replicated::{await_answer, lead};

#[test]
fn a_server_without_its_disk_creates_no_store_beside_its_archive() {
    let place = Place::new();
    let (url, new) = (place.at("archive"), place.at("new"));
    uploaded(&Server::start(&place.db(), &options(&url)));
    let message = refusal(&mut serve(&new, &options(&url)), 2);
    assert!(message.contains("slotcask restore") && !place.path("new").exists(), "{message}");
    assert_eq!(json(&["restore", &url, &new], 0)["rows"], 1);

    let warning = refusal(&mut slotcask(&["archive", "take-over", &url, &"ab".repeat(16)]), 0);
    assert!(warning.contains("check digits"), "{warning}");
}

#[test]
fn a_refusal_that_follows_an_outage_at_the_start_ends_the_server() {
    let place = Place::new();
    let (url, lines) = (place.at("archive"), place.path("archive/lines"));
    uploaded(&Server::start(&place.db(), &options(&url)));
    std::fs::rename(&lines, place.path("lines")).unwrap();
    // A link to itself makes each listing fail.
    std::os::unix::fs::symlink(&lines, &lines).unwrap();
    let mut server = Server::start(&place.at("new"), &options(&url));
    wait_until("a stall", || status(&server)["state"] == "stalled");
    std::os::unix::fs::symlink(place.path("lines"), place.path("link")).unwrap();
    std::fs::rename(place.path("link"), &lines).unwrap();
    assert_eq!(server.ended().code(), Some(2));
}

#[test]
fn a_switchover_that_stops_the_archive_is_announced() {
    for has_option in [true, false] {
        let place = Place::new();
        let (url, key) = (place.at("archive"), place.file("key", &"5e".repeat(32)));
        let with_key = [&options(&url)[..], &["--archive-key-file", &key]].concat();
        let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &with_key);
        uploaded(&leader);
        let mut own = vec!["--leader-addr", &replicate, "--replicate", "127.0.0.1:0"];
        own.extend(options(&url).into_iter().filter(|_| has_option));
        let follower = Server::start(&place.at("copy"), &own);
        await_answer(follower.address, "GET tick", "'1'");
        let address = follower.address.to_string();
        let cause = if has_option { "is encrypted" } else { "has no --archive" };
        if has_option {
            wait_until("the check", || run(&["status", &address], 0).contains(cause));
            assert_eq!(status(&follower)["state"], "standby");
        }
        assert_fails(&mut slotcask(&["switchover", &address]), 0, &["the archive stops", cause]);
    }
}

#[test]
fn a_restore_that_lacks_objects_does_not_pass_unnoticed() {
    let place = Place::new();
    let (url, volume) = (place.at("archive"), place.at("volume"));
    (0..2).for_each(|_| uploaded(&Server::start(&place.db(), &options(&url))));
    let listed = json(&["archive", "list", &url], 0);
    let line = |at: usize| listed["lines"][at]["line"].as_str().unwrap();
    let warns = |verb: &[&str]| refusal(&mut slotcask(verb), 0).contains("restores nothing");
    assert!(!warns(&["archive", "verify", &url]));
    std::fs::remove_dir_all(format!("{url}/log/{}", line(1))).unwrap();
    assert!(warns(&["archive", "verify", &url]) && warns(&["restore", &url, &place.at("old")]));

    std::fs::write(format!("{url}/base/{}/00000001/00000000", line(0)), "damage").unwrap();
    std::fs::create_dir(&volume).unwrap();
    run(&["restore", &url, &volume], 3);
    assert!(refusal(&mut slotcask(&["create", &volume]), 2).contains("is not complete"));
}
