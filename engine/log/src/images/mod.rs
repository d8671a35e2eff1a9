//! The log in memory. Each flush is built in a buffer called its *image*, and readers find its
//! records there by location.
//!
//! | flush | image |
//! | --- | --- |
//! | not on disk yet, or its write failed | the buffer of the flush: the only copy of its records |
//! | written, and at least half of its buffer is full | the same buffer |
//! | written, and less than half full | part of a shared image that packs several flushes without padding |
//! | written by a merge | handled like a flush of the log |
//!
//! Written flushes stay in memory as long as the [`ImagePolicy`] has room for them. The oldest flush is evicted first,
//! and the policy decides which of its records to cache elsewhere.
//!
//! Invariants:
//!  - Generations are never reused while a store is open, so a location never refers to two
//!    records.
//!  - An image is listed before a keydir can point to it, and removed only after its flush was
//!    written. A record without an image is therefore on disk.
//!
//! Lock order: shard lock, list, body of an image. A thread must not hold the shard lock when it locks `kept`, because
//! the policy may take the shard lock.

mod buffers;
mod file;
mod image;

pub(crate) use file::MemoryFirst;
pub(crate) use image::Image;

use crate::files::place;
use buffers::Buffers;
use crossbeam::utils::CachePadded;
use parking_lot::Mutex;
use slotcask_format::flush::FlushHeader;
use slotcask_format::mutants;
use slotcask_format::record::Record;
use slotcask_format::superblock::SEGMENT_SIZE_MAX;
use slotcask_io::{AlignedBuf, BiasedLock};
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// A flush larger than 1/`LARGE_PART` of the memory budget is not kept.
const LARGE_PART: usize = 4;
/// A packed image takes 1/`PACKED_PART` of the memory budget, up to `PACKED_MAX` bytes.
const PACKED_PART: usize = 16;
const PACKED_MAX: usize = 256 << 10;

/// Decides how much of the log stays in memory after it was written.
pub trait ImagePolicy: Send + Sync {
    /// Maximum bytes of written flushes in memory.
    fn room(&self) -> usize;

    /// Called before an image is evicted, so that the policy can cache its records elsewhere. May
    /// take the shard lock.
    fn evict(&self, evicted: &EvictedImage<'_>);

    /// Returns whether [`ImagePolicy::evict`] also wants unread images.
    fn wants_unread(&self) -> bool {
        false
    }
}

/// An image that is being evicted.
pub struct EvictedImage<'a> {
    image: &'a Image,
    /// Whether the image is dropped right after being written, because it is too large or mostly
    /// holds records that are not cacheable.
    pub is_new: bool,
}

impl EvictedImage<'_> {
    /// Generation of the file that has the records.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.image.generation
    }

    /// Passes each record to `each`, with its offset in the file, its size, and whether it was read.
    pub fn records(&self, each: &mut dyn FnMut(u64, usize, &Record<'_>, bool)) {
        self.image.records(each);
    }
}

/// A record in memory that is neither changed nor freed while this value exists.
#[derive(Debug)]
pub struct Pinned {
    image: Arc<Image>,
    offset: u64,
}

impl Pinned {
    /// Passes the record to `f`, with the bytes that follow it. `f` may use the store.
    ///
    /// # Panics
    /// Does not panic in practice: a pinned record stays in its image.
    pub fn read<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
        let found = self.image.read(self.image.generation, self.offset, f);
        found.expect("the image stays as it is")
    }
}

/// All images of a shard.
pub struct Images {
    list: CachePadded<BiasedLock<List>>,
    /// Location of the first image.
    first: AtomicU64,
    /// Written flushes that are waiting for [`Images::settle`], each with its number of cacheable
    /// bytes.
    written: Mutex<VecDeque<(Arc<Image>, usize)>>,
    /// Generations of deleted files.
    gone: Mutex<BTreeSet<u64>>,
    /// Set when `written` or `gone` has changed.
    is_due: AtomicBool,
    kept: Mutex<Kept>,
    /// Bytes of the images in `kept`.
    bytes: AtomicUsize,
    policy: OnceLock<Box<dyn ImagePolicy>>,
    buffers: Buffers,
}

/// All images, sorted by location.
#[derive(Default)]
struct List {
    places: Vec<u64>,
    images: Vec<Arc<Image>>,
}

/// Images of written flushes.
#[derive(Default)]
struct Kept {
    /// Oldest first, with their sizes.
    images: VecDeque<(Arc<Image>, usize)>,
    /// Further flushes can be added to the newest image.
    is_open: bool,
}

impl Images {
    pub(crate) fn new(buffer_size: usize) -> Self {
        Self {
            list: CachePadded::default(),
            first: AtomicU64::new(u64::MAX),
            written: Mutex::default(),
            gone: Mutex::default(),
            is_due: AtomicBool::new(false),
            kept: Mutex::default(),
            bytes: AtomicUsize::new(0),
            policy: OnceLock::new(),
            buffers: Buffers::new(buffer_size),
        }
    }

