//! Simulates a power loss at every I/O call, with every legal set of surviving writes, and a second one during the
//! recovery.

use crate::cuts::{Cut, cuts_of, end_of, play};
use crate::model::Model;
use crate::random::Random;
pub use crate::script::{EXHAUSTIVE, Script, directed, script};
use crate::tables::Tables;
use crate::verdict::{self, Opened, judge};
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, NamePlan, Profile, SizePlan, WritePlan};
use std::collections::{BTreeSet, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Limits and settings of an exploration.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Minimum number of distinct states, unless the time runs out first.
    pub states: u64,
    /// Maximum time.
    pub time: Duration,
    /// First seed of random workloads.
    pub seed: u64,
    /// Unit that the medium writes atomically.
    pub profile: Profile,
    /// Whether the store has torn page protection.
    pub protected: bool,
    /// Index of this thread's part, and the number of parts.
    pub part: (u64, u64),
    /// The kinds of tables in the workloads.
    pub tables: Tables,
}

/// Results of an exploration.
#[derive(Debug, Default, Clone)]
pub struct Tally {
    /// Distinct states that were recovered.
    pub states: u64,
    /// Number of those states that came from a second crash during the recovery.
    pub second: u64,
    /// Number of workloads.
    pub lives: u64,
    /// Rows of the recovery table that were hit.
    pub rows: BTreeSet<&'static str>,
    /// Violations, each with the command that reproduces it.
    pub violations: Vec<String>,
    /// Hash over all traces, in order.
    pub trace: u64,
}

impl Tally {
    /// Adds the results of another thread.
    pub fn merge(&mut self, other: Self) {
        self.states += other.states;
        self.second += other.second;
        self.lives += other.lives;
        self.rows.extend(other.rows);
        self.violations.extend(other.violations);
        self.trace ^= other.trace;
    }
}

/// Lists possible outcomes of a power loss at this moment.
pub(crate) fn plans(disk: &SimDisk, random: &mut Random, profile: Profile) -> Vec<CrashPlan> {
    let pending = disk.pending_summary();
    let mut plans = vec![CrashPlan::keep_none(), CrashPlan::keep_all()];
    for names in 0..pending.names.len() {
        plans.push(CrashPlan::new(WritePlan::All, NamePlan::Only(names), SizePlan::Current, 0));
        plans.push(CrashPlan::new(WritePlan::All, NamePlan::Except(names), SizePlan::Durable, 0));
    }
    for (index, write) in pending.writes.iter().enumerate() {
        if pending.writes.len() > 1 {
            plans.push(CrashPlan::keep_only(index));
            plans.push(CrashPlan::drop_only(index));
        }
        let step = (write.units / 24).max(1);
        for units in (1..write.units).step_by(step) {
            plans.push(CrashPlan::tear_write(index, units));
            plans.push(CrashPlan::tear_suffix(index, units));
        }
        if profile == Profile::Block4k {
            for unit in (0..write.units).step_by(step) {
                plans.push(CrashPlan::garbage_unit(index, unit, random.word()));
            }
        }
    }
    if !pending.writes.is_empty() || !pending.names.is_empty() {
        for _ in 0..6 {
            plans.push(CrashPlan::random(random.word()));
        }
    }
    plans
}

/// Runs the directed sequences and all sequences of up to three operations. After each sequence has finished, cuts the
/// power and checks the remaining data. Stops at the first violation, or after `count` sequences.
#[must_use]
pub fn ends(budget: &Budget, count: usize) -> Tally {
    let mut explorer = Explorer::new(budget);
    let strings = (0..EXHAUSTIVE).map(|number| script(number, budget.tables));
    for script in directed(budget.tables).chain(strings).take(count) {
        explorer.guarded(&script, |explorer| explorer.end(&script));
        if !explorer.tally.violations.is_empty() {
            break;
        }
    }
    explorer.tally
}

