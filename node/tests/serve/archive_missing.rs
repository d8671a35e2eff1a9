//! A bare mount point looks like an empty archive. A server says so, and `--archive-required` refuses it.

use crate::addresses::free_address;
use crate::archives::{options, status, uploaded};
use crate::clusters::Trio;
use crate::common::{FOUND_AT_ONCE, Place, Server, refusal, run, serve, wait_for, wait_until};
use std::fs::{File, create_dir, read_to_string, remove_dir, rename};

const RESTORE: &str = "--restore-if-empty";
const REQUIRED: &str = "--archive-required";

fn with<'a>(url: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&options(url)[..], more].concat()
}

fn await_problem(server: &Server, code: &str) {
    wait_until(code, || server.client().ask("SLOTCASK HEALTH").contains(code));
}

/// Archives the store `db`, and leaves a bare mount point in place of its archive. Returns the URL.
fn unmounted(place: &Place) -> String {
    let url = place.at("archive");
    // The first archive of an existing store is no fault.
    run(&["create", &place.db()], 0);
    let server = Server::start(&place.db(), &options(&url));
    uploaded(&server);
    assert_eq!(status(&server)["new"], false);
    drop(server);
    rename(&url, place.path("unmounted")).and_then(|()| create_dir(&url)).unwrap();
    url
}

#[test]
fn a_new_archive_in_place_of_an_old_one_shows_in_the_log_and_in_health() {
    for (db, more, words) in
        [("db", &[][..], "no archive yet"), ("new", &[RESTORE], "nothing to restore")]
    {
        let place = Place::new();
        let (url, db, log) = (unmounted(&place), place.at(db), place.path("log"));
        let server = Server::of(serve(&db, &with(&url, more)).stderr(File::create(&log).unwrap()));
        uploaded(&server);
        await_problem(&server, "archive_new");
        let log = read_to_string(log).unwrap();
        assert!(log.lines().any(|it| it.contains("WARN") && it.contains(words)), "{log}");
        drop(server);
        // A restart that no operator has asked for must not end the alert.
        await_problem(&Server::start(&db, &with(&url, more)), "archive_new");
        let log = place.path("log without archive");
        drop(Server::of(serve(&db, &[]).stderr(File::create(&log).unwrap())));
        assert!(read_to_string(log).unwrap().contains("now lacks --archive"));
        let server = Server::start(&db, &with(&url, &[RESTORE, REQUIRED]));
        uploaded(&server);
        assert_eq!(status(&server)["new"], false);
    }
}

#[test]
fn a_cluster_that_begins_empty_says_so() {
    let mut trio = Trio::unstarted();
    let url = unmounted(&trio.place);
    trio.start_with(&with(&url, &[RESTORE]));
    trio.servers.iter().for_each(|server| await_problem(server, "archive_new"));
}

#[test]
fn a_required_archive_lets_no_server_or_cluster_begin_empty() {
    let trio = Trio::unstarted();
    let (url, secret) = (unmounted(&trio.place), trio.place.at("secret"));
    assert!(refusal(&mut serve(&trio.place.db(), &[REQUIRED]), 2).contains("--archive URL"));
    for (at, more) in [&[REQUIRED][..], &[REQUIRED, RESTORE]].into_iter().enumerate() {
        let mut founder = serve(&trio.db(at), &with(&url, more));
        founder.args(["--cluster", &free_address().to_string(), "--cluster-secret-file", &secret]);
        let mut single = serve(&trio.place.at("new"), &with(&url, more));
        for command in [founder.args(FOUND_AT_ONCE), &mut single] {
            assert!(refusal(command, 2).contains("start once without --archive-required"));
        }
    }
    assert!(!trio.place.path("new").exists());
    remove_dir(&url).expect("nothing was put there");
}

#[test]
fn a_store_waits_for_its_required_archive_and_its_stop_fails_meanwhile() {
    let place = Place::new();
    let url = unmounted(&place);
    let start =
        || Server::start(&place.db(), &with(&url, &[REQUIRED, "--shutdown-timeout", "10ms"]));
    let mut server = start();
    assert_eq!(server.client().ask("SET name Ann"), "OK");
    assert_eq!(server.terminate().code(), Some(6));

    let server = start();
    wait_for("a stall", || status(&server)["error"].as_str()?.contains("mount it").then_some(()));
    rename(place.path("unmounted"), &url).expect("the mount point is still empty");
    uploaded(&server);
    assert_eq!(status(&server)["gaps"], 0);
}

#[test]
fn the_stop_of_a_member_fails_only_if_its_required_archive_lacks_writes() {
    let place = Place::new();
    let (url, member) = (place.at("archive"), free_address().to_string());
    let secret = place.file("secret", "a secret that members share");
    let cluster =
        [&["--cluster", &member, "--cluster-secret-file", &secret][..], &FOUND_AT_ONCE].concat();
    let write_and_stop = |more: &[&str], is_mounted: bool| {
        let mut server = Server::of(serve(&place.db(), &with(&url, more)).args(&cluster));
        assert_eq!(server.client().ask("SET name Ann"), "OK");
        if is_mounted {
            uploaded(&server);
        }
        server.terminate().code()
    };
    assert_eq!(write_and_stop(&[], true), Some(0));
    assert_eq!(write_and_stop(&[REQUIRED], true), Some(0));
    rename(&url, place.path("unmounted")).and_then(|()| create_dir(&url)).unwrap();
    assert_eq!(write_and_stop(&[REQUIRED], false), Some(6));
}
