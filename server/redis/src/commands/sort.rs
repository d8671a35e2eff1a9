//! `SORT` and `SORT_RO`.

use crate::commands::command::{Categories, Command, commands};
use crate::commands::doubles::double;
use crate::commands::elements::expect_work;
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, gate, refusal, refuse, sets};
use crate::keyspace::Until;
use crate::types::value::Value;
use slotcask_collections::{End, Hash, Kind, List, SortedSet};
use slotcask_resp::Arguments;
use std::cmp::Ordering;
use std::ops::Range;

const CATEGORIES: Categories = Categories::LIST
    .union(Categories::SET)
    .union(Categories::SORTEDSET)
    .union(Categories::DANGEROUS);

/// The commands that sort, of the group `generic`.
pub static COMMANDS: &[Command] = commands! { GENERIC:
    "sort" -2 PUT_MOVABLE ONE/COPIES sort[true], "Returns or stores the sorted elements of a list, set or sorted set",
        more_keys: Some(stored_key), categories: CATEGORIES;
    "sort_ro" -2 READ_MOVABLE ONE sort[false], "Returns the sorted elements of a list, set or sorted set",
        more_keys: Some(|_| Vec::new()), categories: CATEGORIES;
};

/// Maximum bytes that the patterns of one command fetch. Each value counts at least [`FETCH_MIN`].
const FETCHED_MAX: usize = 1 << 30;
const FETCH_MIN: usize = 16;

/// The position of the key after the last `STORE`.
fn stored_key(arguments: Arguments<'_>) -> Vec<usize> {
    Sort::parse(arguments, true).ok().and_then(|sort| sort.destination).into_iter().collect()
}

/// The starts of the keys that the patterns of a call name.
pub fn prefixes(arguments: Arguments<'_>) -> Vec<&[u8]> {
    let sort = Sort::parse(arguments, true).unwrap_or_default();
    let prefix = |it| if let Pattern::Key { prefix, .. } = it { Some(prefix) } else { None };
    sort.by.into_iter().chain(sort.gets).filter_map(prefix).collect()
}

/// The argument of `BY` or `GET`.
#[derive(Debug, Clone, Copy)]
enum Pattern<'a> {
    /// `#`.
    Element,
    /// A text without `*`, which names nothing.
    Nothing,
    /// `prefix*suffix` or `prefix*suffix->field`.
    Key { prefix: &'a [u8], suffix: &'a [u8], field: Option<&'a [u8]> },
}

impl<'a> Pattern<'a> {
    fn parse(word: &'a [u8]) -> Self {
        let Some(star) = word.iter().position(|byte| *byte == b'*') else {
            return if word == b"#" { Self::Element } else { Self::Nothing };
        };
        let (prefix, rest) = (&word[..star], &word[star + 1..]);
        match rest.windows(2).position(|it| it == b"->").filter(|at| at + 2 < rest.len()) {
            Some(at) => Self::Key { prefix, suffix: &rest[..at], field: Some(&rest[at + 2..]) },
            None => Self::Key { prefix, suffix: rest, field: None },
        }
    }

    /// Returns the value for an element, and adds its size to `fetched`. A key of another type has no value.
    fn fetch(
        self,
        context: &mut Context<'_>,
        element: &[u8],
        fetched: &mut usize,
    ) -> Result<Option<Vec<u8>>, CommandError> {
        let value = match self {
            Self::Element => Some(element.to_vec()),
            Self::Nothing => None,
            Self::Key { prefix, suffix, field } => {
                let key = [prefix, element, suffix].concat();
                *fetched += key.len();
                let found = match field {
                    None => context.view.value(&key),
                    Some(field) => context.view.open::<Hash>(&key).and_then(|hash| match hash {
                        Some(hash) => Ok(hash.get(field, <[u8]>::to_vec)?),
                        None => Ok(None),
                    }),
                };
                if matches!(found, Err(CommandError::WrongType)) { None } else { found? }
            }
        };
        *fetched += value.as_ref().map_or(0, Vec::len).max(FETCH_MIN);
        if *fetched > FETCHED_MAX {
            return refuse(
                "the patterns of SORT fetch at most 1 GiB; sort fewer elements, or use LIMIT",
            );
        }
        Ok(value)
    }
}

