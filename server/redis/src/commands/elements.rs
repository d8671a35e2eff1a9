//! The parts that the commands of several collections share: opening, scans and random draws.

use crate::commands::options::{cursor, integer, is};
use crate::commands::{CommandError, Context, Done, refuse};
use crate::glob::Pattern;
use crate::lanes::may_block;
use crate::types::collections::Type;
use slotcask::Error;
use slotcask_collections::{Fields, Kind};
use slotcask_resp::{Arguments, Replies};
use std::collections::HashSet;
use std::ops::Range;

/// Number of elements from which a command runs on a thread that may block.
const LONG: usize = 20_000;

/// A scan returns a collection of up to this many elements as one page, as Redis does.
const ONE_PAGE_MAX: usize = 128;

/// Maximum number of elements that a scan reads, regardless of its `COUNT`.
const PAGE_MAX: usize = 100_000;

impl Context<'_> {
    /// Opens a collection for a command that reads, and counts the hit or miss.
    pub(crate) fn read<C: Type>(&mut self, key: &[u8]) -> Result<Option<C>, CommandError> {
        let found = self.view.open(key);
        self.tally.read(!matches!(found, Ok(None)));
        found
    }

    /// As [`Context::read`], but a missing key has an empty collection.
    pub(crate) fn read_or_empty<C: Type>(&mut self, key: &[u8]) -> Result<C, CommandError> {
        Ok(self.read(key)?.unwrap_or_else(|| self.view.new_collection()))
    }

    /// Refuses an answer with this many elements, if it cannot fit. Otherwise as [`expect_work`].
    pub(crate) fn expect_answers(&self, count: usize) -> Done {
        let max = self.server.settings.answer_max;
        if count > max / b"$0\r\n\r\n".len() {
            return Err(CommandError::AnswerTooLong { max });
        }
        expect_work(count)
    }
}

/// Moves a command to a thread that may block, if it will handle many elements.
pub fn expect_work(count: usize) -> Done {
    if count >= LONG && !may_block() { Err(Error::WouldBlock.into()) } else { Ok(()) }
}

/// Writes a bulk string. Returns whether the answer may still grow.
pub fn add(replies: &mut Replies, bytes: &[u8]) -> bool {
    replies.bulk(bytes);
    !replies.is_too_long()
}

/// `HLEN`, `LLEN`, `SCARD`, `XLEN` and `ZCARD key`.
pub fn length<C: Type>(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    len: impl Fn(&C) -> usize,
) -> Done {
    let found = context.read::<C>(arguments.get(1))?;
    context.replies.count(found.as_ref().map_or(0, len) as u64);
    Ok(())
}

/// Writes the header of an array of elements, or of pairs. RESP3 has an array for each pair, which [`begin_pair`] begins.
pub fn begin_elements(replies: &mut Replies, count: usize, has_pairs: bool) {
    replies.array(if has_pairs && !replies.resp3 { 2 * count } else { count });
}

/// Begins a pair after [`begin_elements`].
pub fn begin_pair(replies: &mut Replies) {
    if replies.resp3 {
        replies.array(2);
    }
}

/// Converts inclusive start and stop indexes to positions among `len` elements. A negative index counts from the end.
pub fn positions((start, stop): (i64, i64), len: usize) -> Range<usize> {
    let from_head = |index: i64| if index < 0 { index + len as i64 } else { index };
    let within = |index: i64| index.clamp(0, len as i64) as usize;
    let end = within(from_head(stop).saturating_add(1));
    within(from_head(start)).min(end)..end
}

/// The page of `HSCAN`, `SSCAN` or `ZSCAN`.
#[derive(Debug)]
pub struct Page {
    pattern: Option<Pattern>,
    has_values: bool,
    words: Vec<Vec<u8>>,
    /// Bytes that the answer may still take; `None` once it is too long.
    room: Option<usize>,
}

impl Page {
    const fn new(size_max: usize) -> Self {
        Self { pattern: None, has_values: true, words: Vec::new(), room: Some(size_max) }
    }

    /// Adds an element and its value, if the element matches the pattern.
    pub fn add(&mut self, element: &[u8], value: impl FnOnce() -> Option<Vec<u8>>) {
        if let Some(room) = self.room
            && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(element))
        {
            let value = self.has_values.then(value).flatten();
            self.room = room.checked_sub(element.len() + value.as_ref().map_or(0, Vec::len));
            self.words.extend([element.to_vec()].into_iter().chain(value));
        }
    }
}

