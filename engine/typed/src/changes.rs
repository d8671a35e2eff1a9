//! Typed watches: the changes of a map, with decoded keys and values.

use crate::bounds::{KeyPrefix, KeyRange, Span, span_of_prefix};
use crate::byte_table::ReadRows;
use crate::futures::{AsyncRows, offload};
use crate::key::{AsKey, Key, Malformed};
use crate::map::Map;
use crate::value::Value;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound::Included;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Tells whether a change has removed an encoded key.
type Removes = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// A change of a map with keys `K` and values `V`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum MapChange<K, V> {
    /// A key has a new value.
    Put {
        /// The key that was written.
        key: K,
        /// The new value.
        value: V,
    },
    /// A key was deleted. In a cluster, the end of its lease counts as a delete.
    Delete {
        /// The deleted key.
        key: K,
    },
    /// The value of a key has expired, or was evicted.
    Expire {
        /// The key that has lost its value.
        key: K,
    },
    /// A range of keys was deleted, or the map was cleared.
    Removed(Removed<K>),
    /// Values have expired, and the log does not name their keys: check those that have a time to live. A watch gets this
    /// if it starts from an earlier position, or if the store had to free the rows before it could name them.
    Unnamed,
    /// All changes up to [`Changes::position`] have been reported; see [`MapWatch::progress`].
    Progress,
    /// Any row may have changed, because the follower has replaced its copy or was promoted. Discard what you derived
    /// from the map, and read it again. The watch goes on with the changes after this moment.
    Reread,
}

/// The keys that a range delete or a clear has removed.
pub struct Removed<K>(Removes, PhantomData<fn() -> K>);

impl<K> Removed<K> {
    /// Returns whether the change removes `key`, if the map had it.
    pub fn contains<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> bool {
        key.lend(|key| self.0(key))
    }
}

impl<K> Clone for Removed<K> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0), PhantomData)
    }
}

impl<K> fmt::Debug for Removed<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Removed").finish_non_exhaustive()
    }
}

/// A change of a table of bytes.
pub type RowChange = MapChange<Arc<[u8]>, Arc<[u8]>>;

impl RowChange {
    /// The removal of the keys for which `removes` returns true.
    pub fn removal(removes: impl Fn(&[u8]) -> bool + Send + Sync + 'static) -> Self {
        Self::Removed(Removed(Arc::new(removes), PhantomData))
    }

    fn decode<K: Key, V: Value>(self) -> Result<MapChange<K, V::Item>, Malformed> {
        Ok(match self {
            Self::Put { key, value } => {
                MapChange::Put { key: K::of_bytes(&key)?, value: V::of_value(&value)? }
            }
            Self::Delete { key } => MapChange::Delete { key: K::of_bytes(&key)? },
            Self::Expire { key } => MapChange::Expire { key: K::of_bytes(&key)? },
            Self::Removed(removed) => MapChange::Removed(Removed(removed.0, PhantomData)),
            Self::Unnamed => MapChange::Unnamed,
            Self::Progress => MapChange::Progress,
            Self::Reread => MapChange::Reread,
        })
    }
}

/// The encoded keys that a watch covers.
#[derive(Debug, Clone)]
pub enum Watched {
    /// One key.
    Key(Vec<u8>),
    /// The keys that begin with these bytes.
    Prefix(Vec<u8>),
}

impl Watched {
    /// The keys as a range.
    #[must_use]
    pub fn span(&self) -> Span {
        match self {
            Self::Key(key) => (Included(key.clone()), Included(key.clone())),
            Self::Prefix(prefix) => span_of_prefix(prefix.clone()),
        }
    }
}

/// The request for a watch of a table of bytes, with positions `P`.
#[derive(Debug, Clone)]
pub struct WatchRequest<P> {
    /// The watched keys.
    pub keys: Watched,
    /// Watches this range instead of `keys`.
    pub range: Option<Span>,
    /// Starts after this position instead of now.
    pub from: Option<P>,
    /// Interval of [`MapChange::Progress`].
    pub progress: Option<Duration>,
    /// Also reads the rows at the start of the watch, and ignores `from`.
    pub scans: bool,
}

