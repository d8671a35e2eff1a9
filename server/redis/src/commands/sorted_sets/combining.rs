//! Unions, intersections and differences of sorted sets. A plain set counts as a sorted one whose scores are 1.

use super::write_member;
use crate::commands::doubles::double;
use crate::commands::elements::{begin_elements, expect_work};
use crate::commands::options::{at_least, integer, is, text};
use crate::commands::sets::Operation;
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use crate::keyspace::Until;
use slotcask_collections::{Result as Read, Set, SortedSet};
use slotcask_resp::Arguments;
use std::collections::HashMap;

/// The use of the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    Members,
    Count,
    /// The command with this name stores it.
    Store(&'static str),
}

enum Input {
    Sorted(SortedSet),
    Plain(Set),
}

impl Input {
    fn open(context: &mut Context<'_>, key: &[u8]) -> Result<Self, CommandError> {
        match context.read_or_empty(key) {
            Err(CommandError::WrongType) => context.view.open_or_new(key).map(Self::Plain),
            sorted => sorted.map(Self::Sorted),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Sorted(set) => set.len(),
            Self::Plain(set) => set.len(),
        }
    }

    fn score(&self, member: &[u8]) -> Read<Option<f64>> {
        match self {
            Self::Sorted(set) => set.score(member),
            Self::Plain(set) => set.get(member, |_| 1.0),
        }
    }

    fn visit(&self, mut f: impl FnMut(&[u8], f64) -> Result<bool, CommandError>) -> Done {
        let mut result = Ok(true);
        let mut pass = |member: &[u8], score| {
            result = f(member, score);
            matches!(result, Ok(true))
        };
        match self {
            Self::Sorted(set) => set.visit(0..set.len(), false, pass)?,
            Self::Plain(set) => set.visit(false, |member, _| pass(member, 1.0))?,
        }
        result.map(drop)
    }
}

/// An undefined product or sum of infinite scores counts as 0.
fn defined(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// A parsed command.
struct Combination {
    /// Each with its weight.
    inputs: Vec<(Input, f64)>,
    aggregate: fn(f64, f64) -> f64,
    /// `AGGREGATE COUNT`: each score counts as 1.
    counts: bool,
    has_scores: bool,
    /// 0 for no limit.
    limit: usize,
}

impl Combination {
    fn parse(
        context: &mut Context<'_>,
        arguments: Arguments<'_>,
        operation: Operation,
        output: Output,
    ) -> Result<Self, CommandError> {
        let first = if matches!(output, Output::Store(_)) { 3 } else { 2 };
        let Ok(count @ 1..) = usize::try_from(integer(arguments.get(first - 1))?) else {
            let name = text(arguments.get(0)).to_ascii_lowercase();
            return refuse(&format!("at least 1 input key is needed for '{name}' command"));
        };
        if count > arguments.len() - first {
            return Err(CommandError::Syntax);
        }
        let inputs =
            arguments.from(first).take(count).map(|key| Ok((Input::open(context, key)?, 1.0)));
        let (inputs, sum) = (inputs.collect::<Result<_, CommandError>>()?, |a, b| defined(a + b));
        let mut parsed =
            Self { inputs, aggregate: sum, counts: false, has_scores: false, limit: 0 };
        let has_weights = operation != Operation::Difference && output != Output::Count;
        let mut words = arguments.from(first + count);
        while let Some(word) = words.next() {
            if has_weights && is(word, "WEIGHTS") && words.len() >= count {
                for ((_, weight), text) in parsed.inputs.iter_mut().zip(&mut words) {
                    *weight = double(text).map_err(|_| refusal("weight value is not a float"))?;
                }
            } else if output == Output::Members && is(word, "WITHSCORES") {
                parsed.has_scores = true;
            } else if output == Output::Count && is(word, "LIMIT") {
                parsed.limit = at_least(
                    words.next().ok_or(CommandError::Syntax)?,
                    0,
                    "LIMIT can't be negative",
                )?;
            } else {
                let name = words.next().filter(|_| has_weights && is(word, "AGGREGATE"));
                parsed.counts = name.is_some_and(|name| is(name, "COUNT"));
                parsed.aggregate = match name {
                    Some(name) if is(name, "SUM") || parsed.counts => sum,
                    Some(name) if is(name, "MIN") => f64::min,
                    Some(name) if is(name, "MAX") => f64::max,
                    _ => return Err(CommandError::Syntax),
                };
            }
        }
        Ok(parsed)
    }

    /// Calls `f` with each member of the result and its score, until it returns false. A union repeats a member for each
    /// input that has it.
    fn run(
        &mut self,
        operation: Operation,
        mut f: impl FnMut(&[u8], f64) -> Result<bool, CommandError>,
    ) -> Done {
        // Redis adds the scores in this order too, which decides their rounding.
        if operation != Operation::Difference {
            self.inputs.sort_by_key(|(input, _)| input.len());
        }
        let (visited, others) =
            self.inputs.split_at(if operation == Operation::Union { self.inputs.len() } else { 1 });
        expect_work(
            visited.iter().map(|it| it.0.len()).sum::<usize>().saturating_mul(1 + others.len()),
        )?;
        let weighted =
            |score: f64, weight: &f64| if self.counts { *weight } else { score * weight };
        visited.iter().try_for_each(|(input, weight)| {
            input.visit(|member, score| {
                let mut score = defined(weighted(score, weight));
                for (other, weight) in others {
                    match (other.score(member)?, operation) {
                        (Some(_), Operation::Difference) | (None, Operation::Intersection) => {
                            return Ok(true);
                        }
                        (Some(own), _) => score = (self.aggregate)(score, weighted(own, weight)),
                        (None, _) => {}
                    }
                }
                f(member, score)
            })
        })
    }
}

/// `ZUNION`, `ZINTER` and `ZDIFF numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]`, their
/// `STORE` forms, and `ZINTERCARD numkeys key ... [LIMIT limit]`.
pub fn combine(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    operation: Operation,
    output: Output,
) -> Done {
    let mut combination = Combination::parse(context, arguments, operation, output)?;
    let Combination { aggregate, has_scores, limit, .. } = combination;
    let (mut scores, mut count, mut size) = (HashMap::<Vec<u8>, f64>::new(), 0, 0);
    let max = context.server.settings.answer_max;
    combination.run(operation, |member, score| {
        count += 1;
        if let Some(known) = scores.get_mut(member) {
            *known = aggregate(*known, score);
        } else if output != Output::Count {
            scores.insert(member.to_vec(), score);
            size += member.len() + 1;
        }
        match output {
            Output::Members if size > max => Err(CommandError::AnswerTooLong { max }),
            _ => Ok(count != limit),
        }
    })?;
    let mut members: Vec<_> =
        scores.into_iter().map(|(member, score)| (score + 0.0, member)).collect();
    members
        .sort_unstable_by(|one, other| one.0.total_cmp(&other.0).then_with(|| one.1.cmp(&other.1)));
    match output {
        Output::Count => context.replies.count(count as u64),
        Output::Members => {
            begin_elements(context.replies, members.len(), has_scores);
            members.iter().all(|(score, member)| {
                write_member(context.replies, member, has_scores.then_some(*score))
            });
        }
        Output::Store(event) => {
            let mut set = context.view.new_collection::<SortedSet>();
            members.into_iter().try_for_each(|(score, member)| set.change(&member, None, score))?;
            context.replies.count(set.len() as u64);
            context.view.store(arguments.get(1), set, (Until::Forever, event))?;
        }
    }
    Ok(())
}
