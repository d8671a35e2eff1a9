//! Streams over a link with a round trip of 150 ms and a limited rate: they fill it, respect the window at a barrier, and
//! go on after crashes without a new copy.

use super::link::Terms;
use super::machine::Process;
use super::world::{MACHINES, World};
use super::writer::Writer;
use crate::tables::Tables;

/// Approximate maximum of record bytes in a frame.
const ROOM: u32 = 256;

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn long_links(seed: u64) -> Result<(), String> {
    // On this link, followers fall behind by more than the default limit of these small logs.
    let mut world =
        World::with(seed, Tables::Cask, |machine| machine.history_limit = Some(1 << 30))?;
    let has_receipts = seed.is_multiple_of(2);
    world.terms = Some(Terms { has_receipts, ..Terms::far(ROOM) });
    (0..150).try_for_each(|_| world.write())?;
    world.settle()?.map_or(Ok(()), Err)?;

    // Shard 0 waits at a barrier, while its leader writes more than a window.
    (0..20).try_for_each(|_| world.tick())?;
    world.stalled = Some(1);
    world.write_with(Writer::change_catalogue)?;
    for _ in 0..500 {
        (0..4).try_for_each(|_| world.churn(false))?;
        world.tick()?;
    }
    let most = world.links.values().map(|link| link.ledger.under_way_max).max().unwrap_or(0);
    if most < 3 * ROOM as usize {
        return Err(format!("at most {most} bytes were under way"));
    }
    world.stalled = None;
    world.settle()?.map_or_else(|| world.compare(), Err)?;

    // Power fails on either side, between any send, sync and Ack.
    for _ in 0..600 {
        world.churn(false)?;
        world.tick()?;
        if world.random.below(100) == 0 {
            let number = world.random.below(MACHINES as u64) as usize;
            world.restart(number)?;
        }
        if let Some(number) = world.machines.iter().position(|machine| copies(&machine.process)) {
            return Err(format!("machine {number} copies the store after crashes alone"));
        }
    }
    world.heal()
}

fn copies(process: &Process) -> bool {
    matches!(process, Process::Follows(follows) if follows.running.as_ref().is_some_and(|it| it.target.is_new()))
}
