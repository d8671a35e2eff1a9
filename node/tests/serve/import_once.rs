//! An import or export does its work once, where it was told, and fails with `--strict` if it has a doubt.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, encode, json, serve, slotcask, wait_for, wait_until};
use crate::migration::{complaint, dump_with, following_with};
use crate::replicated::await_answer;
use crate::replies::Redis;
use std::time::{Duration, Instant};

fn words<'a>(from: &'a str, to: &'a str, options: &'a str) -> Vec<&'a str> {
    ["redis", "import", from, to].into_iter().chain(options.split(' ')).collect()
}

#[test]
fn a_second_import_is_refused_through_any_member() {
    let trio = Trio::steady();
    let Some(redis) = Redis::start(&trio.place) else { return };
    let (from, mut source) = (redis.address.to_string(), Client::to(redis.address));
    assert_eq!(source.ask("SET balance 100"), "OK");
    let (mut import, notices) = following_with(&redis, &trio.servers[0], "--merge");
    // The terminal closes.
    import.signal("HUP");
    let dump = dump_with(&trio.place, "dump", b"\x00\x01k\x01v");
    let [same, other] = [0, 1].map(|at| trio.servers[at].address.to_string());
    for (from, to, options) in [
        (&from, &same, "--merge --follow --dry-run"),
        (&from, &other, "--merge --follow"),
        (&from, &other, "--merge --match b*"),
        (&dump, &other, "--flush"),
    ] {
        let text = complaint(&words(from, to, options), 5);
        assert!(text.contains(&format!("process {},", import.child.id())), "{text}");
    }
    json(&words(&dump, &other, "--merge --strict"), 0);
    assert_eq!(source.ask("DECRBY balance 30"), ":70");
    assert!(import.terminate().success(), "{:?}", Vec::from_iter(notices));
    assert_eq!(trio.client(2).ask("MGET balance k"), "['70' 'v']");
}

#[test]
fn other_choices_run_side_by_side_and_a_killed_import_is_logged() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let log = std::fs::File::create(place.path("log")).unwrap();
    let server = Server::of(serve(&place.db(), &[]).stderr(log));
    let (from, to) = (redis.address.to_string(), server.address.to_string());
    let is_logged = || std::fs::read_to_string(place.path("log")).unwrap().contains("unfinished");
    let first = following_with(&redis, &server, "--merge --match a*");
    complaint(&words(&from, &to, "--merge --match a*"), 5);
    assert!(complaint(&words(&from, &to, "--merge --match b*"), 0).contains("each write twice"));
    assert!(!is_logged());
    drop(first);
    wait_until("the warning", is_logged);
    json(&words(&from, &to, "--flush --strict"), 0);
}

#[test]
fn health_reports_an_unfinished_import_until_its_keys_are_replaced() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    assert_eq!(Client::to(redis.address).ask("SET session 1 EX 600"), "OK");
    let await_problem = |server: &Server, expected: bool| {
        wait_until("the verdict", || {
            let report = server.client().ask("SLOTCASK HEALTH");
            let is_measured = report.contains("\"keys\":1");
            is_measured && report.contains("\"code\":\"import\"") == expected
        });
    };
    let from = redis.address.to_string();
    for is_server_killed in [false, true] {
        let mut server = Server::start(&place.db(), &[]);
        assert!(!place.path("db/was-imported-in-part").exists());
        let import = following_with(&redis, &server, "--flush");
        await_problem(&server, false);
        if is_server_killed {
            drop(server);
            server = Server::start(&place.db(), &[]);
        }
        drop(import);
        await_problem(&server, true);
        let to = server.address.to_string();
        // None of these replaces the keys.
        complaint(&words(&from, &to, "--flush --dry-run"), 0);
        complaint(&words(&from, &to, "--merge --match other"), 0);
        assert!(place.path("db/was-imported-in-part").exists());
        match is_server_killed {
            true => std::fs::remove_file(place.path("db/was-imported-in-part")).unwrap(),
            false => drop(complaint(&words(&from, &to, "--flush"), 0)),
        }
        await_problem(&server, false);
    }
}

#[test]
fn a_cut_over_notices_a_client_that_still_writes() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let (server, mut source) = (Server::start(&place.db(), &[]), Client::to(redis.address));
    // A client that the machine has stalled for a second rightly counts as stopped, so such a round is repeated.
    let code = wait_for("a round without a stall", || {
        let (mut import, _notices) = following_with(&redis, &server, "--flush");
        let (began, count) = (Instant::now(), source.ask("INCR count"));
        await_answer(server.address, "GET count", &format!("'{}'", &count[1..]));
        import.signal("INT");
        // The client's pause is the input. An import that does not watch the source ends within it.
        let pause_end = Instant::now() + Duration::from_millis(200);
        wait_until("the end of the import, or of the pause", || {
            import.child.try_wait().unwrap().is_some() || Instant::now() > pause_end
        });
        source.ask("INCR count");
        let is_stalled = began.elapsed() > Duration::from_millis(700);
        Some(import.ended().code()).filter(|code| !is_stalled || *code == Some(1))
    });
    assert_eq!(code, Some(1));
}