/// The encoded rows at the start of a watch, in key order, and its watcher `W`.
pub type Started<W> = (Vec<(Vec<u8>, Vec<u8>)>, W);

/// A table of bytes that can be watched. Implement at least one of the two methods.
pub trait WatchRows: ReadRows {
    /// A place in the table's changes.
    type Position;
    /// A running watch.
    type Watcher: RowWatcher<Error = Self::Error, Position = Self::Position>;

    /// Starts a watch, now or after a position.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn watch(
        &self,
        keys: Watched,
        from: Option<Self::Position>,
    ) -> Result<Self::Watcher, Self::Error> {
        Ok(self
            .start_watch(WatchRequest { keys, range: None, from, progress: None, scans: false })?
            .1)
    }

    /// Starts a watch with all options.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn start_watch(
        &self,
        request: WatchRequest<Self::Position>,
    ) -> Result<Started<Self::Watcher>, Self::Error> {
        let WatchRequest { keys, range: None, from, progress: None, scans: false } = request else {
            let reason = "this table has no watches with a range, a scan or progress".into();
            return Err(self.malformed(Malformed { expected: "a watch".into(), reason }));
        };
        Ok((Vec::new(), self.watch(keys, from)?))
    }
}

/// A watch of a table of bytes. An error is its last item.
pub trait RowWatcher: Send + Unpin + 'static {
    /// Error type.
    type Error;
    /// A place in the table's changes.
    type Position;

    /// Waits for the next change; `None` after `timeout`, and after the end.
    fn recv_timeout(&mut self, timeout: Duration) -> Option<Result<RowChange, Self::Error>>;

    /// Polls for the next change; `None` after the end.
    fn poll_recv(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<RowChange, Self::Error>>>;

    /// Returns whether the last item was taken.
    fn has_ended(&self) -> bool;

    /// The position after the last change that was taken.
    fn position(&self) -> Self::Position;
}

/// A watch that has not started yet; see [`Map::watch`].
#[must_use = "start begins the watch"]
pub struct MapWatch<K, V, R: WatchRows> {
    map: Map<K, V, R>,
    request: WatchRequest<R::Position>,
}

impl<K, V, R: WatchRows + Clone> Map<K, V, R> {
    /// Prepares a watch, which reports the durable changes of the map in order: `for change in map.watch().start()?`.
    pub fn watch(&self) -> MapWatch<K, V, R> {
        let keys = Watched::Prefix(Vec::new());
        let request = WatchRequest { keys, range: None, from: None, progress: None, scans: false };
        MapWatch { map: self.clone(), request }
    }
}

/// The pairs of a map in key order, and its later changes.
type Scanned<K, V, R> = (Vec<(K, <V as Value>::Item)>, Changes<K, V, R>);

impl<K, V, R: WatchRows> MapWatch<K, V, R> {
    /// Watches a single key.
    pub fn key<Q: AsKey<K> + ?Sized>(mut self, key: &Q) -> Self {
        (self.request.keys, self.request.range) = (Watched::Key(key.to_bytes()), None);
        self
    }

    /// Watches the keys that [`Map::prefix`] finds.
    pub fn prefix<P: KeyPrefix<K> + ?Sized>(mut self, prefix: &P) -> Self {
        let mut bytes = Vec::new();
        prefix.write_prefix(&mut bytes);
        (self.request.keys, self.request.range) = (Watched::Prefix(bytes), None);
        self
    }

    /// Watches the keys that [`Map::range`] finds.
    pub fn range(mut self, range: impl KeyRange<K>) -> Self {
        self.request.range = Some(range.span());
        self
    }

    /// Continues after a position from [`Changes::position`], also after a restart.
    pub fn from(mut self, position: R::Position) -> Self {
        self.request.from = Some(position);
        self
    }

    /// Reports [`MapChange::Progress`] at this interval while no change waits, so that a loop over a quiet map can save
    /// its position. Default, or zero: never.
    pub fn progress(mut self, interval: Duration) -> Self {
        // A longer interval could overflow a clock.
        let interval = interval.min(Duration::from_secs(u32::MAX.into()));
        self.request.progress = Some(interval).filter(|interval| !interval.is_zero());
        self
    }

