//! Ends iterators after an error that would repeat for ever.

use slotcask_shard::{Error, Result};

/// Set once an iterator has returned an error that would repeat for ever.
#[derive(Debug, Default)]
pub(crate) struct ErrorFuse(bool);

impl ErrorFuse {
    /// Converts the result of a read into the next item. Errors that concern a single pair do not end the iterator; any
    /// other error is returned once.
    pub(crate) fn item<T>(&mut self, next: Result<Option<T>>) -> Option<Result<T>> {
        match next {
            Ok(item) => item.map(Ok),
            Err(_) if self.0 => None,
            Err(error) => {
                self.0 = !matches!(error, Error::Corrupt { .. } | Error::Io(_));
                Some(Err(error))
            }
        }
    }
}
