//! Passwords, the rotation of the secret, the way back after a lockout, and the file of users.

use super::{Port, log_in};
use crate::common::{Place, Server, run, serve, slotcask, stderr_of, wait_until};
use crate::replicated::lead;
use std::io::Read;
use std::process::Stdio;

#[test]
fn failed_logins_are_logged_and_no_password_shows() {
    let place = Place::new();
    let mut server = Server::of(serve(&place.db(), &[]).stderr(Stdio::piped()));
    let (mut admin, mut monitor, mut client) = (server.client(), server.client(), server.client());
    admin.ok("CONFIG SET slowlog-log-slower-than 0");
    monitor.ok("MONITOR");
    admin.ok("ACL SETUSER app on >hunter2 +ping +multi +exec");
    let hash =
        admin.say("ACL GETUSER app").split('\'').find(|it| it.len() == 64).unwrap().to_owned();
    let mut shown = String::new();
    for rules in [
        "<hunter3",
        "(>hunter2 +get)",
        "(>hunter2",
        &format!("#{hash}0"),
        &format!("!0{}", &hash[1..]),
    ] {
        let error = admin.say(&format!("ACL SETUSER app {rules}"));
        assert!(error.starts_with("-ERR "), "{error}");
        shown += &error;
    }
    // The answers keep their order while a failure is delayed.
    client.raw(b"AUTH app hunter3\r\nHELLO 2 AUTH nobody hunter2\r\nAUTH app hunter2\r\nGET a\r\n");
    let starts = [(); 4].map(|()| client.text().split(' ').next().unwrap().to_owned());
    assert_eq!(starts, ["-WRONGPASS", "-WRONGPASS", "OK", "-NOPERM"]);
    // A transaction gets only one guess.
    client.raw(b"MULTI\r\nAUTH app hunter3\r\nAUTH app hunter2\r\nEXEC\r\n");
    assert_eq!([(); 4].map(|()| client.text())[3].matches("-WRONGPASS").count(), 2);

    let info = admin.say("INFO everything");
    assert!(info.contains("acl_access_denied_auth:4\r\nacl_access_denied_cmd:1\r\n"), "{info}");
    shown +=
        &["ACL LOG", "SLOWLOG GET -1", "CLIENT LIST", "ECHO end"].map(|it| admin.say(it)).concat();
    while !shown.contains("\"end\"") {
        shown += &monitor.receive().unwrap();
    }
    admin.say("SHUTDOWN");
    server.ended();
    let mut log = String::new();
    server.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
    assert_eq!(log.matches("login failed").count(), 4, "{log}");
    shown += &(info + &log);
    assert!(!shown.contains("hunter") && !shown.contains(&hash[1..]), "{shown}");
}

#[test]
fn the_secret_rotates_on_a_leader_and_its_follower() {
    const OLD: &str = "the-old-secret-of-all";
    const NEW: &str = "the-new-secret-of-all";
    let place = Place::new();
    let path = |name| place.at(name);
    let (secret, other) = (place.file("secret", OLD), path("other"));
    let options = ["--secret-file", &secret, "--other-secret-file", &other];
    let (leader, replicate) = lead(&path("first"), "127.0.0.1:0", &options);
    let takes = |word| leader.client().say(&format!("AUTH {word}")) == "OK";
    let mut admin = leader.client();
    admin.ok(&format!("AUTH {OLD}"));
    admin.ok("ACL SETUSER default >word");
    admin.gets("ACL SETUSER default nopass", "-ERR the server's secret stays");
    assert!(takes("word") && takes(OLD) && !takes(NEW));
    admin.ok("ACL SETUSER default resetpass");
    assert!(!takes("word") && takes(OLD));

    let follow = |name, word| {
        let file = place.file(&format!("{name}.secret"), word);
        let follower =
            Server::start(&path(name), &["--leader-addr", &replicate, "--secret-file", &file]);
        let mut client = follower.client();
        client.ok(&format!("AUTH {word}"));
        wait_until("the copy", || client.say("GET a") == "'1'");
        (follower, client)
    };
    admin.ok("SET a 1");
    place.file("other", OLD);
    place.file("secret", NEW);
    wait_until("the new secret", || takes(NEW));
    assert!(takes(OLD));
    let (_early, mut early) = follow("early", OLD);
    std::fs::remove_file(&other).unwrap();
    wait_until("the end of the old secret", || !takes(OLD));
    follow("late", NEW);
    // Open connections go on.
    admin.ok("SET a 2");
    wait_until("the write", || early.say("GET a") == "'2'");
}

#[test]
fn an_operator_recovers_from_a_lockout_and_verbs_log_in_as_users() {
    let place = Place::new();
    let (secret, word) = (place.file("secret", "a-secret"), place.file("word", "word"));
    let server = Server::start(&place.db(), &["--secret-file", &secret]);
    let (mut admin, address) = (server.client(), server.address.to_string());
    admin.ok("AUTH a-secret");
    admin.ok("ACL SETUSER ops on >word +slotcask|status");
    admin.ok("ACL SETUSER default off -@all");
    server.client().gets("AUTH a-secret", "-WRONGPASS ");
    run(&["status", &address, "--secret-file", &secret], 2);
    run(&["status", &address, "--user", "ops", "--secret-file", &word], 0);
    for verb in [&["backup", &address, "name"][..], &["watch", &address, "keys"]] {
        let error = stderr_of(slotcask(verb).args(["--user", "ops", "--secret-file", &word]));
        assert!(error.contains("User ops has no permissions"), "{error}");
    }
    drop(server);

    let (server, mut admin) = place.serve(&["--secret-file", &secret, "--acl-recover"]);
    admin.gets("PING", "-NOAUTH ");
    admin.ok("AUTH a-secret");
    admin.ok("ACL SETUSER default on +@all");
    drop(server);
    let server = Server::start(&place.db(), &["--secret-file", &secret]);
    server.client().ok("AUTH a-secret");
    log_in(server.address, "ops");
}

#[test]
fn a_file_replaces_all_users_or_none() {
    let place = Place::new();
    let file = place.at("users");
    let (_server, mut admin) = place.serve(&["--acl-file", &file]);
    admin.gets("ACL LOAD", &format!("-ERR {file}: "));
    admin.ok("ACL SETUSER app on >word %R~a:* &b +@read -keys (+set ~c)");
    admin.ok("ACL SAVE");
    let (list, saved) = (admin.say("ACL LIST"), std::fs::read_to_string(&file).unwrap());
    admin.ok("ACL SETUSER later");
    admin.ok("ACL LOAD");
    assert_eq!(admin.say("ACL LIST"), list);

    let many = |count| (0..count).map(|at| format!("user u{at}\n")).collect::<Vec<_>>().concat();
    for (text, error) in [
        (saved + "user new on hunter2\n", "line 3: Syntax error. No user"),
        (many(1000), "line 1000: a store has at most 1000 users"),
        (many(200_000), "at most 1 MiB"),
    ] {
        place.file("users", &text);
        let answer = admin.say("ACL LOAD");
        assert!(answer.contains(error) && admin.say("ACL LIST") == list, "{answer}");
    }
    place.file("users", &many(999));
    admin.ok("ACL LOAD");
    admin.ok("ACL SETUSER u0 on");
    admin.gets("ACL SETUSER more", "-ERR a store has at most 1000 users");
}
