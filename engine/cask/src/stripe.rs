//! A stripe of a keydir: an ordered hash table (Amble and Knuth, "Ordered hash tables", 1974).
//!
//! Invariants:
//!  - Entries are sorted by their stored hash bits across the whole array, ignoring empty
//!    positions.
//!  - Each entry lies at or after its home, with no empty position in between.
//!
//! The *home* of an entry is the position where probing starts. It increases with the entry's
//! stored bits, which makes the two invariants compatible. A search stops at the first larger
//! entry, and a stripe is rebuilt in one pass.

use crate::hash::STRIPES;
use crate::location::Location;
use slotcask_io::{STEP_WORDS, Words};
use std::sync::atomic::{AtomicU64, Ordering};

/// An entry: 64 bits of the key's hash, and the location of its record. A location of 0 marks an
/// empty position.
#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    stored: u64,
    place: u64,
}

/// A stripe grows when it has more than this number of entries per 16 homes.
const FULL: usize = 14;
/// The higher load limit that applies if growing would allocate memory for all stripes. It lets the
/// few fullest stripes wait for the others.
const FULL_ALONE: usize = 15;
/// The denominator of both load limits.
const FULL_OF: usize = 16;
/// A stripe grows by the factor 9/8. Larger steps would waste memory permanently; smaller steps only cost the time to
/// move entries more often.
const GROWTH: (usize, usize) = (9, 8);
const HOMES_MIN: usize = 8;
/// Number of overflow positions after the last home.
const SLACK: usize = 32;
/// Like [`SLACK`], for a stripe that is smaller than a piece.
const SLACK_SMALL: usize = 16;
/// Number of words in an entry.
const WORDS: usize = 2;
/// Number of words in a cache line.
const LINE_WORDS: usize = 8;
/// Number of cache lines to prefetch for inserting a new key. In a nearly full stripe, an insert
/// shifts tens of entries.
const LINES_AHEAD: usize = 4;
/// Number of cache lines to prefetch for a search, which reads about five entries in a nearly full stripe.
const LINES_OF_SEARCH: usize = 2;
/// Number of words in a piece (2 KiB). Each allocation step of the keydir provides one piece per
/// stripe.
const PIECE_WORDS: usize = STEP_WORDS / STRIPES;
/// Number of entries in a piece.
const PIECE: usize = PIECE_WORDS / WORDS;

/// The memory of a stripe: one piece from each allocation step of the keydir. Hashes are evenly
/// distributed, so all stripes grow at about the same time. Piece *n* of every stripe can therefore
/// lie in step *n*, at an offset given by the stripe's number, and no table of pieces is needed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room<'a> {
    pub words: &'a Words,
    /// Number of the stripe.
    pub stripe: usize,
}

/// One stripe of a keydir. Its lock orders all access; the words are atomic only because [`Words`]
/// requires it.
#[derive(Debug, Default)]
pub(crate) struct Stripe {
    /// All entries, while they fit in less than a piece. Empty when the entries are in pieces.
    small: Box<[AtomicU64]>,
    homes: u32,
    len: u32,
}

impl Entry {
    #[inline]
    fn load(words: &[AtomicU64]) -> Self {
        let (stored, place) = (&words[0], &words[1]);
        Self { stored: stored.load(Ordering::Relaxed), place: place.load(Ordering::Relaxed) }
    }

    #[inline]
    fn store(self, words: &[AtomicU64]) {
        words[0].store(self.stored, Ordering::Relaxed);
        words[1].store(self.place, Ordering::Relaxed);
    }
}

impl Room<'_> {
    #[inline]
    fn piece(&self, number: usize) -> &[AtomicU64] {
        let from = self.stripe * PIECE_WORDS;
        self.words.step(number).get(from..from + PIECE_WORDS).unwrap_or_default()
    }
}

impl Stripe {
    #[inline]
    fn home(&self, stored: u64) -> usize {
        home(stored, self.homes as usize)
    }

