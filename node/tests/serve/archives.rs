//! Servers with an archive in a directory, and the verbs that read it. `tests/scenarios/archive` does the same with S3.

use crate::clusters::Trio;
use crate::common::{
    Place, Server, assert_fails, assert_has, json, refusal, run, serve, slotcask, stderr_of,
    wait_for, wait_until,
};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, lead};
use serde_json::Value;
use slotcask::archive::Time;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::SystemTime;

pub fn options(url: &str) -> [&str; 4] {
    ["--archive", url, "--archive-interval", "20ms"]
}

pub fn status(server: &Server) -> Value {
    server.status()["archive"].clone()
}

/// Waits until the server's archive has a base, and all that was written so far.
pub fn uploaded(server: &Server) {
    let now = Time::from(SystemTime::now()).to_string();
    wait_until("the archive", || {
        // An idle store uploads only once a minute.
        assert_eq!(server.client().ask("SET tick 1"), "OK");
        status(server)["restorable"].as_str().is_some_and(|time| *time > *now)
    });
}

/// The moment before the first change that `archive changes` prints with these options.
fn before(url: &str, options: &[&str]) -> (Value, String) {
    let change = json(&[&["archive", "changes", url, "--count", "1"], options].concat(), 0);
    let time = Time::parse(change["time"].as_str().unwrap(), Time::from_ms(0)).unwrap();
    (change, Time::from_ms(time.ms() - 1).to_string())
}

#[test]
fn keys_return_after_flushall_and_the_restored_store_takes_over() {
    let place = Place::new();
    let (url, new) = (place.at("archive"), place.at("new"));
    let mut server =
        Server::start(&place.db(), &[&options(&url)[..], &["--metrics", "127.0.0.1:0"]].concat());
    let (pages, mut client) = (pages_of(&mut server), server.client());
    uploaded(&server);
    assert_eq!(client.ask("SET name Ann"), "OK");
    assert_eq!(client.ask("HSET user age 41"), ":1");
    assert_eq!(client.ask("SET session s PX 600000"), "OK");
    uploaded(&server);
    assert_eq!(client.ask("FLUSHALL"), "OK");
    uploaded(&server);
    assert!(get(&pages, "/metrics").contains("slotcask_archive_leading 1\n"));
    client.send("INFO persistence");
    assert!(client.receive().unwrap().contains("archive_state:archiving"));
    assert!(
        run(&["archive", "changes", &url, "--prefix", "na", "--values"], 0)
            .contains("\tput\tkeys\tname\tAnn\n")
    );

    let (mistake, time) = before(&url, &["--removals"]);
    assert_eq!((&mistake["event"], &mistake["table"]), (&"clear".into(), &"keys".into()));
    assert_eq!(json(&["restore", &url, &new, "--at", &time], 0)["time"], *time);
    assert!(refusal(&mut slotcask(&["restore", &url, &new]), 2).contains("is not empty"));
    run(&["check", &new], 0);
    drop(server);

    let message = refusal(&mut serve(&new, &options(&url)), 2);
    let node =
        message.rsplit_once(&format!("take-over {url} ")).unwrap().1.split('`').next().unwrap();
    let typo = format!("{}{}", u8::from(node.starts_with('0')), &node[1..]);
    let message = refusal(&mut slotcask(&["archive", "take-over", &url, &typo]), 2);
    assert_has(&message, &["a digit is wrong"]);
    run(&["archive", "take-over", &url, node], 0);
    let mut server = Server::start(&new, &options(&url));
    assert_eq!(server.client().ask("GET name"), "'Ann'");
    assert_eq!(server.client().ask("HGET user age"), "'41'");
    assert_ne!(server.client().ask("PTTL session"), ":-1");
    assert!(json(&["backup", &server.address.to_string(), &url], 0)["base"].is_string());
    // The stop uploads the last write.
    assert_eq!(server.client().ask("SET name Bob"), "OK");
    server.stop();
    run(&["restore", &url, &place.at("last")], 0);
    assert_eq!(run(&["get", &place.at("last"), "keys", "name"], 0).trim(), "Bob");
    assert_eq!(json(&["archive", "list", &url], 0)["spans"].as_array().unwrap().len(), 2);
    run(&["archive", "verify", &url], 0);

    // The changes before the take-over need the base of their line.
    let listed = json(&["archive", "list", &url], 0);
    let first_line = listed["lines"][0]["line"].as_str().unwrap();
    std::fs::remove_file(format!("{url}/base/{first_line}/00000001/done")).unwrap();
    let begin = listed["spans"][1]["from"].as_str().unwrap();
    let notes = refusal(&mut slotcask(&["archive", "changes", &url]), 0);
    assert!(notes.contains(&format!("{begin}: earlier changes are unknown")), "{notes}");
    run(&["archive", "verify", &url], 1);
}

