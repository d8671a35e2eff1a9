//! A bank loses its power before each step of the disk, also during its recovery. `check`, `dump`, `salvage` and `repair`
//! must find what an opening finds.

use super::Counts;
use super::bank::{Bank, SHARDS};
use crate::archives::model::sequences;
use crate::archives::node::{ROOT, Site, Verdict};
use crate::archives::trial::ensure;
use slotcask::tools::{check, dump_log, repair, salvage};
use slotcask_io::SimDisk;
use slotcask_io::sim::CrashPlan;
use std::path::Path;
use std::sync::mpsc::channel;

/// Crashes of one simulation during a recovery.
const SECOND_CRASHES: usize = 8;

pub(super) fn live(seed: u64, counts: &mut Counts) -> Verdict {
    let mut site = Site::new(seed, SHARDS);
    let node = site.create()?;
    let mut bank = Bank::found(&node.store)?;
    bank.write(site.random.below(40))?;
    let disks = states_during(&node.disk, || {
        (0..2).try_for_each(|_| bank.write(3).and_then(|()| node.store.sync()))?;
        Ok(())
    })?;
    let mut partial = None;
    for disk in disks {
        for mut plan in [CrashPlan::keep_all(), CrashPlan::random(site.random.word())] {
            let crashed = disk.fork().crash(&mut plan);
            if compare(&mut site, &crashed, counts)? {
                partial = Some(crashed);
            }
        }
    }
    let Some(disk) = partial else { return Ok(()) };
    let disks = states_during(&disk, || site.open(disk.clone()).map(drop))?;
    for _ in 0..SECOND_CRASHES {
        let disk = &disks[site.random.below(disks.len() as u64) as usize];
        let crashed = disk.fork().crash(&mut CrashPlan::random(site.random.word()));
        compare(&mut site, &crashed, counts).map_err(|what| format!("a second crash: {what}"))?;
    }
    Ok(())
}

/// The states of a disk before each of its events during `work`.
fn states_during(disk: &SimDisk, work: impl FnOnce() -> Verdict) -> Verdict<Vec<SimDisk>> {
    let (sender, states) = channel();
    disk.watch(move |state| drop(sender.send(state)));
    let worked = work();
    disk.unwatch();
    worked.map(|()| states.try_iter().collect())
}

/// Compares the tools with an opening. Returns whether `check` has found an incomplete wave.
fn compare(site: &mut Site, crashed: &SimDisk, counts: &mut Counts) -> Verdict<bool> {
    let (disk, root, options) = (crashed.fork(), Path::new(ROOT), site.options().read_only(true));
    let (plain, env) = (site.env(&disk), site.options().encrypting(site.env(&disk)));
    let opened = options.clone().open_in(plain.clone(), root)?;
    let (count, (ends, _)) = (Bank::audit(&opened)?.count, sequences(&opened)?);
    let dropped = opened.recovery().shards.iter().filter(|it| it.truncated_flushes > 0).count();
    opened.close()?;

    let report = check(&env, root, &mut |_, _| {})?;
    let notices = |words| report.findings.iter().filter(|it| it.reason.contains(words)).count();
    let is_right = report.is_sound() && notices("recovery drops") == dropped;
    ensure(is_right, format!("an opening drops {dropped} flushes: {:?}", report.findings))?;
    let is_partial = notices("incomplete wave") > 0;

    for (shard, end) in (0..).zip(ends) {
        let mut last = None;
        dump_log(&env, root, Some(shard), &mut |line| {
            if let ["shard", _, "record", sequence, ..] = Vec::from_iter(line.split(' '))[..] {
                last = sequence.parse().ok();
            }
        })?;
        ensure(last.is_none_or(|last: u64| last == end), format!("a dump ends at {last:?}"))?;
    }

    let findings = salvage(&env, root, Path::new("/saved"))?.findings;
    let saved = options.clone().open_in(plain.clone(), "/saved")?;
    let found = Bank::audit(&saved).map_err(|what| format!("a salvage: {what}"))?.count;
    ensure(found == count && saved.has_waves(), format!("a salvage has {found} of {count}"))?;
    let is_torn = findings.iter().all(|it| it.reason.ends_with("its whole wave is dropped"));
    ensure(is_torn, format!("a salvage takes a crash for damage: {findings:?}"))?;

    let beyond = repair(&env, root, false)?.beyond_repair;
    let found = Bank::audit(&options.open_in(plain, root)?)?.count;
    ensure(beyond.is_empty() && found == count, format!("a repair leaves {found} of {count}"))?;
    counts.crashes += 1;
    counts.partial_waves += u64::from(is_partial);
    Ok(is_partial)
}
