//! Groups that meet, redirect, publish to each other and leave.

use super::{A, B, Groups};
use crate::addresses::free_address;
use crate::clusters::Trio;
use crate::common::{Server, assert_has, json, run, serve, slotcask, stderr_of, wait_until};

#[test]
fn each_way_to_a_key_of_another_group_is_refused() {
    let groups = Groups::new(2);
    groups.shift(0, 1, (A, A));
    let (mut client, moved) = (groups.client(0), groups.moved(A, 1));
    let script = "EVAL redis.call('set','b',1)~redis.pcall('set','a',1) 1 b";
    client.check_starts(&[
        ("SET a 1", &*moved),
        ("GET x{a}", &moved),
        ("BLPOP a 0", &moved),
        ("WATCH a", &moved),
        ("EVAL return~1 1 a", &moved),
        ("SPUBLISH a x", &moved),
        ("SSUBSCRIBE a", &moved),
        (script, "-ERR Script attempted to access a non local key"),
        ("GET b", "nil"),
        ("MULTI", "OK"),
        ("SET a 1", &moved),
        ("EXEC", "-EXECABORT"),
        ("READONLY", "OK"),
        ("GET a", &moved),
    ]);
    assert_eq!([groups.ask(1, "SET a 1"), groups.ask(1, "SET b 1")], ["OK", &groups.moved(B, 0)]);
}

#[test]
fn a_message_reaches_all_groups_once_and_a_shard_message_one() {
    let groups = Groups::new(3);
    let mut subscribers = [0, 1, 2].map(|at| groups.client(at));
    subscribers.iter_mut().for_each(|it| assert_eq!(it.ask("SUBSCRIBE a"), "['subscribe' 'a' :1]"));
    let mut publisher = groups.client(0);
    for line in [
        "PUBLISH a 1",
        "SPUBLISH a shard",
        "EVAL return~redis.call('publish','a',2) 0",
        "PUBLISH a 3",
    ] {
        assert!(publisher.ask(line).starts_with(':'));
    }
    for (subscriber, text) in (1..=3).flat_map(|text| [0, 1, 2].map(|at| (at, text))) {
        assert_eq!(subscribers[subscriber].text(), format!("['message' 'a' '{text}']"));
    }
}

#[test]
fn health_shows_all_groups_their_users_and_their_silence() {
    let mut groups = Groups::new(2);
    groups.shift(0, 1, (0, 99));
    let report = groups.await_problems(0, &[]);
    assert_eq!(
        [&report["groups"][0]["hash_slots"], &report["groups"][1]["hash_slots"]],
        [16_284, 100]
    );
    assert_eq!(report["groups"][1]["members"][0]["clients"], groups.address(1));
    assert_eq!(groups.ask(1, "ACL SETUSER app on >secret +@all allkeys"), "OK");
    groups.await_problems(0, &["group_users"]);
    assert_has(&run(&["health", &groups.address(0)], 1), &["has other users", "HASH SLOTS"]);
    assert_eq!(groups.ask(0, "ACL SETUSER app on >secret +@all allkeys"), "OK");
    groups.await_problems(0, &[]);
    groups.stop(1);
    assert_eq!(groups.await_problems(0, &["group_unreachable"])["verdict"], "failing");
    assert_eq!(groups.ask(0, "SET a 1"), "OK");
    // It returns with another port for clients.
    groups.servers[1] = groups.start(1, &groups.dir(1));
    groups.await_answer(0, "GET ''", &groups.moved(0, 1));
}

#[test]
fn health_reports_groups_that_announce_one_address() {
    let mut groups = Groups::new(2);
    groups.stop(1);
    let (member, taken) = (&groups.members[1], &groups.address(0));
    let options = ["--redis-cluster", "--redis-cluster-announce", taken, "--cluster", member];
    let (mut command, secret) = (serve(&groups.dir(1), &options), groups.place.path("secret"));
    groups.servers[1] = Server::of(command.arg("--cluster-secret-file").arg(secret));
    groups.await_problems(0, &["group_address"]);
}

