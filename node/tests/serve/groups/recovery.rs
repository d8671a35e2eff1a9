//! Groups that return to an earlier time, by `cluster reset` from a copy. `tests/scenarios/groups` does so from archives.

use super::{A, B, Groups};
use crate::addresses::free_address;
use crate::common::{Server, assert_has, json, run, slotcask, stderr_of, wait_for};
use serde_json::{Value, json};

const MAPS: [&str; 3] = ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"];

impl Groups {
    /// Copies the store of a group.
    fn back_up(&mut self, at: usize) {
        self.stop(at);
        run(&["cluster", "leave", &self.dir(at), &self.dir("copy")], 0);
        run(&["cluster", "reset", &self.dir(at), &self.dir("earlier"), &self.members[at]], 0);
        self.servers[at] = self.start(at, &self.dir(at));
    }

    fn restore(&mut self, at: usize) {
        self.stop(at);
        self.servers[at] = self.start(at, &self.dir("earlier"));
    }

    /// Starts the copy of a group as a further server, with new addresses.
    fn restore_elsewhere(&mut self) {
        self.members.push(free_address().to_string());
        let at = self.servers.len();
        run(&["cluster", "reset", &self.dir("earlier"), &self.dir(at), &self.members[at]], 0);
        self.servers.push(self.start(at, &self.dir(at)));
    }

    pub(super) fn recover(&self, at: usize, options: &[&str], code: i32) -> Value {
        json(&[&["group", "recover", &self.address(at)], options].concat(), code)["findings"]
            .clone()
    }

    pub(super) fn id(&self, at: usize) -> String {
        self.ask(at, "CLUSTER MYSHARDID")[1..17].to_owned()
    }
}

#[test]
fn a_restored_group_revives_no_hash_slot() {
    for has_met in [false, true] {
        let mut groups = Groups::apart(2);
        assert_eq!([groups.ask(0, "SET a old"), groups.ask(0, "SET b stays")], ["OK", "OK"]);
        if has_met {
            groups.add(1);
        }
        groups.back_up(0);
        groups.add(1);
        groups.shift(0, 1, (A, A));
        assert_eq!(groups.ask(1, "SET a new"), "OK");
        groups.restore(0);
        for line in ["GET a", "SET b 1", "KEYS *", "FLUSHALL"].iter().chain(&MAPS) {
            assert!(
                groups.ask(0, line).starts_with("-CLUSTERDOWN the group was restored"),
                "{line}"
            );
        }
        assert_eq!(groups.ask(1, "GET a"), "'new'");
        let two = json!([{ "fault": "two_owners", "hash_slots": "15495", "owner": groups.id(1), "others": [groups.id(0)] }]);
        // The restored group hears of the other, so its own address suffices.
        groups.await_problems(1, &["group_restored"]);
        assert_eq!(groups.recover(0, &[], 1), two);
        assert_eq!(groups.recover(1, &["--assign"], 0), two);
        assert_eq!(
            [groups.ask(0, "GET a"), groups.ask(0, "GET b")],
            [&groups.moved(A, 1), "'stays'"]
        );
        assert_eq!(
            [groups.ask(1, "GET a"), groups.ask(1, "GET b")],
            ["'new'", &groups.moved(B, 0)]
        );
        groups.await_answer(0, "DBSIZE", ":1");
        groups.shift(1, 0, (A, A));
        assert_eq!(groups.ask(0, "GET a"), "'new'");
    }
}

