//! Reads and changes the expiry times of fields, in milliseconds since 1970. A field has expired from its time on.

use super::timed::{END, Timed};
use super::{Fields, Hash};
use crate::error::Result;

/// The times at which a stored hash changes by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// The earliest expiry time of a field.
    pub first_ms: u64,
    /// The time from which no field is left; `None` if a field does not expire.
    pub end_ms: Option<u64>,
}

impl Lifetime {
    /// Reads the end of a head with the tag [`Kind::TIMED_HASH`](crate::Kind::TIMED_HASH); `None` if it is too short.
    #[must_use]
    pub fn of(head: &[u8]) -> Option<Self> {
        let (ends, rest) = head.split_last()?;
        let (rest, last) = rest.split_last_chunk()?;
        let end_ms = (*ends == 1).then_some(u64::from_le_bytes(*last));
        Some(Self { first_ms: u64::from_le_bytes(*rest.last_chunk()?), end_ms })
    }

    /// Returns whether all fields have expired by this time.
    #[must_use]
    pub fn is_over(self, now_ms: u64) -> bool {
        self.end_ms.is_some_and(|end_ms| end_ms <= now_ms)
    }
}

/// Side effects of the changes to a hash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct News {
    /// A field has got a time while no other field had one.
    pub has_first_time: bool,
    /// Number of expired fields that were removed or replaced.
    pub expired: usize,
}

impl<const IS_SET: bool> Fields<IS_SET> {
    /// Returns the expiry time of a field, or `None` if there is no such field.
    #[inline]
    pub fn expiry(&self, field: &[u8]) -> Result<Option<Option<u64>>> {
        if let Some(timed) = &self.timed
            && let Some(at) = timed.time_of(&self.parts, field)?
        {
            return Ok((at > self.now_ms).then_some(Some(at)));
        }
        Ok(self.buckets.contains(&self.parts, field)?.then_some(None))
    }

    /// As [`Fields::visit`], with the expiry times. Fields that expire come first, the earliest one first.
    pub fn visit_timed(
        &self,
        has_values: bool,
        mut f: impl FnMut(&[u8], &[u8], Option<u64>) -> bool,
    ) -> Result<()> {
        let pass = |field: &[u8], value: &[u8], at| {
            f(field, if has_values { value } else { &[] }, Some(at))
        };
        if let Some(timed) = &self.timed
            && !timed.visit_live(&self.parts, pass)?
        {
            return Ok(());
        }
        self.buckets.visit(&self.parts, has_values, &mut |field, value| f(field, value, None))
    }

    /// Removes a field if it has a time. Returns whether it was live.
    pub(super) fn remove_timed(&mut self, field: &[u8]) -> Result<bool> {
        let Some(timed) = &mut self.timed else { return Ok(false) };
        let Some(at) = timed.time_of(&self.parts, field)? else { return Ok(false) };
        timed.change(&mut self.parts, (field, Some(at)), None, self.now_ms)?;
        self.timed.take_if(|timed| timed.is_empty());
        self.news.expired += usize::from(at <= self.now_ms);
        Ok(at > self.now_ms)
    }

    /// Scans the same range of cursors among the fields with and without times, so that none is missed when it moves.
    pub(super) fn scan_both(
        &self,
        timed: &Timed,
        (cursor, count): (u64, usize),
        f: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64> {
        let (fields, end) = timed.page(&self.parts, cursor as u32, count)?;
        let mut range = cursor % END..end;
        let next = self.buckets.scan(&self.parts, (cursor, count), &mut |field, value| {
            if range.contains(&timed.cursor_of(field)) {
                f(field, value);
            }
        })?;
        if next != 0 {
            range.end = end.min(next);
        }
        for (at, field) in fields {
            if at > self.now_ms && range.contains(&timed.cursor_of(&field)) {
                f(&field, &timed.value(&self.parts, at, &field)?);
            }
        }
        Ok(range.end % END)
    }
}

impl Hash {
    /// Returns whether a stored field has an expiry time, which may have passed.
    #[must_use]
    pub const fn has_times(&self) -> bool {
        self.timed.is_some()
    }

    /// Sets the value and the expiry time of a field. A time that has passed removes it. Returns whether it was missing.
    pub fn put_until(
        &mut self,
        field: &[u8],
        value: &[u8],
        expires_at_ms: Option<u64>,
    ) -> Result<bool> {
        let Some(at) = expires_at_ms else { return self.put(field, value) };
        if at <= self.now_ms {
            return Ok(!self.remove(field)?);
        }
        let Self { parts, buckets, timed, now_ms, news } = self;
        news.has_first_time |= timed.is_none();
        let timed = timed.get_or_insert_with(|| Box::new(Timed::new(parts, buckets)));
        let old = timed.time_of(parts, field)?;
        timed.change(parts, (field, old), Some((at, value)), *now_ms)?;
        let Some(old) = old else { return Ok(!buckets.remove(parts, field)?) };
        news.expired += usize::from(old <= *now_ms);
        Ok(old <= *now_ms)
    }

    /// As [`Fields::put`], but the field keeps its expiry time.
    pub fn replace(&mut self, field: &[u8], value: &[u8]) -> Result<bool> {
        let at = if self.has_times() { self.expiry(field)?.flatten() } else { None };
        self.put_until(field, value, at)
    }

    /// As [`Hash::put_until`], but the field keeps its value. No-op if there is no such field.
    pub fn set_expiry(&mut self, field: &[u8], expires_at_ms: Option<u64>) -> Result<()> {
        let Some(value) = self.get(field, <[u8]>::to_vec)? else { return Ok(()) };
        self.put_until(field, &value, expires_at_ms).map(drop)
    }

    /// Removes up to `count` expired fields. Returns the side effects of all changes since the last call.
    #[inline]
    pub fn purge(&mut self, count: usize) -> Result<News> {
        if let Some(timed) = &mut self.timed {
            self.news.expired += timed.purge(&mut self.parts, count)?;
            self.timed.take_if(|timed| timed.is_empty());
        }
        Ok(std::mem::take(&mut self.news))
    }
}
