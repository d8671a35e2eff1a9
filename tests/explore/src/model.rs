//! The expected contents of a store: every accepted state, and the newest one that was acknowledged as durable.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// Contents of the tables; `None` for a missing table. Values are numbers from which the bytes are computed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// Table `a`: keys of 8 bytes, values of 16.
    pub a: Option<BTreeMap<u64, u64>>,
    /// Table `b`: keys of 5 bytes, values of 300, so that slots cross sectors.
    pub b: Option<BTreeMap<u64, u64>>,
    /// Cask table `c`: keys and values of different lengths.
    pub c: Option<BTreeMap<u64, u64>>,
    /// Large table `l`, with the keys of `c`.
    pub l: Option<BTreeMap<u64, u64>>,
    /// Large table `m`, which only bulk loads fill.
    pub m: Option<BTreeMap<u64, u64>>,
}

/// Accepted states, oldest first. Clones share their states, so that a model can be read while a store is in use;
/// [`Model::snapshot`] returns an independent copy.
#[derive(Debug, Clone)]
pub struct Model {
    shared: Arc<Mutex<History>>,
}

#[derive(Debug, Clone)]
struct History {
    states: Vec<Arc<State>>,
    durable: usize,
    contradiction: Option<String>,
}

impl Model {
    /// Begins with a durable state.
    #[must_use]
    pub fn new(state: State) -> Self {
        Self::of(History { states: vec![Arc::new(state)], durable: 0, contradiction: None })
    }

    fn of(history: History) -> Self {
        Self { shared: Arc::new(Mutex::new(history)) }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.shared.lock().expect("nothing panics while it holds the history")
    }

    /// Returns a copy that later changes do not affect.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        Self::of(self.history().clone())
    }

    /// The newest state.
    #[must_use]
    pub fn last(&self) -> Arc<State> {
        self.history().last()
    }

    /// Adds the state after a change that is about to be attempted. From now on, a recovery may find it.
    pub fn accept(&mut self, change: impl FnOnce(&mut State)) {
        let mut history = self.history();
        let mut state = State::clone(&history.last());
        change(&mut state);
        history.states.push(Arc::new(state));
    }

    /// Removes the last state, because its change was refused. A recovery must not find it.
    pub fn refuse(&mut self) {
        let mut history = self.history();
        assert!(history.states.len() > history.durable + 1);
        history.states.pop();
    }

    /// Marks the newest state as durable.
    pub fn acknowledge(&mut self) {
        let mut history = self.history();
        history.durable = history.states.len() - 1;
    }

    /// Marks the first `states` states as durable, as counted by [`Self::position`].
    pub fn acknowledge_first(&self, states: usize) {
        let mut history = self.history();
        history.durable = history.durable.max(states - 1);
    }

    /// Continues with the state that a recovery found. It is durable, and later states are removed.
    pub fn recovered(&mut self, found: &State) {
        let mut history = self.history();
        if let Err(what) = history.judge(found) {
            history.contradiction.get_or_insert(what);
            return;
        }
        let at = history.states.iter().rposition(|state| **state == *found);
        history.durable = at.unwrap_or(history.durable);
        let len = history.durable + 1;
        history.states.truncate(len);
    }

    /// Checks the contents of a running store, which must equal the newest state.
    pub fn served(&self, found: &State) {
        let mut history = self.history();
        let last = history.last();
        if *last != *found {
            let what = format!("the running store served {found:?}; the last state is {last:?}");
            history.contradiction.get_or_insert(what);
        }
    }

    /// Records that a running store contradicted itself. All later checks then fail.
    pub fn contradict(&self, what: String) {
        self.history().contradiction.get_or_insert(what);
    }

    /// Returns the index of the durable state and the number of states. Together they identify a model within a
    /// workload.
    #[must_use]
    pub fn position(&self) -> (usize, usize) {
        let history = self.history();
        (history.durable, history.states.len())
    }

    /// Checks that `found` is the acknowledged state or a later accepted one.
    ///
    /// # Errors
    /// A description of the violation.
    pub fn judge(&self, found: &State) -> Result<(), String> {
        self.history().judge(found)
    }
}

impl History {
    fn last(&self) -> Arc<State> {
        Arc::clone(self.states.last().expect("there is a first state"))
    }

    fn judge(&self, found: &State) -> Result<(), String> {
        if let Some(what) = &self.contradiction {
            return Err(what.clone());
        }
        if self.states[self.durable..].iter().any(|state| **state == *found) {
            return Ok(());
        }
        let earlier = self.states[..self.durable].iter().rposition(|state| **state == *found);
        Err(match earlier {
            Some(at) => format!(
                "acknowledged writes are lost: state {at} of {}, durable {}",
                self.states.len() - 1,
                self.durable
            ),
            None => format!(
                "a state that never was: {found:?}; durable was {:?}, last {:?}",
                self.states[self.durable],
                self.last()
            ),
        })
    }
}

/// Returns the value for `n` with `len` bytes.
#[must_use]
pub fn value(n: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![n as u8 ^ 0x5a; len];
    bytes[..8].copy_from_slice(&n.to_le_bytes());
    bytes
}