    /// The words of a piece, or of `small` for piece 0. Empty after the last piece.
    #[inline]
    fn piece<'a>(&'a self, room: &'a Room<'_>, number: usize) -> &'a [AtomicU64] {
        match (self.small.is_empty(), number) {
            (true, _) => room.piece(number),
            (false, 0) => &self.small,
            (false, _) => &[],
        }
    }

    /// The words of an entry.
    #[inline]
    fn words<'a>(&'a self, room: &'a Room<'_>, at: usize) -> Option<&'a [AtomicU64]> {
        let within = at % PIECE * WORDS;
        self.piece(room, at / PIECE).get(within..within + WORDS)
    }

    #[inline]
    fn entry(&self, room: &Room<'_>, at: usize) -> Option<Entry> {
        self.words(room, at).map(Entry::load)
    }

    fn set(&self, room: &Room<'_>, at: usize, entry: Entry) {
        entry.store(self.words(room, at).expect("there is room"));
    }

    /// Finds `stored`. Returns `Ok` with its position and record location, or `Err` with the
    /// position where it would be inserted.
    #[inline]
    fn search(&self, room: &Room<'_>, stored: u64) -> Result<(usize, u64), usize> {
        let mut at = self.home(stored);
        let (mut piece, mut within) = (at / PIECE, at % PIECE);
        loop {
            let words = self.piece(room, piece);
            let Some(rest @ [_, ..]) = words.get(within * WORDS..) else { return Err(at) };
            for words in rest.as_chunks::<WORDS>().0 {
                let entry = Entry::load(words);
                if entry.place == 0 || entry.stored > stored {
                    return Err(at);
                }
                if entry.stored == stored {
                    return Ok((at, entry.place));
                }
                at += 1;
            }
            (piece, within) = (piece + 1, 0);
        }
    }

    #[inline]
    pub(crate) fn get(&self, room: &Room<'_>, stored: u64) -> Option<Location> {
        let (_, place) = self.search(room, stored).ok()?;
        Location::from_bits(place)
    }

    /// Prefetches the memory that a search will probably read.
    #[inline]
    pub(crate) fn prefetch(&self, room: &Room<'_>, stored: u64) {
        let home = self.home(stored);
        let words = self.piece(room, home / PIECE).get(home % PIECE * WORDS..).unwrap_or_default();
        for line in words.chunks(LINE_WORDS).take(LINES_OF_SEARCH) {
            slotcask_io::prefetch(&line[0]);
        }
    }

    /// Like [`Stripe::prefetch`], including the entries that a put of a new key moves.
    #[inline]
    pub(crate) fn prefetch_put(&self, room: &Room<'_>, stored: u64) {
        let home = self.home(stored);
        let within = home % PIECE * WORDS;
        let words = self.piece(room, home / PIECE).get(within..).unwrap_or_default();
        for line in words.chunks(LINE_WORDS).take(LINES_AHEAD) {
            slotcask_io::prefetch(&line[0]);
        }
    }

    /// Sets the record location of an entry, and returns the previous location.
    pub(crate) fn put(&mut self, room: &Room<'_>, stored: u64, to: Location) -> Option<Location> {
        let entry = Entry { stored, place: to.bits() };
        match self.search(room, stored) {
            Ok((at, old)) => {
                self.set(room, at, entry);
                Location::from_bits(old)
            }
            Err(at) => {
                self.insert(room, at, entry);
                None
            }
        }
    }

    fn insert(&mut self, room: &Room<'_>, mut at: usize, entry: Entry) {
        let filled = (self.len as usize + 1) * FULL_OF;
        let homes = self.homes as usize;
        if filled > homes * FULL && (filled > homes * FULL_ALONE || self.has_room_to_grow(room)) {
            self.grow(room);
            at = self.search(room, entry.stored).map_or_else(|at| at, |(at, _)| at);
        }
        // Shift the following entries by one, up to the first empty position.
        let mut carried = entry;
        'room: loop {
            if self.words(room, at).is_none() {
                self.extend_to(room, at + 1);
            }
            for words in self.piece(room, at / PIECE)[at % PIECE * WORDS..].as_chunks::<WORDS>().0 {
                let here = Entry::load(words);
                carried.store(words);
                if here.place == 0 {
                    break 'room;
                }
                carried = here;
                at += 1;
            }
        }
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, room: &Room<'_>, stored: u64) -> Option<Location> {
        let (mut at, old) = self.search(room, stored).ok()?;
        // Moves the following entries back by one position, unless they are at their home.
        while let Some(next) = self.entry(room, at + 1)
            && next.place != 0
            && self.home(next.stored) <= at
        {
            self.set(room, at, next);
            at += 1;
        }
        self.set(room, at, Entry::default());
        self.len -= 1;
        Location::from_bits(old)
    }

    /// Makes room for at least `places` entries.
    fn extend_to(&mut self, room: &Room<'_>, places: usize) {
        let is_small = !self.small.is_empty() || self.homes == 0;
        if is_small && places <= PIECE {
            let mut words = std::mem::take(&mut self.small).into_vec();
            words.reserve_exact((places * WORDS).saturating_sub(words.len()));
            words.resize_with(words.len().max(places * WORDS), AtomicU64::default);
            self.small = words.into_boxed_slice();
            return;
        }
        room.words.extend_to(places.div_ceil(PIECE));
        let small = std::mem::take(&mut self.small);
        for (from, to) in small.iter().zip(room.piece(0)) {
            to.store(from.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// Increases the number of homes so that whole pieces are used.
    fn grow(&mut self, room: &Room<'_>) {
        self.spread(room, self.homes_grown());
    }

    fn homes_grown(&self) -> usize {
        let (times, over) = GROWTH;
        let homes = self.homes as usize;
        let pieces = (homes + SLACK) / PIECE;
        match pieces {
            0 => homes_of_whole_pieces((homes * times / over).max(homes + HOMES_MIN)),
            // The first stripe that grows allocates a step for all stripes, so growth proceeds in
            // whole pieces.
            _ => (pieces * times / over).max(pieces + 1) * PIECE - SLACK,
        }
    }

    /// True if growing needs no further allocation step.
    fn has_room_to_grow(&self, room: &Room<'_>) -> bool {
        let homes = self.homes_grown();
        let places = homes + slack_of(homes);
        places <= PIECE && !self.small.is_empty() || places / PIECE <= room.words.steps()
    }

    /// Distributes all entries over a new number of homes.
    fn spread(&mut self, room: &Room<'_>, homes: usize) {
        let mut live = Vec::with_capacity(self.len());
        for number in 0..self.pieces(room) {
            for words in self.piece(room, number).as_chunks::<WORDS>().0 {
                let entry = Entry::load(words);
                if entry.place != 0 {
                    live.push(entry);
                }
            }
        }
        self.extend_to(room, homes + slack_of(homes));
        self.set_homes(homes);
        let end = self.place_all(room, live.into_iter());
        self.erase(room, end);
    }

    fn set_homes(&mut self, homes: usize) {
        self.homes = u32::try_from(homes).expect("a stripe has less than 2^32 homes");
    }

    /// Writes ascending entries, each at its home or at the next free position after it. Overwrites the previous
    /// contents. Returns the position after the last entry.
    fn place_all(&mut self, room: &Room<'_>, ascending: impl Iterator<Item = Entry>) -> usize {
        let homes = self.homes as usize;
        let mut ascending = ascending.map(|entry| (home(entry.stored, homes), entry));
        let mut next = ascending.next();
        let mut at = 0;
        while next.is_some() {
            if self.words(room, at).is_none() {
                self.extend_to(room, at + 1);
            }
            for words in self.piece(room, at / PIECE)[at % PIECE * WORDS..].as_chunks::<WORDS>().0 {
                match next {
                    Some((home, entry)) if home <= at => {
                        entry.store(words);
                        next = ascending.next();
                    }
                    Some(_) => Entry::default().store(words),
                    None => break,
                }
                at += 1;
            }
        }
        at
    }

    /// Replaces all entries by `sorted`, which must ascend by the stored bits without duplicates.
    pub(crate) fn load(&mut self, room: &Room<'_>, sorted: &[(u64, Location)]) {
        debug_assert!(sorted.is_sorted_by(|a, b| a.0 < b.0));
        self.erase(room, 0);
        self.forget();
        if sorted.is_empty() {
            return;
        }
        let homes = homes_for(sorted.len());
        self.extend_to(room, homes + slack_of(homes));
        self.set_homes(homes);
        self.len = sorted.len() as u32;
        let entry =
            |(stored, place): &(u64, Location)| Entry { stored: *stored, place: place.bits() };
        self.place_all(room, sorted.iter().map(entry));
    }

    /// Moves the entries to as few homes as they need.
    pub(crate) fn shrink(&mut self, room: &Room<'_>) {
        if homes_for(self.len()) < self.homes as usize {
            let places: Vec<_> = self.places(room).collect();
            self.load(room, &places);
        }
    }

    /// Number of pieces that the stripe uses.
    pub(crate) fn pieces_used(&self, room: &Room<'_>) -> usize {
        if !self.small.is_empty() || self.homes == 0 {
            return 0;
        }
        let homes = self.homes as usize;
        let is_taken = |at: &usize| self.entry(room, *at).is_some_and(|entry| entry.place != 0);
        (homes + (homes..).take_while(is_taken).count().max(slack_of(homes))).div_ceil(PIECE)
    }

    /// Clears all entries from position `from` on.
    fn erase(&self, room: &Room<'_>, from: usize) {
        let first = from / PIECE;
        for number in first..self.pieces(room) {
            let words = self.piece(room, number);
            let words = if number == first { &words[from % PIECE * WORDS..] } else { words };
            // Skips words that are 0: their memory may never have been touched.
            for word in words.iter().filter(|word| word.load(Ordering::Relaxed) != 0) {
                word.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Makes the stripe empty. The caller must clear the words of its pieces before the next access.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    pub(crate) fn homes(&self) -> usize {
        self.homes as usize
    }

    /// Memory in bytes, without pieces.
    pub(crate) fn small_bytes(&self) -> usize {
        size_of_val(&*self.small)
    }

    /// Number of pieces that may contain entries.
    fn pieces(&self, room: &Room<'_>) -> usize {
        match (self.small.is_empty(), self.homes) {
            (false, _) => 1,
            (true, 0) => 0,
            (true, _) => room.words.steps(),
        }
    }

    fn all_words<'a>(&'a self, room: &'a Room<'_>) -> impl Iterator<Item = &'a [AtomicU64; WORDS]> {
        let pieces = 0..self.pieces(room);
        pieces.flat_map(|number| self.piece(room, number).as_chunks::<WORDS>().0)
    }

    fn entries<'a>(&'a self, room: &'a Room<'_>) -> impl Iterator<Item = Entry> + 'a {
        self.all_words(room).map(|words| Entry::load(words)).filter(|entry| entry.place != 0)
    }

    pub(crate) fn places<'a>(
        &'a self,
        room: &'a Room<'_>,
    ) -> impl Iterator<Item = (u64, Location)> + 'a {
        self.entries(room)
            .filter_map(|entry| Some((entry.stored, Location::from_bits(entry.place)?)))
    }

    /// Returns the entries from the home of `stored` onwards.
    pub(crate) fn places_from<'a>(
        &'a self,
        room: &'a Room<'_>,
        stored: u64,
    ) -> impl Iterator<Item = (u64, Location)> + 'a {
        let homes = self.homes as usize;
        // After the last home, the first empty position ends the stripe.
        let entries = (self.home(stored)..).map_while(move |at| {
            self.entry(room, at).filter(|entry| at < homes || entry.place != 0)
        });
        entries.filter_map(|entry| Some((entry.stored, Location::from_bits(entry.place)?)))
    }

    #[cfg(test)]
    fn check(&self, room: &Room<'_>) {
        let mut last = None;
        let entries: Vec<Entry> = self.all_words(room).map(|words| Entry::load(words)).collect();
        for (at, entry) in entries.iter().enumerate().filter(|(_, entry)| entry.place != 0) {
            assert!(last < Some(entry.stored), "ascending");
            last = Some(entry.stored);
            let home = self.home(entry.stored);
            assert!(home <= at && entries[home..at].iter().all(|entry| entry.place != 0));
        }
        assert!(self.small.len() <= PIECE_WORDS);
        assert_eq!(self.places(room).count(), self.len());
        assert!(self.places_from(room, 0).eq(self.places(room)));
    }
}

