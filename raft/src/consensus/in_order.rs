//! A few futures that run together, and return their results in order.
//!
//! `FuturesOrdered` wakes its own task whenever it has polled all futures. For a lone append, tokio then wakes a second
//! thread on both nodes.

use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::Poll;

pub(crate) struct InOrder<'a, T>(VecDeque<MaybeDone<BoxFuture<'a, T>>>);

impl<T> Default for InOrder<'_, T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<'a, T> InOrder<'a, T> {
    #[cfg(feature = "cluster")]
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn push(&mut self, future: impl Future<Output = T> + Send + 'a) {
        self.0.push_back(maybe_done(Box::pin(future)));
    }

    /// Polls all futures, oldest first, until the oldest has its result. Returns `None` if there is none. Dropping this
    /// future loses no result.
    pub(crate) fn next(&mut self) -> impl Future<Output = Option<T>> + Unpin {
        std::future::poll_fn(|context| {
            self.0.iter_mut().for_each(|future| _ = Pin::new(future).poll(context));
            match self.0.front() {
                Some(MaybeDone::Future(_)) => Poll::Pending,
                _ => Poll::Ready(
                    self.0.pop_front().and_then(|mut it| Pin::new(&mut it).take_output()),
                ),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::{Context, Wake, Waker};
    use tokio::sync::oneshot;

    struct Wakes(AtomicU32);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn results_keep_their_order_and_only_a_result_wakes_the_task() {
        let (mut futures, wakes) = (InOrder::default(), Arc::new(Wakes(0.into())));
        let ((first, one), (second, two)) = (oneshot::channel(), oneshot::channel());
        futures.push(one);
        futures.push(two);
        let waker = Waker::from(Arc::clone(&wakes));
        assert!(futures.next().poll_unpin(&mut Context::from_waker(&waker)).is_pending());
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        second.send(2).unwrap();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert_eq!(futures.next().now_or_never(), None);
        first.send(1).unwrap();
        let results = [(); 3].map(|()| futures.next().now_or_never().unwrap());
        assert_eq!(results, [Some(Ok(1)), Some(Ok(2)), None]);
    }
}
