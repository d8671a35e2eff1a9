//! A leader without waves fails during a change of the catalogue. After its restart, the change precedes the new epoch on some
//! shards and follows it on others.

use super::world::World;
use crate::tables::Tables;

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn cut_changes(seed: u64) -> Result<(), String> {
    let mut world = World::with(seed, Tables::Cask, |machine| machine.is_independent = true)?;
    for _ in 0..3 {
        // The followers must have copies, because a first copy passes barriers.
        (0..150).try_for_each(|_| world.tick())?;
        (0..4).try_for_each(|_| world.write())?;
        world.cut_change()?;
        world.is_unsure = true;
        world.kill(world.leader, world.now);
        world.tick()?;
        (0..4).try_for_each(|_| world.write())?;
    }
    world.heal()
}
