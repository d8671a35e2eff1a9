//! Futures, on an executor of one thread that belongs to no runtime.

use super::db::{MapChange, Retry};
use super::users::{CITY, EMAIL, user, users};
use super::{HOUR, PATIENCE, open};
use slotcask_testing::wait::block_on_beside;
use std::sync::mpsc::channel;
use std::time::Duration;

/// Like [`block_on_beside`], and checks that the future is `Send`.
fn run_beside<T>(future: impl Future<Output = T> + Send, meanwhile: impl FnMut()) -> T {
    block_on_beside(future, meanwhile)
}

pub fn run<T>(future: impl Future<Output = T> + Send) -> T {
    run_beside(future, || ())
}

#[test]
fn maps_and_indexes_have_futures() {
    let (store, _dir) = open();
    let (users, ann) = (users(&store).unwrap(), user("ann", "Oslo", ""));
    let mut changes = users.watch().start().unwrap();
    run(async {
        let own = users.clone();
        store.run_async(move |_| own.build_indexes()).await.unwrap();
        users
            .put_async(&1, &ann)
            .await
            .and(users.put_async(&2, &("bob", "Oslo", "")).await)
            .unwrap();
        assert_eq!(users.get_async(&1).await.unwrap().as_ref(), Some(&ann));
        assert_eq!(users.range(..).descending().collect_async(1).await.unwrap()[0].0, 2);
        assert_eq!(users.by(&EMAIL).get_async("bob").await.unwrap().unwrap().0, 2);
        assert_eq!(
            users.by(&CITY).all("Oslo").descending().collect_async(9).await.unwrap()[1].0,
            1
        );
        assert_eq!(users.remove_async(&1).await.unwrap().as_ref(), Some(&ann));
        assert!(matches!(changes.recv_async().await, Some(Ok(MapChange::Put { key: 1, .. }))));
    });
}

#[test]
fn a_transaction_leaves_the_executor_free_and_passes_on_a_panic() {
    let (store, _dir) = open();
    let (map, (go, gone)) = (store.map::<u8, u8>("map").unwrap(), channel());
    // The closure can end only after the executor has got its thread back.
    let own = map.clone();
    let transaction = store.transact_async(move |tx| {
        gone.recv_timeout(PATIENCE).map(|()| tx.put(&own, &1, &1)).unwrap()
    });
    run_beside(transaction, || _ = go.send(())).unwrap();
    let panicking =
        std::panic::AssertUnwindSafe(|| run(store.transact_async::<()>(|_| panic!("on purpose"))));
    assert!(std::panic::catch_unwind(panicking).is_err());
    assert_eq!(run(map.get_async(&1)).unwrap(), Some(1));
}

#[test]
fn a_take_waits_for_a_push_a_delay_or_its_end() {
    let (store, _dir) = open();
    let queue = store
        .queue::<u8>("queue", Retry::attempts(2).backoff(Duration::from_millis(20), HOUR))
        .unwrap();
    assert!(run(queue.take_async(1, HOUR, Duration::from_millis(20))).unwrap().is_empty());
    // The job is due at once, or only after the take has begun to wait.
    for delay in 0..4 {
        let mut pending = 0;
        let push = || {
            pending += 1;
            if pending == 1 {
                queue.push_after(&delay, Duration::from_millis(u64::from(delay) * 10)).unwrap();
            }
        };
        let mut job = run_beside(queue.take_async(1, HOUR, HOUR), push).unwrap().remove(0);
        run(async {
            queue.extend_async(&mut job, HOUR).await.unwrap();
            assert!(queue.retry_async(&job).await.unwrap());
            let job = queue.take_async(1, HOUR, HOUR).await.unwrap().remove(0);
            assert_eq!((job.body, job.attempt()), (delay, 2));
            queue.ack_async(&job).await.unwrap();
        });
    }
    run(queue.push_async(&9)).unwrap();
    assert_eq!(queue.len().unwrap(), 1);
}
