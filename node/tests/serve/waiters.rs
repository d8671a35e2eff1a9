//! Blocking commands: the order of waiters on one server and in a cluster, and the ends of a wait.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, encode_line, leader_and_follower, run, wait_until};
use crate::relays::Link;
use std::thread::sleep;
use std::time::Duration;

fn blocked(server: &Server) -> usize {
    server.client().field("INFO clients", "blocked_clients")
}

fn await_blocked(server: &Server, count: usize) {
    wait_until("the number of waiters", || blocked(server) == count);
}

/// Sends a blocking command, and returns once the client has its place.
fn block_on(server: &Server, mut client: Client, command: &str) -> Client {
    let before = blocked(server);
    client.send(command);
    await_blocked(server, before + 1);
    client
}

fn block(server: &Server, command: &str) -> Client {
    block_on(server, server.client(), command)
}

/// Sends commands in one packet, and returns their answers.
fn pipeline(client: &mut Client, commands: &[&str]) -> Vec<String> {
    client.raw(&commands.iter().flat_map(|line| encode_line(line)).collect::<Vec<u8>>());
    commands.iter().map(|_| answer(client)).collect()
}

fn answer(client: &mut Client) -> String {
    client.receive().unwrap()
}

/// Runs a scenario on one server, and on a cluster whose first two servers do not lead.
fn everywhere(scenario: impl Fn([&Server; 3])) {
    let place = Place::new();
    scenario([&Server::start(&place.db(), &[]); 3]);
    let trio = Trio::steady();
    let leader = trio.leader(0);
    scenario([1, 2, 0].map(|offset| &trio.servers[(leader + offset) % 3]));
}

fn items_go_to_waiters_in_their_order(servers: [&Server; 3]) {
    let mut waiters: Vec<_> = (0..12).map(|at| block(servers[at % 3], "BLPOP x order 0")).collect();
    let mut pusher = servers[1].client();
    let answers =
        pipeline(&mut pusher, &["RPUSH order 0 1 2 3 4 5 6 7 8 9 10 11 12", "BLPOP order 0"]);
    assert_eq!(answers, [":13", "['order' '12']"]);
    for (at, waiter) in waiters.iter_mut().enumerate() {
        assert_eq!(answer(waiter), format!("['order' '{at}']"));
    }
}

fn the_next_command_of_a_writer_sees_the_waiters_served(servers: [&Server; 3]) {
    let mut pusher = servers[1].client();
    let script = "EVAL return~redis.call('rpush','a','v') 0";
    for push in [&["RPUSH a v"][..], &["MULTI", "RPUSH a v", "EXEC"], &[script]] {
        let mut second = block(servers[2], "BLMOVE b c LEFT LEFT 0");
        let mut first = block(servers[0], "BRPOPLPUSH a b 0");
        let answers = pipeline(&mut pusher, &[push, &["EXISTS a b", "LPOP c"]].concat());
        assert_eq!(answers[push.len()..], [":0", "'v'"], "{push:?}");
        assert_eq!([answer(&mut first), answer(&mut second)], ["'v'", "'v'"]);
    }
}

fn a_waiter_outlasts_another_type_and_delays_no_other_class(servers: [&Server; 3]) {
    let mut of_set = block(servers[0], "BZPOPMIN mixed 0");
    let mut of_list = block(servers[1], "BLPOP mixed 0");
    let mut writer = servers[2].client();
    assert_eq!(writer.ask("RPUSH mixed a b"), ":2");
    assert_eq!(answer(&mut of_list), "['mixed' 'a']");
    assert_eq!(pipeline(&mut writer, &["DEL mixed", "ZADD mixed 1 m"]), [":1", ":1"]);
    assert_eq!(answer(&mut of_set), "['mixed' 'm' '1']");

    let mut mover = block(servers[0], "BLMOVE source text LEFT LEFT 0");
    let mut next = block(servers[1], "BLPOP source 0");
    pipeline(&mut writer, &["SET text t", "RPUSH source a"]);
    assert!(answer(&mut mover).starts_with("-WRONGTYPE"));
    assert_eq!(answer(&mut next), "['source' 'a']");
}

fn another_type_is_refused_behind_a_waiter(servers: [&Server; 3]) {
    let mut first = ["BLPOP taken 0", "BZPOPMIN taken 0"].map(|pop| block(servers[0], pop));
    let mut second = block(servers[1], "BLPOP taken items 0");
    let mut client = servers[2].client();
    pipeline(&mut client, &["SET taken t", "RPUSH items a", "ZADD scores 1 m"]);
    assert!(answer(&mut second).starts_with("-WRONGTYPE"));
    for pop in [
        "BLPOP taken items 0",
        "BRPOP taken items 0",
        "BLMPOP 0 2 taken items LEFT",
        "BZPOPMIN taken scores 0",
        "BZPOPMAX taken scores 0",
        "BZMPOP 0 2 taken scores MIN",
    ] {
        assert!(client.ask(pop).starts_with("-WRONGTYPE"), "{pop}");
    }
    assert_eq!(client.ask("RENAME items taken"), "OK");
    assert_eq!(answer(&mut first[0]), "['taken' 'a']");
    assert_eq!(client.ask("RENAME scores taken"), "OK");
    assert_eq!(answer(&mut first[1]), "['taken' 'm' '1']");
}

