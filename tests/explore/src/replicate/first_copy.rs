//! First copies while the leader drops a table and creates it again and again. The shards of a first copy have no
//! barriers, so they apply these changes far apart.

use super::world::{MACHINES, World};
use crate::tables::Tables;

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn first_copies(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, Tables::Cask)?;
    // Give the images enough rows to outlast some changes.
    (0..60).try_for_each(|_| world.write())?;
    let changes = 20 + world.random.below(100);
    // The last steps only fill the table, so that the final comparison sees rows that a copy has lost.
    for step in 0..changes + 60 {
        world.churn(step < changes)?;
        world.tick()?;
        match world.random.below(64) {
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
