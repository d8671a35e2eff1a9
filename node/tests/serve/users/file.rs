//! `--acl-file` gives a store its first users, before any client is admitted.

use super::{Port, log_in};
use crate::clusters::Trio;
use crate::common::{Client, Place, Server, serve, wait_for, wait_until};
use crate::loading::Opening;
use crate::replicated::{await_answer, follow, lead};
use std::io::Read as _;
use std::net::SocketAddr;
use std::process::Stdio;

const USERS: &str = "user default off\nuser shop on >word ~shop:* +@all\n";

#[track_caller]
fn check(address: SocketAddr) {
    Client::to(address).gets("GET shop:0", "-NOAUTH ");
    log_in(address, "shop").gets("GET other", "-NOPERM ");
}

/// Starts a server, and returns it with the log of its start.
fn logged(place: &Place, options: &[&str]) -> (Server, String) {
    let log = std::fs::File::create(place.path("log")).unwrap();
    let server = Server::of(serve(&place.db(), options).args(["--log-filter", "warn"]).stderr(log));
    (server, std::fs::read_to_string(place.path("log")).unwrap())
}

#[test]
fn a_store_takes_the_users_once_and_then_warns_of_a_difference() {
    let (place, other) = (Place::new(), Place::new());
    let file = place.file("users", USERS);
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &["--acl-file", &file]);
    check(leader.address);
    let follower = follow(&other.db(), &replicate);
    await_answer(follower.address, "AUTH shop word", "OK");
    check(follower.address);
    log_in(leader.address, "shop").all_get(&["SET shop:1 1".into(), "ACL SAVE".into()], "OK");
    let saved = std::fs::read_to_string(&file).unwrap();
    drop(leader);
    for (text, warns) in [(USERS, false), (&saved, false), ("", true), ("nonsense", true)] {
        let (server, log) = logged(&place, &["--acl-file", &place.file("users", text)]);
        check(server.address);
        assert_eq!(log.contains("--acl-file"), warns, "{text}: {log}");
    }
}

#[test]
fn the_users_apply_before_the_store_is_open_and_on_a_follower() {
    let (place, other) = (Place::new(), Place::new());
    let options = ["--acl-file", &place.file("users", USERS)];
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    check(Opening::start(&place.db(), &options).address);

    place.file("users", "user default on >old ~* +@all");
    let follower = Server::start(&other.db(), &[options, ["--leader-addr", &replicate]].concat());
    let mut client = follower.client();
    client.gets("PING", "-NOAUTH ");
    client.ok("AUTH old");
    wait_until("the copy", || client.say("GET a") == "nil");
    follower.client().gets("GET a", "-NOAUTH ");
    // A password of the file does not open the `default` of the store.
    leader.client().ok("ACL SETUSER default >new");
    wait_until("the users", || client.say("GET a").starts_with("-NOAUTH"));
    client.ok("AUTH new");
}

#[test]
fn a_login_by_the_file_ends_if_the_store_refuses_its_password() {
    let (place, other) = (Place::new(), Place::new());
    let lines = ["rotated >word", "disabled >word", "closed nopass", "kept >word"];
    let text = lines.map(|it| format!("user {it} on ~* +@all\n")).concat();
    let options = ["--acl-file", &place.file("users", &text)];
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &options);
    let changes = ["rotated resetpass >new", "disabled off", "closed >new", "kept >new"];
    leader.client().all_get(&changes.map(|it| format!("ACL SETUSER {it}")), "OK");
    leader.client().ok("SET a private");

    leader.signal("STOP");
    let follower = Opening::start(&other.db(), &[options, ["--leader-addr", &replicate]].concat());
    let [mut kept, revoked @ ..] =
        ["kept", "rotated", "disabled", "closed"].map(|user| log_in(follower.address, user));
    leader.signal("CONT");
    wait_until("the copy", || kept.say("GET a") == "'private'");
    for mut client in revoked {
        wait_until("the end of the connection", || {
            client.send("GET a");
            client.receive().is_none()
        });
    }
}

#[test]
fn the_file_has_the_comments_and_blanks_of_other_settings() {
    let place = Place::new();
    let text =
        "; a note\n\u{feff}user default off\r\n\u{a0}\nuser shop on ~shop:* +@all >word\u{200b}\n";
    check(Server::start(&place.db(), &["--acl-file", &place.file("users", text)]).address);
}

#[test]
fn a_file_that_could_limit_nobody_does_not_prevent_the_start() {
    let place = Place::new();
    Server::start(&place.db(), &["--acl-file", "/dev/null"]).client().ok("SET a 1");
    let (other, file) = (Place::new(), place.file("users", "nonsense"));
    let options = ["--listen", "none", "--etcd=127.0.0.1:0", "--acl-file", &file];
    let mut child = serve(&other.db(), &options).stdout(Stdio::piped()).spawn().unwrap();
    let has_started = child.stdout.take().unwrap().read_exact(&mut [0]).is_ok();
    child.kill().and_then(|()| child.wait()).unwrap();
    assert!(has_started);
}

#[test]
fn a_new_cluster_has_the_users_at_once() {
    let place = Place::new();
    let trio = Trio::with(&["--acl-file", &place.file("users", USERS)]);
    for server in &trio.servers {
        check(server.address);
        let mut client = log_in(server.address, "shop");
        client.ok("SET shop:1 1");
        client.gets("ACL LOAD # NX", "-ERR wrong number");
    }
}

