//! The methods of maps as futures for any executor. Work that may block runs on a thread that the table provides.

use crate::byte_table::{ReadRows, Rows};
use crate::key::{AsKey, Key};
use crate::map::Map;
use crate::pairs::Pairs;
use crate::value::{AsValue, Value};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

/// Work for another thread.
pub type Work = Box<dyn FnOnce() + Send>;

/// A table of bytes with threads for the work of futures.
pub trait AsyncRows: ReadRows<Error: Send> + Clone + Send + Sync + 'static {
    /// As [`ReadRows::get_with`], if that needs no wait for a disk or a network. Otherwise returns `None`.
    fn get_at_once<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Option<Result<Option<T>, Self::Error>>;

    /// Runs `work` on another thread.
    ///
    /// # Errors
    /// If there is no such thread.
    fn spawn(&self, work: Work) -> Result<(), Self::Error>;
}

/// Runs `f` on the thread to which `spawn` passes it. A panic of `f` continues in the future.
///
/// # Errors
/// Errors of `spawn` and of `f`.
pub async fn offload<T: Send + 'static, E: Send + 'static>(
    spawn: impl FnOnce(Work) -> Result<(), E>,
    f: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    let ours = Arc::new(Mutex::new((None, None::<Waker>)));
    let theirs = Arc::clone(&ours);
    spawn(Box::new(move || {
        let result = catch_unwind(AssertUnwindSafe(f));
        let mut state = theirs.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 = Some(result);
        let waker = state.1.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }))?;
    let result = std::future::poll_fn(|context| {
        let mut state = ours.lock().unwrap_or_else(PoisonError::into_inner);
        state.1 = Some(context.waker().clone());
        state.0.take().map_or(Poll::Pending, Poll::Ready)
    });
    result.await.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Futures. They work on any executor, and never block its thread. Once polled, a write goes on even if its future is
/// dropped.
#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<K: Key + 'static, V: Value + 'static, R, Error: Send + 'static> Map<K, V, R>
where
    R: AsyncRows<Error = Error>,
{
    /// As [`Map::get`]. In a store, a value that is in memory is returned at the first poll.
    #[inline]
    pub async fn get_async<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<Option<V::Item>, Error> {
        if let Some(value) = key.lend(|key| self.table().get_at_once(key, V::of_value)) {
            return value?.map(|value| self.typed(value)).transpose();
        }
        let value = Box::pin(self.read_elsewhere(key.to_bytes())).await?;
        value.map(|value| self.typed(V::of_value(&value))).transpose()
    }

    #[cold]
    async fn read_elsewhere(&self, key: Vec<u8>) -> Result<Option<Vec<u8>>, Error> {
        self.run_async(move |map| map.table().get_with(&key, <[u8]>::to_vec)).await
    }

    /// Runs any blocking calls of this map on another thread:
    /// `hits.run_async(|hits| hits.modify("home", 0, |count| *count += 1)).await`.
    pub async fn run_async<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let map = self.clone();
        offload(|work| self.table().spawn(work), move || f(&map)).await
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<K: Key + 'static, V: Value + 'static, R, Error: Send + 'static, WriteOptions> Map<K, V, R>
where
    R: AsyncRows<Error = Error> + Rows<Options = WriteOptions>,
    WriteOptions: Default + Clone + Send + Sync + 'static,
{
    /// As [`Map::put`].
    pub async fn put_async<Q, W>(&self, key: &Q, value: &W) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.put_with_async(key, value, &WriteOptions::default()).await
    }

    /// As [`Map::put_with`].
    pub async fn put_with_async<Q, W>(
        &self,
        key: &Q,
        value: &W,
        options: &WriteOptions,
    ) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let (key, value) = (key.to_bytes(), self.storable(value.to_value())?);
        let options = options.clone();
        self.run_async(move |map| map.table().put(&key, &value, &options)).await
    }

    /// As [`Map::remove`].
    pub async fn remove_async<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
    ) -> Result<Option<V::Item>, Error>
    where
        V::Item: Send,
    {
        let key = key.to_bytes();
        self.run_async(move |map| {
            map.table().take(&key, &WriteOptions::default(), |value| map.typed(V::of_value(value)))
        })
        .await
    }

    /// As [`Map::delete`].
    pub async fn delete_async<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<bool, Error> {
        let key = key.to_bytes();
        let delete = move |map: &Self| map.table().take(&key, &WriteOptions::default(), |_| Ok(()));
        Ok(self.run_async(delete).await?.is_some())
    }

    /// As [`Map::update`]. `f` runs on another thread.
    pub async fn update_async<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        f: impl FnMut(Option<V::Item>) -> Option<V::Item> + Send + 'static,
    ) -> Result<Option<V::Item>, Error>
    where
        V::Item: Send,
    {
        let key = key.to_bytes();
        self.run_async(move |map| map.update_by::<Vec<u8>, _>(&key, None, f)).await
    }
}

impl<K: Key + Send + 'static, V: Value<Item: Send> + 'static, R> Pairs<K, V, R>
where
    R: AsyncRows<Scan: Send>,
{
    /// Reads the first `limit` pairs on another thread: `map.range(10..).collect_async(100).await`. For the last pairs,
    /// call [`Pairs::descending`] first.
    ///
    /// # Errors
    /// The first error of the iterator.
    pub async fn collect_async(self, limit: usize) -> Result<Vec<(K, V::Item)>, R::Error> {
        let table = self.ends.table.clone();
        offload(|work| table.spawn(work), move || self.take(limit).collect()).await
    }
}
