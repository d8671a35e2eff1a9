//! Commands for sorted sets.

mod combining;
mod ranges;

use crate::commands::command::{Command, commands, counted};
use crate::commands::doubles::{self, double};
use crate::commands::elements::{self, Draws, add, begin_elements, begin_pair, length};
use crate::commands::options::{is, positive};
use crate::commands::sets::Operation;
use crate::commands::waiting::Pop;
use crate::commands::{CommandError, Context, Done, refuse};
use crate::keyspace::receipt::Source;
use combining::{Output, combine};
use ranges::{By, count, range, remove};
use slotcask_collections::SortedSet;
use slotcask_resp::{Arguments, Replies};
use std::collections::HashSet;

/// The group `sorted-set`.
pub static COMMANDS: &[Command] = commands! { SORTED_SET:
    "zadd" -4 PUT_FAST ONE/UPDATES zadd[false], "Adds members to a sorted set, or changes their scores";
    "zincrby" 4 PUT_FAST ONE zadd[true], "Increments the score of a member";
    "zrem" -3 TAKE_FAST ONE/DELETES zrem, "Removes members of a sorted set";
    "zcard" 2 READ ONE/ASKS length[SortedSet::len], "Returns the number of members of a sorted set";
    "zscore" 3 READ ONE zscore[false], "Returns the score of a member";
    "zmscore" -3 READ ONE zscore[true], "Returns the scores of several members";
    "zrank" -3 READ ONE zrank["zrank"], "Returns the position of a member, from the lowest score";
    "zrevrank" -3 READ ONE zrank["zrevrank"], "Returns the position of a member, from the highest score";
    "zrange" -4 READ_PART ONE range[None, 1], "Returns the members within positions, scores or names";
    "zrangestore" -5 PUT TWO/STORES range[None, 2], "Stores the members within positions, scores or names";
    "zrevrange" -4 READ_PART ONE range[Some((By::Rank, true)), 1], "Returns the members within positions, from the highest score";
    "zrangebyscore" -4 READ_PART ONE range[Some((By::Score, false)), 1], "Returns the members within scores";
    "zrevrangebyscore" -4 READ_PART ONE range[Some((By::Score, true)), 1], "Returns the members within scores, from the highest";
    "zrangebylex" -4 READ_PART ONE range[Some((By::Name, false)), 1], "Returns the members within names";
    "zrevrangebylex" -4 READ_PART ONE range[Some((By::Name, true)), 1], "Returns the members within names, from the last";
    "zcount" 4 READ ONE count[By::Score], "Counts the members within scores";
    "zlexcount" 4 READ ONE count[By::Name], "Counts the members within names";
    "zremrangebyrank" 4 TAKE ONE/DELETES remove[By::Rank, "zremrangebyrank"], "Removes the members within positions";
    "zremrangebyscore" 4 TAKE ONE/DELETES remove[By::Score, "zremrangebyscore"], "Removes the members within scores";
    "zremrangebylex" 4 TAKE ONE/DELETES remove[By::Name, "zremrangebylex"], "Removes the members within names";
    "zpopmin" -2 TAKE_FAST ONE/POPS pop[false], "Removes and returns the members with the lowest scores";
    "zpopmax" -2 TAKE_FAST ONE/POPS pop[true], "Removes and returns the members with the highest scores";
    "bzpopmin" -3 BLOCKS_FAST BUT_LAST/POPS pop_first[false], "Waits for a member, and pops the one with the lowest score";
    "bzpopmax" -3 BLOCKS_FAST BUT_LAST/POPS pop_first[true], "Waits for a member, and pops the one with the highest score";
    "zmpop" -4 TAKE_MOVABLE NONE/POPS zmpop[false], "Pops members from the first sorted set that has some",
        more_keys: Some(counted::<1>);
    "bzmpop" -5 BLOCKS_MOVABLE NONE/POPS zmpop[true], "Waits for members, and pops them from the first sorted set that has some",
        more_keys: Some(counted::<2>);
    "zrandmember" -2 READ_PART ONE zrandmember, "Returns random members of a sorted set";
    "zscan" -3 READ_PART ONE zscan, "Returns a page of members and scores, and the next cursor";
    "zunion" -3 READ_MOVABLE NONE combine[Operation::Union, Output::Members], "Returns the union of sorted sets",
        more_keys: Some(counted::<1>), is_newer: aggregates_count;
    "zinter" -3 READ_MOVABLE NONE combine[Operation::Intersection, Output::Members], "Returns the intersection of sorted sets",
        more_keys: Some(counted::<1>), is_newer: aggregates_count;
    "zdiff" -3 READ_MOVABLE NONE combine[Operation::Difference, Output::Members], "Returns the members that only the first sorted set has",
        more_keys: Some(counted::<1>);
    "zintercard" -3 READ_MOVABLE NONE combine[Operation::Intersection, Output::Count], "Counts the members that all sorted sets have",
        more_keys: Some(counted::<1>);
    "zunionstore" -4 PUT_MOVABLE ONE/STORES combine[Operation::Union, Output::Store("zunionstore")], "Stores the union of sorted sets",
        more_keys: Some(counted::<2>), is_newer: aggregates_count;
    "zinterstore" -4 PUT_MOVABLE ONE/STORES combine[Operation::Intersection, Output::Store("zinterstore")], "Stores the intersection of sorted sets",
        more_keys: Some(counted::<2>), is_newer: aggregates_count;
    "zdiffstore" -4 PUT_MOVABLE ONE/STORES combine[Operation::Difference, Output::Store("zdiffstore")], "Stores the members that only the first sorted set has",
        more_keys: Some(counted::<2>);
};

