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
    (0..80).try_for_each(|_| world.write_large())?;
    for step in 0..160 {
        (0..2).try_for_each(|_| world.write_large())?;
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
