//! Iteration over the pairs of a map.

use crate::bounds::Span;
use crate::byte_table::ReadRows;
use crate::key::Key;
use crate::value::Value;
use std::fmt;
use std::marker::PhantomData;

/// Iterator over the pairs of a range, in key order. Each item is a `Result`, so that an error is not mistaken for the
/// end: `for pair in &map { let (key, value) = pair?; .. }`.
///
/// [`Map::iter`](crate::Map::iter) returns the pairs as they were at the first call of `next`. Under concurrent writes,
/// a range is only weakly consistent: each pair existed at some moment of the iteration, and no key is returned twice.
pub struct Pairs<K, V, R: ReadRows> {
    table: R,
    /// The key range; `None` for all pairs.
    span: Option<Span>,
    descending: bool,
    scan: Option<R::Scan>,
    ended: bool,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V, R: ReadRows> fmt::Debug for Pairs<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pairs").field("descending", &self.descending).finish_non_exhaustive()
    }
}

impl<K, V, R: ReadRows> Pairs<K, V, R> {
    pub(crate) fn new(table: R, span: Option<Span>) -> Self {
        Self { table, span, descending: false, scan: None, ended: false, types: PhantomData }
    }

    /// Restarts the iteration in descending key order. A second call reverses the order again.
    #[must_use]
    pub fn descending(mut self) -> Self {
        (self.descending, self.scan) = (!self.descending, None);
        self
    }
}

impl<K: Key, V: Value, R: ReadRows> Iterator for Pairs<K, V, R> {
    type Item = Result<(K, V::Item), R::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let scan = match &mut self.scan {
            Some(scan) => scan,
            scan => match match &self.span {
                Some(span) => self.table.scan(span.clone(), self.descending),
                None => self.table.scan_all(self.descending),
            } {
                Ok(new) => scan.insert(new),
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            },
        };
        let pair = R::next_with(scan, |key, value| Ok((K::of_bytes(key)?, V::of_value(value)?)))?;
        Some(pair.and_then(|pair| pair.map_err(|error| self.table.malformed(error))))
    }
}