/// Explores one in `sample` crash points, until the first violation or until it has `limit` states. A larger limit
/// continues the same order of states. With `once`, recoveries are not interrupted.
///
/// The short sequences get half of the states, and the directed ones the other half. Random scripts follow both.
#[must_use]
pub fn bounded(budget: &Budget, limit: u64, sample: u64, once: bool) -> Tally {
    let mut explorer = Explorer { limit, sample, once, ..Explorer::new(budget) };
    let (mut short, mut directed) = (0..EXHAUSTIVE, directed(budget.tables));
    let (mut short_states, mut random) = (0, EXHAUSTIVE.wrapping_add(budget.seed << 20));
    while explorer.tally.states < limit && explorer.tally.violations.is_empty() {
        let before = explorer.tally.states;
        let is_short = 2 * short_states <= before;
        let next = match is_short {
            true => short.next().map(|number| script(number, budget.tables)),
            false => directed.next(),
        };
        explorer.kills = budget.protected && !is_short && next.is_some();
        let next = next.unwrap_or_else(|| {
            random += 1;
            script(random, budget.tables)
        });
        explorer.guarded(&next, |explorer| explorer.script(&next, None));
        if is_short {
            short_states += explorer.tally.states - before;
        }
    }
    explorer.tally
}

/// Explores the directed sequences completely, with a power loss at every call. Stops at the first violation.
#[must_use]
pub fn directed_whole(budget: &Budget) -> Tally {
    let started = Instant::now();
    let mut explorer = Explorer::new(budget);
    // After a kill, the double-write area must protect the pages that the process was writing.
    explorer.kills = budget.protected;
    for script in directed(budget.tables) {
        if started.elapsed() < budget.time && explorer.tally.violations.is_empty() {
            explorer.script(&script, None);
        }
    }
    explorer.tally
}

/// Explores this part of the scripts until the budget is used up.
#[must_use]
pub fn explore(budget: &Budget, mut progress: impl FnMut(&Tally)) -> Tally {
    let started = Instant::now();
    let mut explorer = Explorer::new(budget);
    let (part, parts) = budget.part;
    let mut number = part;
    while (number < EXHAUSTIVE || explorer.tally.states < budget.states / parts)
        && started.elapsed() < budget.time
        && explorer.tally.violations.len() < 3
    {
        let seed =
            if number < EXHAUSTIVE { number } else { number.wrapping_add(budget.seed << 20) };
        explorer.script(&script(seed, budget.tables), None);
        number += parts;
        progress(&explorer.tally);
    }
    explorer.tally
}

/// Explores a script, or only one of its crash points with all faults.
#[must_use]
pub fn reproduce(number: u64, stop: Option<u64>, budget: &Budget) -> Tally {
    let mut explorer = Explorer::new(budget);
    explorer.script(&script(number, budget.tables), stop);
    explorer.tally
}

/// After a crash, the recovery is crashed too, with a probability of 1 / `SECOND`.
const SECOND: u64 = 16;
/// At one in `KILL` crash points, the process is killed before the power fails.
const KILL: u64 = 8;
/// One in `CLOSE` recovered stores is also closed and reopened.
const CLOSE: u64 = 8;
/// With less time than `SAMPLED_BELOW`, one in `SAMPLE` crash points of large tables is explored.
const SAMPLE: u64 = 8;
const SAMPLED_BELOW: Duration = Duration::from_secs(60);

struct Explorer<'a> {
    budget: &'a Budget,
    seen: HashSet<(u64, usize, usize)>,
    tally: Tally,
    /// Kill the process at every crash point.
    kills: bool,
    /// No further crash point is explored after this number of states.
    limit: u64,
    /// One in `sample` crash points is explored.
    sample: u64,
    /// Omit second crashes, which make up most states of a script.
    once: bool,
    started: Instant,
}

impl<'a> Explorer<'a> {
    fn new(budget: &'a Budget) -> Self {
        let is_sampled = budget.tables == Tables::Large && budget.time < SAMPLED_BELOW;
        Self {
            budget,
            seen: HashSet::new(),
            tally: Tally::default(),
            kills: false,
            once: false,
            limit: u64::MAX,
            sample: if is_sampled { SAMPLE } else { 1 },
            started: Instant::now(),
        }
    }

