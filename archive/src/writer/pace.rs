//! Chooses how many objects to put at once. On a thin connection, many puts would share it and all time out.

use crate::bucket::{Bucket, Sealed};
use crate::error::Result;
use crate::lines::WINDOW;
use std::time::Duration;

/// Puts that take less time leave room for more at once.
const QUICK: Duration = Duration::from_secs(5);

/// The number of objects for the next call.
#[derive(Debug)]
pub(super) struct Pace(usize);

impl Default for Pace {
    fn default() -> Self {
        Self(WINDOW as usize)
    }
}

impl Pace {
    /// Puts the first of `objects`. Returns one result for each that it has tried.
    pub(super) fn put<'a>(
        &mut self,
        bucket: &Bucket,
        objects: impl IntoIterator<Item = &'a Sealed>,
    ) -> Vec<Result<()>> {
        let (objects, began): (Vec<_>, _) =
            (objects.into_iter().take(self.0).collect(), bucket.env.clock.monotonic());
        if objects.is_empty() {
            return Vec::new();
        }
        let results = bucket.put_all(&objects);
        if results.iter().any(Result::is_err) {
            self.0 = 1;
        } else if bucket.env.clock.monotonic() < began + QUICK {
            self.0 = (self.0 * 2).min(WINDOW as usize);
        }
        results
    }
}