fn keys_that_arrive_whole_wake_their_waiters(servers: [&Server; 3]) {
    let ways: [&[&str]; 5] = [
        &["RPUSH other v", "RENAME other whole"],
        &["RPUSH other v", "COPY other whole", "DEL other"],
        &["RPUSH other v", "SORT other ALPHA STORE whole", "DEL other"],
        &["SELECT 1", "RPUSH whole v", "MOVE whole 0", "SELECT 0"],
        &["SELECT 1", "RPUSH whole v", "SELECT 0", "SWAPDB 0 1"],
    ];
    for way in ways {
        let mut waiter = block(servers[0], "BLPOP whole 0");
        let answers = pipeline(&mut servers[1].client(), &[way, &["EXISTS whole"]].concat());
        assert_eq!([&answers[way.len()], &answer(&mut waiter)], [":0", "['whole' 'v']"], "{way:?}");
    }
}

fn a_client_that_has_gone_takes_nothing(servers: [&Server; 3]) {
    drop(block(servers[0], "BLPOP left 0"));
    await_blocked(servers[0], 0);
    assert_eq!(servers[0].client().ask("BLPOP left 0.01"), "nil");
    let answers = pipeline(&mut servers[1].client(), &["RPUSH left a", "BLPOP left 0.001"]);
    assert_eq!(answers, [":1", "['left' 'a']"]);
}

fn unblock_ends_a_wait(servers: [&Server; 3]) {
    let mut admin = servers[0].client();
    let unblocked = "-UNBLOCKED client unblocked via CLIENT UNBLOCK";
    for (how, expected) in [("", "nil"), (" timeout", "nil"), (" ERROR", unblocked)] {
        let mut waiter = servers[0].client();
        let unblock = format!("CLIENT UNBLOCK {}{how}", &waiter.ask("CLIENT ID")[1..]);
        assert_eq!(admin.ask(&unblock), ":0");
        let mut waiter = block_on(servers[0], waiter, "BLPOP never 0");
        assert!(admin.ask("CLIENT LIST").contains(" flags=b "));
        assert_eq!(pipeline(&mut admin, &[&unblock, &unblock]), [":1", ":0"]);
        assert_eq!([answer(&mut waiter), waiter.ask("PING")], [expected, "PONG"]);
    }
    assert!(admin.ask("CLIENT UNBLOCK 1 NOW").starts_with("-ERR CLIENT UNBLOCK reason"));
}

#[test]
fn waiters_are_served_as_in_redis() {
    everywhere(|servers| {
        items_go_to_waiters_in_their_order(servers);
        the_next_command_of_a_writer_sees_the_waiters_served(servers);
        a_waiter_outlasts_another_type_and_delays_no_other_class(servers);
        another_type_is_refused_behind_a_waiter(servers);
        a_client_that_has_gone_takes_nothing(servers);
        unblock_ends_a_wait(servers);
        keys_that_arrive_whole_wake_their_waiters(servers);
    });
}

#[test]
fn an_entry_reaches_all_readers_and_one_consumer_of_each_group() {
    everywhere(|servers| {
        let mut writer = servers[2].client();
        pipeline(&mut writer, &["XADD s 1-1 f old", "XGROUP CREATE s g $", "XGROUP CREATE s h $"]);
        let consume = |group| format!("XREADGROUP GROUP {group} c BLOCK 0 STREAMS s >");
        let read = "XREAD BLOCK 0 STREAMS s $";
        let commands = [read, read, &consume("g"), &consume("h")];
        let mut served: Vec<_> = (0..4).map(|at| block(servers[at % 2], commands[at])).collect();
        let mut second = block(servers[1], &consume("g"));
        writer.ask("XADD s 2-1 f new");
        for waiter in &mut served {
            assert_eq!(answer(waiter), "[['s' [['2-1' ['f' 'new']]]]]");
        }
        writer.ask("XGROUP DESTROY s g");
        assert!(answer(&mut second).starts_with("-NOGROUP"));
        for (end, error) in
            [("DEL s", "-NOGROUP"), ("FLUSHDB", "-NOGROUP"), ("SET s t", "-WRONGTYPE")]
        {
            writer.ask("XGROUP CREATE s h $ MKSTREAM");
            let mut waiters = [0, 1].map(|at| block(servers[at], &consume("h")));
            writer.ask(end);
            assert!(waiters.iter_mut().all(|waiter| answer(waiter).starts_with(error)), "{end}");
        }
    });
}

