//! From a comment to a real secret, as SECURITY.md describes. To begin with servers of an earlier release, name its binary
//! in `SLOTCASK_TEST_EARLIER`.

use super::{SECRET, logged};
use crate::clusters::Trio;
use crate::common::{Place, Server, serve, wait_for, wait_until};
use crate::replicated::await_answer;
use std::process::Command;

const COMMENT: &str = "# Managed by a tool, do not edit";
const EARLIER: &str = "SLOTCASK_TEST_EARLIER";

fn earlier(command: Command) -> Command {
    let Some(binary) = std::env::var_os(EARLIER) else { return command };
    let mut earlier = Command::new(binary);
    earlier.args(command.get_args());
    earlier
}

fn member(trio: &Trio, at: usize, text: &str) -> Command {
    let file = trio.place.file(&format!("secret-{at}"), text);
    let mut command = serve(&trio.db(at), &["--cluster-secret-file", &file]);
    command.args(["--cluster", &trio.members.join(","), "--advertise", &trio.members[at]]);
    // Earlier releases lack the option.
    command.env("SLOTCASK_CLUSTER_FOUNDING_DELAY", "0s");
    command
}

fn found(text: impl Fn(usize) -> String) -> Trio {
    let mut trio = Trio::unstarted();
    let commands = [0, 1, 2].map(|at| earlier(member(&trio, at, &text(at))));
    let starting = commands.map(|mut it| std::thread::spawn(move || Server::of(&mut it)));
    trio.servers = starting.map(|thread| thread.join().unwrap()).into();
    trio
}

/// Restarts each member with a file. Every running member must take a write at each step, and none may be lost.
fn restart_each(trio: &mut Trio, text: &str) {
    let mut count = 0;
    let mut write = |servers: &[Server]| {
        for server in servers {
            count += 1;
            await_answer(server.address, &format!("SET {count} 1"), "OK");
            await_answer(server.address, "DBSIZE", &format!(":{count}"));
        }
    };
    await_answer(trio.servers[0].address, "FLUSHALL", "OK");
    for at in 0..3 {
        trio.servers[at].signal("TERM");
        assert!(trio.servers.remove(at).ended().success());
        write(&trio.servers);
        let server = Server::of(&mut member(trio, at, text));
        trio.servers.insert(at, server);
        write(&trio.servers);
    }
    trio.compare();
}

#[test]
fn a_cluster_replaces_its_comment_one_member_at_a_time() {
    // Only the comment held the members of the earlier release together.
    let mut trio = found(|at| match std::env::var_os(EARLIER) {
        Some(_) => format!("{COMMENT}\n{SECRET}{at}\n"),
        None => COMMENT.to_owned(),
    });
    restart_each(&mut trio, &format!("{SECRET}\n\"{COMMENT}\"\n"));
    restart_each(&mut trio, &format!("{COMMENT}\n{SECRET}\n"));

    trio.servers.pop();
    let (stranger, log) =
        logged(&trio.place, &mut member(&trio, 2, &format!("{COMMENT}\n{SECRET}2")));
    assert!(log.contains("the file begins with a comment"), "{log}");
    let log = || std::fs::read_to_string(trio.place.path("log")).unwrap();
    wait_for("a refusal", || log().find("another cluster secret"));
    assert!(stranger.client().ask("GET 1").starts_with('-'));
}

#[test]
fn members_upgrade_with_a_mark_and_quotes_in_their_file() {
    let text = format!("\u{feff}\"{SECRET}\"\r\n");
    restart_each(&mut found(|_| text.clone()), &text);
}

/// Waits until a follower has a new write of `leader`.
pub fn await_copy(leader: &Server, secret: &str) {
    let mut client = leader.client();
    client.raw(&crate::common::encode(&[b"AUTH", secret.as_bytes()]));
    assert_eq!([client.text(), client.ask("SET a 1")], ["OK", "OK"]);
    wait_until("a follower", || client.ask("WAIT 1 100") == ":1");
}

#[test]
fn a_leader_and_its_follower_upgrade_and_replace_their_comment() {
    for (old, order) in [
        (COMMENT.to_owned(), [1, 0]),
        (format!("{COMMENT}\nold-{SECRET}"), [1, 0]),
        (format!("'old-{SECRET}'"), [0, 1]),
    ] {
        let (places, port) =
            ([Place::new(), Place::new()], crate::addresses::free_address().to_string());
        let command = |at: usize, secret: &str, other: &str| {
            let mut command =
                serve(&places[at].db(), &[["--replicate", "--leader-addr"][at], &port]);
            command.args(["--secret-file", &places[at].file("secret", secret)]);
            command.args(["--other-secret-file", &places[at].file("other", other)]);
            command
        };
        let mut servers =
            Vec::from([0, 1].map(|at| Server::of(&mut earlier(command(at, &old, "")))));
        await_copy(&servers[0], &old);
        let steps =
            [(order[0], &*old, SECRET), (order[1], &old, SECRET), (1, SECRET, ""), (0, SECRET, "")];
        // A file with a real secret needs no rotation.
        let rotates = old == COMMENT;
        for (step, (at, secret, other)) in
            steps.into_iter().take(if rotates { 4 } else { 1 }).enumerate()
        {
            servers.remove(at);
            servers.insert(at, Server::of(&mut command(at, secret, other)));
            await_copy(&servers[0], if step == 3 { SECRET } else { &old });
        }
        let refusal = servers[0].client().ask(&format!("AUTH {}", COMMENT.replace(' ', "~")));
        assert!(refusal.starts_with("-WRONGPASS"), "{refusal}");
    }
}