/// Returns the number of homes of a stripe that is loaded with `len` entries.
fn homes_for(len: usize) -> usize {
    homes_of_whole_pieces(len * FULL_OF / FULL + 1)
}

/// Returns the number of pieces of a stripe that is loaded with `len` entries; 0 if it lies on the heap.
pub(crate) fn pieces_for(len: usize) -> usize {
    let homes = homes_for(len);
    let places = homes + slack_of(homes);
    if places <= PIECE { 0 } else { places.div_ceil(PIECE) }
}

/// Returns the most pieces that a stripe takes when it grows from `pieces` pieces to `len` entries. Returns `None` if
/// the entries fit.
pub(crate) fn pieces_grown(pieces: usize, len: usize) -> Option<usize> {
    let fits = |pieces: usize| len * FULL_OF <= (pieces.max(1) * PIECE - SLACK) * FULL_ALONE;
    let grown = |pieces: &usize| Some((pieces * GROWTH.0 / GROWTH.1).max(pieces + 1));
    std::iter::successors(Some(pieces), grown)
        .find(|pieces| fits(*pieces))
        .filter(|to| *to > pieces)
}

/// Returns the number of overflow positions for a stripe with `homes` homes.
fn slack_of(homes: usize) -> usize {
    if homes + SLACK_SMALL <= PIECE { SLACK_SMALL } else { SLACK }
}

