//! History of the requests for one key, and a check that it is linearizable.

use std::collections::{BTreeSet, HashSet};

/// Values are unique, so that each read identifies its write.
pub type Value = Option<u64>;

/// A request with its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Stored this value.
    Write(u64),
    /// Found this value, and changed nothing.
    Read(Value),
    /// Successful swap: replaced the first value by the second.
    Swap(Value, Value),
    /// A swap with an unknown outcome.
    MaybeSwap(Value, u64),
    /// Found some value, and changed nothing. Only for histories in which every write has an answer.
    Exists,
    /// Removed some value. Only for histories in which every write has an answer.
    Delete,
}

/// A request between its start and its end in logical time.
#[derive(Debug, Clone, Copy)]
pub struct Event {
    /// The start.
    pub called: u64,
    /// The end, or `u64::MAX` if there was no answer.
    pub returned: u64,
    /// The request and its outcome.
    pub action: Action,
}

impl Action {
    /// Returns the value after the request; `None` if the request contradicts the current `value`.
    fn after(self, value: Value) -> Option<Value> {
        match self {
            Self::Write(new) => Some(Some(new)),
            Self::Read(found) => (found == value).then_some(value),
            Self::Swap(expected, new) => (expected == value).then_some(new),
            Self::MaybeSwap(expected, new) if expected == value => Some(Some(new)),
            Self::MaybeSwap(..) => Some(value),
            Self::Exists => value.map(Some),
            Self::Delete => value.map(|_| None),
        }
    }
}

/// Filters out unanswered writes whose value no read returned. They can always be linearized at the end.
fn seen(events: &[Event]) -> Vec<Event> {
    let saw = |event: &Event| match event.action {
        Action::Read(value) | Action::Swap(value, _) | Action::MaybeSwap(value, _) => value,
        Action::Write(_) | Action::Exists | Action::Delete => None,
    };
    let seen: BTreeSet<u64> = events.iter().filter_map(saw).collect();
    let matters = |event: &&Event| match event.action {
        Action::Write(new) | Action::MaybeSwap(_, new) => {
            event.returned < u64::MAX || seen.contains(&new)
        }
        _ => true,
    };
    let mut events: Vec<Event> = events.iter().filter(matters).copied().collect();
    events.sort_by_key(|event| event.called);
    events
}

/// Searches for an order of all requests that explains every answer and preserves the order of requests that did not
/// overlap (Wing and Gong, 1993).
pub fn is_linearizable(events: &[Event]) -> bool {
    let events = seen(events);
    // In each search state, all requests before `next` have taken effect, except the `open` ones.
    let mut states = vec![(0, Vec::<usize>::new(), None)];
    let mut tried = HashSet::new();
    while let Some((mut next, mut open, value)) = states.pop() {
        // A request can come next if it was called before any of the remaining ones returned.
        while next < events.len()
            && open.iter().all(|at| events[next].called <= events[*at].returned)
        {
            open.push(next);
            next += 1;
        }
        if open.is_empty() {
            return true;
        }
        // The request that returned first is pushed last, and so tried first.
        open.sort_by_key(|at| std::cmp::Reverse((events[*at].returned, *at)));
        if !tried.insert((next, open.clone(), value)) {
            continue;
        }
        for at in &open {
            if let Some(value) = events[*at].action.after(value) {
                states.push((next, open.iter().copied().filter(|it| it != at).collect(), value));
            }
        }
    }
    false
}

#[test]
fn the_checker_refuses_what_it_must() {
    use Action::{Delete, Exists, MaybeSwap, Read, Swap, Write};
    let event = |called, returned, action| Event { called, returned, action };
    let never = u64::MAX;
    let good: [&[Event]; 7] = [
        &[event(0, 5, Write(1)), event(1, 2, Read(None)), event(3, 4, Read(Some(1)))],
        &[event(0, never, Write(1)), event(6, 7, Read(None)), event(8, 9, Read(Some(1)))],
        &[
            event(0, 1, Write(1)),
            event(2, never, MaybeSwap(Some(1), 2)),
            event(3, 4, Read(Some(1))),
        ],
        &[event(0, 1, Write(1)), event(2, 5, Swap(Some(1), Some(2))), event(3, 4, Read(Some(2)))],
        &[event(0, never, Write(1)), event(1, 2, Write(2)), event(3, 4, Read(Some(2)))],
        &[
            event(0, 9, Write(2)),
            event(0, 9, Write(1)),
            event(1, 8, Read(Some(1))),
            event(10, 11, Read(Some(2))),
        ],
        &[event(0, 1, Write(1)), event(2, 5, Delete), event(3, 4, Exists), event(6, 7, Read(None))],
    ];
    for events in good {
        assert!(is_linearizable(events), "{events:?}");
    }
    let bad: [&[Event]; 9] = [
        // A lost write.
        &[event(0, 1, Write(1)), event(2, 3, Read(None))],
        // A read of an older value after a newer one was read.
        &[event(0, 9, Write(1)), event(1, 2, Read(Some(1))), event(3, 4, Read(None))],
        // Two swaps of the same value.
        &[
            event(0, 1, Write(1)),
            event(2, 9, Swap(Some(1), Some(2))),
            event(2, 9, Swap(Some(1), Some(3))),
        ],
        // A write that took effect twice.
        &[event(0, 1, Write(1)), event(2, 3, Write(2)), event(4, 5, Read(Some(1)))],
        // A value that was not written.
        &[event(0, 1, Read(Some(7)))],
        &[event(0, 1, Write(1)), event(2, 3, Read(Some(7)))],
        // Two writers that both found no value.
        &[event(0, 9, Swap(None, Some(1))), event(1, 8, Swap(None, Some(2)))],
        // Two deletes of the same value.
        &[event(0, 1, Write(1)), event(2, 9, Delete), event(3, 8, Delete)],
        // A value that outlives its delete.
        &[event(0, 1, Write(1)), event(2, 3, Delete), event(4, 5, Exists)],
    ];
    for events in bad {
        assert!(!is_linearizable(events), "{events:?}");
    }
}
