//! openraft's runtime in the tests of this workspace. It is tokio's, unless the thread has a [`SIMULATOR`].
//!
//! Three parts of tokio's runtime would make two runs of a simulation differ: the election timeouts are random, blocking
//! work runs on real threads while the simulated time goes on, and a watch channel wakes its receivers in random order.

use futures_util::future::{Either, FutureExt, TryFutureExt};
use openraft::TokioRuntime;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft::rt::{AsyncRuntime, Oneshot, OneshotSender};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

/// The decisions of a simulation that runs on one thread.
pub trait Simulator {
    /// Returns the seed of an election timeout.
    fn random(&self) -> u64;

    /// Starts work that would wait for the disk.
    fn start(&self, work: Box<dyn FnOnce() + Send>);
}

thread_local! {
    /// The simulator of the nodes on this thread.
    pub static SIMULATOR: RefCell<Option<Rc<dyn Simulator>>> = const { RefCell::new(None) };
}

type Seeded = DeterministicRng<TokioRuntime>;
type Inner = <TokioRuntime as AsyncRuntime>::Watch;

/// The runtime of [`super::TypeConfig`].
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, F: Future<Output = R> + Send> = <TokioRuntime as AsyncRuntime>::Timeout<R, F>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = InOrder<()>;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn thread_rng() -> Self::ThreadLocalRng {
        use std::hash::{BuildHasher, RandomState};
        let seed = SIMULATOR.with_borrow(|it| it.as_ref().map(|it| it.random()));
        let seed = seed.unwrap_or_else(|| RandomState::new().hash_one(()));
        Seeded::scope(seed, async { Seeded::thread_rng() }).now_or_never().expect("it never waits")
    }

    fn spawn_blocking<F: FnOnce() -> T + Send + 'static, T: Send + 'static>(
        work: F,
    ) -> impl Future<Output = io::Result<T>> + Send {
        let Some(simulator) = SIMULATOR.with_borrow(Clone::clone) else {
            return Either::Left(TokioRuntime::spawn_blocking(work));
        };
        let (sender, receiver) = Self::Oneshot::channel();
        simulator.start(Box::new(move || drop(OneshotSender::send(sender, work()))));
        Either::Right(receiver.map_err(io::Error::other))
    }

    fn spawn<F: Future<Output: Send> + Send + 'static>(task: F) -> Self::JoinHandle<F::Output> {
        TokioRuntime::spawn(task)
    }

    fn sleep(time: Duration) -> Self::Sleep {
        TokioRuntime::sleep(time)
    }

    fn sleep_until(end: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(end)
    }

    fn timeout<R, F: Future<Output = R> + Send>(time: Duration, work: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(time, work)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        end: Self::Instant,
        work: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(end, work)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, work: F) -> T {
        self.0.block_on(work)
    }
}

/// An end of a watch channel. In a simulation, the channel wakes its receivers in the order in which they began to wait.
#[derive(Debug, Clone)]
pub struct InOrder<End>(End, Option<Arc<Waiters>>);

#[derive(Debug, Default)]
struct Waiters(Mutex<Vec<Waker>>);

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let waiters = std::mem::take(&mut *self.0.lock());
        waiters.into_iter().for_each(Waker::wake);
    }
}

type Sender<T> = InOrder<<Inner as Watch>::Sender<T>>;
type Receiver<T> = InOrder<<Inner as Watch>::Receiver<T>>;

impl Watch for InOrder<()> {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = <Inner as Watch>::Ref<'a, T>;

    fn channel<T: Send + Sync>(first: T) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = Inner::channel(first);
        let waiters = SIMULATOR.with_borrow(Option::is_some).then(Arc::default);
        (InOrder(sender, waiters.clone()), InOrder(receiver, waiters))
    }
}

impl<T: Send + Sync> WatchSender<InOrder<()>, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.0.send(value)
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        self.0.send_if_modified(modify)
    }

    fn borrow_watched(&self) -> <Inner as Watch>::Ref<'_, T> {
        self.0.borrow_watched()
    }

    fn subscribe(&self) -> Receiver<T> {
        InOrder(self.0.subscribe(), self.1.clone())
    }
}

impl<T: Send + Sync> WatchReceiver<InOrder<()>, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let Some(waiters) = &self.1 else { return self.0.changed().await };
        let (mut changed, all) = (pin!(self.0.changed()), Waker::from(Arc::clone(waiters)));
        let ordered = std::future::poll_fn(|task| {
            waiters.0.lock().push(task.waker().clone());
            changed.as_mut().poll(&mut Context::from_waker(&all))
        });
        ordered.await
    }

    fn borrow_watched(&self) -> <Inner as Watch>::Ref<'_, T> {
        self.0.borrow_watched()
    }

    fn borrow_and_update(&mut self) -> <Inner as Watch>::Ref<'_, T> {
        self.0.borrow_and_update()
    }
}
