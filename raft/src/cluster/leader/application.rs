//! The code that a program runs on the leader, and the routing of requests by their tag.

use crate::cluster::Running;
use crate::cluster::leader::uncommitted::Uncommitted;
use crate::store::WriteSet;
use bytes::Bytes;
use slotcask::Store;
use std::fmt::Debug;
use std::sync::Arc;

/// Runs the requests of a cluster's clients. Every member has an application, but only the leader calls it.
pub trait Application: Send + Sync + 'static {
    /// Runs requests in order. Each request sees the writes of the earlier ones. `store` refuses writes: put all
    /// changes into [`Evaluated::writes`], whose size must not exceed `room`. On the calling thread, the store's clock
    /// shows the time of the batch.
    ///
    /// The method may answer only the first requests; the rest are passed again once the writes are applied. If the
    /// method answers no request, all requests are retried after a short pause, unless the writes are a
    /// [preparation](WriteSet::mark_as_preparation). The same requests may also be passed
    /// again if the result could not be used.
    fn run(&self, store: &Store, requests: &[Bytes], room: usize) -> Evaluated;

    /// As [`Application::run`], while earlier batches still wait for a majority. The requests must read their writes from
    /// `uncommitted`. If those are lost, the result is discarded.
    ///
    /// If the method answers no request, as by default, the leader waits until the earlier batches are applied, and calls
    /// [`Application::run`]. That costs the requests up to one more round trip.
    fn run_ahead(
        &self,
        _store: &Store,
        _uncommitted: &Uncommitted,
        _requests: &[Bytes],
        _room: usize,
    ) -> Evaluated {
        Evaluated::default()
    }

    /// Offers a request that has reached the leader, before it is queued for [`Application::run`]. If the request changes
    /// nothing, the application may return a future for its answer, which reads with [`Cluster::read`](crate::Cluster::read).
    /// The request then neither waits for batches nor delays them. After an error, it is offered again.
    ///
    /// The method and the future run in the context of the member's tokio runtime, and must not block. Default: `None`.
    fn read(&self, _request: &Bytes) -> Option<Running> {
        None
    }
}

impl dyn Application + '_ {
    pub(crate) fn run_on(
        &self,
        store: &Store,
        ahead: Option<&Uncommitted>,
        requests: &[Bytes],
        room: usize,
    ) -> Evaluated {
        match ahead {
            Some(uncommitted) => self.run_ahead(store, uncommitted, requests, room),
            None => self.run(store, requests, room),
        }
    }
}

/// Result of [`Application::run`].
#[derive(Debug, Default)]
pub struct Evaluated {
    /// Answers to the first requests, in order.
    pub answers: Vec<Bytes>,
    /// Writes of these requests.
    pub writes: WriteSet,
}

/// Runs the requests of a second protocol beside a cluster's [`Application`], in the same batches; see [`Route`].
pub trait Extension: Debug + Send + Sync + 'static {
    /// Runs requests on the store of the leader of a term, and returns an answer for each. Adds its changes to `writes`, which may
    /// already hold those of the application, and must stay within `room` bytes. It does not see these earlier writes,
    /// so it needs tables of its own. If an answer is missing, the whole batch is discarded. Otherwise as [`Application::run`].
    fn run(
        &self,
        leader: (&Store, u64),
        requests: &[Bytes],
        writes: &mut WriteSet,
        room: usize,
    ) -> Vec<Bytes>;

    /// As [`Extension::run`], under the rules of [`Application::run_ahead`]. Default: no answers.
    fn run_ahead(
        &self,
        _leader: (&Store, u64),
        _uncommitted: &Uncommitted,
        _requests: &[Bytes],
        _writes: &mut WriteSet,
        _room: usize,
    ) -> Vec<Bytes> {
        Vec::new()
    }

    /// As [`Application::read`].
    fn read(&self, request: &Bytes) -> Option<Running>;
}

/// Sends the requests that begin with a tag to an extension; see [`ClusterOptions::route`](crate::ClusterOptions::route).
#[derive(Debug, Clone)]
pub struct Route {
    tag: &'static [u8],
    pub(crate) extension: Arc<dyn Extension>,
}

impl Route {
    /// Creates a route. The extension gets its requests with the tag.
    pub fn new(tag: &'static [u8], extension: Arc<dyn Extension>) -> Self {
        Self { tag, extension }
    }

    /// Returns whether a request is for the extension.
    #[must_use]
    pub fn takes(&self, request: &[u8]) -> bool {
        request.starts_with(self.tag)
    }