#[test]
fn hash_slots_without_an_owner_need_the_operator() {
    let mut groups = Groups::new(2);
    groups.back_up(1);
    groups.await_problems(0, &[]);
    assert_eq!(groups.ask(0, "SET a 1"), "OK");
    groups.shift(0, 1, (A, A));
    groups.restore(1);
    let id = groups.id(1);
    let none = json!([{ "fault": "no_owner", "hash_slots": "15495", "owner": id, "last": id, "has_keys": false }]);
    assert_eq!(groups.recover(0, &[], 1), none);
    groups.await_problems(0, &["group_restored", "group_recovering"]);
    assert!(groups.ask(1, "GET a").starts_with("-CLUSTERDOWN"));
    assert_eq!(groups.recover(0, &["--assign"], 0), none);
    assert_eq!(groups.ask(1, "GET a"), "nil");
    groups.await_problems(0, &[]);
    // A copy of one group does not pose as the whole.
    let copy = Server::start(&groups.dir("copy"), &["--redis-cluster"]);
    assert!(
        copy.client().ask("GET b").starts_with("-CLUSTERDOWN the store is a copy of one group")
    );
}

#[test]
fn a_group_that_was_given_up_stops_serving_when_it_returns() {
    let mut groups = Groups::new(2);
    groups.shift(0, 1, (A, A));
    let (first, lost) = (groups.address(0), groups.id(1));
    run(&["group", "recover", &first, "--without", &lost, "--assign"], 6);
    groups.stop(1);
    run(&["group", "recover", &first, "--assign"], 6);
    assert_eq!(groups.recover(0, &["--without", &lost, "--assign"], 0)[0]["owner"], groups.id(0));
    assert_eq!(groups.ask(0, "SET a 1"), "OK");
    groups.servers[1] = groups.start(1, &groups.dir(1));
    groups.await_problems(1, &["group_restored"]);
    assert!(groups.ask(1, "GET a").starts_with("-CLUSTERDOWN"));
}

#[test]
fn a_group_that_starts_without_its_files_stops_serving() {
    for (emptied, other, hash_slots) in [(0, 1, "0-15494 15496-16383"), (1, 0, "15495")] {
        let mut groups = Groups::new(2);
        groups.shift(0, 1, (A, A));
        let (id, keys) = (groups.id(emptied), ["b", "a"]);
        let [lost, kept] = [emptied, other].map(|at| format!("GET {}", keys[at]));
        assert_eq!([groups.ask(0, "SET b 1"), groups.ask(1, "SET a 1")], ["OK", "OK"]);
        groups.stop(emptied);
        groups.servers[emptied] = groups.start(emptied, &groups.dir("empty"));
        groups.await_problems(emptied, &["group_restored"]);
        for line in MAPS.iter().chain([&&*kept]) {
            assert!(groups.ask(emptied, line).starts_with("-CLUSTERDOWN"), "{line}");
        }
        let findings = groups.recover(other, &[], 1);
        assert_eq!([&findings[0]["last"], &findings[0]["hash_slots"]], [&id, hash_slots]);
        assert_eq!(groups.recover(other, &["--assign"], 0), findings);
        assert!(groups.ask(emptied, &kept).starts_with("-MOVED"));
        assert_eq!(groups.ask(other, &kept), "'1'");
        assert_eq!(groups.ask(emptied, &lost), "nil");
    }
}

#[test]
fn a_group_that_was_recovered_alone_does_not_outrank_the_others() {
    let mut groups = Groups::apart(2);
    groups.back_up(0);
    groups.add(1);
    groups.shift(0, 1, (A, A));
    assert_eq!(groups.ask(1, "SET a new"), "OK");
    groups.stop(0);
    groups.restore_elsewhere();
    assert_eq!(groups.recover(2, &[], 0), json!([]));
    let findings = groups.recover(2, &[&groups.address(1), "--assign"], 0);
    assert_eq!([&findings[0]["fault"], &findings[0]["owner"]], ["two_owners", &groups.id(1)]);
    assert_eq!([groups.ask(1, "GET a"), groups.ask(2, "GET a")], ["'new'", &groups.moved(A, 1)]);
}

