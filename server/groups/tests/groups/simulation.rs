//! Three groups move hash slots under writes, with lost, late and repeated messages, crashes of leaders, restores and recoveries.
//! After each event, no hash slot has two owners, and an owner has the last acknowledged write. Only the restore of a group
//! that keeps a write may lose it. In the end, each hash slot has an owner, and no group has other rows.
//!
//! `SLOTCASK_SEED` is the first seed, and `SLOTCASK_SEEDS` their number.

use crate::actors::Member;
use crate::planted;
use crate::world::{Shared, World};
use slotcask_groups::Standing;
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

const EVENTS: usize = 3000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    Request,
    Lead,
    Poll,
    Recover,
}

type Actor = (Job, usize, Pin<Box<dyn Future<Output = Option<()>>>>);

fn start(world: &Shared, job: Job, site: usize) -> Actor {
    let cluster = world.borrow().sites[site].cluster;
    let member = Member { world: Rc::clone(world), site, cluster };
    let work: Pin<Box<dyn Future<Output = _>>> = match job {
        Job::Request => Box::pin(member.request()),
        Job::Lead => Box::pin(member.lead()),
        Job::Poll => Box::pin(member.poll()),
        Job::Recover => Box::pin(member.recover()),
    };
    (job, site, work)
}

fn has_ended(actor: &mut Actor) -> bool {
    actor.2.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Returns whether a group that has not left awaits a recovery, or knows a group that is lost or restored.
fn needs_recovery(world: &World) -> bool {
    let mut sites = world.sites.iter().filter(|it| !it.is_lost && !it.store.state.is_removed());
    sites.any(|site| {
        let is_lost = |id| world.site_of(id).is_some_and(|at| world.sites[at].is_lost);
        site.store.state.standing(site.cluster) != Standing::Serving
            || site
                .store
                .state
                .known
                .groups
                .iter()
                .any(|it| is_lost(it.id) || it.standing == Standing::Restored)
    })
}

fn suffer(world: &Shared, has_restores: bool) {
    let mut actors = Vec::<Actor>::new();
    for _ in 0..EVENTS {
        let (event, site, pick) = {
            let mut world = world.borrow_mut();
            world.now_ms += 1;
            (world.rng.u16(..1000), world.rng.usize(..3), world.rng.usize(..actors.len().max(1)))
        };
        let count = |job| actors.iter().filter(|it| it.0 == job && it.1 == site).count();
        let is_up = !world.borrow().sites[site].is_lost;
        let job = match event {
            0..15 if count(Job::Request) == 0 => Some(Job::Request),
            15..80 if count(Job::Lead) == 0 => Some(Job::Lead),
            // A new leader, while the deposed one goes on.
            80..83 => Some(Job::Lead),
            83..100 if count(Job::Poll) == 0 => Some(Job::Poll),
            100..106 if has_restores && needs_recovery(&world.borrow()) => Some(Job::Recover),
            _ => None,
        };
        match event {
            ..106 => actors.extend(job.filter(|_| is_up).map(|job| start(world, job, site))),
            106..109 if !actors.is_empty() => drop(actors.remove(pick)),
            109..120 => world.borrow_mut().archive(site),
            120 if has_restores && is_up => {
                let mut world = world.borrow_mut();
                let is_lost = world.rng.u8(..8) == 0 && world.sites.iter().all(|it| !it.is_lost);
                let is_first = world.sites.iter().all(|it| !it.store.state.is_removed());
                world.restore(site, is_lost && is_first);
                actors.retain(|it| it.1 != site);
            }
            121..250 => world.borrow_mut().write(),
            250..550 if !actors.is_empty() => {
                if has_ended(&mut actors[pick]) {
                    drop(actors.remove(pick));
                }
            }
            _ => world.borrow_mut().deliver(),
        }
        world.borrow_mut().check();
    }
}

/// Runs one job to its end, without faults.
fn finish(world: &Shared, job: Job, site: usize) {
    let mut actor = start(world, job, site);
    while !world.borrow().sites[site].is_lost && !has_ended(&mut actor) {
        let mut world = world.borrow_mut();
        while !world.is_quiet() {
            world.now_ms += 1;
            world.deliver();
            world.check();
        }
    }
}

fn heal(world: &Shared, has_restores: bool) {
    world.borrow_mut().is_healed = true;
    for site in (0..3).cycle().take(90) {
        if has_restores && needs_recovery(&world.borrow()) {
            finish(world, Job::Recover, site);
        }
        finish(world, Job::Poll, site);
        finish(world, Job::Lead, site);
    }
    let mut world = world.borrow_mut();
    if world.sites.iter().all(|site| site.is_lost || site.store.state.is_removed()) {
        return;
    }
    let sites = Vec::from_iter(
        world.sites.iter().map(|it| (it.cluster, it.is_lost, it.store.state.clone())),
    );
    assert!(world.check() && !needs_recovery(&world), "no owner for good: {sites:?}");
    for site in world.sites.iter().filter(|it| !it.is_lost && !it.store.state.is_removed()) {
        let (state, owned) = (&site.store.state, site.store.state.owned());
        assert!(state.outgoing.is_none() && state.incoming.is_none(), "an endless move: {state:?}");
        assert!(site.store.rows.keys().all(|slot| owned.contains(*slot)), "a stray row: {state:?}");
    }
}

fn simulate(has_restores: bool) {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, count): (u64, u64) = (number("SLOTCASK_SEED", 1), number("SLOTCASK_SEEDS", 150));
    let mut moves = 0;
    for seed in first..first + count {
        planted::begin_case();
        println!("SLOTCASK_SEED={seed}");
        let world = Rc::new(RefCell::new(World::new(seed)));
        suffer(&world, has_restores);
        moves += world.borrow().moves;
        heal(&world, has_restores);
    }
    println!("{moves} moves were decided");
    assert!(count < 20 || moves > count, "the faults prevent most moves");
}

#[test]
fn moves_keep_one_owner_and_all_writes() {
    simulate(false);
}

#[test]
fn a_restored_group_revives_no_hash_slot() {
    simulate(true);
}

planted::searches! {
    moves_keep_one_owner_and_all_writes {
        "target_first" => "two owners",
        "source_takes_back" => "two owners" | "no owner for good",
        "target_times_out" => "no owner for good",
        "no_freeze" => "a lost write",
        "no_move_id" => "a lost write",
        "no_chunk_number" => "a lost write",
    }
    a_restored_group_revives_no_hash_slot {
        "restored_group_serves" => "two owners",
    }
}