    /// Returns whether this state is new.
    fn is_new(&mut self, image: &SimDisk, model: &Model) -> bool {
        let (durable, accepted) = model.position();
        let is_new = self.seen.insert((image.image_hash(), durable, accepted));
        self.tally.states += u64::from(is_new);
        is_new
    }

    fn violation(&mut self, script: &Script, stop: u64, plan: &str, what: &str) {
        self.tally.violations.push(describe(script, stop, plan, what, self.budget));
    }

    /// Reports a panic of `explore` as a violation of the script.
    fn guarded(&mut self, script: &Script, explore: impl FnOnce(&mut Self)) {
        if catch_unwind(AssertUnwindSafe(|| explore(self))).is_err() {
            self.tally.violations.push(format!("script {} {:?} panicked", script.seed, script.ops));
        }
    }

    /// Cuts the power after the last operation of a script.
    fn end(&mut self, script: &Script) {
        self.tally.lives += 1;
        let Budget { profile, protected, .. } = *self.budget;
        let (Cut { disk, model }, _life) = match end_of(script, profile, protected) {
            Ok(end) => end,
            Err(error) => return self.violation(script, 0, "no fault", &error.to_string()),
        };
        for mut plan in [CrashPlan::keep_all(), CrashPlan::keep_none()] {
            if let Err(what) = judge(&disk.crash(&mut plan), protected, &model) {
                return self.violation(script, disk.io_count(), "end of the life", &what);
            }
        }
    }

    fn script(&mut self, script: &Script, only: Option<u64>) {
        let played = play(script, self.budget.profile, self.budget.protected);
        let end = played.end();
        let events = end.disk.io_count();
        self.tally.lives += 1;
        self.tally.trace ^= end.disk.trace_hash().rotate_left((script.seed % 63) as u32);
        if let Some(error) = &played.refused {
            return self.violation(script, events, "no fault", &error.to_string());
        }
        let image = end.disk.crash(&mut CrashPlan::keep_all());
        if let Err(what) = judge(&image, self.budget.protected, &end.model) {
            return self.violation(script, events, "end of the life", &what);
        }
        // All workloads create the store in the same way, so only the first script covers that.
        let first = if script.ops.is_empty() { 0 } else { played.founding };
        for (stop, cut) in (0..).zip(&played.cuts) {
            let is_wanted =
                only.map_or_else(|| stop >= first && self.takes(script, stop), |only| only == stop);
            if is_wanted && let Err((plan, what)) = self.stop(script, stop, cut, only.is_some()) {
                return self.violation(script, stop, &plan, &what);
            }
        }
    }

    /// Returns whether to explore a crash point. Workloads with large tables have many, so a short exploration takes a
    /// sample that depends on its seed, and may end within a script.
    fn takes(&self, script: &Script, stop: u64) -> bool {
        let mut random = Random(self.budget.seed ^ script.seed << 16 ^ stop << 48);
        self.tally.states < self.limit
            && (self.sample == 1
                || random.below(self.sample) == 0 && self.started.elapsed() < self.budget.time)
    }

    /// Tries all outcomes of a power loss at this event. The random choices depend only on the script and the event, so
    /// that they can be reproduced.
    fn stop(
        &mut self,
        script: &Script,
        stop: u64,
        cut: &Cut,
        thorough: bool,
    ) -> Result<(), (String, String)> {
        let mut random = Random(script.seed ^ stop << 40 ^ 0xc0ff_ee00);
        // The process dies here, but the power stays on. Its unsynced writes are visible to the recovery, and can still
        // be lost with the power.
        let kill = random.below(KILL) == 0 || self.kills;
        let mut second = Random(random.word());
        if kill || thorough {
            let killed = cut.disk.after_kill();
            self.second_crash(&killed, &cut.model, &mut second).map_err(|what| {
                ("killed".to_owned(), format!("power loss after a kill: {what}"))
            })?;
        }
        for mut plan in plans(&cut.disk, &mut random, self.budget.profile) {
            let again = random.below(SECOND) == 0 || thorough;
            let close = random.below(CLOSE) == 0;
            let mut second = Random(random.word());
            let image = cut.disk.crash(&mut plan);
            if !self.is_new(&image, &cut.model) {
                continue;
            }
            let before = again.then(|| image.fork());
            self.first_crash(&image, &cut.model, close)
                .map_err(|what| (format!("{plan:?}"), what))?;
            if let Some(before) = before {
                self.second_crash(&before, &cut.model, &mut second)
                    .map_err(|what| (format!("{plan:?}"), format!("second crash: {what}")))?;
            }
        }
        Ok(())
    }