    /// Begins the watch.
    ///
    /// # Errors
    /// If the map cannot be read, or the changes after the position are no longer kept.
    pub fn start(self) -> Result<Changes<K, V, R>, R::Error> {
        Ok(Changes { watcher: self.map.table().start_watch(self.request)?.1, map: self.map })
    }
}

impl<K: Key, V: Value, R: WatchRows> MapWatch<K, V, R> {
    /// Returns the watched pairs in key order, and all later changes. No change is missed or reported twice. The pairs
    /// are held in memory, and a position given to `from` is ignored.
    ///
    /// # Errors
    /// If the map cannot be read, or a row cannot be decoded.
    pub fn scan(self) -> Result<Scanned<K, V, R>, R::Error> {
        let Self { map, request } = self;
        let (rows, watcher) = map.table().start_watch(WatchRequest { scans: true, ..request })?;
        let pairs =
            rows.into_iter().map(|(key, value)| Ok((K::of_bytes(&key)?, V::of_value(&value)?)));
        let pairs: Result<_, Malformed> = pairs.collect();
        Ok((pairs.map_err(|error| map.table().malformed(error))?, Changes { map, watcher }))
    }

    /// As [`MapWatch::scan`], but reads on another thread.
    ///
    /// # Errors
    /// As [`MapWatch::scan`].
    pub async fn scan_async(self) -> Result<Scanned<K, V, R>, R::Error>
    where
        K: Send + 'static,
        V: Value<Item: Send> + 'static,
        R: AsyncRows + WatchRows<Position: Send>,
    {
        let table = self.map.table().clone();
        offload(|work| table.spawn(work), move || self.scan()).await
    }
}

/// The changes of a map. As an iterator it waits for each change; it is also a `Stream` for any executor. When the watch
/// ends, its last item is an error with the reason. A row that cannot be decoded is an error too, but the watch goes on.
pub struct Changes<K, V, R: WatchRows> {
    map: Map<K, V, R>,
    watcher: R::Watcher,
}

type Next<K, V, R> = Option<Result<MapChange<K, <V as Value>::Item>, <R as ReadRows>::Error>>;

impl<K: Key, V: Value, R: WatchRows> Changes<K, V, R> {
    fn decode(&self, next: Option<Result<RowChange, R::Error>>) -> Next<K, V, R> {
        let malformed = |error| self.map.table().malformed(error);
        Some(next?.and_then(|change| change.decode::<K, V>().map_err(malformed)))
    }

    /// Waits up to `timeout` for the next change. [`Changes::has_ended`] distinguishes a timeout from the end.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Next<K, V, R> {
        let next = self.watcher.recv_timeout(timeout);
        self.decode(next)
    }

    /// Waits for the next change without blocking the thread; `None` after the end.
    pub async fn recv_async(&mut self) -> Next<K, V, R> {
        let next = std::future::poll_fn(|context| self.watcher.poll_recv(context)).await;
        self.decode(next)
    }

    /// Returns whether the last item was taken.
    pub fn has_ended(&self) -> bool {
        self.watcher.has_ended()
    }

    /// The position after the last change that was taken. It also moves while only other keys change, so save it before
    /// the program ends. `to_string` and `parse` convert it to text and back.
    pub fn position(&self) -> R::Position {
        self.watcher.position()
    }
}

impl<K: Key, V: Value, R: WatchRows> Iterator for Changes<K, V, R> {
    type Item = Result<MapChange<K, V::Item>, R::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let next = self.recv_timeout(Duration::from_secs(3600));
            if next.is_some() || self.has_ended() {
                return next;
            }
        }
    }
}

impl<K: Key, V: Value, R: WatchRows + Unpin> futures_core::Stream for Changes<K, V, R> {
    type Item = Result<MapChange<K, V::Item>, R::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.watcher.poll_recv(context).map(|next| self.decode(next))
    }
}

impl<K, V, R: WatchRows> fmt::Debug for MapWatch<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapWatch").field("keys", &self.request.keys).finish_non_exhaustive()
    }
}

impl<K, V, R: WatchRows> fmt::Debug for Changes<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}
