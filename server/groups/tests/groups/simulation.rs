//! Three groups of three members move hash slots under writes, with lost, late and repeated messages, restarts, members and
//! groups that are cut off, starts on empty or old directories, restores and recoveries.
//!
//! After each event, every member is asked for every hash slot. No hash slot has two owners, and an owner has the last
//! acknowledged write. Only the loss of the files of a group that keeps a write may lose it. An answer after `READONLY` was right
//! a moment ago. In the end, all members of one group serve each hash slot, the others name that group, and none has other rows.
//!
//! `SLOTCASK_SEED` is the first seed, and `SLOTCASK_SEEDS` their number.

use crate::actors::Member;
use crate::members::LISTEN_MS;
use crate::planted;
use crate::world::{Counts, SLOTS, Shared, World};
use slotcask_groups::{Access, GroupId, Standing, Use};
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
    PollGroup(GroupId),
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
        Job::PollGroup(group) => Box::pin(member.poll_group(group)),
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

/// Ends the time for which a group listens. A group with wrong files relies on an answer in that time, so all groups first ask
/// each other without faults. Only one with `--redis-cluster-join` is safe if it is cut off.
fn listen(world: &Shared, at: usize) {
    let (ids, flying, was_healed) = {
        let mut world = world.borrow_mut();
        let site = &world.sites[at];
        let is_safe = match (site.is_blank(), site.has_old_files) {
            (true, _) => site.joins || !site.is_cut_off && world.is_known(at),
            (_, true) if site.joins && !site.was_reachable => true,
            (_, true) => world.sites.iter().all(|it| !it.is_cut_off),
            _ => true,
        };
        if !is_safe || site.members[site.leader].trusts(&site.store.state) {
            return;
        }
        let ids = Vec::from_iter(world.sites.iter().map(|it| it.id));
        (ids, std::mem::take(&mut world.flying), std::mem::replace(&mut world.is_healed, true))
    };
    for other in (0..3).filter(|other| *other != at) {
        finish(world, Job::PollGroup(ids[at]), other);
        finish(world, Job::PollGroup(ids[other]), at);
    }
    let mut world = world.borrow_mut();
    (world.flying, world.is_healed) = (flying, was_healed);
    world.sites[at].listened_ms += LISTEN_MS;
}

/// Takes the files of a group, unless another one still has wrong files: the groups that know of them must keep theirs.
fn damage(world: &mut World, at: usize, actors: &mut Vec<Actor>) {
    if world.sites.iter().any(|it| it.is_blank() || it.has_old_files) {
        return;
    }
    let has_left = world.sites.iter().any(|it| it.store.state.is_removed());
    let is_whole = !has_left && world.sites.iter().all(|it| !it.is_lost);
    match (world.sites[at].is_lost, world.rng.u8(..8)) {
        // A group that was given up returns too.
        (true, _) | (false, 0..2) if !has_left && !needs_recovery(world) => {
            world.roll_back(at);
            actors.retain(|it| it.0 != Job::Recover);
        }
        (false, 2..4) if is_whole && world.is_known(at) => world.empty(at),
        (false, 4) if is_whole => {
            world.sites[at].is_lost = true;
            world.lose_writes(at);
        }
        (false, _) => world.restore(at, false),
        (true, _) => return,
    }
    actors.retain(|it| it.1 != at);
}

/// Restarts or cuts off a member or a whole group, or ends the cuts.
fn disturb(world: &mut World, at: usize, actors: &mut Vec<Actor>) {
    let (fault, member) = (world.rng.u8(..12), world.rng.usize(..3));
    let site = &mut world.sites[at];
    match fault {
        0 => {
            site.restart_all();
            actors.retain(|it| it.1 != at);
        }
        1..3 => site.restart(member),
        3..6 => site.isolate(Some(member)),
        6 => site.isolate(None),
        7 => site.is_cut_off = true,
        _ => {
            world.sites.iter_mut().for_each(|it| (it.is_cut_off, it.was_reachable) = (false, true))
        }
    }
}

fn suffer(world: &Shared, has_restores: bool) {
    let mut actors = Vec::<Actor>::new();
    for _ in 0..EVENTS {
        let (event, site, pick) = {
            let mut world = world.borrow_mut();
            world.now_ms += 1;
            (world.rng.u16(..1150), world.rng.usize(..3), world.rng.usize(..actors.len().max(1)))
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
            120..122 if has_restores => damage(&mut world.borrow_mut(), site, &mut actors),
            122..250 => world.borrow_mut().write(),
            1000..1010 => disturb(&mut world.borrow_mut(), site, &mut actors),
            1010..1020 => listen(world, site),
            1020.. => {
                let mut world = world.borrow_mut();
                let member = world.rng.usize(..3);
                world.tend(site, member);
            }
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
    for site in &mut world.borrow_mut().sites {
        (site.alone, site.is_cut_off, site.was_reachable) = (None, false, true);
    }
    for site in (0..3).cycle().take(90) {
        // The last group that knew an empty one may have left. The operator then stops that one.
        let is_forgotten = world.borrow().sites[site].is_blank() && !world.borrow().is_known(site);
        world.borrow_mut().sites[site].is_lost |= is_forgotten;
        listen(world, site);
        (0..3).for_each(|member| world.borrow_mut().tend(site, member));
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
        for (slot, member) in (0..SLOTS).flat_map(|slot| (0..3).map(move |member| (slot, member))) {
            let owner = match site.access(member, slot, Use::Write) {
                Access::Moved(owner) => &world.sites[world.site_of(owner).unwrap()],
                _ => site,
            };
            let access = owner.access(member, slot, Use::Write);
            assert_eq!(access, Access::Here, "no owner for good by {state:?}");
        }
    }
}

fn simulate(has_restores: bool) {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, count): (u64, u64) = (number("SLOTCASK_SEED", 1), number("SLOTCASK_SEEDS", 150));
    let mut counts = Counts::default();
    for seed in first..first + count {
        planted::begin_case();
        println!("SLOTCASK_SEED={seed}");
        let world = Rc::new(RefCell::new(World::new(seed)));
        world.borrow_mut().counts = counts;
        suffer(&world, has_restores);
        counts = std::mem::take(&mut world.borrow_mut().counts);
        heal(&world, has_restores);
    }
    println!("{counts:?}");
    assert!(count < 20 || counts.moves > count, "the faults prevent most moves");
    let starts = if has_restores { counts.empty_starts.min(counts.old_starts) } else { count };
    assert!(count < 20 || starts.min(counts.lone_reads) > count / 4, "a fault is too rare");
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
        "target_first" => "two owners" | "no owner for good",
        "source_takes_back" => "two owners" | "no owner for good",
        "target_times_out" => "no owner for good",
        "no_freeze" => "a lost write",
        "no_move_id" => "a lost write",
        "no_chunk_number" => "a lost write",
        "lone_reads_never_end" => "a stale read",
    }
    a_restored_group_revives_no_hash_slot {
        "restored_group_serves" => "two owners",
        "empty_group_serves" => "two owners",
        "old_files_serve" => "two owners",
    }
}
