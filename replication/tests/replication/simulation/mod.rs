//! Sessions over a simulated network. Bytes are delayed, lost or cut off; nodes pause, stop, have skewed clocks, and
//! take over from each other. Each follower must always hold a prefix of its leader's history, and must catch up when
//! the faults end.
//!
//! A failure prints its seed. `SLOTCASK_SEED=N` runs only that seed; `SLOTCASK_SEEDS=N` sets the number of seeds.

mod liar;
mod link;
mod net;
mod world;

use link::Bug;
use world::{Counts, World};

fn run(seed: u64) -> (u64, Counts) {
    run_with(seed, None)
}

fn run_with(seed: u64, bug: Option<Bug>) -> (u64, Counts) {
    let mut world = World::new(seed, bug);
    for _ in 0..300 {
        (0..150).for_each(|_| world.step());
        world.happen();
    }
    world.heal();
    (world.trace, world.counts)
}

#[test]
fn followers_are_prefixes_of_their_leader_and_converge() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match number("SLOTCASK_SEED") {
        Some(seed) => seed..seed + number("SLOTCASK_SEEDS").unwrap_or(1),
        None => 0..number("SLOTCASK_SEEDS").unwrap_or(60),
    };
    let all = seeds.end - seeds.start > 1;
    let mut sum = Counts::default();
    for seed in seeds {
        println!("seed {seed}");
        let (_, counts) = run(seed);
        println!("  {counts:?}");
        sum.applied += counts.applied;
        sum.images += counts.images;
        sum.resumed += counts.resumed;
        sum.ended += counts.ended;
        sum.epochs += counts.epochs;
        sum.promotions += counts.promotions;
        sum.aside += counts.aside;
        sum.undone += counts.undone;
    }
    let Counts { applied, images, resumed, ended, epochs, promotions, aside, undone } = sum;
    // A simulation in which nothing happens proves nothing.
    let least = [applied, images, resumed, ended, epochs, promotions, aside as u64, undone as u64]
        .into_iter()
        .min();
    assert!(!all || least > Some(0), "{sum:?}");
}

/// With this seed, the new leader's log ends within a follower's image.
#[test]
fn a_follower_does_not_undo_a_part_of_its_image() {
    run(2337);
}

#[test]
fn planted_bugs_are_found() {
    for bug in [Bug::SyncLies, Bug::BarrierOpen] {
        let found =
            (0..50).any(|seed| std::panic::catch_unwind(|| run_with(seed, Some(bug))).is_err());
        assert!(found, "{bug:?}");
    }
}

#[test]
fn a_leader_that_says_anything_harms_nobody() {
    let most = (0..2000).map(liar::listen).max();
    // Some frames must have been valid, or the test proves nothing.
    assert!(most > Some(0));
}

#[test]
fn one_seed_gives_one_trace() {
    assert_eq!(run(5), run(5));
    assert_ne!(run(5).0, run(6).0);
}
