//! Hashes and sets.
//!
//! A field lies either in the buckets, or with its expiry time in [`Timed`]. So no read has to skip expired fields.

mod expiry;
mod timed;

pub use expiry::{Lifetime, News};

use crate::SMALL_MAX;
use crate::buckets::Buckets;
use crate::collection::{Collection, Kind};
use crate::encoding::Input;
use crate::error::{Result, require};
use crate::parts::{Census, Parts};
use timed::Timed;

/// Fields with values.
pub type Hash = Fields<false>;

/// Members, as fields with empty values.
pub type Set = Fields<true>;

/// A hash or a set. The methods are those of [`Buckets`]. They treat expired fields as missing, and `put` removes
/// the expiry time of its field.
#[derive(Debug)]
pub struct Fields<const IS_SET: bool> {
    parts: Parts,
    buckets: Buckets,
    /// The fields with expiry times, if there are any.
    timed: Option<Box<Timed>>,
    now_ms: u64,
    news: News,
}

#[expect(missing_docs, reason = "the methods of `Buckets` have the descriptions")]
impl<const IS_SET: bool> Fields<IS_SET> {
    pub const fn len(&self) -> usize {
        match &self.timed {
            None => self.buckets.len(),
            Some(timed) => self.buckets.len().saturating_add(timed.live_len()),
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub const fn is_ordered(&self) -> bool {
        self.buckets.is_ordered() && self.timed.is_none()
    }

    pub fn get<T>(&self, field: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        if let Some(timed) = &self.timed
            && let Some(at) = timed.time_of(&self.parts, field)?
        {
            return (at > self.now_ms)
                .then(|| Ok(f(&timed.value(&self.parts, at, field)?)))
                .transpose();
        }
        self.buckets.get(&self.parts, field, f)
    }

    pub fn contains(&self, field: &[u8]) -> Result<bool> {
        Ok(self.expiry(field)?.is_some())
    }

    pub fn put(&mut self, field: &[u8], value: &[u8]) -> Result<bool> {
        let was_live = self.timed.is_some() && self.remove_timed(field)?;
        Ok(self.buckets.put(&mut self.parts, field, value)? && !was_live)
    }

    pub fn remove(&mut self, field: &[u8]) -> Result<bool> {
        let was_live = self.timed.is_some() && self.remove_timed(field)?;
        Ok(was_live || self.buckets.remove(&mut self.parts, field)?)
    }

    pub fn visit(&self, has_values: bool, mut f: impl FnMut(&[u8], &[u8]) -> bool) -> Result<()> {
        if self.timed.is_some() {
            return self.visit_timed(has_values, |field, value, _| f(field, value));
        }
        self.buckets.visit(&self.parts, has_values, &mut f)
    }

    pub fn fetch<'a>(&self, fields: impl Iterator<Item = &'a [u8]> + Clone, has_values: bool) {
        self.buckets.fetch(&self.parts, fields, has_values);
    }

    pub fn scan(&self, page: (u64, usize), mut f: impl FnMut(&[u8], &[u8])) -> Result<u64> {
        match &self.timed {
            None => self.buckets.scan(&self.parts, page, &mut f),
            Some(timed) => self.scan_both(timed, page, &mut f),
        }
    }

    pub fn random(&self, mut below: impl FnMut(usize) -> usize) -> Result<Vec<u8>> {
        if let Some(timed) = self.timed.as_ref().filter(|timed| timed.live_len() > 0)
            && let Some(index) = below(self.len()).checked_sub(self.buckets.len())
        {
            return timed.live_field(&self.parts, index);
        }
        self.buckets.random(&self.parts, &mut below)
    }
}

impl<const IS_SET: bool> Collection for Fields<IS_SET> {
    const KIND: Kind = if IS_SET { Kind::Set } else { Kind::Hash };

    fn empty(parts: Parts) -> Self {
        Self {
            parts,
            buckets: Buckets::new(SMALL_MAX),
            timed: None,
            now_ms: 0,
            news: News::default(),
        }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        let (mut buckets, mut timed) = (Buckets::decode(input, SMALL_MAX)?, None);
        if !IS_SET && !input.0.is_empty() {
            timed = Some(Box::new(Timed::decode(input, &mut buckets)?));
        }
        Ok(Self { parts, buckets, timed, now_ms: 0, news: News::default() })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        self.buckets.encode(head);
        if let Some(timed) = &self.timed {
            timed.encode(head, &self.buckets);
        }
    }

    fn tag(&self) -> u8 {
        if self.timed.is_some() { Kind::TIMED_HASH } else { Self::KIND as u8 }
    }

    #[inline]
    fn set_time(&mut self, now_ms: u64) -> Result<()> {
        self.now_ms = now_ms;
        self.timed.as_mut().map_or(Ok(()), |timed| timed.count_expired(&self.parts, now_ms))
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn shorten_head(&mut self) -> Result<()> {
        if let Some(timed) = &mut self.timed {
            timed.shorten_head(&mut self.parts)?;
        }
        self.buckets.shorten_head(&mut self.parts)
    }

    fn is_gone(&self) -> bool {
        self.is_empty()
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        self.buckets.check(&self.parts, census)?;
        let Some(timed) = &self.timed else { return Ok(()) };
        timed.check(&self.parts, census, |field| {
            require(!self.buckets.contains(&self.parts, field)?, "a hash has a field twice")
        })
    }
}