    fn first_crash(&mut self, image: &SimDisk, model: &Model, close: bool) -> Result<(), String> {
        let opened = judge(image, self.budget.protected, model)?;
        for shard in &opened.report.shards {
            self.tally.rows.extend(shard.rows.iter().copied());
        }
        goes_on(image, opened, self.budget.protected, close)
    }

    /// Crashes the recovery of `before` at each of its I/O calls.
    fn second_crash(
        &mut self,
        before: &SimDisk,
        model: &Model,
        random: &mut Random,
    ) -> Result<(), String> {
        if self.once {
            return Ok(());
        }
        let disk = before.fork();
        // The store is not closed, so the last crash point is right after the opening.
        let (mut cuts, opened) =
            cuts_of(&disk, model, || verdict::open(&disk, self.budget.protected));
        cuts.push(Cut { disk: disk.fork(), model: model.clone() });
        drop(opened);
        for (stop, cut) in cuts.iter().enumerate() {
            for mut plan in plans(&cut.disk, random, self.budget.profile) {
                let image = cut.disk.crash(&mut plan);
                if !self.is_new(&image, model) {
                    continue;
                }
                self.tally.second += 1;
                judge(&image, self.budget.protected, model)
                    .map_err(|what| format!("at {stop} of the recovery, {plan:?}: {what}"))?;
            }
        }
        Ok(())
    }
}

/// Checks that the recovered store accepts a durable write, and keeps it together with its contents. With `close`, also
/// after closing and opening it again.
fn goes_on(disk: &SimDisk, opened: Opened, protected: bool, close: bool) -> Result<(), String> {
    let Ok(table) = opened.store.open_table("a") else { return Ok(()) };
    let key = 77_u64;
    let written =
        table.write(key.to_le_bytes(), crate::model::value(7, 16)).and_then(slotcask::Ticket::wait);
    written.map_err(|error| format!("a write after recovery failed: {error}"))?;
    let mut expected = opened.state.clone();
    expected.a.get_or_insert_default().insert(key, 7);
    if close && expected.l.is_some() {
        // The crash may have stopped a merge between two steps.
        let merged = opened.store.poll().and_then(|_| opened.store.merge());
        merged.map_err(|error| format!("a merge after recovery failed: {error}"))?;
    }
    if close {
        let closed = opened.store.close();
        closed.map_err(|error| format!("closing after recovery failed: {error}"))?;
    }
    let model = Model::new(expected);
    let image = disk.crash(&mut CrashPlan::keep_none());
    judge(&image, protected, &model)
        .map(|_| ())
        .map_err(|what| format!("after a write behind the recovery: {what}"))
}

fn describe(script: &Script, stop: u64, plan: &str, what: &str, budget: &Budget) -> String {
    let profile = if budget.profile == Profile::Sector512 { "512" } else { "4k" };
    let protected = if budget.protected { " --protected" } else { "" };
    let component = match budget.tables {
        Tables::Fixed => "",
        Tables::Cask => " --component cask",
        Tables::Large => " --large",
    };
    format!(
        "--profile {profile}{protected}{component} --reproduce {}:{stop}  script {:?}, cut at event {stop}, {plan}: {what}",
        script.seed, script.ops
    )
}
