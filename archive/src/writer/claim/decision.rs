//! The rules of a claim, as functions without requests, clocks or state.

use crate::names::NodeId;
use crate::objects::Line;
use crate::writer::Standing;
use crate::writer::clones::Sign;
use std::time::Duration;

/// The next step of a claim that has read the archive.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Find out whether the source is a clone of a writer that still runs.
    Watch,
    /// Try again when the last line has been silent for this much longer.
    Wait(Duration),
    /// Give up. The text completes a sentence about the archive.
    Refuse(String),
    /// Put a line.
    Begin,
}

/// The first step for `node`. `heir` is the node of a take-over that is newer than all data. The source has the standing
/// `to_last` to the newest data, and `to_claimant` to a newer line of its own store that has no data yet.
pub(super) fn decide(
    node: NodeId,
    heir: Option<NodeId>,
    to_last: Standing,
    to_claimant: Option<Standing>,
) -> Step {
    match (heir, to_last, to_claimant) {
        (Some(heir), ..) if heir != node => Step::Refuse(format!("was given to the node {heir}")),
        (Some(_), ..) => Step::Begin,
        (None, Standing::Refused(reason), _) | (None, _, Some(Standing::Refused(reason))) => {
            Step::Refuse(reason.to_owned())
        }
        (None, ..) => Step::Watch,
    }
}

/// The step after [`Step::Watch`]. There is no sign if the source cannot be a clone of the last writer.
pub(super) fn after_watch(sign: Option<Sign>) -> Step {
    match sign {
        Some(Sign::Running) => Step::Refuse(
            "belongs to a server that has gone on running, and this store is a clone of its volume"
                .to_owned(),
        ),
        Some(Sign::Unknown(left)) => Step::Wait(left),
        Some(Sign::Ended) | None => Step::Begin,
    }
}

/// [`Line::taken_ms`] of the new `line`. `heir` has the node and the time of a take-over; an offer has no time.
pub(super) fn taken_ms(
    line: &Line,
    heir: Option<(NodeId, Option<u64>)>,
    last: Option<&Line>,
    claimant: Option<&Line>,
) -> u64 {
    let replaced = last.into_iter().chain(claimant);
    match heir {
        // The replaced writers were promoted before their lines began, by their own clocks. The take-over has
        // preceded this line, whatever the clock of its machine.
        Some((_, Some(time_ms))) => {
            replaced.map(|it| it.time_ms).fold(time_ms.min(line.time_ms), u64::max)
        }
        // The history of a successor's new store refuses all earlier promotions. Only other stores need a time.
        Some((_, None)) => replaced
            .map(|it| it.taken_ms.max(if it.store == line.store { 0 } else { it.time_ms }))
            .fold(0, u64::max),
        None => last.map_or(0, |last| last.taken_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::Kind;
    use Standing::{Continues, NeedsBase, Refused};

    const OWN: NodeId = NodeId([1; 16]);
    const OTHER: NodeId = NodeId([2; 16]);

    #[test]
    fn a_take_over_decides_alone_and_otherwise_each_line_may_refuse() {
        let refuse = |reason: &str| Step::Refuse(reason.to_owned());
        let given = format!("was given to the node {OTHER}");
        // The standing to the last line, to the claimant, and the step without a take-over.
        let rows = [
            (Continues, None, Step::Watch),
            (Continues, Some(Continues), Step::Watch),
            (Continues, Some(NeedsBase), Step::Watch),
            (Continues, Some(Refused("claimant")), refuse("claimant")),
            (NeedsBase, None, Step::Watch),
            (NeedsBase, Some(Continues), Step::Watch),
            (NeedsBase, Some(NeedsBase), Step::Watch),
            (NeedsBase, Some(Refused("claimant")), refuse("claimant")),
            (Refused("last"), None, refuse("last")),
            (Refused("last"), Some(Continues), refuse("last")),
            (Refused("last"), Some(NeedsBase), refuse("last")),
            (Refused("last"), Some(Refused("claimant")), refuse("last")),
        ];
        for (last, claimant, step) in rows {
            let found = [None, Some(OWN), Some(OTHER)].map(|it| decide(OWN, it, last, claimant));
            assert_eq!(found, [step, Step::Begin, refuse(&given)], "{last:?}, {claimant:?}");
        }
    }

    #[test]
    fn a_possible_clone_begins_only_after_the_original_has_ended() {
        let left = Duration::from_secs(3);
        let clone =
            "belongs to a server that has gone on running, and this store is a clone of its volume";
        for (sign, step) in [
            (None, Step::Begin),
            (Some(Sign::Ended), Step::Begin),
            (Some(Sign::Unknown(left)), Step::Wait(left)),
            (Some(Sign::Running), Step::Refuse(clone.to_owned())),
        ] {
            assert_eq!(after_watch(sign), step);
        }
    }

    #[test]
    fn the_time_of_a_take_over_is_not_before_a_replaced_line() {
        let line = |(store, time_ms, taken_ms)| Line {
            kind: Kind::Store,
            store: [store; 16],
            node: OWN,
            epoch: 1,
            time_ms,
            taken_ms,
            parent: None,
            first: 0,
            history: Vec::new(),
        };
        let (binding, offer) = (|time_ms| Some((OWN, Some(time_ms))), Some((OWN, None)));
        // The new line is of store 1, at the time 100. The others have their store, time and `taken_ms`.
        let rows = [
            (None, None, None, 0),
            (None, Some((1, 50, 7)), Some((1, 60, 9)), 7),
            (binding(80), Some((1, 50, 7)), None, 80),
            (binding(500), Some((1, 50, 7)), None, 100),
            (binding(80), Some((1, 200, 7)), None, 200),
            (binding(80), Some((1, 50, 7)), Some((1, 90, 7)), 90),
            (offer, None, None, 0),
            (offer, Some((1, 50, 7)), Some((1, 60, 9)), 9),
            (offer, Some((2, 50, 7)), Some((1, 60, 9)), 50),
            (offer, Some((1, 50, 7)), Some((2, 60, 9)), 60),
        ];
        for row @ (heir, last, claimant, expected) in rows {
            let (last, claimant) = (last.map(line), claimant.map(line));
            let found = taken_ms(&line((1, 100, 0)), heir, last.as_ref(), claimant.as_ref());
            assert_eq!(found, expected, "{row:?}");
        }
    }
}
