//! Copies of large tables while the leader spills, merges and loads. The rows of such a copy belong to different
//! moments, so each follower is compared as soon as it serves.

use super::world::{MACHINES, World};
use crate::tables::Tables;

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn large_copies(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, Tables::Large)?;
    // Every second simulation changes no other tables, and spills between any two pieces of a copy.
    let spills = seed.is_multiple_of(2);
    world.writer.is_large_only = spills;
    (0..80).try_for_each(|_| world.write_large())?;
    for step in 0..160 {
        (0..2).try_for_each(|_| world.write_large())?;
        if spills && step % 100 < 40 {
            world.write_with(|_, store, _, _| store.checkpoint())?;
        }
        world.tick()?;
        world.compare()?;
        match world.random.below(64) {
            // The followers have their first copies, and need new ones.
            _ if step == 100 => {
                if let Some(late) = world.settle()? {
                    return Err(late);
                }
                world.kill(world.leader, world.now);
                world.start(world.leader)?;
                world.load_now()?;
            }
            // A later write may drop the loaded table.
            _ if step == 110 => {
                if let Some(late) = world.settle()? {
                    return Err(late);
                }
                world.compare()?;
            }
            0..2 => world.disturb(),
            2 => {
                let follower = 1 + world.random.below(MACHINES as u64 - 1) as usize;
                world.kill(follower, world.now);
            }
            _ => {}
        }
    }
    world.heal()
}