fn aggregates_count(words: Arguments<'_>) -> bool {
    words.from(3).zip(words.from(4)).any(|(word, next)| is(word, "AGGREGATE") && is(next, "COUNT"))
}

/// Adds a member to an answer that [`begin_elements`] has begun. Returns whether the answer may still grow.
fn write_member(replies: &mut Replies, member: &[u8], score: Option<f64>) -> bool {
    let Some(score) = score else { return add(replies, member) };
    begin_pair(replies);
    write_pair(replies, member, score)
}

fn write_pair(replies: &mut Replies, member: &[u8], score: f64) -> bool {
    replies.bulk(member);
    doubles::write(replies, score);
    !replies.is_too_long()
}

/// The options of `ZADD`.
#[derive(Debug, Default, Clone, Copy)]
pub struct AddOptions {
    pub only_new: bool,
    pub only_old: bool,
    pub only_higher: bool,
    pub only_lower: bool,
    pub counts_changes: bool,
    pub increments: bool,
}

/// `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member ...` and `ZINCRBY key number member`.
fn zadd(context: &mut Context<'_>, arguments: Arguments<'_>, increments: bool) -> Done {
    let (mut options, mut first) = (AddOptions { increments, ..AddOptions::default() }, 2);
    for word in arguments.from(2) {
        *match word {
            _ if is(word, "NX") => &mut options.only_new,
            _ if is(word, "XX") => &mut options.only_old,
            _ if is(word, "GT") => &mut options.only_higher,
            _ if is(word, "LT") => &mut options.only_lower,
            _ if is(word, "CH") => &mut options.counts_changes,
            _ if is(word, "INCR") => &mut options.increments,
            _ => break,
        } = true;
        first += 1;
    }
    let (words, AddOptions { only_new, only_higher, only_lower, .. }) =
        (arguments.len() - first, options);
    let refusal = match words {
        _ if words == 0 || words % 2 == 1 => return Err(CommandError::Syntax),
        _ if only_new && options.only_old => {
            "XX and NX options at the same time are not compatible"
        }
        _ if [only_new, only_higher, only_lower].iter().filter(|it| **it).count() > 1 => {
            "GT, LT, and/or NX options at the same time are not compatible"
        }
        3.. if options.increments => "INCR option supports a single increment-element pair",
        _ => {
            let pair = |at| Ok((arguments.get(at + 1), double(arguments.get(at))?));
            let members = (first..arguments.len())
                .step_by(2)
                .map(pair)
                .collect::<Result<Vec<_>, CommandError>>()?;
            return add_members(context, arguments.get(1), options, &members);
        }
    };
    refuse(refusal)
}

