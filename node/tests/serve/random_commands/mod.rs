//! Random commands get the same answers from this server and from Redis, if one is installed.
//!
//! `SLOTCASK_COMMANDS` and `SLOTCASK_TEST_KILLS` make the runs longer. `SLOTCASK_SEED` chooses other commands, and
//! `SLOTCASK_TYPES=hash,key` only those of some types.

mod generate;
mod open;
mod oracle;
mod run;
mod templates;
mod wire;

use crate::clusters::Trio;
use crate::common::{Place, Server, times, wait_until};
use crate::replies::Redis;
use run::Run;

fn start(redis: &Redis, seed: usize) -> Run {
    let types = std::env::var("SLOTCASK_TYPES").unwrap_or_default();
    Run::new(redis.address, (times("SLOTCASK_SEED", 7) + seed) as u64, &types)
}

#[track_caller]
fn check<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|difference| panic!("{difference}"))
}

#[test]
fn one_server_has_the_answers_of_redis() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let server = Server::start(&place.db(), &[]);
    let (mut run, count) = (start(&redis, 0), times("SLOTCASK_COMMANDS", 6000));
    check(run.commands(&[server.address], count));
    println!("keys that grew beyond one value, and that shrank: {:?}", run.crossings);
    let has_crossed = |counts: &[usize; 2]| counts[0] > 0 && counts[1] > 0;
    assert!(run.crossings.values().any(has_crossed));
    assert!(count < 100_000 || run.crossings.values().all(has_crossed));
}

#[test]
fn a_killed_server_keeps_all_answered_commands_and_no_partial_one() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let mut server = Server::start(&place.db(), &[]);
    let (mut run, mut unanswered) = (start(&redis, 1), 0);
    for _ in 0..times("SLOTCASK_TEST_KILLS", 3) {
        check(run.commands(&[server.address], 400));
        unanswered += check(run.kill(server.address, || {
            server.child.kill().expect("the server runs");
            server.ended();
            server = Server::start(&place.db(), &[]);
            server.address
        }));
    }
    println!("{unanswered} steps were without an answer");
}

#[test]
fn a_cluster_has_the_answers_of_redis_also_after_its_leader_is_killed() {
    let mut trio = Trio::new();
    let Some(redis) = Redis::start(&trio.place) else { return };
    let mut run = start(&redis, 2);
    run.is_cluster = true;
    let kills = times("SLOTCASK_TEST_KILLS", 1);
    for _ in 0..kills {
        let members: Vec<_> = trio.servers.iter().map(|server| server.address).collect();
        check(run.commands(&members, times("SLOTCASK_COMMANDS", 2400) / kills));
        let leader = trio.leader(0);
        check(run.kill(members[leader], || {
            trio.servers[leader].child.kill().expect("the leader runs");
            trio.servers[leader].ended();
            // After a write of the next leader, no earlier one can still be applied.
            let other = (leader + 1) % 3;
            let is_written = || trio.client(other).ask_or_end("DEL none") == ":0";
            wait_until("the next leader", is_written);
            trio.servers[leader] = trio.start(leader, "127.0.0.1:0");
            members[other]
        }));
    }
    trio.compare();
}

#[test]
fn a_changed_key_is_noticed() {
    let (place, other_place) = (Place::new(), Place::new());
    let (Some(redis), Some(other)) = (Redis::start(&place), Redis::start(&other_place)) else {
        return;
    };
    let mut run = start(&redis, 3);
    check(run.commands(&[other.address], 400));
    let lose_all = || {
        assert!(
            !wire::Wire::to(other.address).ask(wire::words("CLIENT KILL TYPE normal")).is_error()
        );
        assert!(!wire::Wire::to(other.address).ask(wire::words("FLUSHALL")).is_error());
        other.address
    };
    assert!(run.kill(other.address, lose_all).unwrap_err().starts_with("no state"));
    assert!(run.commands(&[other.address], 400).is_err());
}