/// Rounds `homes` up, so that homes and overflow positions together fill whole pieces.
fn homes_of_whole_pieces(homes: usize) -> usize {
    let slack = slack_of(homes);
    let places = homes + slack;
    let unit = if places <= PIECE { HOMES_MIN } else { PIECE };
    places.next_multiple_of(unit) - slack
}

#[inline]
fn home(stored: u64, homes: usize) -> usize {
    ((u128::from(stored) * homes as u128) >> 64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn place(number: u64) -> Location {
        Location::new(1 + number, 4096, 64).expect("it fits")
    }

    #[test]
    fn many_pieces_hold_what_was_put_and_little_more() {
        let words = Words::new(false);
        let room = &Room { words: &words, stripe: 3 };
        let mut stripe = Stripe::default();
        let mut model = BTreeMap::new();
        let mut bits = 1_u64;
        for number in 0..20_000 {
            // Half of the entries crowd at the end, after the last home.
            bits = bits.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (bits >> 29);
            let stored = if number % 2 == 0 { bits } else { bits | 0xffff_ffff_ff00_0000 };
            assert_eq!(
                stripe.put(room, stored, place(number)),
                model.insert(stored, place(number))
            );
            if number % 3 == 0 {
                let (gone, _) = model.pop_first().unwrap();
                assert!(stripe.remove(room, gone).is_some());
            }
        }
        stripe.check(room);
        assert_eq!(stripe.places(room).collect::<Vec<_>>(), model.into_iter().collect::<Vec<_>>());

        let words = Words::new(false);
        let room = &Room { words: &words, stripe: 7 };
        let mut even = Stripe::default();
        for number in 0..3_000_u64 {
            even.put(room, number.wrapping_mul(0x9e37_79b9_7f4a_7c15), place(number));
            let most = (number as usize + 1) * 22 + 3 * PIECE * size_of::<Entry>();
            let bytes = even.small_bytes() + words.memory_bytes() / STRIPES;
            assert!(bytes <= most, "{bytes} of {most} at {number}");
        }
        even.check(room);
    }

    proptest! {
        #[test]
        fn answers_like_a_map(steps in prop::collection::vec((0..3_u8, 0..80_u64, any::<bool>()), 0..600)) {
            let words = Words::new(false);
        let room = &Room { words: &words, stripe: 3 };
            let mut stripe = Stripe::default();
            let mut model = BTreeMap::new();
            for (number, (kind, key, high)) in steps.into_iter().enumerate() {
                // Many keys share a home, and some are at the very end.
                let stored = if high { u64::MAX - key } else { key << 56 };
                let to = place(number as u64);
                match kind {
                    0 => prop_assert_eq!(stripe.remove(room, stored), model.remove(&stored)),
                    _ => prop_assert_eq!(stripe.put(room, stored, to), model.insert(stored, to)),
                }
                stripe.check(room);
                prop_assert_eq!(stripe.get(room, stored), model.get(&stored).copied());
            }
            let all: Vec<_> = model.into_iter().collect();
            prop_assert_eq!(stripe.places(room).collect::<Vec<_>>(), all.clone());
            let room = &Room { stripe: 4, ..*room };
            let mut loaded = Stripe::default();
            loaded.put(room, 7, place(7));
            loaded.load(room, &all);
            loaded.check(room);
            prop_assert_eq!(loaded.places(room).collect::<Vec<_>>(), all);
        }
    }
}
