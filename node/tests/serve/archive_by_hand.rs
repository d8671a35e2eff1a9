//! An operator changes the key of an archive, prunes it, and restores a recent time of an idle store.

use crate::archives::{options, uploaded};
use crate::common::{Place, Server, json, refusal, run, slotcask};
use slotcask::archive::Time;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::SystemTime;

#[test]
fn pruning_frees_an_old_key() {
    let (place, old, new) = (Place::new(), "5e".repeat(32), "7a".repeat(32));
    let (url, both) = (place.at("archive"), place.file("both", &format!("{new}\n{old}")));
    let (old, new) = (place.file("old", &old), place.file("new", &new));
    let start =
        |key| Server::start(&place.db(), &[&options(&url)[..], &["--key-file", key]].concat());
    uploaded(&start(&old));
    run(&["rekey", &place.db(), "--key-file", &both], 0);
    let server = start(&both);
    uploaded(&server);
    for _ in 0..2 {
        run(&["backup", &server.address.to_string(), &url], 0);
    }
    let keys = |file, code| run(&["archive", "keys", &url, "--key-file", file], code);
    let shown = keys(&both, 0);
    assert!(shown.contains("key 1: current") && shown.contains("key 2: needed to"), "{shown}");
    assert!(keys(&new, 1).contains("a key that the file lacks: needed"));

    let prune =
        |more: &[&str]| json(&[&["archive", "prune", &url, "--key-file", &both], more].concat(), 0);
    assert_eq!(prune(&["--now"])["deleted_objects"], 0);
    let planned = prune(&["--keep", "1ms", "--dry-run"]);
    assert_eq!(keys(&both, 0), shown);
    let pruned = prune(&["--keep", "1ms", "--now"]);
    assert_eq!(pruned["deleted_bytes"], planned["retired_bytes"]);
    assert!(keys(&both, 0).contains("key 2: unused"));
    uploaded(&server);
    run(&["archive", "verify", &url, "--key-file", &new], 0);
    assert_eq!(json(&["restore", &url, &place.at("last"), "--key-file", &new], 0)["rows"], 1);
}

#[test]
fn a_recent_time_waits_for_the_chunk_that_proves_it() {
    let place = Place::new();
    let (url, new) = (place.at("archive"), place.at("new"));
    let mut server = Server::start(&place.db(), &options(&url));
    uploaded(&server);
    server.stop();
    // The archive is silent about this write.
    let store = slotcask::Options::new().history_time(std::time::Duration::from_secs(600));
    let store = store.open(place.db()).unwrap();
    store.open_cask("keys").unwrap().put("tick", "2").unwrap();
    store.close().unwrap();
    let at = Time::from(SystemTime::now()).to_string();

    let mut restore = slotcask(&["restore", &url, &new, "--at", &at]);
    let mut child = restore.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notices = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notices.any(|line| line.contains("for its next upload")));
    let server = Server::start(&place.db(), &options(&url));
    assert_eq!(server.client().ask("SET tick 3"), "OK");
    assert!(child.wait().unwrap().success(), "{:?}", Vec::from_iter(notices));
    assert_eq!(run(&["get", &new, "keys", "tick"], 0).trim(), "2");
}

#[test]
fn a_refused_time_comes_with_a_command_that_works() {
    let place = Place::new();
    let url = format!("{}/tests/serve/archive_v1/store", env!("CARGO_MANIFEST_DIR"));
    let key = place.file("key", &"5e".repeat(32));
    for (name, at) in
        [("Ann's db", &["--at", "10 seconds ago"][..]), ("db", &["--at=2001-01-01T00:00Z"])]
    {
        let mut restore = slotcask(&["restore", &url, &place.at(name)]);
        let message = refusal(restore.args(at).args(["--key-file", &key]), 2);
        refusal(Command::new("sh").args(["-c", message.rsplit('`').nth(1).unwrap()]), 0);
        run(&["check", &place.at(name), "--key-file", &key], 0);
    }
}