#[test]
fn a_reader_on_a_follower_gets_the_entries_of_the_leader() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let mut reader = block(&follower, "XREAD BLOCK 0 STREAMS s $");
    leader.client().ask("XADD s 1-1 f v");
    assert_eq!(answer(&mut reader), "[['s' [['1-1' ['f' 'v']]]]]");
}

#[test]
fn a_follower_refuses_a_blocking_pop_at_once() {
    let place = Place::new();
    let (_leader, follower, _) = leader_and_follower(&place);
    for pop in ["BRPOP l 0.1", "BLMOVE l m LEFT LEFT 0.1", "BZPOPMIN z 0"] {
        assert!(follower.client().ask(pop).starts_with("-READONLY"), "{pop}");
    }
    await_blocked(&follower, 0);
}

#[test]
fn a_blocking_command_counts_once() {
    let server = Server::fresh(&[]);
    let (mut waiter, mut client) = (block(&server, "BLPOP l 0"), server.client());
    pipeline(&mut client, &["MULTI", "RPUSH l a", "DEL l", "EXEC", "RPUSH l b"]);
    assert_eq!([answer(&mut waiter), waiter.ask("BLPOP l 0.01")], ["['l' 'b']", "nil"]);
    assert!(client.ask("INFO commandstats").contains("cmdstat_blpop:calls=2,"));
}

#[test]
fn waiters_keep_their_order_and_their_timeout_when_the_leader_is_killed() {
    let mut trio = Trio::new();
    let leader = trio.leader(0);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let on = |at: usize| &trio.servers[others[at % 2]];
    let mut waiters: Vec<_> = (0..6).map(|at| block(on(at), "BLPOP l 0")).collect();
    let mut timed = block(on(0), "BLPOP other 2");
    trio.servers[leader].kill();
    let mut pusher = trio.client(others[0]);
    wait_until("a new leader", || trio.leader(others[0]) != leader);
    assert_eq!(pipeline(&mut pusher, &["RPUSH l 0 1 2 3 4 5 6", "BLPOP l 0"]), [":7", "['l' '6']"]);
    for (at, waiter) in waiters.iter_mut().enumerate() {
        assert_eq!(answer(waiter), format!("['l' '{at}']"));
    }
    assert_eq!(answer(&mut timed), "nil");
}

/// A dying leader closes its connections one by one, so two requests in a row may be lost.
#[test]
fn a_waiter_of_an_empty_list_outlasts_lost_requests() {
    let trio = Trio::relayed();
    let (leader, relays) = (trio.leader(0), trio.relays.as_ref().unwrap());
    let member = (leader + 1) % 3;
    let set = |link| relays.set(link, |from, to| (from, to) == (member, leader));
    let mut waiter = block(&trio.servers[member], "BLPOP l 0");
    // The waiter renews its place after a second.
    set(Link::Cut);
    sleep(Duration::from_millis(1500));
    // A request takes two steps, so one of the resets comes before its answer.
    let step = Duration::from_millis(50);
    for steps in 3..12 {
        relays.reset(member);
        set(Link::Slow(step));
        sleep(step * steps);
    }
    relays.heal();
    assert_eq!(trio.client(leader).ask("RPUSH l a"), ":1");
    assert_eq!(answer(&mut waiter), "['l' 'a']");
}

#[test]
fn a_short_timeout_does_not_hide_an_item_from_a_new_leader() {
    let trio = Trio::new();
    let heir = (trio.leader(0) + 1) % 3;
    let mut client = trio.client(heir);
    pipeline(&mut client, &["RPUSH l a", "XADD s 1-1 f v", "XGROUP CREATE s g 0"]);
    run(&["switchover", &trio.servers[heir].address.to_string()], 0);
    let mut consumer = trio.client(heir);
    consumer.send("XREADGROUP GROUP g c BLOCK 1 STREAMS s >");
    assert_eq!(client.ask("BLPOP l 0.001"), "['l' 'a']");
    assert_eq!(answer(&mut consumer), "[['s' [['1-1' ['f' 'v']]]]]");
}

#[test]
fn the_waiters_of_a_dead_member_take_no_job() {
    let mut trio = Trio::steady();
    let leader = trio.leader(0);
    let (dead, living) = ((leader + 1) % 3, (leader + 2) % 3);
    let _lost: Vec<_> = (0..3).map(|_| block(&trio.servers[dead], "BLPOP l 0")).collect();
    let mut waiter = block(&trio.servers[living], "BLPOP l 0");
    trio.servers[dead].kill();
    assert_eq!(trio.client(leader).ask("RPUSH l a b"), ":2");
    assert_eq!([answer(&mut waiter), waiter.ask("LRANGE l 0 -1")], ["['l' 'a']", "['b']"]);
}
