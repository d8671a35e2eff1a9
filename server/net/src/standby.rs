//! The two threads of a loop. One runs the loop, and leaves its runtime for each blocking call. The other one, the standby,
//! takes over the runtime if a call lasts. The first thread then becomes the standby when its call has ended.

use parking_lot::{Condvar, Mutex};
use slotcask_ring::Ring;
use std::cell::OnceCell;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

/// The standby takes over when it finds the same call twice in a row, at this interval.
const LOOK_EVERY: Duration = Duration::from_millis(10);

type Call = Box<dyn FnOnce() + Send>;

thread_local! {
    static OWN: OnceCell<Arc<Pair>> = const { OnceCell::new() };
}

struct Pair {
    runtime: Runtime,
    ring: Option<Arc<Ring>>,
    state: Mutex<State>,
    bell: Condvar,
}

#[derive(Default)]
struct State {
    next: Option<Call>,
    /// Dropping this resumes the task that has asked for the call.
    caller: Option<oneshot::Sender<()>>,
    /// Makes the loop's thread look at `next`.
    waker: Option<Waker>,
    /// Number of calls that have begun.
    calls: u64,
    /// No thread runs the loop.
    is_vacant: bool,
    standby: Standby,
}

#[derive(Default, PartialEq, Eq)]
enum Standby {
    /// It starts with the first call.
    #[default]
    Missing,
    Watching,
    /// It waits for the bell, because there was no call lately.
    Asleep,
    /// It has lost the loop, and is still in its call.
    Stuck,
}

/// Starts the first thread of a loop.
pub fn start(runtime: Runtime, ring: Option<Arc<Ring>>) -> io::Result<()> {
    Arc::new(Pair { runtime, ring, state: Mutex::default(), bell: Condvar::new() }).spawn(false)
}

/// Asks this thread to make a call after the tasks that are ready. The channel closes when the loop runs again.
pub fn submit(call: Call) -> Option<oneshot::Receiver<()>> {
    let pair = OWN.with(|own| own.get().cloned())?;
    let mut state = pair.state.lock();
    if state.standby == Standby::Missing {
        Arc::clone(&pair).spawn(true).ok()?;
        state.standby = Standby::Watching;
    }
    if state.standby == Standby::Stuck || state.next.is_some() {
        return None;
    }
    let (sender, receiver) = oneshot::channel();
    (state.next, state.caller) = (Some(call), Some(sender));
    state.waker.take().into_iter().for_each(Waker::wake);
    Some(receiver)
}

impl Pair {
    fn spawn(self: Arc<Self>, is_standby: bool) -> io::Result<()> {
        let run = move || {
            OWN.with(|own| drop(own.set(Arc::clone(&self))));
            self.ring.iter().for_each(Ring::adopt);
            if !is_standby {
                self.run();
            }
            loop {
                self.watch();
                self.run();
            }
        };
        std::thread::Builder::new().name("serve".to_owned()).spawn(run).map(drop)
    }

    /// Runs the loop, until the other thread has taken it over.
    fn run(&self) {
        loop {
            let call = self.runtime.block_on(async {
                // Within the runtime, waking a task needs no system call.
                self.state.lock().caller = None;
                poll_fn(|context| self.poll_call(context)).await
            });
            // A panic was reported when it happened.
            let _ = catch_unwind(AssertUnwindSafe(call));
            let mut state = self.state.lock();
            if !std::mem::take(&mut state.is_vacant) {
                state.standby = Standby::Watching;
                return;
            }
        }
    }

    fn poll_call(&self, context: &Context<'_>) -> Poll<Call> {
        let mut state = self.state.lock();
        let Some(call) = state.next.take() else {
            state.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        (state.calls, state.is_vacant) = (state.calls + 1, true);
        if std::mem::replace(&mut state.standby, Standby::Watching) == Standby::Asleep {
            self.bell.notify_one();
        }
        Poll::Ready(call)
    }

    /// Returns when this thread must take over the loop.
    fn watch(&self) {
        let mut state = self.state.lock();
        loop {
            let calls = state.calls;
            self.bell.wait_for(&mut state, LOOK_EVERY);
            if state.calls != calls {
                continue;
            }
            if std::mem::take(&mut state.is_vacant) {
                state.standby = Standby::Stuck;
                return;
            }
            state.standby = Standby::Asleep;
            self.bell.wait(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Loops;
    use std::sync::mpsc::channel;
    use std::thread::current;
    use std::time::Duration;

    #[test]
    fn the_threads_of_a_loop_take_it_over_from_each_other_while_a_call_hangs() {
        let (loops, limit) = (Loops::start(1, true).unwrap(), Duration::from_secs(60));
        let run = |call| loops.of(0).block_on(loops.of(0).spawn(call)).unwrap();
        let stuck_threads = [(); 3].map(|()| {
            let ((began, has_begun), (_release, released)) = (channel(), channel::<()>());
            run(async move {
                // The other thread may still be in the previous call.
                let pair = super::OWN.with(|own| own.get().cloned()).unwrap();
                while pair.state.lock().standby == super::Standby::Stuck {
                    tokio::task::yield_now().await;
                }
                let stuck = move || (began.send(current().id()), released.recv_timeout(limit));
                assert_eq!(Loops::block_briefly(stuck).await, None);
                assert!(
                    super::submit(Box::new(|| ())).is_none(),
                    "the only free thread would block"
                );
                (has_begun.recv_timeout(limit).unwrap(), current().id())
            })
        });
        assert!(stuck_threads.iter().all(|(stuck, running)| stuck != running));
    }
}
