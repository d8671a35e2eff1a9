//! The operations that need the store's threads: futures, watches, waiting workers and a follower.

use super::{done, store::options};
use crate::meter::{Meter, settle};
use crate::scale::Axis;
use crate::{Outcome, Run};
use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Retry, Store};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(300);

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = std::pin::pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(answer) => return answer,
            Poll::Pending => thread::park(),
        }
    }
}

pub fn measure(meter: &mut Meter<'_>, run: &Run<'_>) -> Outcome<()> {
    let store = &options(run.is_cold).open(run.dir.join("store"))?;
    let (table, waiters) = (store.cask("changing")?, run.scale.of(Axis::Waiters));
    // The first write begins the upkeep that the last run has left.
    table.put("key", "value")?;
    store.checkpoint()?;
    store.merge()?;
    settle(std::process::id())?;
    let watch = |key: String| table.watch().prefix(key).start();
    let _others =
        (0..waiters).map(|number| watch(format!("{number}/"))).collect::<Result<Vec<_>, _>>()?;
    meter.calls("store: awaited put", &mut |_| done(block_on(table.write("key", "value")?)))?;
    meter.calls("watch: start", &mut |_| done(watch("brief".to_owned())))?;
    let mut watcher = watch("watched".to_owned())?;
    meter.calls("watch: event", &mut |_| {
        table.write("watched", "value")?.wait()?;
        watcher.recv_timeout(LIMIT).map(drop).ok_or_else(|| "no event".into())
    })?;
    settle(std::process::id())?;
    meter.rounds("store: idle threads", &mut |_| {
        thread::sleep(Duration::from_millis(100));
        Ok(())
    })?;
    follower(meter, store, run)?;
    workers(meter, store, waiters)
}

fn follower(meter: &mut Meter<'_>, store: &Store, run: &Run<'_>) -> Outcome<()> {
    let leader = Leader::start(store, LeaderOptions::new("127.0.0.1:0".parse()?))?;
    let options = FollowerOptions::new().store(options(run.is_cold));
    let mut started = None;
    meter.once("store: first copy", &mut || {
        let follower =
            Follower::start(run.dir.join("copy"), leader.address().to_string(), options.clone())?;
        started = follower.wait_until_current(LIMIT).then_some(follower);
        Ok(())
    })?;
    let (follower, table) = (started.ok_or("no first copy")?, store.cask("changing")?);
    meter.rounds("follower: catching up", &mut |_| {
        (0..100_u64).try_for_each(|number| table.put(number.to_le_bytes(), [1; 100]))?;
        let last = table.write("key", "value")?;
        let sequence = last.sequence();
        last.wait()?;
        follower
            .wait_for(0, sequence, LIMIT)
            .then_some(())
            .ok_or_else(|| "the follower lags".into())
    })
}

/// Closes the store, which ends the workers.
fn workers(meter: &mut Meter<'_>, store: &Store, count: u64) -> Outcome<()> {
    let queue = &store.queue::<u64>("workers", Retry::attempts(1))?;
    let (report, reports) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..count {
            let report = report.clone();
            scope.spawn(move || {
                let mut jobs = queue.take(1, LIMIT, Duration::ZERO);
                while let Ok(taken) = jobs {
                    _ = report.send(taken.iter().try_for_each(|job| queue.ack(job)));
                    jobs = queue.take(1, LIMIT, LIMIT);
                }
            });
        }
        let finished = || done(reports.recv_timeout(LIMIT)?);
        // A job that comes before the workers sleep needs no flush to wake them, and costs half as much.
        let rest = || done(store.sync()).map(|()| thread::sleep(Duration::from_millis(20)));
        let measured = (0..count).try_for_each(|_| finished()).and_then(|()| {
            rest()?;
            meter.calls("queue: job for waiting workers", &mut |number| {
                queue.push(&number)?;
                finished().and_then(|()| rest())
            })
        });
        done(store.close()).and(measured)
    })
}
