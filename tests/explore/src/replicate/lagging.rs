//! One shard, and then one follower, falls behind. Random delays are seldom long enough for these cases.

use super::machine::Process;
use super::world::World;
use super::writer::Writer;
use crate::tables::Tables;
use slotcask_replication::store::FollowerStore;

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn lagging(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed, Tables::Cask)?;
    (0..60).try_for_each(|_| world.write())?;
    // The first shard of each copy extends its finished image while it waits for the second.
    for tick in 0..200 {
        world.stalled = (tick < 60).then_some(1);
        if tick % 8 == 0 {
            (0..2).try_for_each(|_| world.write_with(Writer::change_catalogue))?;
        }
        world.tick()?;
        // Shards apply a change one after the other, but only when all have reached it.
        if let Some(apart) = catalogues(&world).iter().find(|[one, other]| one.abs_diff(*other) > 1)
        {
            return Err(format!("the shards of a served copy are at the changes {apart:?}"));
        }
    }
    world.settle()?.map_or_else(|| world.compare(), Err)?;

    // Machine 2 misses some writes. Its next leader has them only as rows of a new copy.
    world.kill(2, u64::MAX);
    (0..10).try_for_each(|_| world.write())?;
    world.machines[1].empty(&mut world.links);
    world.links.retain(|_, link| link.between.0 != 1);
    // The emptied machine has lost what it confirmed.
    world.is_restored = true;
    // This waits for the full time, because machine 2 is off.
    world.settle()?;
    world.fail_over(Some(1))?;
    world.heal()
}

/// Returns each shard's last change of the catalogue, for each follower that serves a copy.
fn catalogues(world: &World) -> Vec<[u64; 2]> {
    let running = world.machines.iter().filter_map(|machine| match &machine.process {
        Process::Follows(follows) => follows.running.as_ref(),
        _ => None,
    });
    let served = running.filter(|it| !it.target.is_new());
    served.map(|it| [0, 1].map(|shard| it.target.held(shard).catalogue)).collect()
}
