//! One simulation: random events, and restores in between.

use crate::archives::backend::Operation;
use crate::archives::follower::Follower;
use crate::archives::model::{Model, contents, sequences};
use crate::archives::node::{Node, ROOT, Site, Verdict};
use crate::random::Random;
use slotcask::archive::{Error, Phase, RestoreOptions, Time};
use slotcask::{EncryptionKeys, tools};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

/// Events of one simulation.
const STEPS: u64 = 400;

/// The coverage of the simulations.
#[derive(Debug, Default, Clone, Copy)]
pub struct Counts {
    /// Simulations that began.
    pub worlds: u64,
    /// Restores that equalled the model.
    pub restores: u64,
    /// Those whose time split a change of the catalogue.
    pub splits: u64,
    /// Kills and power cuts.
    pub kills: u64,
    /// Promotions of a follower.
    pub promotions: u64,
    /// Promotions after which the archive continued without a gap.
    pub continued: u64,
    /// Times that the archive could not continue its log.
    pub gaps: u64,
    /// Requests that were lost, delayed or repeated.
    pub faults: u64,
    /// Objects that retention has deleted.
    pub deleted: u64,
}

/// The time in which one process has led.
struct Era {
    model: Model,
    /// Its last change began before this time.
    end_ms: u64,
    /// The times that its archiver has reported as restorable, while it was the only leader.
    promised: Vec<RangeInclusive<u64>>,
    /// The number of the archiver's gaps at the last promise.
    gaps: u64,
}

struct World<'a> {
    site: Site,
    random: Random,
    counts: &'a mut Counts,
    eras: Vec<Era>,
    follower: Option<Follower>,
    /// A former leader that still runs, with its era.
    stale: Option<(Node, usize)>,
    /// The archive may lack log that the leader no longer has.
    may_have_gap: bool,
    /// The leader was promoted, and its archiver has not begun a line yet.
    is_new: bool,
    /// The back end refuses some or all requests.
    has_outage: bool,
    /// Most tables are large.
    large: bool,
}

pub(super) fn live(seed: u64, large: bool, counts: &mut Counts) -> Verdict {
    let mut random = Random(seed);
    let mut site = Site::new(random.word(), 1 + random.below(3) as u32);
    site.independent = seed.is_multiple_of(2);
    site.tick = Duration::from_micros(random.below(2) * 300);
    site.settings.object_size = 256 << random.below(6);
    site.settings.backlog = if random.below(4) == 0 { 32 << 10 } else { 1 << 30 };
    site.keys = site.keys.or_else(|| (random.below(8) == 0).then(|| EncryptionKeys::new([9; 32])));
    site.memory.state().random = Random(random.word());
    site.memory.state().faults = [0, 2, 5, 10][random.below(4) as usize];
    let (mut leader, model) = (site.create()?, Model::new(site.shards));
    let (eras, follower, stale) = (Vec::new(), None, None);
    let mut world = World {
        site,
        random,
        counts,
        eras,
        follower,
        stale,
        may_have_gap: false,
        is_new: false,
        has_outage: false,
        large,
    };
    world.begin_era(model);
    for step in 0..STEPS {
        leader = world.step(leader).map_err(|what| format!("step {step}: {what}"))?;
    }
    world.end(leader)
}