    /// Sets the policy. Only the first call has an effect. Until then, written flushes are not
    /// kept.
    pub fn set_policy(&self, policy: impl ImagePolicy + 'static) {
        let _ = self.policy.set(Box::new(policy));
    }

    /// Sets whether large buffers lie on huge pages. At first they do not.
    pub fn use_huge_pages(&self, yes: bool) {
        self.buffers.huge_pages.store(yes, Ordering::Relaxed);
    }

    /// Returns the largest flush size up to `large` that would stay in memory. If not even `usual` would, the size does
    /// not matter, and the result is `large`.
    pub(crate) fn kept_size(&self, large: usize, usual: usize) -> usize {
        let most = self.room() / LARGE_PART;
        [large, (large / 2).max(usual), usual]
            .into_iter()
            .find(|size| *size <= most)
            .unwrap_or(large)
    }

    /// Prepares buffers for flushes of `size` bytes.
    pub(crate) fn stock(&self, size: usize) {
        self.buffers.stock(size);
    }

    /// Frees the spare buffers of large flushes.
    pub(crate) fn release_large(&self) {
        self.buffers.release_large();
    }

    /// Bytes of written flushes in memory.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// If the record at a location is in memory, passes it to `f` together with the bytes that follow it. `f` runs
    /// under a lock that writers need, and must not use the store.
    #[inline]
    pub fn read<T>(&self, generation: u64, offset: u64, f: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.find(generation, offset, |image| image.read(generation, offset, f))?
    }

    /// Carries a record's read mark over to its new location after a merge. `from` and `to` are
    /// pairs of generation and offset.
    pub fn follow(&self, from: (u64, u64), to: (u64, u64)) {
        if self.find(from.0, from.1, |image| image.was_read_at(from.0, from.1)) == Some(true) {
            self.read(to.0, to.1, |_| ());
        }
    }

    /// Pins the record at a location, if it is in an image that no thread changes any more.
    #[must_use]
    pub fn pin(&self, generation: u64, offset: u64) -> Option<Pinned> {
        self.find(generation, offset, |image| {
            let is_there = image.is_final() && image.read(generation, offset, |_| ()).is_some();
            is_there.then(|| Pinned { image: image.clone(), offset })
        })?
    }

    #[inline]
    fn find<T>(&self, generation: u64, offset: u64, f: impl FnOnce(&Arc<Image>) -> T) -> Option<T> {
        let place = place(generation, offset);
        if place < self.first.load(Ordering::Relaxed) {
            return None;
        }
        let list = self.list.read();
        let number = list.places.partition_point(|first| *first <= place);
        Some(f(list.images.get(number.checked_sub(1)?)?))
    }

    /// Copies a block of a file, if it is in memory.
    fn copy_block(&self, generation: u64, offset: u64, out: &mut [u8]) -> bool {
        self.find(generation, offset, |image| image.copy_block(generation, offset, out))
            .unwrap_or(false)
    }

    /// Returns whether any part of this byte range of a file is in memory.
    #[must_use]
    pub fn holds_some_of(&self, generation: u64, bytes: Range<u64>) -> bool {
        let list = self.list.read();
        let next = list.places.partition_point(|first| *first < place(generation, bytes.end));
        let last = next.checked_sub(1).and_then(|last| list.images.get(last));
        last.is_some_and(|image| {
            image.generation == generation
                && (image.offset >= bytes.start || image.holds(generation, bytes.start))
        })
    }

    /// Creates the image of a new flush, with a buffer of `size` bytes.
    pub(crate) fn begin(&self, generation: u64, offset: u64, size: usize) -> Arc<Image> {
        let bytes = self.buffers.take(size);
        let image = Arc::new(Image::new(generation, offset, bytes, FlushHeader::SIZE));
        self.list(&image);
        image
    }

    /// Adds a flush that a merge has written. `used` is its length without padding.
    pub fn add(&self, generation: u64, offset: u64, bytes: AlignedBuf, used: usize) {
        let image = Arc::new(Image::new(generation, offset, bytes, used));
        self.list(&image);
        self.note_written(image, used);
    }

    /// Called once a flush is on disk. `cacheable` is the size of its cacheable records.
    pub(crate) fn note_written(&self, image: Arc<Image>, cacheable: usize) {
        self.written.lock().push_back((image, cacheable));
        self.is_due.store(true, Ordering::Release);
    }

    /// Called when a file was deleted.
    pub(crate) fn note_gone(&self, generation: u64) {
        if self.holds_some_of(generation, 0..SEGMENT_SIZE_MAX) {
            self.gone.lock().insert(generation);
            self.is_due.store(true, Ordering::Release);
        }
    }