    /// Runs a batch: first the requests without the tag in `other`, then the rest in the extension. The answers are in
    /// the order of the requests.
    pub fn run(
        &self,
        other: &dyn Application,
        leader: (&Store, u64),
        requests: &[Bytes],
        room: usize,
    ) -> Evaluated {
        self.run_on(other, leader, None, requests, room)
    }

    /// Runs requests in the extension.
    pub(crate) fn extend(
        &self,
        leader: (&Store, u64),
        ahead: Option<&Uncommitted>,
        requests: &[Bytes],
        writes: &mut WriteSet,
        room: usize,
    ) -> Vec<Bytes> {
        match ahead {
            Some(uncommitted) => {
                self.extension.run_ahead(leader, uncommitted, requests, writes, room)
            }
            None => self.extension.run(leader, requests, writes, room),
        }
    }

    pub(crate) fn run_on(
        &self,
        other: &dyn Application,
        (store, term): (&Store, u64),
        ahead: Option<&Uncommitted>,
        requests: &[Bytes],
        room: usize,
    ) -> Evaluated {
        let select = |requests: &[Bytes], is_own| -> Vec<Bytes> {
            requests.iter().filter(|it| self.takes(it) == is_own).cloned().collect()
        };
        let Evaluated { answers, mut writes } = match &select(requests, false)[..] {
            [] => Evaluated::default(),
            others => other.run_on(store, ahead, others, room),
        };
        // The batch ends before the first request that the application did not answer.
        let mut places = requests.iter().enumerate().filter(|(_, it)| !self.takes(it));
        let requests = &requests[..places.nth(answers.len()).map_or(requests.len(), |(at, _)| at)];
        let asked = select(requests, true);
        let own = match asked.is_empty() {
            true => Vec::new(),
            false => self.extend((store, term), ahead, &asked, &mut writes, room),
        };
        if own.len() < asked.len() {
            // Unanswered requests run again, so the writes that the application made for them must not be kept.
            return Evaluated::default();
        }
        let (mut own, mut others) = (own.into_iter(), answers.into_iter());
        let answer = |it: &Bytes| if self.takes(it) { own.next() } else { others.next() };
        Evaluated { answers: requests.iter().map_while(answer).collect(), writes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Head, Write, Writes};
    use slotcask::Options;
    use slotcask_io::sim::env_of;
    use slotcask_io::{SimDisk, SimOptions};

    /// Writes each request as a key, and answers with it, up to `#skip`. As an application, it runs at most two requests.
    #[derive(Debug)]
    struct Echo;

    impl Extension for Echo {
        fn run(
            &self,
            _: (&Store, u64),
            requests: &[Bytes],
            writes: &mut WriteSet,
            _: usize,
        ) -> Vec<Bytes> {
            requests.iter().for_each(|request| writes.delete("t", request));
            requests.iter().take_while(|it| *it != "#skip").cloned().collect()
        }

        fn read(&self, _: &Bytes) -> Option<Running> {
            None
        }
    }

    impl Application for Echo {
        fn run(&self, store: &Store, requests: &[Bytes], room: usize) -> Evaluated {
            let (mut writes, requests) = (WriteSet::new(), &requests[..requests.len().min(2)]);
            Evaluated {
                answers: Extension::run(self, (store, 0), requests, &mut writes, room),
                writes,
            }
        }
    }

    #[test]
    fn a_shared_batch_answers_in_order_and_ends_where_the_application_stops() {
        let env = env_of(1, &SimDisk::new(SimOptions::default()));
        let store = Options::new().log_size(1 << 20).background(false).open_in(env, "/s").unwrap();
        let requests = ["#1", "a", "b", "#2", "c", "#3"].map(Bytes::from);
        let route = Route::new(b"#", Arc::new(Echo));
        let Evaluated { answers, writes } = route.run(&Echo, (&store, 1), &requests, 1 << 20);
        assert_eq!(answers, requests[..4]);
        let deletes = ["a", "b", "#1", "#2"].map(|key| Write::Delete { key: key.as_bytes() });
        assert_eq!(Writes::decode(&writes.encode(Head::default())).unwrap().writes[1..], deletes);

        let requests = ["a", "#skip", "b"].map(Bytes::from);
        let Evaluated { answers, writes } = route.run(&Echo, (&store, 1), &requests, 1 << 20);
        assert!(answers.is_empty() && writes.is_empty(), "`b` would be applied twice");
    }
}
