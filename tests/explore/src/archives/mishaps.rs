//! Mistakes of operators and faults of services, one after another in random order.
//!
//! After each mishap, the archive must recover without help, and its status must be true. Each restore must give the state
//! of its true time or fail, and the times that were promised before must still be there. A new row of [`MISHAPS`] gets all
//! these checks.

use crate::archives::backend::Operation;
use crate::archives::node::Verdict;
use crate::archives::steps::{put, rot_bases};
use crate::archives::trial::{Trial, ensure};
use crate::random::Random;
use slotcask::archive::Phase;
use std::sync::mpsc::channel;
use std::time::Duration;

/// The name of a mishap, and a function that begins and ends it.
#[derive(Debug, Clone, Copy)]
pub struct Mishap(&'static str, fn(&mut Trial) -> Verdict);

/// All mishaps.
pub const MISHAPS: [Mishap; 14] = [
    Mishap("a clock that is ahead", |trial| wrong_clock(trial, 1)),
    Mishap("a clock that is behind", |trial| wrong_clock(trial, -1)),
    Mishap("a short time to keep", short_keep),
    Mishap("a clone", clone),
    Mishap("a moved volume", moved_volume),
    Mishap("a full bucket", full_bucket),
    Mishap("denied puts", |trial| denied(trial, Operation::Put)),
    Mishap("denied gets", |trial| denied(trial, Operation::Get)),
    Mishap("denied listings", |trial| denied(trial, Operation::List)),
    Mishap("denied deletes", denied_deletes),
    Mishap("a silent request", silent_request),
    Mishap("cut listings", cut_listings),
    Mishap("unreadable old objects", unreadable_objects),
    Mishap("rotten bases", rotten_bases),
];

/// Runs two mishaps. Consecutive seeds cover all of them.
pub(super) fn live(seed: u64) -> Verdict {
    run(seed, &[Random(seed).word(), seed].map(|at| MISHAPS[(at % MISHAPS.len() as u64) as usize]))
}

/// Runs mishaps on one archive.
///
/// # Errors
/// The first violation.
pub fn run(seed: u64, mishaps: &[Mishap]) -> Verdict {
    let mut trial = Trial::new(seed)?;
    for Mishap(name, happen) in mishaps {
        let last = trial.counts() - 1;
        happen(&mut trial)
            .and_then(|()| trial.check(last))
            .map_err(|what| format!("{name}: {what}"))?;
    }
    Ok(())
}

/// The clock goes wrong and is corrected, each at a restart or while the store runs.
fn wrong_clock(trial: &mut Trial, sign: i64) -> Verdict {
    let set = |trial: &mut Trial, error_ms| {
        match trial.one_of(&[false, true]) {
            true => trial.restart(|trial| trial.set_clock(error_ms))?,
            false => trial.set_clock(error_ms),
        }
        Verdict::Ok(trial.site.now().ms())
    };
    let error_ms = sign * 1000 * trial.one_of(&[12, 7200, 20 * 365 * 86_400]);
    let from_ms = set(trial, error_ms)?;
    for _ in 0..2 {
        trial.pass(1000);
        trial.write();
    }
    trial.flush()?;
    trial.check_newest()?;
    trial.false_times.push(from_ms..=trial.site.now().ms());
    set(trial, 0).map(drop)
}

/// Runs `during` between a start with a second to keep, and one with the former time.
fn with_short_keep(trial: &mut Trial, during: impl FnOnce(&mut Trial) -> Verdict) -> Verdict {
    let keep = trial.site.settings.keep;
    trial.restart(|trial| trial.site.settings.keep = Duration::from_secs(1))?;
    during(trial)?;
    trial.restart(|trial| trial.site.settings.keep = keep)
}

fn short_keep(trial: &mut Trial) -> Verdict {
    trial.add_bases(2)?;
    trial.site.memory.state().denies = trial.one_of(&[None, None, Some(Operation::Put)]);
    with_short_keep(trial, |trial| {
        trial.pass(5000);
        trial.site.memory.state().denies = None;
        Ok(())
    })
}

/// A snapshot of the volume runs elsewhere, while the original is idle.
fn clone(trial: &mut Trial) -> Verdict {
    let (mut disk, line) = (trial.node().disk.after_kill(), trial.node().status().line);
    trial.site.place += 1;
    for _ in 0..2 {
        let mut clone = trial.site.open(disk)?;
        put(&clone, "k", "clone");
        let outage = 5..trial.one_of(&[5, 15]);
        for step in 0..100 {
            trial.site.memory.state().is_down = outage.contains(&step);
            clone.work();
            trial.pass(100);
            ensure(clone.status().error.is_some(), "the clone archives")?;
        }
        ensure(clone.status().phase == Phase::Refused, "the clone is not refused")?;
        disk = clone.close()?;
    }
    trial.site.place -= 1;
    ensure(trial.node().status().line == line, "the original has lost its line")
}

/// Only a crash together with a change of the place may delay the archive, and even that causes no gap.
fn moved_volume(trial: &mut Trial) -> Verdict {
    for (kills, distance) in [(true, 0), (false, 1), (true, 1)] {
        trial.reopen(kills, |trial| trial.site.place += distance)?;
        trial.pass(100);
        let has_line = trial.node().status().line.is_some();
        ensure(has_line || (kills && distance > 0), "an ordinary restart waits")?;
        trial.archive()?;
    }
    Ok(())
}

/// The operator answers a full bucket with a shorter time to keep.
fn full_bucket(trial: &mut Trial) -> Verdict {
    let noise = |trial: &mut Trial| {
        let value = String::from_iter((0..400).map(|_| format!("{:x}", trial.site.random.word())));
        put(trial.node(), "noise", &value);
    };
    noise(trial);
    trial.add_bases(5)?;
    let size = trial.site.memory.state().size();
    trial.site.memory.state().capacity = Some(size + trial.one_of(&[0, 1000]));
    noise(trial);
    trial.write();
    trial.pass(500);
    trial.check_alarm()?;
    trial.give_up_history();
    with_short_keep(trial, |trial| {
        // No process lives for the whole grace period.
        for _ in 0..3 {
            trial.restart(|trial| trial.pass(10_000))?;
            trial.node().writer.want_base();
            trial.pass(4000);
        }
        trial.flush()?;
        trial.site.memory.state().capacity = None;
        Ok(())
    })
}

fn denied(trial: &mut Trial, operation: Operation) -> Verdict {
    trial.site.memory.state().denies = Some(operation);
    for _ in 0..2 {
        trial.write();
        trial.promise_last();
        trial.pass(8500);
        trial.check_alarm()?;
        // The log that waits must outlast a checkpoint and a restart.
        let store = &trial.node().store;
        store.rotate().and_then(|()| store.checkpoint())?;
        trial.restart(|_| {})?;
    }
    trial.site.memory.state().denies = None;
    Ok(())
}

fn denied_deletes(trial: &mut Trial) -> Verdict {
    trial.add_bases(2)?;
    trial.site.memory.state().denies = Some(Operation::Delete);
    with_short_keep(trial, |trial| {
        trial.pass(31_000);
        trial.check_alarm()?;
        // Uploads need no deletes.
        trial.archive()
    })?;
    trial.site.memory.state().denies = None;
    Ok(())
}

fn silent_request(trial: &mut Trial) -> Verdict {
    let operation = trial.one_of(&[Operation::Put, Operation::Get, Operation::List]);
    let (clock, writer) = (trial.site.clock.clone(), trial.node().writer.clone());
    let (sender, seen) = channel();
    let wait = move || {
        clock.advance(Duration::from_secs(120));
        drop(sender.send(writer.status()));
    };
    trial.site.memory.state().silence = Some((operation, Box::new(wait)));
    trial.archive()?;
    trial.pass(8500);
    let status = seen.try_recv()?;
    // Only the checks get objects, and they report a request when it has failed.
    let is_reported = match operation {
        Operation::Get => trial.node().status().failures > status.failures,
        _ => status.phase == Phase::Stalled,
    };
    ensure(is_reported, "the status hides the silence")
}

/// Single listings lack their ends: those of restores, and those of an archiver from its start on.
fn cut_listings(trial: &mut Trial) -> Verdict {
    let cut = |trial: &mut Trial, number: u64| {
        let mut state = trial.site.memory.state();
        state.cut_listing = state.listings + number;
    };
    trial.archive()?;
    for number in 1..20 {
        cut(trial, number);
        trial.check_newest()?;
    }
    trial.restart(|_| {})?;
    for _ in 0..10 {
        let number = 1 + trial.site.random.below(20);
        cut(trial, number);
        trial.pass(3000);
    }
    cut(trial, 0);
    ensure(trial.node().status().gaps == 0, "a cut listing counts as a loss")
}

/// The service refuses the gets of older bases, and of the missing `done` of an unfinished one.
fn unreadable_objects(trial: &mut Trial) -> Verdict {
    let old = trial.site.memory.names("base/");
    trial.add_bases(1)?;
    trial.site.memory.state().refuses = |name| name.ends_with("/done");
    trial.add_bases(1)?;
    trial.reopen(true, |trial| trial.site.memory.state().refuses = |_| false)?;
    trial.site.memory.state().unreadable = old;
    trial.check_newest()?;
    trial.site.memory.state().unreadable.retain(|name| !name.ends_with("/done"));
    trial.archive()?;
    trial.site.memory.state().unreadable.clear();
    Ok(())
}

/// The newest bases rot, before or after retention has retired the others. It must keep the last state that can be
/// restored, raise the alarm, and get a new base.
fn rotten_bases(trial: &mut Trial) -> Verdict {
    trial.add_bases(3)?;
    let (count, is_retired) = (trial.one_of(&[1, 2, 2, 3]), trial.one_of(&[false, true]));
    let newest = trial.node().status().base;
    with_short_keep(trial, |trial| {
        trial.pass(if is_retired { 3000 } else { 0 });
        rot_bases(&trial.site, 0..count);
        let mut has_alarm = false;
        for _ in 0..10 {
            trial.pass(4000);
            has_alarm |= trial.node().status().error.is_some_and(|error| error.is_loss());
            // Restores ignore retired bases, until the pass that would delete them brings them back.
            if has_alarm || !is_retired {
                trial.check_newest()?;
            }
        }
        trial.check_newest()?;
        ensure(has_alarm, "the status hides the damage")?;
        ensure(trial.node().status().base > newest, "no base replaces the damaged one")?;
        trial.add_bases(2)?;
        trial.pass(40_000);
        trial.give_up_history();
        Ok(())
    })
}