    /// Keeps or drops each newly written flush, and evicts the oldest images that exceed the
    /// budget. The caller must not hold the shard lock.
    pub fn settle(&self) {
        // If another thread holds the lock, that thread rechecks the condition after releasing it.
        while self.is_due.load(Ordering::Acquire) || self.bytes() > self.room() {
            let Some(mut kept) = self.kept.try_lock() else { return };
            self.is_due.store(false, Ordering::Release);
            let gone = std::mem::take(&mut *self.gone.lock());
            if !gone.is_empty() {
                self.drop_gone(&mut kept, &gone);
            }
            let next = || self.written.lock().pop_front();
            while let Some((image, cacheable)) = next() {
                self.admit(&mut kept, image, cacheable);
            }
            self.make_room(&mut kept, 0);
        }
    }

    fn room(&self) -> usize {
        self.policy.get().map_or(0, |policy| policy.room())
    }

    fn evict(&self, image: &Image, is_new: bool) {
        if let Some(policy) = self.policy.get() {
            policy.evict(&EvictedImage { image, is_new });
        }
    }

    /// Keeps or drops a written flush.
    fn admit(&self, kept: &mut Kept, image: Arc<Image>, cacheable: usize) {
        let room = self.room();
        let (used, capacity) = image.with_bytes(|bytes, used| (used, bytes.len()));
        let is_fit = used <= room / LARGE_PART && cacheable * 2 >= used - FlushHeader::SIZE;
        if cacheable == 0 || !is_fit {
            if cacheable > 0 && room > 0 {
                self.evict(&image, true);
            }
            if let Some((last, _)) = kept.images.back().filter(|_| kept.is_open) {
                kept.is_open = last.pass_over(&image);
            }
            self.remove(image);
            return;
        }
        if used * 2 >= capacity && capacity <= room / LARGE_PART {
            self.make_room(kept, capacity);
            image.finish();
            self.keep(kept, image, capacity);
            kept.is_open = false;
            return;
        }
        self.make_room(kept, used);
        if let Some((last, size)) = kept.images.back_mut().filter(|_| kept.is_open)
            && last.take_in(&image)
        {
            *size += used;
            self.bytes.fetch_add(used, Ordering::Relaxed);
            self.remove(image);
            return;
        }
        let most = (room / PACKED_PART).min(PACKED_MAX).max(used);
        let packed = Arc::new(image.packed(most));
        self.replace(&image, &packed);
        self.reuse(image);
        self.keep(kept, packed, used);
        kept.is_open = true;
    }

    fn keep(&self, kept: &mut Kept, image: Arc<Image>, size: usize) {
        kept.images.push_back((image, size));
        self.bytes.fetch_add(size, Ordering::Relaxed);
    }

    /// Evicts the oldest images until there is room for `size` more bytes.
    fn make_room(&self, kept: &mut Kept, size: usize) {
        while self.bytes() + size > self.room()
            && let Some((oldest, freed)) = kept.images.pop_front()
        {
            let is_wanted =
                oldest.was_read() || self.policy.get().is_some_and(|it| it.wants_unread());
            if is_wanted && !mutants::active("image_leaves_nothing") {
                self.evict(&oldest, false);
            }
            self.bytes.fetch_sub(freed, Ordering::Relaxed);
            self.remove(oldest);
        }
        kept.is_open &= !kept.images.is_empty();
    }

    fn drop_gone(&self, kept: &mut Kept, gone: &BTreeSet<u64>) {
        let is_gone = |image: &Arc<Image>| gone.contains(&image.generation);
        kept.is_open &= kept.images.back().is_some_and(|(last, _)| !is_gone(last));
        let images = std::mem::take(&mut kept.images).into_iter();
        let (left, stay): (VecDeque<_>, VecDeque<_>) =
            images.partition(|(image, _)| is_gone(image));
        kept.images = stay;
        for (image, size) in left {
            self.bytes.fetch_sub(size, Ordering::Relaxed);
            self.remove(image);
        }
    }

    fn list(&self, image: &Arc<Image>) {
        let place = place(image.generation, image.offset);
        self.change(|list| {
            let at = list.places.partition_point(|first| *first < place);
            debug_assert!(list.places.get(at) != Some(&place), "two images at one place");
            list.places.insert(at, place);
            list.images.insert(at, image.clone());
        });
    }

    /// Removes an image that is empty or on disk.
    pub(crate) fn remove(&self, image: Arc<Image>) {
        let place = place(image.generation, image.offset);
        self.change(|list| {
            if let Ok(at) = list.places.binary_search(&place) {
                list.places.remove(at);
                list.images.remove(at);
            }
        });
        self.reuse(image);
    }

    fn replace(&self, image: &Image, by: &Arc<Image>) {
        let place = place(image.generation, image.offset);
        self.change(|list| {
            if let Ok(at) = list.places.binary_search(&place) {
                list.images[at] = by.clone();
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut List)) {
        let mut list = self.list.write();
        change(&mut list);
        self.first.store(list.places.first().copied().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Recycles the buffer of a removed image, unless a reader has pinned it.
    fn reuse(&self, image: Arc<Image>) {
        if let Ok(image) = Arc::try_unwrap(image) {
            self.buffers.give(image.into_bytes());
        }
    }
}

impl Default for Images {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl fmt::Debug for Images {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Images").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}
