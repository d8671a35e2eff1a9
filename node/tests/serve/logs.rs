//! Log lines of a server: the first has its version and addresses, and the last has the reason why it stopped.

use crate::common::{Place, Server, assert_begins, json, run, serve, stderr_of, wait_until};
use crate::replicated::{await_answer, lead_with_a};
use serde_json::Value;
use slotcask::archive::Time;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

/// Runs a server until `end`, and returns its log.
fn log_of(place: &Place, options: &[&str], end: impl FnOnce(&Server)) -> String {
    let mut server = Server::of(serve(&place.db(), options).stderr(Stdio::piped()));
    end(&server);
    assert_eq!(server.ended().code(), Some(0));
    let mut log = String::new();
    server.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
    log
}

#[test]
fn start_and_end_are_logged() {
    let place = Place::new();
    let log = log_of(&place, &[], |server| {
        // SIGHUP, as sent by a closed terminal or by log rotation, does not end the server.
        server.signal("HUP");
        assert_eq!(server.client().ask("PING"), "PONG");
        server.signal("TERM");
    });
    let version = env!("CARGO_PKG_VERSION");
    let start = format!(" INFO the server starts version=\"{version}\" dir={}", place.db());
    let (time, log) = log.split_once(' ').unwrap();
    // `restore --at` has this parser.
    assert!(Time::parse(time, Time::from_ms(0)).is_ok(), "{time}");
    assert!(log.starts_with(&start) && log.contains("listen=127.0.0.1:"), "{log}");
    assert!(log.contains(" INFO the server ends cause=\"SIGTERM\"\n"), "{log}");
}

#[test]
fn a_store_that_is_an_hour_ahead_of_the_clock_is_logged() {
    let (place, warning) = (Place::new(), "behind the store's time");
    assert!(!log_of(&place, &[], |server| server.signal("TERM")).contains(warning));
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let mark = slotcask_format::file_name::clock_mark(now_ms + 3_600_000, now_ms);
    place.file(&format!("db/{mark}"), "");
    let log = log_of(&place, &[], |server| server.signal("TERM"));
    assert!(log.contains(warning) && log.contains("--reset-time"), "{log}");
}

#[test]
fn only_lines_for_journald_have_no_time() {
    let place = Place::new();
    for is_journal in [true, false] {
        let file = std::fs::File::create(place.path("log")).unwrap();
        let found = file.metadata().unwrap();
        let stream = format!("{}:{}", found.dev(), found.ino() + u64::from(!is_journal));
        drop(Server::of(serve(&place.db(), &[]).env("JOURNAL_STREAM", stream).stderr(file)));
        let log = std::fs::read_to_string(place.path("log")).unwrap();
        assert!(log.starts_with(if is_journal { " INFO " } else { "2" }), "{log}");
    }
}

#[test]
fn each_line_of_a_json_log_is_an_object() {
    let place = Place::new();
    let file = place.file("serve.toml", "log-format = \"json\"");
    let log = log_of(&place, &["--config", &file], |server| {
        server.client().send("SHUTDOWN");
    });
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0]["message"], "the server starts", "{log}");
    assert_eq!((&lines[0]["level"], &lines[0]["dir"]), (&"INFO".into(), &place.db().into()));
    assert!(lines.iter().any(|line| line["cause"] == "SHUTDOWN"), "{log}");

    // The log also has the error that ends a server. Line breaks in paths are escaped.
    let dir = place.file("a file\nwith a line end", "");
    let log = stderr_of(serve(&dir, &["--log-format", "json"]).env("RUST_LOG", "off"));
    let line: Value = serde_json::from_str(&log).unwrap_or_else(|error| panic!("{error}: {log}"));
    assert_eq!(line["level"], "ERROR", "{log}");
    assert!(line["message"].as_str().is_some_and(|text| text.contains("a file")), "{log}");
    assert!(line["help"].is_string(), "{log}");
}

#[test]
fn a_first_copy_is_logged() {
    let (first, second) = (Place::new(), Place::new());
    let (_leader, replicate) = lead_with_a(&first.db());
    let log = log_of(&second, &["--leader-addr", &replicate], |follower| {
        await_answer(follower.address, "GET a", "'1'");
        follower.signal("TERM");
    });
    let (_, after) = log.split_once(" INFO copy started ").unwrap_or_else(|| panic!("{log}"));
    assert!(after.contains(" INFO copy finished ") && after.contains(" bytes="), "{log}");
}

#[test]
fn a_full_disk_of_a_leader_is_in_its_log_and_its_status() {
    let place = Place::new();
    let log = place.path("log");
    // A POSIX shell counts blocks of 512 bytes: no file grows beyond 2 MiB.
    let script = "ulimit -f 4096 && exec \"$0\" serve \"$1\" --listen 127.0.0.1:0";
    let mut command = Command::new("sh");
    command.args(["-c", script, env!("CARGO_BIN_EXE_slotcask"), &place.db()]);
    let server =
        Server::of(command.env_remove("RUST_LOG").stderr(std::fs::File::create(&log).unwrap()));
    let (mut client, address) = (server.client(), server.address.to_string());
    let write = format!("SET a {}", "x".repeat(3 << 20));
    wait_until("the log and the status to name the disk", || {
        assert_begins(&client.ask(&write), "-MISCONF ");
        let is_logged = std::fs::read_to_string(&log).unwrap().contains("WARN the disk is full");
        is_logged && json(&["status", &address], 0)["disk_full"] == true
    });
    assert!(run(&["status", &address], 0).starts_with("leader: the disk is full"));
}