#[derive(Debug, Default)]
struct Sort<'a> {
    is_descending: bool,
    /// Compare bytes instead of numbers.
    is_alphabetic: bool,
    /// A `BY` without `*` keeps the order of the collection.
    keeps_order: bool,
    by: Option<Pattern<'a>>,
    gets: Vec<Pattern<'a>>,
    offset: usize,
    count: Option<usize>,
    /// Position of the key of `STORE`.
    destination: Option<usize>,
}

/// The value by which an element is sorted. A missing text comes first.
#[derive(Debug, PartialEq, PartialOrd)]
enum Weight {
    Number(f64),
    Text(Option<Vec<u8>>),
}

/// Parses a weight. As with `strtod`, it may begin with spaces, it ends at a zero byte, and an empty one is 0.
fn number(text: &[u8]) -> Result<f64, CommandError> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let number = if text.is_empty() { Ok(0.0) } else { double(text.trim_ascii_start()) };
    number.map_err(|_| refusal("One or more scores can't be converted into double"))
}

impl<'a> Sort<'a> {
    fn parse(arguments: Arguments<'a>, may_store: bool) -> Result<Self, CommandError> {
        let (mut sort, mut at) = (Self::default(), 2);
        while at < arguments.len() {
            let has = |name, values| is(arguments.get(at), name) && at + values < arguments.len();
            if has("ASC", 0) || has("DESC", 0) {
                sort.is_descending = has("DESC", 0);
            } else if has("ALPHA", 0) {
                sort.is_alphabetic = true;
            } else if has("LIMIT", 2) {
                sort.offset = integer(arguments.get(at + 1))?.max(0) as usize;
                sort.count = usize::try_from(integer(arguments.get(at + 2))?).ok();
                at += 2;
            } else if may_store && has("STORE", 1) {
                at += 1;
                sort.destination = Some(at);
            } else if has("BY", 1) {
                at += 1;
                sort.by = Some(Pattern::parse(arguments.get(at)));
                sort.keeps_order |= !matches!(sort.by, Some(Pattern::Key { .. }));
            } else if has("GET", 1) {
                at += 1;
                sort.gets.push(Pattern::parse(arguments.get(at)));
            } else {
                return Err(CommandError::Syntax);
            }
            at += 1;
        }
        Ok(sort)
    }

    /// The positions of `LIMIT` among `len` elements.
    fn window(&self, len: usize) -> Range<usize> {
        let begin = self.offset.min(len);
        begin..self.count.map_or(len, |count| len.min(begin.saturating_add(count)))
    }

    /// The positions to read from a list or sorted set, and whether to read them backwards.
    fn positions(&self, len: usize) -> Result<(Range<usize>, bool), CommandError> {
        let window = if self.keeps_order { self.window(len) } else { 0..len };
        expect_work(window.len())?;
        Ok(match self.keeps_order && self.is_descending {
            true => (len - window.end..len - window.start, true),
            false => (window, false),
        })
    }

