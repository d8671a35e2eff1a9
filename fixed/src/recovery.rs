//! The recovery rules of fixed tables: decides from the state of a slot or page whether a crash explains it. Loading,
//! redo and the final checks use these tables, and a test covers each row.
//!
//! A crash during checkpoint N + 1 leaves each of its pages old, new, or torn between sectors, while the manifest still
//! names checkpoint N. Every change between the two checkpoints has a record in the log: the change comes after the
//! redo point of N, and no page is written before its records are durable. A damaged slot, or a page that differs from
//! the map, is therefore harmless if records after the redo point explain it. Otherwise it is corruption.
//!
//! One fault cannot be detected: a lost page write of checkpoint N, if redo has changed another slot of that page. The
//! record then seems to explain why the page differs from the map.
//!
//! Cases that are decided elsewhere:
//!
//! | case | decision |
//! | --- | --- |
//! | one of the two headers of a file is damaged | accept and count |
//! | both headers are damaged, or the file is missing or too short | corrupt |
//! | a header names another store, shard, table or layout | refuse as foreign |
//! | a newer version wrote the file | refuse as newer |
//! | one copy of a map block is newer than the checkpoint | use the other copy; the next checkpoint overwrites this leftover of a crash |
//! | a map block has no valid copy, or the root does not match | corrupt |
//! | a record has a slot or length that is impossible in this table | corrupt |
//! | two live slots hold the same key | corrupt |

/// The facts about a slot after redo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotCase {
    /// The slot on disk matched its checksum.
    pub good: bool,
    /// Redo wrote a record to the slot.
    pub redone: bool,
    /// The table was cleared after the slot was written. For a damaged slot, this means that redo
    /// replayed a clear.
    pub cleared: bool,
    /// The slot's sequence is not beyond the end of the log.
    pub in_log: bool,
    /// The slot's epoch is not newer than the last epoch in the history.
    pub in_epochs: bool,
    /// The slot's record belongs to the history, and was not cut off by a later epoch.
    pub in_history: bool,
}

impl SlotCase {
    /// An intact slot that a checkpoint wrote, and that is still valid.
    pub(crate) const CHECKPOINTED: Self = Self {
        good: true,
        redone: false,
        cleared: false,
        in_log: true,
        in_epochs: true,
        in_history: true,
    };
}

/// The decision about a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotDecision {
    /// The slot is valid.
    Keep,
    /// The slot becomes free.
    Free,
    /// The slot is damaged, and no crash explains it.
    Bad,
    /// The slot is newer than the end of the log.
    BeyondLog,
    /// The slot belongs to an epoch that the history does not contain: the history file is too old.
    BeyondHistory,
}

/// A recovery rule for slots: conditions, where `None` matches both values, and a decision. The
/// first matching rule wins.
#[derive(Debug, Clone, Copy)]
pub struct SlotRule {
    /// Name of the case.
    pub name: &'static str,
    /// Required value of [`SlotCase::good`].
    pub good: Option<bool>,
    /// Required value of [`SlotCase::redone`].
    pub redone: Option<bool>,
    /// Required value of [`SlotCase::cleared`].
    pub cleared: Option<bool>,
    /// Required value of [`SlotCase::in_log`].
    pub in_log: Option<bool>,
    /// Required value of [`SlotCase::in_epochs`].
    pub in_epochs: Option<bool>,
    /// Required value of [`SlotCase::in_history`].
    pub in_history: Option<bool>,
    /// The decision if all conditions match.
    pub decision: SlotDecision,
}

const fn slot_rule(
    name: &'static str,
    cells: [Option<bool>; 6],
    decision: SlotDecision,
) -> SlotRule {
    let [good, redone, cleared, in_log, in_epochs, in_history] = cells;
    SlotRule { name, good, redone, cleared, in_log, in_epochs, in_history, decision }
}

const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);
const ANY: Option<bool> = None;

