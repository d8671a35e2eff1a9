//! Hashes and sets.

use crate::SMALL_MAX;
use crate::buckets::Buckets;
use crate::collection::{Collection, Kind};
use crate::encoding::Input;
use crate::error::Result;
use crate::parts::{Census, Parts};

/// Fields with values.
pub type Hash = Fields<false>;

/// Members, as fields with empty values.
pub type Set = Fields<true>;

/// A hash or a set. The methods are those of [`Buckets`].
#[derive(Debug)]
pub struct Fields<const IS_SET: bool> {
    parts: Parts,
    buckets: Buckets,
}

#[expect(missing_docs, reason = "the methods of `Buckets` have the descriptions")]
impl<const IS_SET: bool> Fields<IS_SET> {
    pub const fn len(&self) -> usize {
        self.buckets.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    pub const fn is_ordered(&self) -> bool {
        self.buckets.is_ordered()
    }

    pub fn get<T>(&self, field: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        self.buckets.get(&self.parts, field, f)
    }

    pub fn contains(&self, field: &[u8]) -> Result<bool> {
        self.buckets.contains(&self.parts, field)
    }

    pub fn put(&mut self, field: &[u8], value: &[u8]) -> Result<bool> {
        self.buckets.put(&mut self.parts, field, value)
    }

    pub fn remove(&mut self, field: &[u8]) -> Result<bool> {
        self.buckets.remove(&mut self.parts, field)
    }

    pub fn visit(&self, has_values: bool, mut f: impl FnMut(&[u8], &[u8]) -> bool) -> Result<()> {
        self.buckets.visit(&self.parts, has_values, &mut f)
    }

    pub fn fetch<'a>(&self, fields: impl Iterator<Item = &'a [u8]> + Clone, has_values: bool) {
        self.buckets.fetch(&self.parts, fields, has_values);
    }

    pub fn scan(&self, page: (u64, usize), mut f: impl FnMut(&[u8], &[u8])) -> Result<u64> {
        self.buckets.scan(&self.parts, page, &mut f)
    }

    pub fn random(&self, mut below: impl FnMut(usize) -> usize) -> Result<Vec<u8>> {
        self.buckets.random(&self.parts, &mut below)
    }
}

impl<const IS_SET: bool> Collection for Fields<IS_SET> {
    const KIND: Kind = if IS_SET { Kind::Set } else { Kind::Hash };

    fn empty(parts: Parts) -> Self {
        Self { parts, buckets: Buckets::new(SMALL_MAX) }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        Ok(Self { parts, buckets: Buckets::decode(input, SMALL_MAX)? })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        self.buckets.encode(head);
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn shorten_head(&mut self) -> Result<()> {
        self.buckets.shorten_head(&mut self.parts)
    }

    fn is_gone(&self) -> bool {
        self.is_empty()
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        self.buckets.check(&self.parts, census)
    }
}
