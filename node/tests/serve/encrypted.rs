//! Servers and verbs with `--key-file`. No file shows what clients have written.

use crate::clusters::Trio;
use crate::common::{Place, Server, json, refusal, run, slotcask, stop};
use crate::replicated::{await_answer, lead};
use std::path::{Path, PathBuf};

const MARKER: &str = "top-secret";

fn key_file(place: &Place, digits: &str) -> String {
    place.file(&format!("{digits}.key"), &format!("{}\n", digits.repeat(32)))
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Files below `dir` that have the marker, and the number of all files.
fn search(dir: &Path) -> (Vec<PathBuf>, usize) {
    let (mut found, mut all, mut dirs) = (Vec::new(), 0, vec![dir.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                dirs.push(path);
            } else {
                all += 1;
                let bytes = std::fs::read(&path).unwrap();
                found.extend(memchr::memmem::find(&bytes, MARKER.as_bytes()).map(|_| path));
            }
        }
    }
    (found, all)
}

#[track_caller]
fn assert_hidden(dir: &Path) {
    let (found, all) = search(dir);
    assert!(found.is_empty() && all > 4, "{all} files, with the marker: {found:?}");
}

/// Asserts that the binary refuses its arguments with these words, and prints no key.
#[track_caller]
fn refused(arguments: &[&str], words: &str) {
    let said = refusal(&mut slotcask(arguments), 2);
    assert!(said.contains(words), "{arguments:?}: {said}");
    assert!(!said.contains("a1a1a1") && !said.contains("b2b2b2"), "{said}");
}

#[test]
fn a_leader_its_follower_and_its_backup_have_their_own_keys() {
    let place = Place::new();
    let (first, second) = (key_file(&place, "a1"), key_file(&place, "b2"));
    let [copy, backups, restored] = ["copy", "backups", "restored"].map(|name| place.path(name));
    let options = ["--key-file", &first, "--table", MARKER, "--backups", text(&backups)];
    let (leader, address) = lead(&place.db(), "127.0.0.1:0", &options);
    assert_eq!(leader.client().ask(&format!("SET {MARKER}-key {MARKER}-value")), "OK");
    let config = format!("key-file = {second:?}\ntable = {MARKER:?}\nleader-addr = {address:?}");
    let config = place.path(&place.file("follower.toml", &config));
    let follower = Server::start(text(&copy), &["--config", text(&config)]);
    assert_eq!(leader.client().ask(&format!("HSET hash {MARKER} 1")), ":1");
    await_answer(follower.address, &format!("HGET hash {MARKER}"), "'1'");
    run(&["backup", &leader.address.to_string(), "monday", "--key-file", &first], 0);
    drop(leader);
    stop(follower);
    [Path::new(&place.db()), &copy, &backups].into_iter().for_each(assert_hidden);

    let (monday, key) = (backups.join("monday"), format!("{MARKER}-key"));
    refused(&["restore", text(&monday), text(&restored)], "--key-file");
    run(&["restore", text(&monday), text(&restored), "--key-file", &first], 0);
    refused(&["promote", text(&copy), "--key-file", &first], "not given");
    assert!(json(&["status", text(&copy), "--key-file", &second], 0)["loss"].is_string());
    run(&["promote", text(&copy), "--accept-loss", "--key-file", &second], 0);
    for (dir, file) in [(&*place.db(), &first), (text(&copy), &second), (text(&restored), &first)] {
        run(&["check", dir, "--key-file", file], 0);
        assert!(
            run(&["--key-file", file, "get", dir, MARKER, &key], 0).contains("top-secret-value")
        );
    }
}