/// Runs a valid `ZADD`, and writes its answer.
pub fn add_members(
    context: &mut Context<'_>,
    key: &[u8],
    options: AddOptions,
    members: &[(&[u8], f64)],
) -> Done {
    let mut set = context.view.open_or_new::<SortedSet>(key)?;
    let (len, mut changed, mut last) = (set.len(), 0, None);
    set.fetch(members.iter().map(|(member, _)| *member));
    for (member, number) in members.iter().copied() {
        let old = set.score(member)?;
        if if old.is_some() { options.only_new } else { options.only_old } {
            continue;
        }
        let score = old.filter(|_| options.increments).map_or(number, |old| old + number);
        if score.is_nan() {
            return refuse("resulting score is not a number (NaN)");
        }
        if !old.is_some_and(|old| {
            options.only_higher && score <= old || options.only_lower && score >= old
        }) {
            set.change(member, old, score)?;
            (changed, last) = (changed + usize::from(old != Some(score)), Some(score));
        }
    }
    match (options.increments, last) {
        (true, Some(score)) => doubles::write(context.replies, score),
        (true, None) => context.replies.null(),
        _ => context
            .replies
            .count(if options.counts_changes { changed } else { set.len() - len } as u64),
    }
    if changed == 0 {
        return Ok(());
    }
    if len == 0 {
        context.view.wake(key)?;
    }
    context.view.save(key, set, if options.increments { "zincr" } else { "zadd" })
}

/// `ZREM key member ...`.
fn zrem(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut set, mut removed) = (context.view.open_or_new::<SortedSet>(arguments.get(1))?, 0);
    set.fetch(arguments.from(2));
    for member in arguments.from(2) {
        removed += u64::from(set.remove(member)?);
    }
    context.replies.count(removed);
    if removed > 0 { context.view.save(arguments.get(1), set, "zrem") } else { Ok(()) }
}

/// `ZSCORE key member` and `ZMSCORE key member ...`.
fn zscore(context: &mut Context<'_>, arguments: Arguments<'_>, has_several: bool) -> Done {
    let set = context.read_or_empty::<SortedSet>(arguments.get(1))?;
    if has_several {
        context.replies.array(arguments.len() - 2);
    }
    set.fetch(arguments.from(2));
    for member in arguments.from(2) {
        match set.score(member)? {
            Some(score) => doubles::write(context.replies, score),
            None => context.replies.null(),
        }
    }
    Ok(())
}

/// `ZRANK` and `ZREVRANK key member [WITHSCORE]`.
fn zrank(context: &mut Context<'_>, arguments: Arguments<'_>, name: &str) -> Done {
    let has_score = match arguments.len() {
        3 => false,
        4 if is(arguments.get(3), "WITHSCORE") => true,
        4 => return Err(CommandError::Syntax),
        _ => return Err(CommandError::ArgumentCount { command: name.to_owned() }),
    };
    let set = context.read_or_empty::<SortedSet>(arguments.get(1))?;
    let replies = &mut *context.replies;
    let Some((rank, score)) = set.rank(arguments.get(2))? else {
        if has_score {
            replies.null_array()
        } else {
            replies.null()
        }
        return Ok(());
    };
    if has_score {
        replies.array(2);
    }
    replies.count(if name == "zrank" { rank } else { set.len().saturating_sub(rank + 1) } as u64);
    if has_score {
        doubles::write(replies, score);
    }
    Ok(())
}

/// Removes `count` members, which the set must have, and adds them to the answer. With `nests`, each is an array.
fn take(
    context: &mut Context<'_>,
    (key, mut set): (&[u8], SortedSet),
    (is_highest, count): (bool, usize),
    nests: bool,
) -> Done {
    context.expect_answers(count)?;
    let taken = if is_highest { set.len() - count..set.len() } else { 0..count };
    context.put_receipt((Source::SortedSet, key), |row| {
        set.visit(taken.clone(), is_highest, |member, score| row.add((member, score)))
    })?;
    set.visit(taken.clone(), is_highest, |member, score| {
        if nests {
            context.replies.array(2);
        }
        write_pair(context.replies, member, score)
    })?;
    set.remove_range(taken)?;
    let event = if is_highest { "zpopmax" } else { "zpopmin" };
    if count > 0 { context.view.save(key, set, event) } else { Ok(()) }
}