#[test]
fn only_an_empty_group_can_be_added() {
    let groups = Groups::apart(2);
    assert_eq!([groups.ask(0, "SET a 1"), groups.ask(1, "SET a 2")], ["OK", "OK"]);
    let error = stderr_of(&mut slotcask(&["group", "add", &groups.address(0), &groups.address(1)]));
    assert_has(&error, &["only a group without keys"]);
    assert_eq!([groups.ask(1, "GET a"), groups.ask(1, "DEL a")], ["'2'", ":1"]);
    groups.add(1);
    groups.add(1);
    assert_eq!([groups.ask(0, "GET a"), groups.ask(1, "GET a")], ["'1'", &groups.moved(A, 0)]);
}

#[test]
fn a_removed_group_leaves_its_keys_to_the_others() {
    let groups = Groups::new(3);
    assert_eq!([groups.ask(0, "SET a 1"), groups.ask(0, "SET b 2")], ["OK", "OK"]);
    let id = groups.ask(0, "CLUSTER MYID").replace('\'', "");
    assert!(groups.ask(1, &format!("CLUSTER FORGET {id}")).contains("still owns 16384 hash slots"));
    assert_eq!(json(&["group", "remove", &groups.address(0)], 0)["moved"], 16_384);
    assert_eq!(json(&["group", "remove", &groups.address(0)], 0)["moved"], 0);
    for at in [1, 2] {
        let report = groups.await_problems(at, &[]);
        let counts = report["groups"].as_array().unwrap().iter().map(|it| it["hash_slots"].clone());
        assert_eq!(Vec::from_iter(counts), [8192, 8192]);
    }
    for (key, hash_slot, value) in [("a", A, "'1'"), ("b", B, "'2'")] {
        let answers = [0, 1, 2].map(|at| groups.ask(at, &format!("GET {key}")));
        let owner = answers.iter().position(|answer| answer == value).unwrap();
        assert_eq!(answers[0], groups.moved(hash_slot, owner));
    }
    groups.await_answer(0, "DBSIZE", ":0");
}

#[test]
fn a_database_that_was_selected_before_the_option_takes_no_keys() {
    let (mut trio, new) = (Trio::with(&["--redis-cluster"]), Groups::apart(1));
    let (leader, follower) = (trio.leader(0), (trio.leader(0) + 1) % 3);
    trio.servers[follower].terminate();
    trio.options.clear();
    trio.servers[follower] = trio.start(follower, "127.0.0.1:0");
    let mut client = trio.client(follower);
    assert_eq!(client.ask("SELECT 1"), "OK");
    run(&["group", "add", &trio.servers[leader].address.to_string(), &new.address(0)], 0);
    assert_eq!(client.ask("SET a 1"), "-ERR groups serve only database 0: send SELECT 0");
    assert_eq!([client.ask("SELECT 0"), client.ask("SET a 1")], ["OK", "OK"]);
}

#[test]
fn a_group_learns_the_new_members_of_another_from_its_requests() {
    let mut groups = Groups::new(2);
    groups.stop(1);
    let (old, new) = (groups.members[0].clone(), free_address().to_string());
    let options =
        ["--redis-cluster", "--cluster", &old, "--advertise", &new, "--cluster-secret-file"];
    let (mut command, first) = (serve(&groups.dir("new"), &options), groups.address(0));
    let successor = std::thread::scope(|scope| {
        let starting = scope.spawn(|| Server::of(command.arg(groups.place.path("secret"))));
        let add = || slotcask(&["cluster", "add", &first, &new]).output().unwrap().status;
        wait_until("the new member", || add().success());
        starting.join().unwrap()
    });
    run(&["cluster", "remove", &successor.address.to_string(), &old], 0);
    groups.servers[0] = successor;
    groups.servers[1] = groups.start(1, &groups.dir(1));
    groups.await_answer(1, "GET a", &groups.moved(A, 0));
}
