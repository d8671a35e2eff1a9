//! `--restore-if-empty` and `restore --take-over`. `tests/scenarios/lost-volumes` has the cases that wait for a dead writer.

use crate::addresses::free_address;
use crate::archives::{options, uploaded};
use crate::clusters::Trio;
use crate::common::{
    Client, FOUND_AT_ONCE, Place, Server, assert_has, refusal, run, serve, slotcask, stderr_of,
    wait_for, wait_until,
};
use crate::pages::get;
use crate::replicated::{await_answer, lead};
use std::io::BufReader;
use std::net::TcpStream;
use std::process::Stdio;

fn restoring(url: &str) -> Vec<&str> {
    [&options(url)[..], &["--restore-if-empty"]].concat()
}

/// Returns the URL of an archive with `name = Ann`, whose writer was killed.
fn orphaned(place: &Place) -> String {
    let url = place.at("archive");
    let server = Server::start(&place.db(), &options(&url));
    assert_eq!(server.client().ask("SET name Ann"), "OK");
    uploaded(&server);
    url
}

/// Starts a server, and waits until it refuses clients with these words.
fn loading(db: &str, url: &str, words: &str) -> Server {
    let (address, pages) = (free_address(), free_address().to_string());
    let mut command = serve(db, &["--listen", &address.to_string(), "--metrics", &pages]);
    let mut child = command.args(restoring(url)).stdout(Stdio::piped()).spawn().unwrap();
    let server = Server {
        output: BufReader::new(child.stdout.take().unwrap()),
        child,
        address,
        place: None,
    };
    let mut client = Client::over(wait_for("the port", || TcpStream::connect(address).ok()));
    wait_until(words, || {
        let answer = client.ask("GET name");
        assert!(answer.starts_with("-LOADING"), "{answer}");
        answer.contains(words)
    });
    assert!(get(&pages, "/livez").contains("200 OK"));
    assert_has(&get(&pages, "/readyz"), &[" 503 ", "archive"]);
    server
}

#[test]
fn the_first_start_creates_a_store_and_a_second_server_may_only_follow() {
    let place = Place::new();
    let (url, second) = (place.at("archive"), place.at("second"));
    assert!(refusal(&mut serve(&second, &["--restore-if-empty"]), 2).contains("--archive URL"));
    assert_has(&stderr_of(&mut serve(&second, &restoring(&url))), &["mount it"]);
    std::fs::create_dir(&url).unwrap();
    std::fs::create_dir_all(place.path("db/lost+found")).unwrap();
    let (first, replicate) = lead(&place.db(), "127.0.0.1:0", &restoring(&url));
    uploaded(&first);
    let mut rival = loading(&second, &url, "last writer");
    let ended = wait_for("a refusal", || {
        uploaded(&first);
        rival.child.try_wait().unwrap()
    });
    assert_eq!((ended.code(), place.path("second").exists()), (Some(2), false));
    drop(loading(&second, &url, "last writer"));
    let follower = Server::of(serve(&second, &restoring(&url)).args(["--leader-addr", &replicate]));
    await_answer(follower.address, "GET tick", "'1'");
}

#[test]
fn a_restore_by_hand_ends_the_wait_and_the_replaced_store_never_serves() {
    let place = Place::new();
    let (url, new) = (orphaned(&place), place.at("new"));
    let mut waiting = loading(&new, &url, "last writer");
    waiting.stop();
    assert!(run(&["restore", &url, &new, "--take-over"], 0).contains("--archive"));
    let server = Server::start(&new, &restoring(&url));
    assert_eq!(server.client().ask("GET name"), "'Ann'");
    uploaded(&server);

    // A link to itself makes each listing fail.
    let link = place.at("link");
    std::os::unix::fs::symlink(&link, &link).unwrap();
    drop(loading(&place.at("empty"), &link, "cannot list"));
    let mut replaced = loading(&place.db(), &link, "cannot list");
    std::os::unix::fs::symlink(&url, place.path("mended")).unwrap();
    std::fs::rename(place.path("mended"), &link).unwrap();
    assert_eq!(replaced.ended().code(), Some(2));
}

#[test]
fn a_directory_with_files_is_not_empty() {
    let place = Place::new();
    let url = orphaned(&place);
    std::fs::remove_file(place.path("db/store")).unwrap();
    assert!(refusal(&mut serve(&place.db(), &restoring(&url)), 3).contains("superblock"));
    std::fs::create_dir(place.path("other")).unwrap();
    place.file("other/notes", "text");
    assert!(refusal(&mut serve(&place.at("other"), &restoring(&url)), 2).contains("notes"));
}

#[test]
fn a_founder_inherits_the_take_over_and_an_empty_one_is_refused() {
    let mut trio = Trio::unstarted();
    let (url, secret) = (orphaned(&trio.place), trio.place.at("secret"));
    let mut empty = serve(&trio.place.at("empty"), &options(&url));
    empty.args(["--cluster", &free_address().to_string(), "--cluster-secret-file", &secret]);
    assert!(refusal(empty.args(FOUND_AT_ONCE), 2).contains("--restore-if-empty"));

    run(&["restore", &url, &trio.db(1), "--take-over"], 0);
    trio.start_with(&options(&url));
    await_answer(trio.servers[0].address, "GET name", "'Ann'");
    uploaded(&trio.servers[trio.leader(0)]);
}

#[test]
fn the_first_start_of_a_cluster_begins_its_archive() {
    let mut trio = Trio::unstarted();
    let url = trio.place.at("archive");
    std::fs::create_dir(&url).unwrap();
    trio.start_with(&restoring(&url));
    uploaded(&trio.servers[trio.leader(0)]);
}

#[test]
fn an_archive_behind_broken_links_is_not_empty() {
    let place = Place::new();
    std::fs::create_dir(place.path("archive")).unwrap();
    for name in ["base", "log", "lines"] {
        let [target, link] = ["unmounted", "archive"].map(|dir| place.path(dir).join(name));
        std::os::unix::fs::symlink(target, link).unwrap();
    }
    let url = place.at("archive");
    assert_has(&stderr_of(&mut slotcask(&["archive", "list", &url])), &["broken link"]);
    drop(loading(&place.db(), &url, "cannot list"));
}

#[test]
fn a_take_over_warns_of_a_writer_that_may_run() {
    let place = Place::new();
    let url = place.at("archive");
    let mut server = Server::start(&place.db(), &["--archive", &url, "--archive-interval", "1h"]);
    run(&["backup", &server.address.to_string(), &url], 0);
    server.stop();
    let mut restore = slotcask(&["restore", &url, &place.at("new"), "--take-over"]);
    assert!(refusal(restore.env("RUST_LOG", "warn"), 0).contains("may still run"));
}
