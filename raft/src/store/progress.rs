//! Tells watchers and readers how far a machine has applied entries. Watchers read the changes themselves from the Raft log.

use parking_lot::Mutex;
use slotcask::watch::Previous;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

/// Maximum bytes of previous values in memory.
const PREVIOUS_SIZE_MAX: usize = 64 << 20;

#[derive(Debug, Default)]
pub(crate) struct Progress(pub Mutex<State>);

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Index after the last applied entry.
    pub end: u64,
    /// Index after the last entry of an installed image. Earlier entries of the log may never have been committed.
    pub floor: u64,
    /// The machine applies no more entries.
    pub is_closed: bool,
    /// Watchers that wait for the next entry, by their ids.
    pub waiting: HashMap<u64, Waker>,
    /// Readers that wait for the next entry.
    readers: Vec<Waker>,
    /// Number of watchers that ask for previous values.
    pub previous_wanted: usize,
    /// Indexes of the latest entries, with the value before each of their changes.
    pub previous: VecDeque<(u64, Arc<[Previous]>)>,
    previous_size: usize,
}

fn size_of_all(previous: &[Previous]) -> usize {
    let len = |one: &Previous| if let Previous::Value(value) = one { value.len() } else { 0 };
    size_of_val(previous) + previous.iter().map(len).sum::<usize>()
}

impl Progress {
    /// Changes the state, and wakes all watchers.
    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        let waiting = std::mem::take(&mut state.waiting);
        let readers = std::mem::take(&mut state.readers);
        drop(state);
        readers.into_iter().chain(waiting.into_values()).for_each(Waker::wake);
    }

    /// Completes once the entry at `index` is applied.
    #[cfg(feature = "cluster")]
    pub(crate) async fn until_applied(&self, index: u64) {
        /// Readers that gave up leave their wakers behind. At this number, all are woken and register again.
        const READERS_MAX: usize = 1 << 16;
        let poll = |context: &mut std::task::Context<'_>| {
            let mut state = self.0.lock();
            if state.end > index {
                return std::task::Poll::Ready(());
            }
            if state.readers.len() >= READERS_MAX {
                state.readers.drain(..).for_each(Waker::wake);
            }
            state.readers.push(context.waker().clone());
            std::task::Poll::Pending
        };
        std::future::poll_fn(poll).await;
    }
}

impl State {
    /// Notes that an entry was applied, and the values that it replaced.
    pub(crate) fn applied(&mut self, index: u64, previous: Vec<Previous>) {
        self.end = index + 1;
        if !previous.is_empty() {
            self.previous_size += size_of_all(&previous);
            self.previous.push_back((index, previous.into()));
        }
        let max = if self.previous_wanted == 0 { 0 } else { PREVIOUS_SIZE_MAX };
        while self.previous_size > max
            && let Some((_, oldest)) = self.previous.pop_front()
        {
            self.previous_size -= size_of_all(&oldest);
        }
    }
}