#[test]
fn a_promoted_follower_continues_the_archive() {
    let place = Place::new();
    let (url, key) = (place.at("archive"), place.file("key", &"5e".repeat(32)));
    let options = [&options(&url)[..], &["--archive-key-file", &key]].concat();
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &options);
    uploaded(&leader);
    let follower =
        Server::start(&place.at("copy"), &[&options[..], &["--leader-addr", &replicate]].concat());
    await_answer(follower.address, "GET tick", "'1'");
    uploaded(&leader);
    assert_eq!(leader.client().ask("SET a 1"), "OK");
    await_answer(follower.address, "GET a", "'1'");
    assert_eq!(status(&follower)["state"], "standby");
    drop(leader);
    run(&["promote", &follower.address.to_string(), "--accept-loss"], 0);
    await_answer(follower.address, "SET b 2", "OK");
    uploaded(&follower);

    let new = place.at("new");
    assert!(refusal(&mut slotcask(&["restore", &url, &new]), 2).contains("--archive-key-file"));
    let listing = json(&["archive", "list", &url, "--archive-key-file", &key], 0);
    assert_eq!(listing["lines"][1]["continues"], listing["lines"][0]["line"], "{listing}");
    assert_eq!(json(&["restore", &url, &new, "--archive-key-file", &key], 0)["rows"], 3);
    let message = refusal(&mut serve(&place.db(), &options), 2);
    assert!(message.contains("another copy of this store"), "{message}");
    assert!(message.contains(" --archive-key-file FILE`"), "{message}");
}

#[test]
fn the_next_leader_of_a_cluster_continues_the_archive() {
    let mut trio = Trio::unstarted();
    let (url, new) = (trio.place.at("archive"), trio.place.at("new"));
    trio.start_with(&options(&url));
    let old = trio.leader(0);
    uploaded(&trio.servers[old]);
    assert_eq!(trio.client(old).ask("RPUSH jobs a b"), ":2");
    trio.servers[old].child.kill().unwrap();
    let next = wait_for("the next leader", || {
        Some(trio.leader((old + 1) % 3)).filter(|next| *next != old)
    });
    await_answer(trio.servers[next].address, "SET name Ann", "OK");
    uploaded(&trio.servers[next]);
    assert_eq!(trio.client(next).ask("DEL name jobs"), ":2");
    uploaded(&trio.servers[next]);

    let listing = json(&["archive", "list", &url], 0);
    assert_eq!(listing["spans"].as_array().unwrap().len(), 1, "{listing}");
    let (_, time) = before(&url, &["--removals", "--prefix", "name"]);
    run(&["restore", &url, &new, "--at", &time], 0);
    let server = Server::start(&new, &[]);
    assert_eq!(server.client().ask("GET name"), "'Ann'");
    assert_eq!(server.client().ask("LLEN jobs"), ":2");
}