/// `ZPOPMIN` and `ZPOPMAX key [count]`.
fn pop(context: &mut Context<'_>, arguments: Arguments<'_>, is_highest: bool) -> Done {
    if arguments.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let (key, wanted) = (arguments.get(1), arguments.from(2).next().map(positive).transpose()?);
    let set = context.view.open_or_new::<SortedSet>(key)?;
    let (count, nests) =
        (wanted.unwrap_or(1).min(set.len()), wanted.is_some() && context.replies.resp3);
    context.replies.array(if nests { count } else { 2 * count });
    take(context, (key, set), (is_highest, count), nests)
}

/// `BZPOPMIN` and `BZPOPMAX key ... timeout`.
fn pop_first(context: &mut Context<'_>, arguments: Arguments<'_>, is_highest: bool) -> Done {
    Pop::before_timeout(arguments)?.run(context, |context, key| {
        let Some(set) = context.view.open::<SortedSet>(key)? else { return Ok(false) };
        context.replies.array(3);
        context.replies.bulk(key);
        take(context, (key, set), (is_highest, 1), false).map(|()| true)
    })
}

/// `ZMPOP` and `BZMPOP [timeout] numkeys key ... MIN | MAX [COUNT count]`.
fn zmpop(context: &mut Context<'_>, arguments: Arguments<'_>, blocks: bool) -> Done {
    let (pop, is_highest, count) = Pop::counted(arguments, blocks, ["MIN", "MAX"])?;
    pop.run(context, |context, key| {
        let Some(set) = context.view.open::<SortedSet>(key)? else { return Ok(false) };
        let count = count.min(set.len());
        context.replies.array(2);
        context.replies.bulk(key);
        context.replies.array(count);
        take(context, (key, set), (is_highest, count), true).map(|()| true)
    })
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`.
fn zrandmember(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let draws = Draws::parse(arguments, Some("WITHSCORES"))?;
    let set = context.read_or_empty::<SortedSet>(arguments.get(1))?;
    let (len, mut drawn) = (set.len(), HashSet::new());
    let (count, repeats, has_scores) = match draws {
        Some(draws) => (draws.begin(context, len)?, draws.repeats, draws.has_pairs),
        None if len == 0 => {
            context.replies.null();
            return Ok(());
        }
        None => (1, true, false),
    };
    for left in (0..count).rev() {
        // Floyd's algorithm: each draw allows one more position, which stands in for one that was drawn before.
        let last = if repeats { len - 1 } else { len - 1 - left };
        let mut at = fastrand::usize(..=last);
        if !repeats && !drawn.insert(at) {
            at = last;
            drawn.insert(at);
        }
        set.visit(at..at + 1, false, |member, score| {
            write_member(context.replies, member, has_scores.then_some(score))
        })?;
        if context.replies.is_too_long() {
            break;
        }
    }
    Ok(())
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`.
fn zscan(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    elements::scan(context, arguments, SortedSet::len, |set, wanted, page| {
        let mut add =
            |member: &[u8], score| page.add(member, || Some(doubles::format(score).into()));
        let Some(wanted) = wanted else {
            set.visit(0..set.len(), false, |member, score| {
                add(member, score);
                true
            })?;
            return Ok(0);
        };
        Ok(set.scan(wanted, add)?)
    })
}

/// Writes the members at these positions as the answer.
fn write_members(
    context: &mut Context<'_>,
    set: &SortedSet,
    (positions, is_reversed): (std::ops::Range<usize>, bool),
    has_scores: bool,
) -> Done {
    context.expect_answers(positions.len())?;
    begin_elements(context.replies, positions.len(), has_scores);
    let write =
        |member: &[u8], score| write_member(context.replies, member, has_scores.then_some(score));
    Ok(set.visit(positions, is_reversed, write)?)
}
