//! Single rules that the simulation does not judge: hash slots of keys, clocks, findings and the stored bytes.

use slotcask_groups::recovery::{self, Fault, Finding};
use slotcask_groups::{
    Access, Context, Doubt, GroupId, HashSlots, Outcome, Refusal, Report, Stage, State, Step, Use,
    hash_slot,
};

struct Site(State, Context);

impl Site {
    fn new(cluster: u128) -> Self {
        let context = Context { cluster, now_ms: 10_000, is_empty: true, ..Context::default() };
        Self(State::first(Some(cluster)), context)
    }

    fn run(&mut self, step: Step) -> Result<Outcome, Refusal> {
        let (outcome, next) = self.0.apply(&step, &self.1)?;
        self.0 = next.unwrap_or_else(|| self.0.clone());
        Ok(outcome)
    }

    fn report(&mut self) -> Box<Report> {
        let Ok(Outcome::Report(report)) = self.run(Step::Look { digest: None }) else { panic!() };
        report
    }
}

fn ten() -> HashSlots {
    HashSlots::new([(0, 9)]).unwrap()
}

/// Two groups, of which the first has requested to move ten hash slots.
fn pair() -> (Site, Site) {
    let (mut first, mut second) = (Site::new(10), Site::new(11));
    first.run(Step::Found { cluster: 10 }).unwrap();
    second.run(Step::Join { cluster: 11, report: first.report() }).unwrap();
    second.run(Step::Purge { version: second.0.strays_version, is_last: true }).unwrap();
    first.run(Step::Hear { report: second.report() }).unwrap();
    first.run(Step::Move { target: second.0.id, hash_slots: ten() }).unwrap();
    (first, second)
}

/// Runs that move up to its decision, and returns the step that ends it.
fn give(first: &mut Site, second: &mut Site) -> Step {
    let id = first.0.outgoing.as_ref().unwrap().id;
    second.run(Step::Begin { id, hash_slots: ten(), now_ms: first.1.now_ms }).unwrap();
    second.run(Step::Chunk { id, number: 0, is_last: true }).unwrap();
    for stage in [Stage::Copying, Stage::Closing, Stage::Frozen, Stage::Given] {
        first.run(Step::Advance { epoch: id.epoch, stage }).unwrap();
    }
    Step::Take { id, hash_slots: ten(), given_ms: first.1.now_ms }
}

#[test]
fn keys_have_the_hash_slots_of_redis() {
    // The answers of Valkey 9.1 to `CLUSTER KEYSLOT`.
    for (key, slot) in [("", 0), ("123456789", 12_739), ("foo", 12_182), ("a{foo}{b}", 12_182)] {
        assert_eq!(hash_slot::of(key.as_bytes()), slot, "{key}");
    }
    for (key, tag) in [("{}{a}", None), ("{a", None), ("}{a}", Some("a")), ("{{a}}", Some("{a"))] {
        assert_eq!(hash_slot::tag(key.as_bytes()), tag.map(str::as_bytes), "{key}");
    }
}

#[test]
fn sets_join_their_ranges() {
    let set = HashSlots::new([(20, 20), (5, 10), (0, 7), (11, 11), (16_383, 16_383)]).unwrap();
    assert_eq!((set.to_string().as_str(), set.len()), ("0-11 20 16383", 14));
    assert_eq!(set.without(&ten()).lowest(3).to_string(), "10-11 20");
    assert_eq!((HashSlots::new([(2, 1)]), HashSlots::new([(0, 16_384)])), (None, None));
}

#[test]
fn the_target_waits_for_the_time_of_the_source() {
    let (mut first, mut second) = pair();
    let id = first.0.outgoing.as_ref().unwrap().id;
    let far = Step::Begin { id, hash_slots: ten(), now_ms: 13_000 };
    assert_eq!(second.run(far), Err(Refusal::Clocks(3000)));
    first.1.now_ms = 10_500;
    let take = give(&mut first, &mut second);
    assert_eq!(second.run(take.clone()), Err(Refusal::Early));
    second.1.now_ms = 10_500;
    assert_eq!(second.run(take), Ok(Outcome::Done));
    assert_eq!(second.0.owned(), ten());
}

#[test]
fn a_recovered_owner_first_deletes_an_unfinished_copy() {
    let (first, mut second) = pair();
    let id = first.0.outgoing.as_ref().unwrap().id;
    second.run(Step::Begin { id, hash_slots: ten(), now_ms: first.1.now_ms }).unwrap();
    second.run(Step::Chunk { id, number: 0, is_last: false }).unwrap();
    // A second recovery must not forget the purge.
    for generation in [98, 99] {
        second.run(Step::Hold { cluster: 11, generation }).unwrap();
        let recovery::Plan { origin, known, .. } =
            recovery::plan(&[*second.report()], &[first.0.id], generation).unwrap();
        second.run(Step::Resume { cluster: 11, generation, origin, known }).unwrap();
        assert_eq!(
            [9, 10].map(|it| second.0.access(11, it, Use::Read)),
            [Access::Wait, Access::Here]
        );
    }
    let onwards = Step::Move { target: first.0.id, hash_slots: ten() };
    assert_eq!(second.run(onwards), Err(Refusal::Purging));
    second.run(Step::Purge { version: second.0.strays_version, is_last: true }).unwrap();
    assert_eq!(second.0.access(11, 9, Use::Write), Access::Here);
}