#[test]
fn a_replay_warns_if_it_moves_a_distant_expiry_time() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let (server, mut source) = (Server::start(&place.db(), &[]), Client::to(redis.address));
    let (from, to) = (redis.address.to_string(), server.address.to_string());
    // The year 9999 stays, and the year 5138 does not.
    assert_eq!(source.ask("SET kept 1 EXAT 253402300799"), "OK");
    for write in ["SET moved 1 EXAT 99999999999", "EXPIREAT kept 99999999999"] {
        let (mut import, notices) = following_with(&redis, &server, "--flush --strict");
        assert!(["OK", ":1"].contains(&&*source.ask(write)));
        assert_eq!(import.ended().code(), Some(1));
        assert!(String::from_iter(notices).contains("other distant years"));
        assert_eq!(server.client().ask("EXPIRETIME kept"), ":253402300799");
        let text = complaint(&words(&from, &to, "--flush --strict --follow --dry-run"), 1);
        assert!(text.contains("other distant years"), "{text}");
        complaint(&words(&from, &to, "--flush --strict --dry-run"), 0);
        source.ask("DEL moved");
    }
}

#[test]
fn a_dry_run_fails_if_the_source_cannot_be_followed() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let server = Server::start(&place.db(), &[]);
    let (from, to) = (redis.address.to_string(), server.address.to_string());
    assert_eq!(Client::to(redis.address).ask("ACL SETUSER default -psync"), "OK");
    assert!(complaint(&words(&from, &to, "--follow --dry-run"), 2).contains("refused PSYNC"));
    assert!(complaint(&words(&from, &to, "--strict"), 1).contains("one by one"));
}

#[test]
fn a_strict_import_fails_at_a_warning() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let (file, to) = (place.at("log"), server.address.to_string());
    assert_eq!(server.client().ask("SET old 1"), "OK");
    let sort = "SORT l BY w* ALPHA STORE s";
    let inexact = encode(&Vec::from_iter(sort.split(' ').map(str::as_bytes)));
    for log in [&inexact[..], b"*2\r\n$4\r\nINCR\r\n$1"] {
        std::fs::write(&file, log).unwrap();
        for options in ["--flush --strict --dry-run", "--flush --strict"] {
            assert!(complaint(&words(&file, &to, options), 1).contains("warning: "));
        }
        assert_eq!(server.client().ask("KEYS *"), "['old']");
    }
    let Some(redis) = Redis::start(&place) else { return };
    let (mut import, notices) = following_with(&redis, &server, "--flush --strict");
    for line in ["RPUSH l 1", sort] {
        assert_eq!(Client::to(redis.address).ask(line), ":1");
    }
    assert_eq!(import.ended().code(), Some(1));
    assert!(notices.collect::<String>().contains("equal weights"));
}

#[test]
fn a_dash_is_a_stream_or_is_refused_and_an_address_is_no_directory() {
    let place = Place::new();
    let server = Server::start(&place.at("served"), &[]);
    let (here, at) = (place.path("here"), server.address.to_string());
    std::fs::create_dir(&here).unwrap();
    let output = |line: &str, code| {
        let line = line.replace('@', &at);
        let output = slotcask(&[]).args(line.split(' ')).current_dir(&here).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        assert_eq!(std::fs::read_dir(&here).unwrap().count(), 0, "{line}");
        output.stdout
    };
    assert_eq!(server.client().ask("SET k v"), "OK");
    std::fs::write(place.path("dump"), output("redis export @ -", 0)).unwrap();
    output("redis import ../dump ../db", 0);
    assert_eq!(output("redis export ../db -", 0).get(..9), Some(&b"REDIS0011"[..]));
    assert_eq!(output("export ../db keys --output -", 0), b"k\tv\n");
    for line in [
        "--json redis export @ -",
        "redis export ../db @",
        "redis import ../dump -",
        "backup ../db -",
        "backup ../db @",
        "restore ../db -",
        "salvage ../db -",
        "create -",
        "demo -",
        "load @ keys --kind cask",
        "load localhost:1 keys --kind cask",
    ] {
        output(line, 2);
    }
}
