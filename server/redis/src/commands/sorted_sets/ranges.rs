//! Ranges of a sorted set. Each becomes a range of positions, so counts and offsets take logarithmic time.

use super::write_members;
use crate::commands::elements::{expect_work, positions};
use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, Done, doubles, refusal, refuse};
use crate::keyspace::Until;
use slotcask_collections::SortedSet;
use slotcask_resp::Arguments;
use std::ops::Range;

/// The unit of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    Rank,
    Score,
    Name,
}

/// A place between two members. The flag tells whether it lies after the equal ones.
#[derive(Debug, Clone, Copy)]
enum Cut<'a> {
    First,
    Last,
    Score(f64, bool),
    Name(&'a [u8], bool),
}

#[derive(Debug, Clone, Copy)]
enum Bounds<'a> {
    Ranks(i64, i64),
    Cuts(Cut<'a>, Cut<'a>),
}

impl<'a> Cut<'a> {
    fn parse(by: By, text: &'a [u8], is_max: bool) -> Result<Self, CommandError> {
        let score = |text: &[u8], is_after| {
            let score =
                if text.is_empty() { Some(0.0) } else { doubles::parse(text.trim_ascii_start()) };
            let score = score.ok_or_else(|| refusal("min or max is not a float"))?;
            Ok(Self::Score(score, is_after))
        };
        match (by, text) {
            (By::Score, [b'(', text @ ..]) => score(text, !is_max),
            (By::Score, text) => score(text, is_max),
            (_, b"-") => Ok(Self::First),
            (_, b"+") => Ok(Self::Last),
            (_, [b'(', name @ ..]) => Ok(Self::Name(name, !is_max)),
            (_, [b'[', name @ ..]) => Ok(Self::Name(name, is_max)),
            _ => refuse("min or max not valid string range item"),
        }
    }

    /// Number of members before the cut.
    fn position(self, set: &SortedSet) -> slotcask_collections::Result<usize> {
        match self {
            Self::First | Self::Score(f64::NEG_INFINITY, false) => Ok(0),
            Self::Last | Self::Score(f64::INFINITY, true) => Ok(set.len()),
            Self::Score(score, is_after) => set.count_below(score, is_after),
            Self::Name(name, is_after) => set.count_before(name, is_after),
        }
    }
}

impl<'a> Bounds<'a> {
    fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, CommandError> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(min)?, integer(max)?),
            _ => Self::Cuts(Cut::parse(by, min, false)?, Cut::parse(by, max, true)?),
        })
    }

    fn positions(self, set: &SortedSet) -> Result<Range<usize>, CommandError> {
        match self {
            Self::Ranks(start, stop) => Ok(positions((start, stop), set.len())),
            Self::Cuts(min, max) => {
                let end = max.position(set)?;
                Ok(min.position(set)?.min(end)..end)
            }
        }
    }
}

/// `ZRANGE key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`. The older commands have `fixed` for unit and
/// direction. The key is the argument at `at`; `ZRANGESTORE` has its destination before it.
pub fn range(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    fixed: Option<(By, bool)>,
    at: usize,
) -> Done {
    let (mut by, mut is_reversed) = fixed.unzip();
    let (stores, mut has_scores, mut limit) = (at == 2, false, (0, -1));
    let mut words = arguments.from(at + 3);
    while let Some(word) = words.next() {
        match word {
            _ if !stores && is(word, "WITHSCORES") => has_scores = true,
            _ if words.len() >= 2 && is(word, "LIMIT") => {
                let mut next = || integer(words.next().unwrap_or_default());
                limit = (next()?, next()?);
            }
            _ if is_reversed.is_none() && is(word, "REV") => is_reversed = Some(true),
            _ if by.is_none() && is(word, "BYLEX") => by = Some(By::Name),
            _ if by.is_none() && is(word, "BYSCORE") => by = Some(By::Score),
            _ => return Err(CommandError::Syntax),
        }
    }
    let (by, is_reversed) = (by.unwrap_or(By::Rank), is_reversed.unwrap_or(false));
    if limit.1 != -1 && by == By::Rank {
        return refuse(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        );
    }
    if has_scores && by == By::Name {
        return refuse("syntax error, WITHSCORES not supported in combination with BYLEX");
    }
    let swaps = usize::from(is_reversed && by != By::Rank);
    let bounds = Bounds::parse(by, arguments.get(at + 1 + swaps), arguments.get(at + 2 - swaps))?;
    let set = context.read_or_empty::<SortedSet>(arguments.get(at))?;
    let all = bounds.positions(&set)?;
    // Count from the end at which the answer begins.
    let mirror =
        |it: Range<usize>| if is_reversed { set.len() - it.end..set.len() - it.start } else { it };
    let wanted = mirror(match by {
        By::Rank => all,
        _ => {
            let (all, unlimited) = (mirror(all), |it| usize::try_from(it).unwrap_or(usize::MAX));
            let begin = all.start.saturating_add(unlimited(limit.0)).min(all.end);
            begin..begin.saturating_add(unlimited(limit.1)).min(all.end)
        }
    });
    if !stores {
        return write_members(context, &set, (wanted, is_reversed), has_scores);
    }
    expect_work(wanted.len())?;
    let (mut copy, mut result) = (context.view.new_collection::<SortedSet>(), Ok(()));
    set.visit(wanted, false, |member, score| {
        result = copy.change(member, None, score);
        result.is_ok()
    })?;
    result?;
    context.replies.count(copy.len() as u64);
    context.view.store(arguments.get(1), copy, (Until::Forever, "zrangestore"))
}

/// `ZCOUNT` and `ZLEXCOUNT key min max`.
pub fn count(context: &mut Context<'_>, arguments: Arguments<'_>, by: By) -> Done {
    let bounds = Bounds::parse(by, arguments.get(2), arguments.get(3))?;
    let count = bounds.positions(&context.read_or_empty(arguments.get(1))?)?.len();
    context.replies.count(count as u64);
    Ok(())
}

/// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE` and `ZREMRANGEBYLEX key min max`.
pub fn remove(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    by: By,
    event: &'static str,
) -> Done {
    let bounds = Bounds::parse(by, arguments.get(2), arguments.get(3))?;
    let mut set = context.view.open_or_new::<SortedSet>(arguments.get(1))?;
    let removed = bounds.positions(&set)?;
    context.replies.count(removed.len() as u64);
    match removed.len() {
        0 => return Ok(()),
        len if len == set.len() => set = context.view.new_collection(),
        len => {
            expect_work(len)?;
            set.remove_range(removed)?;
        }
    }
    context.view.save(arguments.get(1), set, event)
}