/// The rules for slots. Columns: good, redone, cleared, in log, in epochs, in history.
pub const SLOT_RULES: &[SlotRule] = &[
    slot_rule("written by redo", [ANY, YES, ANY, ANY, ANY, ANY], SlotDecision::Keep),
    slot_rule("torn, then cleared", [NO, NO, YES, ANY, ANY, ANY], SlotDecision::Free),
    slot_rule("damaged", [NO, NO, NO, ANY, ANY, ANY], SlotDecision::Bad),
    slot_rule("older than the clear", [YES, NO, YES, ANY, ANY, ANY], SlotDecision::Free),
    slot_rule("beyond the log", [YES, NO, NO, NO, ANY, ANY], SlotDecision::BeyondLog),
    slot_rule("beyond history", [YES, NO, NO, YES, NO, ANY], SlotDecision::BeyondHistory),
    slot_rule("cut from history", [YES, NO, NO, YES, YES, NO], SlotDecision::Free),
    slot_rule("checkpointed", [YES, NO, NO, YES, YES, YES], SlotDecision::Keep),
];

/// Returns the decision about a slot.
///
/// # Panics
/// Does not panic in practice: a test checks that the rules cover all cases.
#[must_use]
pub fn decide_slot(case: SlotCase) -> SlotDecision {
    let fits = |cell: Option<bool>, is: bool| cell.is_none_or(|want| want == is);
    SLOT_RULES
        .iter()
        .find(|rule| {
            fits(rule.good, case.good)
                && fits(rule.redone, case.redone)
                && fits(rule.cleared, case.cleared)
                && fits(rule.in_log, case.in_log)
                && fits(rule.in_epochs, case.in_epochs)
                && fits(rule.in_history, case.in_history)
        })
        .expect("the rules cover all cases")
        .decision
}

/// The decision about a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageDecision {
    /// The page is as the checkpoint wrote it.
    Keep,
    /// The page differs from the checkpoint, and redo explains it. The next checkpoint writes it again.
    Rewrite,
    /// A write was lost or misdirected, or the page decayed.
    Bad,
}

/// A recovery rule for pages: its name, three conditions (matches the map, changed by redo,
/// cleared), and the decision.
pub type PageRule = (&'static str, Option<bool>, Option<bool>, Option<bool>, PageDecision);

/// The rules for pages. The first matching rule wins.
pub const PAGE_RULES: &[PageRule] = &[
    ("touched by redo", ANY, YES, ANY, PageDecision::Rewrite),
    ("as the checkpoint wrote it", YES, NO, ANY, PageDecision::Keep),
    ("of a life before the clear", NO, NO, YES, PageDecision::Rewrite),
    ("not as the checkpoint wrote it", NO, NO, NO, PageDecision::Bad),
];

/// Returns the decision about a page.
///
/// # Panics
/// Does not panic in practice: a test checks that the rules cover all cases.
#[must_use]
pub fn decide_page(matches_map: bool, touched: bool, cleared: bool) -> PageDecision {
    let fits = |cell: Option<bool>, is: bool| cell.is_none_or(|want| want == is);
    PAGE_RULES
        .iter()
        .find(|rule| fits(rule.1, matches_map) && fits(rule.2, touched) && fits(rule.3, cleared))
        .expect("the rules cover all cases")
        .4
}

/// The decision about a record during redo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedoDecision {
    /// Write the record to its slot.
    Write,
    /// Skip the record: the slot already has it, or a newer one.
    Leave,
}