impl World<'_> {
    fn begin_era(&mut self, mut model: Model) {
        model.lose_copy();
        self.follower = None;
        self.eras.push(Era { model, end_ms: u64::MAX, promised: Vec::new(), gaps: 0 });
    }

    fn era(&mut self) -> &mut Era {
        self.eras.last_mut().expect("the first one begins with the world")
    }

    fn step(&mut self, mut leader: Node) -> Verdict<Node> {
        let (last, is_down) = (self.eras.len() - 1, self.has_outage);
        self.site.clock.advance(Duration::from_millis(self.random.below(160)));
        match self.random.below(200) {
            0..2 => leader = self.restart(leader)?,
            2..5 if self.follower.as_ref().is_some_and(|it| it.copy().is_some()) => {
                leader = self.promote(leader)?
            }
            5..20 if self.follower.is_none() => {
                self.follower = Some(Follower::new(&mut self.site, &leader.store)?)
            }
            20 => self.begin_outage(),
            21..27 if is_down => self.end_outage(),
            27..32 if !is_down => self.restore_some_time()?,
            32..34 => self.end_stale(),
            _ => self.work(&mut leader, last)?,
        }
        if let Some((mut node, era)) = self.stale.take() {
            self.work(&mut node, era)?;
            self.stale = Some((node, era));
        }
        if let Some(follower) = self.follower.as_mut().filter(|_| self.random.below(4) > 0) {
            follower.step(&mut self.site)?;
            if let Some(copy) = follower.copy() {
                let now_ms = self.site.now().ms();
                self.era().model.look(&copy, true, now_ms)?;
            }
        }
        self.note_status(&leader)?;
        Ok(leader)
    }

    fn begin_outage(&mut self) {
        let operations = [Operation::Put, Operation::Get, Operation::List, Operation::Delete];
        let mut state = self.site.memory.state();
        match state.random.below(10) as usize {
            at @ 0..4 => state.denies = Some(operations[at]),
            4..6 => state.capacity = Some(state.size() + 500),
            _ => state.is_down = true,
        }
        self.has_outage = true;
    }

    fn end_outage(&mut self) {
        let state = &mut *self.site.memory.state();
        (state.is_down, state.denies, state.capacity, self.has_outage) = Default::default();
    }

    /// Lets a leader write, and its actors take some steps in any order.
    fn work(&mut self, node: &mut Node, era: usize) -> Verdict {
        let (model, clock) = (&mut self.eras[era].model, &*self.site.clock);
        for _ in 0..self.random.below(7) {
            match self.random.below(40) {
                0..14 => model.change(&node.store, &mut self.random, clock, self.large)?,
                14..16 => node.store.sync()?,
                16 => node.store.rotate().and_then(|()| node.store.checkpoint())?,
                17 => drop(node.store.merge()?),
                18..21 => drop(node.store.poll()?),
                21..24 => drop(node.writer.guard()),
                24..32 => drop(node.log.step()),
                _ => drop(node.bases.step()),
            }
            model.look(&node.store, false, self.site.now().ms())?;
        }
        Ok(())
    }

    fn note_status(&mut self, leader: &Node) -> Verdict {
        let (status, now_ms) = (leader.status(), self.site.now().ms());
        self.era().model.look(&leader.store, false, now_ms)?;
        if let Some(error) = status.error.filter(|it| {
            !matches!(it, Error::Unavailable { .. } | Error::LogGone | Error::BaseTooSlow)
        }) {
            return Err(format!("the archiver has failed: {error}").into());
        }
        if let Some(name) = &self.site.memory.state().rewritten {
            return Err(format!("{name} has got two contents").into());
        }
        if status.line.is_some() && std::mem::take(&mut self.is_new) {
            self.counts.continued += u64::from(status.base.is_some());
        }
        let new_gaps = status.gaps - std::mem::replace(&mut self.era().gaps, status.gaps);
        if new_gaps > 0 {
            if !self.may_have_gap && self.site.settings.backlog > 1 << 20 {
                return Err("the archive has a gap without a reason".into());
            }
            self.counts.gaps += new_gaps;
            self.era().promised.push(RangeInclusive::new(1, 0));
        }
        if let (Some(time), Some(_)) = (status.restorable.map(Time::ms), status.base) {
            let promised = &mut self.era().promised;
            let from =
                promised.pop().filter(|last| !last.is_empty()).map_or(time, |last| *last.start());
            promised.push(from..=time);
            self.may_have_gap &= self.stale.is_some()
                || status.phase != Phase::Archiving
                || status.uploaded_bytes == 0;
        }
        Ok(())
    }

    fn end_stale(&mut self) {
        if let Some((_, era)) = self.stale.take() {
            self.eras[era].end_ms = self.site.now().ms();
        }
    }

    /// Stops or kills the leader, and opens its store again.
    fn restart(&mut self, leader: Node) -> Verdict<Node> {
        self.follower = None;
        let (how, seed) = (self.random.below(4), self.random.word());
        self.counts.kills += u64::from(how > 0);
        let disk = if how == 0 { leader.close()? } else { leader.kill((how > 1).then_some(seed)) };
        self.site.clock.advance(Duration::from_millis(self.random.below(2000)));
        let leader = self.site.open(disk)?;
        let model = self.era().model.cut(&sequences(&leader.store)?.0);
        self.era().end_ms = self.site.now().ms();
        self.begin_era(model);
        Ok(leader)
    }

    /// Promotes the follower. The former leader is lost, or goes on as if nothing had happened.
    fn promote(&mut self, leader: Node) -> Verdict<Node> {
        self.end_stale();
        let follower = self.follower.take().expect("the caller has checked");
        let (ends, heir) = follower.promote(&mut self.site)?;
        let model = self.era().model.promoted(&ends, &sequences(&heir.store)?.0);
        self.stale = Some((leader, self.eras.len() - 1));
        if self.random.below(3) > 0 {
            self.end_stale();
        }
        self.counts.promotions += 1;
        (self.may_have_gap, self.is_new) = (true, true);
        self.begin_era(model);
        Ok(heir)
    }

    /// Repeats a request that a fault of the back end has failed.
    fn patiently<T>(
        &mut self,
        request: impl Fn(&mut Site) -> slotcask::archive::Result<T>,
    ) -> Verdict<T> {
        for _ in 0..5 {
            match request(&mut self.site) {
                Err(Error::Unavailable { .. }) => {}
                result => return Ok(result?),
            }
        }
        Err("the back end stays unavailable".into())
    }

    /// Restores a time that an archiver has promised, or one that the listing has.
    fn restore_some_time(&mut self) -> Verdict {
        let kept_ms = self.site.now().ms() - self.site.settings.keep.as_millis() as u64;
        let promises = self.eras.iter().flat_map(|era| &era.promised);
        let mut spans: Vec<_> = promises.map(|it| kept_ms.max(*it.start())..=*it.end()).collect();
        if self.random.below(3) == 0 {
            let listing = self.patiently(|site| site.archive()?.list())?;
            spans = listing.spans.iter().map(|span| span.from.ms()..=span.to.ms()).collect();
            // A late delete of retention may still take the oldest times.
            spans.retain(|span| *span.end() >= kept_ms);
        }
        spans.retain(|span| !span.is_empty());
        let Some(span) = spans.get(self.random.below(spans.len().max(1) as u64) as usize) else {
            return Ok(());
        };
        let (from, to) = (*span.start(), *span.end());
        let busy = self.eras[self.eras.len() - 1].model.busy_time_ms(&mut self.random);
        let at_ms = match self.random.below(8) {
            0 => from,
            1 => to,
            2..6 if busy.is_some_and(|busy| spans.iter().any(|span| span.contains(&busy))) => {
                busy.unwrap_or(to)
            }
            _ => from + self.random.below(to - from + 1),
        };
        self.restore(at_ms)
            .map_err(|what| format!("restore to {}: {what}", Time::from_ms(at_ms)).into())
    }

    fn restore(&mut self, at_ms: u64) -> Verdict {
        let disk = self.site.disk();
        self.patiently(|site| {
            site.restore_to(&disk, RestoreOptions::new().at(Time::from_ms(at_ms)))
        })?;
        let env = self.site.options().encrypting(self.site.env(&disk));
        let report = tools::check(&env, Path::new(ROOT), &mut |_, _| {})?;
        if !report.is_sound() {
            return Err(format!("the restored store is damaged: {:?}", report.findings).into());
        }
        let found = contents(&self.site.options().read_only(true).open_in(env, ROOT)?)?;
        // If no leader has promised the time, each one that has led since may have uploaded it.
        let has_promised = |era: &&Era| era.promised.iter().any(|span| span.contains(&at_ms));
        let mut eras: Vec<&Era> = self.eras.iter().filter(has_promised).collect();
        if eras.is_empty() {
            eras.extend(self.eras.iter().filter(|era| era.end_ms >= at_ms));
        }
        let is_split = eras.iter().filter_map(|era| era.model.allows(&found, at_ms)).min();
        let rows = || Vec::from_iter(found.iter().flatten().map(|(name, rows)| (name, rows.len())));
        self.counts.splits += u64::from(
            is_split.ok_or_else(|| format!("no history has had its tables {:?}", rows()))?,
        );
        self.counts.restores += 1;
        Ok(())
    }

    /// Ends all faults. The archive must catch up, be whole, and restore the last state.
    fn end(mut self, mut leader: Node) -> Verdict {
        self.end_stale();
        self.end_outage();
        self.site.memory.state().faults = 0;
        for _ in 0..2 {
            self.site.flush(&mut leader)?;
            self.note_status(&leader)?;
            self.site.pass(self.site.settings.idle_interval.as_millis() as u64, &mut [&mut leader]);
        }
        self.note_status(&leader)?;
        let findings = self.site.archive()?.verify(&mut |_| true)?.findings;
        if let Some(finding) = findings.first() {
            return Err(format!("at the end: {finding}").into());
        }
        if contents(&self.site.restore(None)?.store)? != contents(&leader.store)? {
            return Err("the newest time lacks the last state".into());
        }
        (0..4).try_for_each(|_| self.restore_some_time())?;
        let state = self.site.memory.state();
        self.counts.faults += state.faulty;
        self.counts.deleted += state.deleted;
        Ok(())
    }
}
