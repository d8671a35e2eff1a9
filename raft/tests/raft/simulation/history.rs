//! History of the requests for one key, and a check that it is linearizable.

use std::collections::{BTreeSet, HashSet};

/// Values are unique, so that each read identifies its write.
pub type Value = Option<u64>;

/// A request with its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Write(u64),
    Read(Value),
    /// Successful swap: replaced the first value by the second.
    Swap(Value, u64),
    /// A swap with an unknown outcome.
    MaybeSwap(Value, u64),
}

/// A request between its start and its end in logical time. The end is `u64::MAX` if there was no answer.
#[derive(Debug, Clone, Copy)]
pub struct Event {
    pub called: u64,
    pub returned: u64,
    pub action: Action,
}

impl Action {
    /// Returns the value after the request; `None` if the request contradicts the current `value`.
    fn after(self, value: Value) -> Option<Value> {
        match self {
            Self::Write(new) => Some(Some(new)),
            Self::Read(found) => (found == value).then_some(value),
            Self::Swap(expected, new) => (expected == value).then_some(Some(new)),
            Self::MaybeSwap(expected, new) if expected == value => Some(Some(new)),
            Self::MaybeSwap(..) => Some(value),
        }
    }
}

/// Filters out unanswered writes whose value no read returned. They can always be linearized at the end.
fn seen(events: &[Event]) -> Vec<Event> {
    let saw = |event: &Event| match event.action {
        Action::Read(value) | Action::Swap(value, _) | Action::MaybeSwap(value, _) => value,
        Action::Write(_) => None,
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
/// overlap.
pub fn is_linearizable(events: &[Event]) -> bool {
    let events = seen(events);
    // In each search state, all requests before `from` and those in the set have taken effect.
    let mut open = vec![(0, BTreeSet::<usize>::new(), None)];
    let mut tried = HashSet::new();
    while let Some((from, done, value)) = open.pop() {
        let left = || (from..events.len()).filter(|at| !done.contains(at));
        let Some(horizon) = left().map(|at| events[at].returned).min() else { return true };
        let next: Vec<usize> = left().take_while(|at| events[*at].called <= horizon).collect();
        // Try the request that returned first.
        let mut next = next;
        next.sort_by_key(|at| std::cmp::Reverse(events[*at].returned));
        for at in next {
            let Some(value) = events[at].action.after(value) else { continue };
            let (mut from, mut done) = (from, done.clone());
            done.insert(at);
            while done.remove(&from) {
                from += 1;
            }
            if tried.insert((from, done.clone(), value)) {
                open.push((from, done, value));
            }
        }
    }
    false
}

#[test]
fn the_checker_refuses_what_it_must() {
    use Action::{MaybeSwap, Read, Swap, Write};
    let event = |called, returned, action| Event { called, returned, action };
    let never = u64::MAX;
    let good: [&[Event]; 5] = [
        &[event(0, 5, Write(1)), event(1, 2, Read(None)), event(3, 4, Read(Some(1)))],
        &[event(0, never, Write(1)), event(6, 7, Read(None)), event(8, 9, Read(Some(1)))],
        &[
            event(0, 1, Write(1)),
            event(2, never, MaybeSwap(Some(1), 2)),
            event(3, 4, Read(Some(1))),
        ],
        &[event(0, 1, Write(1)), event(2, 5, Swap(Some(1), 2)), event(3, 4, Read(Some(2)))],
        &[event(0, never, Write(1)), event(1, 2, Write(2)), event(3, 4, Read(Some(2)))],
    ];
    for events in good {
        assert!(is_linearizable(events), "{events:?}");
    }
    let bad: [&[Event]; 5] = [
        // A lost write.
        &[event(0, 1, Write(1)), event(2, 3, Read(None))],
        // A read of an older value after a newer one was read.
        &[event(0, 9, Write(1)), event(1, 2, Read(Some(1))), event(3, 4, Read(None))],
        // Two swaps of the same value.
        &[event(0, 1, Write(1)), event(2, 9, Swap(Some(1), 2)), event(2, 9, Swap(Some(1), 3))],
        // A write that took effect twice.
        &[event(0, 1, Write(1)), event(2, 3, Write(2)), event(4, 5, Read(Some(1)))],
        // A value that was not written.
        &[event(0, 1, Read(Some(7)))],
    ];
    for events in bad {
        assert!(!is_linearizable(events), "{events:?}");
    }
}