#[test]
fn the_file_of_one_member_reaches_the_others_unless_they_have_users() {
    let mut trio = Trio::new();
    let other = (trio.leader(0) + 1) % 3;
    for text in [USERS, "user late on >word"] {
        drop(trio.servers.remove(other));
        trio.options = vec!["--acl-file".to_owned(), trio.place.file("users", text)];
        trio.servers.insert(other, trio.start(other, "127.0.0.1:0"));
        trio.client(other).gets("PING", "-NOAUTH ");
        for server in &trio.servers {
            await_answer(server.address, "AUTH shop word", "OK");
            check(server.address);
            log_in(server.address, "shop").ok("SET shop:1 1");
            log_in(server.address, "shop").gets("GET shop:1", "'1'");
        }
    }
}

#[test]
fn an_unusable_file_is_neither_ignored_nor_overwritten() {
    let place = Place::new();
    let file = place.at("users");
    let (server, log) = logged(&place, &["--acl-file", &file]);
    assert!(log.contains("--acl-file is missing"), "{log}");
    for text in [USERS, "user default off hunter2"] {
        place.file("users", text);
        server.client().gets("ACL SAVE", "-ERR the store has no users");
    }
    drop(server);
    let mut child =
        serve(&place.db(), &["--acl-file", &file]).stderr(Stdio::piped()).spawn().unwrap();
    assert_eq!(wait_for("the refusal", || child.try_wait().unwrap()).code(), Some(2));
    let error = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(error.contains("line 1") && !error.contains("hunter2"), "{error}");
    let secret = place.file("secret", "a-secret");
    let (_, log) = logged(&place, &["--acl-file", &file, "--secret-file", &secret]);
    assert!(log.contains("--acl-file has no effect"), "{log}");
}

#[test]
fn rules_of_newer_servers_load_unless_a_limit_would_be_lost() {
    let place = Place::new();
    let server = Server::start(&place.db(), &["--acl-file", &place.file("users", "")]);
    let load = |rules: &str| {
        place.file("users", &format!("user shop on >word ~* +get {rules}"));
        server.client().say("ACL LOAD")
    };
    for rules in [
        "alldbs (alldbs +ping)",
        "-hotkeys +hsetex",
        "+@json -FT.SEARCH",
        "-cluster|reset +client|capa",
    ] {
        assert_eq!(load(rules), "OK", "{rules}");
        let mut client = log_in(server.address, "shop");
        client.gets("GET a", "nil");
        client.all_get(&["SET a 1".into(), "CLIENT LIST".into()], "-NOPERM ");
    }
    for (rules, error) in [
        ("db=1,2", "databases"),
        ("resetdbs", "databases"),
        ("-flushal", "Unknown"),
        ("-@dangerus", "Unknown"),
    ] {
        assert!(load(rules).contains(error), "{rules}");
    }
}

#[test]
fn a_save_keeps_a_copy_of_the_lines_that_it_drops() {
    let place = Place::new();
    let (file, secret) = (place.file("users", "user a +gte"), place.file("secret", "word"));
    let server = Server::start(&place.db(), &["--acl-file", &file, "--secret-file", &secret]);
    let mut client = log_in(server.address, "default");
    client.ok("ACL SETUSER z");
    for text in ["user a +gte", "user a +get"] {
        place.file("users", text);
        client.ok("ACL SAVE");
        client.ok("ACL SAVE");
        assert_eq!(std::fs::read_to_string(place.path("users.old")).unwrap(), text);
    }
    assert_eq!(std::fs::read_to_string(place.path("users.old.1")).unwrap(), "user a +gte");
    assert!(!std::fs::read_to_string(&file).unwrap().contains("user a"));
}

#[test]
fn a_save_writes_through_a_link() {
    let place = Place::new();
    let link = place.path("link");
    std::os::unix::fs::symlink("users", &link).unwrap();
    let server = Server::start(&place.db(), &["--acl-file", link.to_str().unwrap()]);
    for name in ["first", "second"] {
        server.client().all_get(&[format!("ACL SETUSER {name}"), "ACL SAVE".into()], "OK");
        assert!(link.is_symlink());
        assert!(std::fs::read_to_string(place.path("users")).unwrap().contains(name));
    }
}

#[test]
fn an_open_default_gets_a_warning_unless_the_file_asks_for_it() {
    let stored = Place::new();
    Server::start(&stored.db(), &[]).client().ok("ACL SETUSER z");
    for (text, expected) in [
        ("", [1, 1]),
        ("user a on >word", [1, 1]),
        (USERS, [0, 1]),
        ("user default on nopass", [0, 0]),
    ] {
        let counts = [&Place::new(), &stored].map(|place| {
            let (_, log) = logged(place, &["--acl-file", &place.file("users", text)]);
            log.matches("every client is admitted").count()
        });
        assert_eq!(counts, expected, "{text}");
    }
}

#[test]
fn a_load_keeps_the_connections_of_unchanged_users() {
    let place = Place::new();
    let file = place.file("users", "");
    let (server, trio) =
        (Server::start(&place.db(), &["--acl-file", &file]), Trio::with(&["--acl-file", &file]));
    for server in [&server, &trio.servers[(trio.leader(0) + 1) % 3]] {
        let load = |others: &str| {
            place.file("users", &format!("user same on >word ~* +@all\n{others}"));
            server.client().ok("ACL LOAD");
        };
        load("user changed on >word\nuser gone on >word");
        let [mut same, changed, gone] =
            ["same", "changed", "gone"].map(|name| log_in(server.address, name));
        load("user changed on >other");
        same.ok("SET a 1");
        assert_eq!([changed, gone].map(|mut client| client.receive()), [None, None]);
    }
}