    /// Returns the elements to sort. With `keeps_order`, these are the result.
    fn read(
        &mut self,
        context: &mut Context<'_>,
        key: &[u8],
    ) -> Result<Vec<Vec<u8>>, CommandError> {
        let (stored, mut elements) = (context.view.stored(key)?, Vec::new());
        context.tally.read(stored.is_some());
        let Some(stored) = stored else { return Ok(elements) };
        let answers_all = self.destination.is_none()
            && self.gets.is_empty()
            && self.offset == 0
            && self.count.is_none();
        let max = if answers_all { context.server.settings.answer_max } else { usize::MAX };
        let mut size = 0;
        let mut add = |element: &[u8]| {
            elements.push(element.to_vec());
            size += element.len();
            size <= max
        };
        match Value::decode(&stored) {
            Value::Head(Kind::Set, _) => {
                let set: slotcask_collections::Set = context.view.open_stored(&stored)?;
                expect_work(set.len())?;
                sets::members(&set, |member| Ok(add(member)))?;
                // Redis sorts here, so that a stored or scripted result is the same on each server.
                if self.keeps_order && (self.destination.is_some() || context.session.is_in_script)
                {
                    (self.keeps_order, self.is_alphabetic, self.by) = (false, true, None);
                } else if self.keeps_order {
                    elements = elements.drain(self.window(elements.len())).collect();
                }
            }
            Value::Head(Kind::SortedSet, _) => {
                let set: SortedSet = context.view.open_stored(&stored)?;
                let (positions, is_reversed) = self.positions(set.len())?;
                set.visit(positions, is_reversed, |member, _| add(member))?;
            }
            _ => {
                let list: List = context.view.open_stored(&stored)?;
                let (positions, is_reversed) = self.positions(list.len())?;
                list.visit(positions, is_reversed, add)?;
            }
        }
        if size > max { Err(CommandError::AnswerTooLong { max }) } else { Ok(elements) }
    }

    /// Sorts elements, and returns those of `LIMIT`.
    fn order(
        &self,
        context: &mut Context<'_>,
        elements: Vec<Vec<u8>>,
        fetched: &mut usize,
    ) -> Result<Vec<Vec<u8>>, CommandError> {
        let mut weighed = Vec::with_capacity(elements.len());
        for element in elements {
            let value = self.by.map(|by| by.fetch(context, &element, fetched)).transpose()?;
            let weight = match (self.is_alphabetic, value) {
                (true, value) => Weight::Text(value.flatten()),
                (false, Some(value)) => Weight::Number(number(&value.unwrap_or_default())?),
                (false, None) => Weight::Number(number(&element)?),
            };
            weighed.push((weight, element));
        }
        // Equal weights leave the order to the elements. With `BY` and `ALPHA`, Redis keeps the order of the collection.
        let is_stable = self.is_alphabetic && self.by.is_some();
        weighed.sort_by(|one, other| {
            let order =
                if is_stable { one.0.partial_cmp(&other.0) } else { one.partial_cmp(other) };
            let order = order.unwrap_or(Ordering::Equal);
            if self.is_descending { order.reverse() } else { order }
        });
        Ok(weighed.drain(self.window(weighed.len())).map(|(_, element)| element).collect())
    }
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination]`.
fn sort(context: &mut Context<'_>, arguments: Arguments<'_>, may_store: bool) -> Done {
    let (mut sort, mut fetched) = (Sort::parse(arguments, may_store)?, 0);
    let names_keys = |pattern: &Pattern<'_>| matches!(pattern, Pattern::Key { .. });
    let by = sort.by.filter(names_keys).map(|_| "BY");
    if let Some(option) = by.or_else(|| sort.gets.iter().any(names_keys).then_some("GET"))
        && !gate::reads_all_keys(context.client, arguments)
    {
        let reason = "option of SORT denied due to insufficient ACL permissions.";
        return refuse(&format!("{option} {reason}"));
    }
    let mut elements = sort.read(context, arguments.get(1))?;
    if !sort.keeps_order {
        elements = sort.order(context, elements, &mut fetched)?;
    }
    if sort.gets.is_empty() {
        sort.gets.push(Pattern::Element);
    }
    let len = elements.len().saturating_mul(sort.gets.len());
    let wanted =
        elements.iter().flat_map(|element| sort.gets.iter().map(move |get| (get, element)));
    let Some(destination) = sort.destination else {
        context.expect_answers(len)?;
        context.replies.array(len);
        for (get, element) in wanted {
            let value = get.fetch(context, element, &mut fetched)?;
            context.replies.bulk_or_null(value.as_deref());
            if context.replies.is_too_long() {
                break;
            }
        }
        return Ok(());
    };
    expect_work(len)?;
    let mut list = context.view.new_collection::<List>();
    for (get, element) in wanted {
        list.push(End::Tail, &get.fetch(context, element, &mut fetched)?.unwrap_or_default())?;
    }
    context.replies.count(len as u64);
    context.view.store(arguments.get(destination), list, (Until::Forever, "sortstore"))
}