/// Decides whether redo writes a record to its slot. A damaged slot is always written. Whatever the
/// decision, the next checkpoint rewrites the page.
#[must_use]
#[inline]
pub fn decide_redo(slot_good: bool, slot_sequence: u64, record_sequence: u64) -> RedoDecision {
    match (slot_good, slot_sequence < record_sequence) {
        (false, _) | (true, true) => RedoDecision::Write,
        (true, false) => RedoDecision::Leave,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn case(bits: u32) -> SlotCase {
        SlotCase {
            good: bits & 1 != 0,
            redone: bits & 2 != 0,
            cleared: bits & 4 != 0,
            in_log: bits & 8 != 0,
            in_epochs: bits & 16 != 0,
            in_history: bits & 32 != 0,
        }
    }

    #[test]
    fn every_slot_case_fits_exactly_one_rule() {
        let mut used = vec![false; SLOT_RULES.len()];
        for bits in 0..64 {
            let case = case(bits);
            let is = [
                case.good,
                case.redone,
                case.cleared,
                case.in_log,
                case.in_epochs,
                case.in_history,
            ];
            let fitting: Vec<usize> = (0..SLOT_RULES.len())
                .filter(|at| {
                    let rule = &SLOT_RULES[*at];
                    let cells = [
                        rule.good,
                        rule.redone,
                        rule.cleared,
                        rule.in_log,
                        rule.in_epochs,
                        rule.in_history,
                    ];
                    cells.iter().zip(is).all(|(cell, is)| cell.is_none_or(|want| want == is))
                })
                .collect();
            assert_eq!(fitting.len(), 1, "{case:?} fits {fitting:?}");
            used[fitting[0]] = true;
            assert_eq!(decide_slot(case), SLOT_RULES[fitting[0]].decision);
        }
        assert!(used.iter().all(|used| *used), "a rule that nothing fits: {used:?}");
    }

    #[test]
    fn slots_are_lost_in_two_cases_alone() {
        let torn = SlotCase { good: false, ..SlotCase::CHECKPOINTED };
        assert_eq!(decide_slot(torn), SlotDecision::Bad);
        assert_eq!(decide_slot(SlotCase { redone: true, ..torn }), SlotDecision::Keep);
        assert_eq!(decide_slot(SlotCase { cleared: true, ..torn }), SlotDecision::Free);
        let good = SlotCase { good: true, ..torn };
        assert_eq!(decide_slot(good), SlotDecision::Keep);
        assert_eq!(decide_slot(SlotCase { in_log: false, ..good }), SlotDecision::BeyondLog);
        let outside = SlotCase { in_log: false, in_history: false, ..good };
        assert_eq!(decide_slot(outside), SlotDecision::BeyondLog);
        assert_eq!(decide_slot(SlotCase { in_history: false, ..good }), SlotDecision::Free);
        let unknown = SlotCase { in_epochs: false, in_history: false, ..good };
        assert_eq!(decide_slot(unknown), SlotDecision::BeyondHistory);
    }

    #[test]
    fn every_page_case_fits_exactly_one_rule() {
        for bits in 0..8 {
            let is = [bits & 1 != 0, bits & 2 != 0, bits & 4 != 0];
            let fitting: Vec<&PageRule> = PAGE_RULES
                .iter()
                .filter(|rule| {
                    let cells = [rule.1, rule.2, rule.3];
                    cells.iter().zip(is).all(|(cell, is)| cell.is_none_or(|want| want == is))
                })
                .collect();
            assert_eq!(fitting.len(), 1, "{is:?}");
            assert_eq!(decide_page(is[0], is[1], is[2]), fitting[0].4);
        }
        assert_eq!(decide_page(false, false, false), PageDecision::Bad);
        assert_eq!(decide_page(false, true, false), PageDecision::Rewrite);
        assert_eq!(decide_page(true, false, false), PageDecision::Keep);
    }

    #[test]
    fn redo_never_goes_back() {
        assert_eq!(decide_redo(true, 7, 8), RedoDecision::Write);
        assert_eq!(decide_redo(true, 8, 8), RedoDecision::Leave);
        assert_eq!(decide_redo(true, 9, 8), RedoDecision::Leave);
        assert_eq!(decide_redo(false, 9, 8), RedoDecision::Write);
    }
}