#[test]
fn bad_input_is_refused_with_advice() {
    let place = Place::new();
    let (db, new, backup) = (place.db(), place.at("new"), place.at("backup"));
    let url = format!("file://{backup}");
    run(&["create", &db, "--table", "t", "--kind", "cask"], 0);
    run(&["put", &db, "t", "k", "v"], 0);
    run(&["backup", &db, &url], 0);
    let (inside, whole) = (format!("{db}/archive"), place.at(""));
    std::os::unix::fs::symlink(&backup, place.path("link")).unwrap();
    for (arguments, words) in [
        (&["backup", &db, &url][..], "is not empty"),
        (&["restore", &url, &new, "--at", "2026-01-01T00:00:00"], "has no zone"),
        (&["restore", &url, &new, "--at", "2001-01-01T00:00Z"], "its oldest time is"),
        (&["restore", &url, &new, "--at", "2999-01-01T00:00Z"], "its newest time is"),
        (&["restore", &db, &new, "--at", "1s ago"], "has only one time"),
        (&["restore", "gs://user:password@bucket/db", &new], "gs://.. is no URL of an archive"),
        (&["restore", "s3://user:password@bucket/db", &new], "not of the form s3://bucket/prefix"),
        (&["restore", &url, &format!("{backup}/new")], "lies inside the archive"),
        (&["restore", &url, &place.at("link/new")], "lies inside the archive"),
        (&["restore", &url, &format!("{new}/../backup/new")], "lies inside the archive"),
        (&["archive", "list", "s3:/bucket/db"], "two slashes"),
        (&["archive", "list", &format!("{db}/store")], "is a file"),
        (&["archive", "list", &new], "has no archive"),
        (&["archive", "take-over", &url, "7"], "36 hex digits"),
        (&["serve", &db, "--listen", "0", "--archive", &inside], "lies inside the store"),
        (&["serve", &db, "--listen", "0", "--archive", &whole], "is no archive"),
        (
            &["serve", &db, "--listen", "0", "--archive", &new, "--archive-interval", "0s"],
            "from 10ms to 1h",
        ),
    ] {
        let message = refusal(&mut slotcask(arguments), 2);
        assert!(
            message.contains(words) && !message.contains("password"),
            "{arguments:?}: {message}"
        );
    }
    assert!(!place.path("new").exists());
    assert_eq!(json(&["restore", &backup, &format!("{backup}/../new")], 0)["rows"], 1);

    let line = json(&["archive", "list", &url], 0)["lines"][0]["line"].as_str().unwrap().to_owned();
    std::fs::write(format!("{backup}/base/{line}/00000001/00000000"), "another file").unwrap();
    let message = refusal(&mut slotcask(&["restore", &url, &place.at("next")]), 3);
    assert_has(&message, &["is damaged or foreign"]);
    assert!(run(&["archive", "verify", &url], 1).contains("00000001/00000000 is damaged"));
}

#[test]
fn nothing_is_written_below_a_lost_mount() {
    let place = Place::new();
    let (url, away) = (place.at("archive"), place.path("away"));
    let server = Server::start(&place.db(), &options(&url));
    uploaded(&server);
    std::fs::rename(&url, &away).unwrap();
    assert_eq!(server.client().ask("SET a 1"), "OK");
    wait_until("a stall", || status(&server)["state"] == "stalled");
    std::fs::rename(&away, &url).unwrap();
    uploaded(&server);
    run(&["archive", "verify", &url], 0);
    assert_eq!(json(&["restore", &url, &place.at("new")], 0)["rows"], 2);
}

#[test]
fn a_new_server_keeps_no_log_that_the_archive_has() {
    let place = Place::new();
    let db = place.db();
    let small = slotcask::Options::new().shards(1).segment_size(1 << 20).log_size(8 << 20);
    small.open(&db).unwrap().close().unwrap();
    let server = Server::start(&db, &options(&place.at("archive")));
    let (mut client, set) = (server.client(), format!("SET k {}", "x".repeat(50_000)));
    for _ in 0..16 {
        (0..80).for_each(|_| assert_eq!(client.ask(&set), "OK"));
        uploaded(&server);
    }
    let files = std::fs::read_dir(format!("{db}/shard-000")).unwrap();
    let bytes: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
    assert!(bytes < 40 << 20, "{bytes} bytes");
}

