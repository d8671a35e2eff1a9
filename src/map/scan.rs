//! The scans behind the iterators of typed maps.

use crate::error_fuse::ErrorFuse;
use crate::ordered::{OrderedTable, Pair, Range};
use slotcask_shard::Result;

/// The rows of a map, as bytes.
pub struct Scan(Rows);

enum Rows {
    Lent(Box<dyn Lend>),
    Owned(Box<dyn Iterator<Item = Result<Pair>> + Send + Sync>),
}

/// A scan that returns rows without allocating.
trait Lend: Send + Sync {
    /// See [`Range::next_at_once`].
    fn next_at_once(&mut self) -> Option<(&[u8], &[u8])>;

    fn next_lent(&mut self) -> Option<Result<(&[u8], &[u8])>>;
}

impl<T: OrderedTable + Send + Sync> Lend for (Range<T>, ErrorFuse) {
    fn next_at_once(&mut self) -> Option<(&[u8], &[u8])> {
        self.0.next_at_once()
    }

    fn next_lent(&mut self) -> Option<Result<(&[u8], &[u8])>> {
        self.1.item(self.0.next_ref())
    }
}

impl Scan {
    pub(crate) fn of_range<T: OrderedTable + Send + Sync + 'static>(range: Range<T>) -> Self {
        Self(Rows::Lent(Box::new((range, ErrorFuse::default()))))
    }

    /// The keys of a range, with empty values.
    pub(crate) fn of_keys<T: OrderedTable + Send + Sync + 'static>(range: Range<T>) -> Self {
        Self::of(range.keys().map(|key| Ok((key?, Vec::new()))))
    }

    pub(crate) fn of(pairs: impl Iterator<Item = Result<Pair>> + Send + Sync + 'static) -> Self {
        Self(Rows::Owned(Box::new(pairs)))
    }

    /// Passes the next row to `f`. Returns `None` at the end.
    #[inline]
    pub(crate) fn next_with<T>(&mut self, f: impl FnOnce(&[u8], &[u8]) -> T) -> Option<Result<T>> {
        // One call of `f`, so that it is inlined.
        let owned;
        let (key, value) = match &mut self.0 {
            Rows::Lent(rows) => match rows.next_at_once() {
                Some(pair) => pair,
                None => match rows.next_lent()? {
                    Ok(pair) => pair,
                    Err(error) => return Some(Err(error)),
                },
            },
            Rows::Owned(rows) => match rows.next()? {
                Ok(pair) => {
                    owned = pair;
                    (&*owned.0, &*owned.1)
                }
                Err(error) => return Some(Err(error)),
            },
        };
        Some(Ok(f(key, value)))
    }
}

impl Iterator for Scan {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_with(|key, value| (key.to_vec(), value.to_vec()))
    }
}