#[test]
fn a_recovery_reports_hash_slots_with_no_owner_or_two() {
    let (mut first, mut second) = pair();
    let before = [first.report(), second.report()];
    let take = give(&mut first, &mut second);
    let given = first.report();
    second.run(take).unwrap();
    let findings = |reports: &[&Report], lost: &[GroupId]| {
        let reports = Vec::from_iter(reports.iter().copied().cloned());
        recovery::plan(&reports, lost, 99).map(|plan| plan.findings)
    };
    let found = |fault, owner| Ok(vec![Finding { hash_slots: ten(), fault, owner }]);
    let (one, two, now) = (first.0.id, second.0.id, second.report());
    assert_eq!(findings(&[&given, &now], &[]), Ok(Vec::new()));
    assert_eq!(findings(&[&before[0], &now], &[]), found(Fault::TwoOwners(vec![one]), two));
    let no_owner = Fault::NoOwner { last: two, has_rows: true };
    assert_eq!(findings(&[&given, &before[1]], &[]), found(no_owner.clone(), one));
    assert_eq!(findings(&[&given], &[two]), found(no_owner, one));
    assert_eq!(findings(&[&given], &[]), Err(Refusal::Unavailable(two)));
    assert_eq!(findings(&[&given, &now], &[two]), Err(Refusal::NotLost(two)));
    assert_eq!(findings(&[&given, &before[0]], &[]), Err(Refusal::Twins(one)));
}

#[test]
fn a_group_on_old_files_stops_when_it_hears_of_a_later_owner() {
    let (mut first, mut second) = pair();
    let mut old = Site(first.0.clone(), first.1.clone());
    let take = give(&mut first, &mut second);
    second.run(take).unwrap();
    old.run(Step::Hear { report: second.report() }).unwrap();
    assert_eq!(old.0.cluster, None);
}

#[test]
fn the_target_does_not_wait_for_a_time_that_stands_still() {
    let (mut first, mut second) = pair();
    give(&mut first, &mut second);
    assert_eq!(first.0.outgoing.unwrap().given_ms(), 0);
    let (mut first, mut second) = pair();
    first.1.now_ms += 1;
    give(&mut first, &mut second);
    assert_eq!(first.0.outgoing.unwrap().given_ms(), first.1.now_ms);
}

#[test]
fn only_a_group_that_may_have_others_listens_for_them() {
    let (first, _) = pair();
    let (new, restored) = (State::first(Some(10)), State::first(None));
    // The state, whether it has no keys and whether it joins; then whether its doubt is over at first, and after silence.
    for (state, is_empty, joins, expected) in [
        (&new, true, false, [false, true]),
        (&new, false, false, [true, true]),
        (&new, true, true, [false, false]),
        (&new, false, true, [false, false]),
        (&restored, false, true, [false, true]),
        (&first.0, false, false, [false, true]),
        (&first.0, false, true, [false, false]),
    ] {
        let at = |now_ms| Context { now_ms, is_empty, ..first.1.clone() };
        let found = [0, 3000].map(|now_ms| Doubt::new(3000, joins).is_over(state, &at(now_ms)));
        assert_eq!(found, expected, "{is_empty} {joins} {state:?}");
    }
}

#[test]
fn a_restored_group_learns_of_one_that_came_after_its_backup() {
    let (mut first, _) = pair();
    let mut restored = Site(first.0.clone(), Site::new(20).1);
    let mut third = Site::new(12);
    third.run(Step::Join { cluster: 12, report: first.report() }).unwrap();
    assert!(third.0.must_tell(12, &restored.report()));
    restored.run(Step::Hear { report: third.report() }).unwrap();
    assert!(!third.0.must_tell(12, &restored.report()));
    let missing = recovery::missing(&[*restored.report()], &[]).unwrap();
    assert!(missing.iter().any(|group| group.id == third.0.id));
}

#[test]
fn a_report_between_the_last_steps_of_a_recovery_stops_no_group() {
    let (mut first, mut second) = pair();
    let mut restored = Site(first.0.clone(), Site::new(20).1);
    let id = first.0.outgoing.as_ref().unwrap().id;
    first.run(Step::Advance { epoch: id.epoch, stage: Stage::Copying }).unwrap();
    second.run(Step::Begin { id, hash_slots: ten(), now_ms: first.1.now_ms }).unwrap();
    // The backup is from before the request.
    (restored.0.outgoing, restored.0.last_epoch) = (None, id.epoch - 1);
    let generation = recovery::generation(&[*restored.report(), *second.report()], 10_000);
    restored.run(Step::Hold { cluster: 20, generation }).unwrap();
    second.run(Step::Hold { cluster: 11, generation }).unwrap();
    let plan = recovery::plan(&[*restored.report(), *second.report()], &[], generation).unwrap();
    let (origin, known) = (plan.origin, plan.known);
    restored.run(Step::Resume { cluster: 20, generation, origin, known }).unwrap();
    restored.run(Step::Hear { report: second.report() }).unwrap();
    assert_eq!(restored.0.cluster, Some(20));
}

#[test]
fn an_interrupted_recovery_does_not_hide_old_files() {
    let (mut first, mut second) = pair();
    let mut old = Site(first.0.clone(), first.1.clone());
    let take = give(&mut first, &mut second);
    second.run(take).unwrap();
    for (site, access) in [(&mut first, Access::Moved(second.0.id)), (&mut old, Access::Down)] {
        site.run(Step::Hold { cluster: 10, generation: 20_000 }).unwrap();
        site.run(Step::Hear { report: second.report() }).unwrap();
        assert_eq!(site.0.access(10, 9, Use::Write), access);
    }
}

#[test]
fn the_stored_bytes_stay() {
    let (mut first, mut second) = pair();
    give(&mut first, &mut second);
    let hex = |site: &Site| String::from_iter(site.0.encode().iter().map(|it| format!("{it:02x}")));
    let found = [hex(&first), hex(&second)].join("\n");
    assert_eq!(found, include_str!("states.txt").trim_end(), "this build encodes:\n{found}\n");
}