#[test]
fn an_unreachable_service_does_not_stop_the_server() {
    let (place, nobody) = (Place::new(), crate::addresses::free_address());
    let mut command = serve(&place.db(), &["--archive", "s3://bucket/db"]);
    command.env("AWS_ENDPOINT_URL", format!("http://{nobody}")).env("AWS_ACCESS_KEY_ID", "made-up");
    let server = Server::of(command.env("AWS_SECRET_ACCESS_KEY", "made-up-secret"));
    assert_eq!(server.client().ask("SET a 1"), "OK");
    let stalled =
        wait_for("an error", || Some(status(&server)).filter(|it| it["state"] == "stalled"));
    let error = stalled["error"].as_str().unwrap();
    assert!(error.contains("AWS_ENDPOINT_URL") && !error.contains("made-up-secret"), "{error}");
}

/// A proxy's maintenance page must pass neither for an empty listing nor for the confirmation of a put.
#[test]
fn a_redirect_is_a_failed_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = slotcask(&["archive", "list", "s3://bucket/db"]);
    command
        .env_clear()
        .env("AWS_ENDPOINT_URL", format!("http://{}", listener.local_addr().unwrap()));
    command.env("AWS_ACCESS_KEY_ID", "made-up").env("AWS_SECRET_ACCESS_KEY", "made-up-secret");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let status = match head.starts_with("GET /maintenance") {
                true => "200 OK",
                false => "303 See Other\r\nLocation: /maintenance",
            };
            let answer = format!("HTTP/1.0 {status}\r\nContent-Length: 7\r\n\r\n<html/>");
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    assert_fails(&mut command, 6, &["303 See Other"]);
}

#[test]
fn only_tls_needs_root_certificates() {
    let (place, nobody) = (Place::new(), crate::addresses::free_address());
    for (scheme, words) in [("http", "check that the service runs"), ("https", "ca-certificates")] {
        let mut command = slotcask(&["archive", "list", "s3://bucket/db"]);
        command.env("AWS_ENDPOINT_URL", format!("{scheme}://{nobody}"));
        command.env("AWS_ACCESS_KEY_ID", "made-up").env("AWS_SECRET_ACCESS_KEY", "made-up-secret");
        command.env("SSL_CERT_FILE", place.file("none", "")).env("SSL_CERT_DIR", place.path(""));
        let message = String::from_utf8(command.output().unwrap().stderr).unwrap();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn an_object_beyond_the_memory_is_an_error() {
    let place = Place::new();
    std::fs::create_dir(place.path("lines")).unwrap();
    let line = std::fs::File::create(place.path("lines/00000001-0000000000000001")).unwrap();
    line.set_len(600 << 20).unwrap();
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -d 200000 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_slotcask")]);
    let message = stderr_of(limited.args(["archive", "verify", &place.at("")]));
    assert!(message.contains("not enough memory for an object"), "{message}");
}

/// The first release with archives wrote these two, of an encrypted store with two shards and of a cluster.
#[test]
fn archives_of_format_1_restore() {
    let place = Place::new();
    let key = place.file("key", &"5e".repeat(32));
    for (name, options) in [("store", &["--archive-key-file", &key][..]), ("cluster", &[])] {
        let (url, new) = (
            format!("{}/tests/serve/archive_v1/{name}", env!("CARGO_MANIFEST_DIR")),
            place.at(name),
        );
        run(&[&["restore", &url, &new], options].concat(), 0);
        let server = Server::start(&new, &[]);
        let answers =
            ["GET base", "GET log", "HGET user name"].map(|command| server.client().ask(command));
        assert_eq!(answers, ["nil", "'2'", "'Ann'"], "{name}");
    }
}
