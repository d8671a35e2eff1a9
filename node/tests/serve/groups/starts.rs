//! A group that starts answers only for the hash slots that it is known to own.

use super::{A, Groups};
use crate::addresses::free_address;
use crate::clusters::Trio;
use crate::common::{FOUND_AT_ONCE, Server, assert_begins, run, slotcask, wait_until};
use crate::pages::get;

/// No test lasts until such a group has listened.
const LISTENS_LONG: [&str; 2] = ["--cluster-founding-delay", "1m"];
const JOINS: [&str; 3] = ["--redis-cluster-join", FOUND_AT_ONCE[0], FOUND_AT_ONCE[1]];

fn failure(arguments: &[&str]) -> String {
    let output = slotcask(arguments).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

impl Groups {
    /// Two groups, of which the second owns the key `a`.
    fn sharing() -> Self {
        let groups = Self::new(2);
        groups.shift(0, 1, (A, A));
        assert_eq!([groups.ask(0, "SET b lock"), groups.ask(1, "SET a 1")], ["OK", "OK"]);
        groups
    }

    /// Starts the second group while the first is down, and sends it commands. It must run none until it has met the first.
    fn expect_refusals(&mut self, dir: &str, options: &[&str], lines: &[&str]) {
        self.servers[1] = self.start_with(1, &self.dir(dir), options);
        let mut clients = Vec::from_iter(lines.iter().map(|_| self.client(1)));
        clients.iter_mut().zip(lines).for_each(|(client, line)| client.send(line));
        assert!(self.ask(1, "CLUSTER INFO").contains("cluster_state:fail"));
        self.servers[0] = self.start(0, &self.dir(0));
        for (client, line) in clients.iter_mut().zip(lines) {
            let answer = client.text();
            let is_refused = answer.starts_with("-CLUSTERDOWN") || answer.starts_with("-TRYAGAIN");
            assert!(is_refused, "{line}: {answer}");
        }
        self.await_problems(1, &["group_restored"]);
    }
}

#[test]
fn an_empty_group_takes_no_write_of_another() {
    let mut groups = Groups::sharing();
    (0..2).for_each(|at| groups.stop(at));
    // The option would also delay the founding.
    groups.servers[1] = groups.start(1, &groups.dir("empty"));
    groups.stop(1);
    let lines = ["EXISTS b", "SET b mine NX", "KEYS *", "CLUSTER SLOTS"];
    groups.expect_refusals("empty", &LISTENS_LONG, &lines);
}

#[test]
fn a_group_that_was_given_up_serves_nothing_when_it_returns() {
    let mut groups = Groups::sharing();
    let lost = groups.id(1);
    groups.stop(1);
    groups.recover(0, &["--without", &lost, "--assign"], 0);
    groups.stop(0);
    groups.expect_refusals("1", &JOINS, &["GET a", "SET a 2", "FLUSHALL"]);
}

#[test]
fn a_group_on_old_files_serves_no_hash_slot_that_it_gave_away() {
    let mut groups = Groups::sharing();
    groups.stop(1);
    let mut copy = std::process::Command::new("cp");
    assert!(copy.args(["-a", &groups.dir(1), &groups.dir("old")]).status().unwrap().success());
    // A snapshot of a volume would not need this.
    run(&["repair", &groups.dir("old/data/store-0"), "--adopt", "--yes"], 0);
    // It serves as soon as the other group has answered.
    groups.servers[1] = groups.start_with(1, &groups.dir(1), &LISTENS_LONG);
    groups.shift(1, 0, (A, A));
    (0..2).for_each(|at| groups.stop(at));
    groups.expect_refusals("old", &LISTENS_LONG, &["GET a", "SET a 2"]);
}

#[test]
fn a_new_single_group_serves_by_itself_and_restarts_at_once() {
    let mut groups = Groups::apart(1);
    groups.stop(0);
    groups.servers[0] =
        groups.start_with(0, &groups.dir(0), &["--cluster-founding-delay", "300ms"]);
    groups.await_answer(0, "SET a 1", "OK");
    groups.stop(0);
    groups.servers[0] = groups.start_with(0, &groups.dir(0), &LISTENS_LONG);
    assert_eq!(groups.ask(0, "GET a"), "'1'");
}

#[test]
fn a_group_that_is_started_to_join_owns_nothing() {
    let mut groups = Groups::apart(2);
    groups.stop(1);
    let page = free_address().to_string();
    let options = [&JOINS[..], &["--metrics", &page]].concat();
    groups.servers[1] = groups.start_with(1, &groups.dir(1), &options);
    assert!(get(&page, "/readyz").contains("owns no hash slots"));
    for line in ["SET a 1", "GET a", "KEYS *", "CLUSTER SLOTS"] {
        assert_begins(&groups.ask(1, line), "-CLUSTERDOWN the group has --redis-cluster-join");
    }
    assert_eq!(groups.await_problems(1, &["group_unconfirmed"])["verdict"], "failing");
    let (first, new) = (groups.address(0), groups.address(1));
    for words in [&["group", "add", &new, &first][..], &["group", "recover", &new]] {
        assert!(failure(words).contains("name it as NEW_ADDR"), "{words:?}");
    }
    groups.add(1);
    groups.shift(0, 1, (A, A));
    assert_eq!(groups.ask(1, "SET a 1"), "OK");
    groups.await_problems(1, &[]);
    assert!(get(&page, "/readyz").ends_with("ready\n"));
    run(&["serve", &groups.dir("plain"), "--redis-cluster", "--redis-cluster-join"], 2);
}

#[test]
fn a_member_that_restarts_trusts_its_leader() {
    let mut first = Groups::apart(1);
    let mut trio = Trio::with(&["--redis-cluster", "--redis-cluster-join"]);
    let (leader, follower) = (trio.leader(0), (trio.leader(0) + 1) % 3);
    run(&["group", "add", &first.address(0), &trio.servers[leader].address.to_string()], 0);
    let node = trio.client(leader).ask("CLUSTER MYID").replace('\'', "");
    assert_eq!(first.ask(0, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {A} {A} NODE {node}")), "OK");
    first.await_move(0, "success");
    assert_eq!(trio.client(leader).ask("SET a 1"), "OK");
    first.stop(0);
    trio.servers[follower].terminate();
    trio.servers[follower] = trio.start(follower, "127.0.0.1:0");
    wait_until("the follower", || trio.client(follower).ask("GET a") == "'1'");
}

#[test]
fn a_recovery_deletes_no_write_of_a_group_that_was_alone() {
    let mut groups = Groups::sharing();
    (0..2).for_each(|at| groups.stop(at));
    groups.servers[1] = groups.start(1, &groups.dir("alone"));
    assert_eq!(groups.ask(1, "SET {b}order 1"), "OK");
    groups.servers[0] = groups.start(0, &groups.dir(0));
    groups.await_problems(1, &["group_restored"]);
    let refusal = failure(&["group", "recover", &groups.address(0), "--assign"]);
    assert!(refusal.contains("a recovery would delete them"), "{refusal}");
    // The remedy of that error.
    groups.stop(1);
    run(&["cluster", "leave", &groups.dir("alone"), &groups.dir("saved")], 0);
    assert_eq!(Server::start(&groups.dir("saved"), &[]).client().ask("GET {b}order"), "'1'");
    groups.servers[1] = groups.start(1, &groups.dir("empty"));
    groups.await_problems(1, &["group_restored"]);
    groups.recover(0, &["--assign"], 0);
}