#[test]
fn a_recovery_does_not_leave_out_a_group_that_came_after_the_backup() {
    let mut groups = Groups::apart(3);
    groups.add(1);
    groups.back_up(0);
    groups.add(2);
    groups.shift(0, 2, (A, A));
    assert_eq!(groups.ask(2, "SET a new"), "OK");
    let lost = groups.id(1);
    groups.stop(1);
    groups.restore(0);
    wait_for("the third group", || {
        let report = groups.await_problems(0, &["group_restored", "group_unreachable"]);
        (report["groups"].as_array()?.len() == 3).then_some(())
    });
    let findings = groups.recover(0, &["--without", &lost, "--assign"], 0);
    assert_eq!([&findings[0]["fault"], &findings[0]["owner"]], ["two_owners", &groups.id(2)]);
    assert_eq!([groups.ask(2, "GET a"), groups.ask(0, "GET a")], ["'new'", &groups.moved(A, 2)]);
}

#[test]
fn a_plain_copy_shows_no_key_that_was_arriving() {
    let mut groups = Groups::new(2);
    groups.shift(0, 1, (B, B));
    assert_eq!(groups.ask(1, "SET b own"), "OK");
    let _slow = super::moves::stall(&groups);
    groups.stop(1);
    let (copy, file) = (groups.dir("copy"), groups.dir("copy.rdb"));
    run(&["cluster", "leave", &groups.dir(1), &copy], 0);
    assert_eq!(json(&["redis", "export", &copy, &file], 0)["keys"], 1);
    let server = Server::start(&copy, &[]);
    let mut client = server.client();
    assert_eq!([client.ask("KEYS *"), client.ask("GET b")], ["['b']", "'own'"]);
    for line in ["GET {a}key", "EVAL return~redis.call('get','{a}key') 0"] {
        let answer = client.ask(line);
        assert!(answer.contains("this key was arriving or had left"), "{line}: {answer}");
    }
}

#[test]
fn a_restored_group_does_not_replace_a_running_one() {
    let mut groups = Groups::new(2);
    groups.back_up(0);
    assert_eq!(groups.ask(0, "SET a 1"), "OK");
    groups.restore_elsewhere();
    let recover = ["group", "recover", &groups.address(2), "--assign"];
    assert_has(&stderr_of(&mut slotcask(&recover)), &["two clusters answer"]);
    assert_eq!(groups.ask(0, "GET a"), "'1'");
}

#[test]
fn a_restored_group_does_not_displace_a_silent_one() {
    let mut groups = Groups::new(2);
    groups.shift(0, 1, (A, A));
    groups.back_up(1);
    groups.stop(1);
    groups.await_problems(0, &["group_unreachable"]);
    groups.restore_elsewhere();
    // Once the copy has seen both changes of the first group, it has had a whole turn to report itself.
    for (change, codes) in
        [("SETUSER", &["group_restored", "group_users"][..]), ("DELUSER", &["group_restored"])]
    {
        groups.ask(0, &format!("ACL {change} other"));
        groups.await_problems(2, codes);
    }
    groups.servers[1] = groups.start(1, &groups.dir(1));
    assert_eq!(groups.ask(1, "SET a new"), "OK");
    let error = stderr_of(&mut slotcask(&["group", "recover", &groups.address(2)]));
    assert_has(&error, &["two clusters answer"]);
    groups.await_answer(0, "GET a", &groups.moved(A, 1));
    assert_eq!(groups.ask(1, "GET a"), "'new'");
}

#[test]
fn an_unfinished_copy_is_not_served_after_the_loss_of_its_source() {
    let mut groups = Groups::new(2);
    let (lost, _slow) = (groups.id(0), super::moves::stall(&groups));
    groups.servers[0].signal("KILL");
    groups.servers[0].ended();
    assert_eq!(groups.recover(1, &["--without", &lost, "--assign"], 0)[0]["has_keys"], false);
    assert_eq!([groups.ask(1, "GET {a}key"), groups.ask(1, "SET a 1")], ["nil", "OK"]);
    assert_eq!(groups.ask(1, "KEYS *"), "['a']");
}