#[test]
fn a_store_is_converted_and_its_key_is_rotated() {
    let place = Place::new();
    let (db, old, new) = (place.db(), key_file(&place, "a1"), key_file(&place, "b2"));
    let [encrypted, plain] = ["encrypted", "plain"].map(|name| place.path(name));
    run(&["create", &db, "--table", "t", "--kind", "cask"], 0);
    run(&["put", &db, "t", "k", MARKER], 0);
    refused(&["get", &db, "t", "k", "--key-file", &old], "--new-key-file");
    let server = Server::start(&db, &["--backups", text(&place.path("backups"))]);
    refused(&["backup", &server.address.to_string(), "b", "--key-file", &old], "not encrypted");
    stop(server);
    refused(&["rekey", &db, "--key-file", &old], "not encrypted");
    run(&["backup", &db, text(&encrypted), "--new-key-file", &old], 0);
    assert_hidden(&encrypted);
    assert_eq!(json(&["stat", text(&encrypted), "--key-file", &old], 0)["encrypted"], true);
    refused(&["serve", text(&encrypted), "--listen", "0"], "no key was given");
    refused(&["rekey", text(&encrypted), "--key-file", &new], "not given");
    let report = json(&["rekey", text(&encrypted), "--key-file", &old, "--new-key-file", &new], 0);
    assert!(report["rewrapped"].as_u64() > Some(2), "{report}");
    refused(&["serve", text(&encrypted), "--listen", "0", "--key-file", &old], "not damaged");
    run(&["backup", text(&encrypted), text(&plain), "--decrypt", "--key-file", &new], 0);
    assert!(!search(&plain).0.is_empty());
    assert_eq!(run(&["get", text(&plain), "t", "k"], 0).trim(), MARKER);
}

#[test]
fn a_bad_key_file_is_refused_before_a_store_is_created() {
    let place = Place::new();
    let files = [
        (place.file("short", &"a1".repeat(31)), "line 1 is not a key"),
        (place.file("empty", "\n"), "openssl rand -hex 32"),
        (place.file("pem", "-----BEGIN PRIVATE KEY-----\na1a1a1"), "--tls-key-file"),
        ("a1".repeat(32), "in the place of its file"),
        ("/dev/zero".to_owned(), "more than 64 KiB"),
        (place.db() + ".key", "No such file"),
    ];
    for (file, words) in files {
        refused(&["create", &place.db(), "--key-file", &file], words);
        refused(&["serve", &place.db(), "--listen", "0", "--key-file", &file], words);
    }
    assert!(!Path::new(&place.db()).exists());
}

#[test]
fn members_are_encrypted_and_change_their_keys_one_at_a_time() {
    let mut trio = Trio::unstarted();
    let (old, new) = (key_file(&trio.place, "a1"), key_file(&trio.place, "b2"));
    trio.options = ["--key-file", &old, "--table", MARKER].map(str::to_owned).to_vec();
    trio.start_all();
    assert_eq!(trio.client(0).ask(&format!("SET {MARKER} {MARKER}")), "OK");
    stop(trio.servers.pop().unwrap());
    let (db, secret) = (trio.db(2), trio.place.path("secret"));
    let members = trio.members.join(",");
    let serve = [
        "serve",
        &db,
        "--listen",
        "0",
        "--cluster",
        &members,
        "--cluster-secret-file",
        text(&secret),
    ];
    refused(&serve, "no key was given");
    run(&["rekey", &db, "--key-file", &old, "--new-key-file", &new], 0);
    refused(&[&serve[..], &["--key-file", &old]].concat(), "not given");
    trio.options[1].clone_from(&new);
    trio.servers.push(trio.start(2, "127.0.0.1:0"));
    await_answer(trio.servers[2].address, &format!("GET {MARKER}"), "'top-secret'");
    trio.compare();
    trio.servers.clear();
    let left = trio.place.path("left");
    run(&["cluster", "leave", &db, text(&left), "--key-file", &new], 0);
    assert!(run(&["get", text(&left), MARKER, MARKER, "--key-file", &new], 0).contains(MARKER));
    assert_hidden(&trio.place.path(""));
}

/// A verb that began with other options would write plain files although the user gave a key.
#[test]
fn all_verbs_begin_with_the_options_that_have_the_keys() {
    let mut dirs = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(dir) = dirs.pop() {
        for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                dirs.push(path);
            } else if !["src/keys.rs", "commands/backup.rs"].iter().any(|name| path.ends_with(name))
            {
                let code = std::fs::read_to_string(&path).unwrap();
                let code = code.split("#[cfg(test)]").next().unwrap();
                let words =
                    code.split(|end: char| !end.is_alphanumeric() && end != ':' && end != '_');
                let mut calls = words.map(|word| word.trim_start_matches("slotcask::"));
                let plain = ["Options::new", "Options::default", "Store::open", "Env::system"];
                assert_eq!(calls.find(|call| plain.contains(call)), None, "{path:?}");
            }
        }
    }
}
