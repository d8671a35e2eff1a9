//! A list in pieces. It never copies more than a piece to grow, and it frees memory as it shrinks.

/// Number of entries in a full piece.
const PIECE: usize = 1024;

/// The entries of one interval of expiry times.
#[derive(Debug)]
pub(super) struct Entries<T> {
    /// Pieces of exactly [`PIECE`] entries.
    full: Vec<Vec<T>>,
    /// The entries after them. Empty only if the list is empty.
    last: Vec<T>,
}

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self { full: Vec::new(), last: Vec::new() }
    }
}

impl<T> Entries<T> {
    pub(super) const fn len(&self) -> usize {
        self.full.len() * PIECE + self.last.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Number of entries that the allocated memory can hold.
    pub(super) const fn capacity(&self) -> usize {
        self.full.len() * PIECE + self.last.capacity()
    }

    #[inline]
    pub(super) fn push(&mut self, entry: T) {
        if self.last.len() == self.last.capacity() {
            self.grow();
        }
        self.last.push(entry);
    }

    /// Makes room for an eighth more entries, or for a piece.
    fn grow(&mut self) {
        let step = (self.len() / 8).max(4);
        if self.last.len() == PIECE {
            self.full.push(std::mem::take(&mut self.last));
        }
        self.last.reserve_exact(step.min(PIECE - self.last.len()));
    }

    /// Moves up to `count` of the last entries to `taken`.
    pub(super) fn take_last(&mut self, count: usize, taken: &mut Vec<T>) {
        taken.extend(self.last.drain(self.last.len().saturating_sub(count)..));
        self.refill();
    }

    /// Removes the entry at index `at`, and puts the last entry in its place.
    pub(super) fn swap_remove(&mut self, at: usize) {
        match self.full.get_mut(at / PIECE) {
            Some(piece) => piece[at % PIECE] = self.last.pop().expect("the list is not empty"),
            None => drop(self.last.swap_remove(at % PIECE)),
        }
        self.refill();
    }

    fn refill(&mut self) {
        if self.last.is_empty() {
            self.last = self.full.pop().unwrap_or_default();
        }
    }

    pub(super) fn get(&self, at: usize) -> &T {
        &self.full.get(at / PIECE).unwrap_or(&self.last)[at % PIECE]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.full.iter().flatten().chain(&self.last)
    }

    /// Returns all entries, and frees each piece when it has been read.
    pub(super) fn into_all(self) -> impl Iterator<Item = T> {
        self.full.into_iter().flatten().chain(self.last)
    }
}

impl<T> Extend<T> for Entries<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, entries: I) {
        entries.into_iter().for_each(|entry| self.push(entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_behave_like_a_vector() {
        let (mut entries, mut model) = (Entries::default(), Vec::from_iter(0..5 * PIECE));
        entries.extend(0..5 * PIECE);
        while !model.is_empty() {
            let at = model.len() * 7919 % 4999 % model.len();
            assert_eq!((entries.get(at), entries.len()), (&model[at], model.len()));
            entries.swap_remove(at);
            model.swap_remove(at);
            let mut taken = Vec::new();
            entries.take_last(100, &mut taken);
            assert_eq!(taken, model.split_off(model.len() - taken.len()));
            assert!(entries.iter().eq(&model) && entries.capacity() <= model.len() + PIECE);
        }
        assert!(entries.is_empty());
    }
}
