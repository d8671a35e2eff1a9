//! Puts of rows with two indexes. slotcask's declared indexes alternate with a hand-written transaction.

use super::Place;
use crate::args::Args;
use crate::engine::{Durability, Outcome};
use crate::engines::slotcask_users::{ByHand, Declared};
use crate::machine::sync_files;
use crate::report::Report;
use crate::users::{Puts, User, Users};
use std::time::{Duration, Instant};

/// The durabilities, and the endings of their rows' names.
const KINDS: [(Durability, &str); 2] = [(Durability::Buffered, ""), (Durability::Sync, ", sync")];

/// Declared indexes and the hand-written transaction, with the same puts in turns.
pub fn declared_beside_by_hand(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for (durability, ending) in KINDS {
        let mut declared = Timed::<Declared>::open(args, "declared", durability)?;
        let mut by_hand = Timed::<ByHand>::open(args, "by-hand", durability)?;
        let puts = run(args, round, durability, &mut [&mut declared, &mut by_hand])?;
        let ids = [format!("indexed put{ending}"), format!("put by hand{ending}")];
        // Both stores are synced before either is checked, so that neither gains time for its background writes.
        let figures = [declared.finish()?, by_hand.finish()?];
        puts.check(&declared.users)?;
        puts.check(&by_hand.users)?;
        report.add_ours([&ids[0], &ids[1]], figures);
    }
    Ok(())
}

/// The same puts in a peer.
#[cfg(feature = "peers")]
pub fn peer<U: Users>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for (durability, ending) in KINDS {
        let mut timed = Timed::<U>::open(args, U::NAME, durability)?;
        let puts = run(args, round, durability, &mut [&mut timed])?;
        report.add(&format!("indexed put{ending}"), U::NAME, timed.finish()?);
        puts.check(&timed.users)?;
    }
    Ok(())
}

/// Gives all `sides` the same puts in turns, until a tenth of `--keys` puts are done or the time is up. The first turn
/// is not measured.
fn run(
    args: &Args,
    round: u64,
    durability: Durability,
    sides: &mut [&mut dyn Side],
) -> Outcome<Puts> {
    let (pairs, time) = match durability {
        Durability::Buffered => (512, args.slice),
        Durability::Sync => (2, args.slice / 2),
    };
    let mut puts = Puts::new(args.seed + round);
    let first = puts.next(pairs);
    sides.iter_mut().try_for_each(|side| side.put(&first))?;
    let start = Instant::now();
    for _ in 0..(args.keys / 10).div_ceil(2 * pairs).max(1) {
        let turn = puts.next(pairs);
        sides.iter_mut().try_for_each(|side| side.measure(&turn))?;
        // The order changes, because the first side finds the new users in the processor's cache.
        sides.reverse();
        if start.elapsed() >= time * sides.len() as u32 {
            break;
        }
    }
    Ok(puts)
}

/// One of the stores that take turns.
trait Side {
    /// Stores the users.
    fn put(&self, puts: &[(u64, User)]) -> Outcome<()>;
    /// Stores the users, and records the time.
    fn measure(&mut self, puts: &[(u64, User)]) -> Outcome<()>;
}

/// A store, with the time and the number of its measured puts.
struct Timed<U> {
    // Declared before `place`, so that the store closes before its directory is removed.
    users: U,
    place: Place,
    durability: Durability,
    time: Duration,
    count: usize,
}

impl<U: Users> Timed<U> {
    fn open(args: &Args, name: &str, durability: Durability) -> Outcome<Self> {
        let place = Place::new(args, name)?;
        let users = U::open(&place.store(), durability)?;
        sync_files(&place.store())?;
        Ok(Self { users, place, durability, time: Duration::ZERO, count: 0 })
    }

    /// Returns the microseconds per put, including a final sync of buffered puts.
    fn finish(&self) -> Outcome<f64> {
        let start = Instant::now();
        if self.durability == Durability::Buffered {
            self.users.sync()?;
            sync_files(&self.place.store())?;
        }
        Ok((self.time + start.elapsed()).as_secs_f64() * 1e6 / self.count as f64)
    }
}

impl<U: Users> Side for Timed<U> {
    fn put(&self, puts: &[(u64, User)]) -> Outcome<()> {
        for (id, user) in puts {
            if !self.users.put(*id, user)? {
                return Err(format!("the new email address of user {id} was refused").into());
            }
        }
        Ok(())
    }

    fn measure(&mut self, puts: &[(u64, User)]) -> Outcome<()> {
        let start = Instant::now();
        self.put(puts)?;
        self.time += start.elapsed();
        self.count += puts.len();
        Ok(())
    }
}