/// `HSCAN`, `SSCAN` or `ZSCAN key cursor [MATCH pattern] [COUNT count]`. `read` fills the page from a cursor with about a number
/// of elements, or with all elements if it gets `None`. It returns the next cursor.
pub fn scan<C: Type>(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    len: fn(&C) -> usize,
    read: impl FnOnce(&C, Option<(u64, usize)>, &mut Page) -> Result<u64, CommandError>,
) -> Done {
    let cursor = cursor(arguments.get(2)).ok_or(CommandError::Cursor)?;
    let max = context.server.settings.answer_max;
    let (mut page, mut count, mut next) = (Page::new(max), 10, 0);
    if let Some(collection) = context.read::<C>(arguments.get(1))? {
        let mut words = arguments.from(3);
        while let Some(word) = words.next() {
            if is(word, "NOVALUES") {
                if C::KIND != Kind::Hash {
                    return refuse("NOVALUES option can only be used in HSCAN");
                }
                page.has_values = false;
                continue;
            }
            match words.next() {
                Some(pattern) if is(word, "MATCH") => page.pattern = Some(Pattern::new(pattern)),
                Some(number) if is(word, "COUNT") && integer(number)? > 0 => {
                    count = integer(number)? as usize
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        let wanted = (len(&collection) > ONE_PAGE_MAX).then_some((cursor, count.min(PAGE_MAX)));
        next = read(&collection, wanted, &mut page)?;
    }
    if page.room.is_none() {
        return Err(CommandError::AnswerTooLong { max });
    }
    context.replies.array(2);
    context.replies.bulk(next.to_string().as_bytes());
    context.replies.bulks(page.words.iter());
    Ok(())
}

/// The options of `SRANDMEMBER`, `HRANDFIELD` and `ZRANDMEMBER`.
#[derive(Debug, Clone, Copy)]
pub struct Draws {
    count: usize,
    /// An element may be drawn several times.
    pub repeats: bool,
    /// The answer has values or scores.
    pub has_pairs: bool,
}

impl Draws {
    /// Parses `key [count [option]]`. Returns `None` without a count.
    pub fn parse(
        arguments: Arguments<'_>,
        option: Option<&str>,
    ) -> Result<Option<Self>, CommandError> {
        let has_pairs = arguments.len() == 4;
        if arguments.len() > 3 && option.is_none() {
            return Err(CommandError::Syntax);
        }
        let Some(count) = arguments.from(2).next().map(symmetric).transpose()? else {
            return Ok(None);
        };
        if arguments.len() > 4 || has_pairs && !option.is_some_and(|it| is(arguments.get(3), it)) {
            return Err(CommandError::Syntax);
        }
        if has_pairs && count.abs() > i64::MAX / 2 {
            return refuse("value is out of range");
        }
        Ok(Some(Self { count: count.unsigned_abs() as usize, repeats: count < 0, has_pairs }))
    }

    /// Writes the header of the answer for a collection of `len` elements, and returns the number of draws.
    pub fn begin(self, context: &mut Context<'_>, len: usize) -> Result<usize, CommandError> {
        let count = if self.repeats && len > 0 { self.count } else { self.count.min(len) };
        context.expect_answers(count)?;
        begin_elements(context.replies, count, self.has_pairs);
        Ok(count)
    }
}

/// Parses an integer whose negative is one too.
pub fn symmetric(text: &[u8]) -> Result<i64, CommandError> {
    match integer(text)? {
        i64::MIN => refuse(
            "value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        ),
        number => Ok(number),
    }
}

/// Calls `f` with `count` random fields or members, until it returns false. Without `repeats`, they differ from each other,
/// and `count` must not exceed their number.
pub fn draw<const IS_SET: bool>(
    fields: &Fields<IS_SET>,
    (count, repeats): (usize, bool),
    mut f: impl FnMut(&[u8]) -> Result<bool, CommandError>,
) -> Done {
    if !repeats && count > fields.len() / 4 {
        // Choose each element with the probability that leaves the right number.
        let (mut wanted, mut left, mut result) = (count, fields.len(), Ok(true));
        fields.visit(false, |field, _| {
            if fastrand::usize(..left) < wanted {
                (wanted, result) = (wanted - 1, f(field));
            }
            left -= 1;
            wanted > 0 && matches!(result, Ok(true))
        })?;
        return result.map(drop);
    }
    let (mut drawn, mut left) = (HashSet::new(), count);
    for _ in 0..count.saturating_mul(64) {
        let field = fields.random(|below| fastrand::usize(..below))?;
        if repeats || count == 1 || drawn.insert(field.clone()) {
            left -= 1;
            if !f(&field)? || left == 0 {
                return Ok(());
            }
        }
    }
    Ok(slotcask_collections::require(left == 0, "a hash table has a wrong count")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_stops_growing_when_its_answer_is_too_long() {
        let mut page = Page::new(20);
        (0..100).for_each(|_| page.add(b"field", || Some(b"value".to_vec())));
        assert_eq!((page.words.len(), page.room), (6, None));
    }
}
