//! Commands for sets.

use crate::commands::command::{Command, commands, counted};
use crate::commands::elements::{self, Draws, add, expect_work, length};
use crate::commands::options::{at_least, integer, is, positive};
use crate::commands::{CommandError, Context, Done, refuse};
use crate::keyspace::Until;
use slotcask_collections::Set;
use slotcask_resp::Arguments;

/// The group `set`.
pub static COMMANDS: &[Command] = commands! { SET:
    "sadd" -3 PUT_FAST ONE/INSERTS sadd, "Adds members to a set";
    "srem" -3 TAKE_FAST ONE/DELETES srem, "Removes members of a set";
    "sismember" 3 READ ONE/ASKS sismember[false], "Returns whether a set has a member";
    "smismember" -3 READ ONE sismember[true], "Returns for several members whether a set has them";
    "smembers" 2 READ_PART ONE smembers, "Returns all members of a set";
    "scard" 2 READ ONE/ASKS length[Set::len], "Returns the number of members of a set";
    "spop" -2 TAKE_FAST ONE/POPS spop, "Removes and returns random members of a set";
    "srandmember" -2 READ_PART ONE srandmember, "Returns random members of a set";
    "smove" 4 TAKE_FAST TWO/MOVES smove, "Moves a member to another set";
    "sscan" -3 READ_PART ONE sscan, "Returns a page of members and the next cursor";
    "sinter" -2 READ_PART ALL combine[Operation::Intersection], "Returns the members that all sets have";
    "sunion" -2 READ_PART ALL combine[Operation::Union], "Returns the members that any of the sets has";
    "sdiff" -2 READ_PART ALL combine[Operation::Difference], "Returns the members that only the first set has";
    "sinterstore" -3 PUT ALL/STORES store[Operation::Intersection, "sinterstore"], "Stores the members that all sets have";
    "sunionstore" -3 PUT ALL/STORES store[Operation::Union, "sunionstore"], "Stores the members that any of the sets has";
    "sdiffstore" -3 PUT ALL/STORES store[Operation::Difference, "sdiffstore"], "Stores the members that only the first set has";
    "sintercard" -3 READ_MOVABLE NONE sintercard, "Counts the members that all sets have",
        more_keys: Some(counted::<1>);
};

/// A way to combine sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Intersection,
    Union,
    Difference,
}

/// Calls `f` with each member until it returns false. Up to 512 integers come in their order, as in Redis.
pub fn members(set: &Set, mut f: impl FnMut(&[u8]) -> Result<bool, CommandError>) -> Done {
    let (mut numbers, mut result) = (Vec::new(), Ok(true));
    if set.is_ordered() {
        set.visit(false, |member, _| integer(member).map(|number| numbers.push(number)).is_ok())?;
    }
    let mut pass = |member: &[u8]| {
        result = f(member);
        matches!(result, Ok(true))
    };
    if numbers.len() == set.len() {
        numbers.sort_unstable();
        numbers.iter().all(|number| pass(number.to_string().as_bytes()));
    } else {
        set.visit(false, |member, _| pass(member))?;
    }
    result.map(drop)
}

fn write_members(context: &mut Context<'_>, set: &Set) -> Done {
    context.expect_answers(set.len())?;
    context.replies.set(set.len());
    members(set, |member| Ok(add(context.replies, member)))
}

/// `SADD key member ...`.
fn sadd(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    change(context, arguments, "sadd", |set, member| set.put(member, &[]))
}

/// `SREM key member ...`.
fn srem(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    change(context, arguments, "srem", Set::remove)
}

/// Changes a set for each member, and answers with the number of changes.
fn change(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    event: &'static str,
    f: impl Fn(&mut Set, &[u8]) -> slotcask_collections::Result<bool>,
) -> Done {
    let (mut set, mut count) = (context.view.open_or_new::<Set>(arguments.get(1))?, 0);
    set.fetch(arguments.from(2), false);
    for member in arguments.from(2) {
        count += u64::from(f(&mut set, member)?);
    }
    if count > 0 {
        context.view.save(arguments.get(1), set, event)?;
    }
    context.replies.count(count);
    Ok(())
}

/// `SISMEMBER key member` and `SMISMEMBER key member ...`.
fn sismember(context: &mut Context<'_>, arguments: Arguments<'_>, has_several: bool) -> Done {
    let set = context.read_or_empty::<Set>(arguments.get(1))?;
    if has_several {
        context.replies.array(arguments.len() - 2);
    }
    set.fetch(arguments.from(2), false);
    for member in arguments.from(2) {
        context.replies.integer(set.contains(member)?.into());
    }
    Ok(())
}

/// `SMEMBERS key`.
fn smembers(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let set = context.read_or_empty(arguments.get(1))?;
    write_members(context, &set)
}

/// `SPOP key [count]`.
fn spop(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if arguments.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let (key, wanted) = (arguments.get(1), arguments.from(2).next().map(positive).transpose()?);
    let mut set = context.view.open_or_new::<Set>(key)?;
    let count = wanted.unwrap_or(1).min(set.len());
    context.expect_answers(count)?;
    match (wanted, count) {
        (Some(_), 1..) if count == set.len() => {
            write_members(context, &set)?;
            return context.view.save(key, context.view.new_collection::<Set>(), "spop");
        }
        (Some(_), _) => context.replies.set(count),
        (None, 0) => context.replies.null(),
        (None, _) => {}
    }
    for _ in 0..count {
        let member = set.random(|below| fastrand::usize(..below))?;
        set.remove(&member)?;
        context.replies.bulk(&member);
    }
    if count > 0 { context.view.save(key, set, "spop") } else { Ok(()) }
}

/// `SRANDMEMBER key [count]`.
fn srandmember(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let draws = Draws::parse(arguments, None)?;
    let set = context.read_or_empty::<Set>(arguments.get(1))?;
    let Some(draws) = draws else {
        let member = (!set.is_empty()).then(|| set.random(|below| fastrand::usize(..below)));
        context.replies.bulk_or_null(member.transpose()?.as_deref());
        return Ok(());
    };
    let count = draws.begin(context, set.len())?;
    elements::draw(&set, (count, draws.repeats), |member| Ok(add(context.replies, member)))
}

/// `SMOVE source destination member`.
fn smove(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to, member) = (arguments.get(1), arguments.get(2), arguments.get(3));
    let mut is_found = false;
    if let Some(mut source) = context.view.open::<Set>(from)? {
        let mut target = context.view.open_or_new::<Set>(to)?;
        is_found = source.remove(member)?;
        if is_found && from != to {
            context.view.save(from, source, "srem")?;
            if target.put(member, &[])? {
                context.view.save(to, target, "sadd")?;
            }
        }
    }
    context.replies.integer(is_found.into());
    Ok(())
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`.
fn sscan(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    elements::scan(context, arguments, Set::len, |set, wanted, page| match wanted {
        Some(wanted) => Ok(set.scan(wanted, |member, _| page.add(member, || None))?),
        None => {
            members(set, |member| {
                page.add(member, || None);
                Ok(true)
            })?;
            Ok(0)
        }
    })
}

/// Calls `f` with each member of the result, until it returns false. A union may repeat members.
fn combined<'a>(
    context: &mut Context<'_>,
    (keys, operation): (impl Iterator<Item = &'a [u8]>, Operation),
    mut f: impl FnMut(&[u8]) -> Result<bool, CommandError>,
) -> Done {
    let mut sets = keys.map(|key| context.read_or_empty(key)).collect::<Result<Vec<Set>, _>>()?;
    if operation == Operation::Intersection {
        sets.sort_by_key(Set::len);
    }
    let (visited, others) =
        sets.split_at(if operation == Operation::Union { sets.len() } else { 1 });
    expect_work(visited.iter().map(Set::len).sum::<usize>().saturating_mul(1 + others.len()))?;
    visited.iter().try_for_each(|set| {
        members(set, |member| {
            for other in others {
                if other.contains(member)? == (operation == Operation::Difference) {
                    return Ok(true);
                }
            }
            f(member)
        })
    })
}

/// `SINTER`, `SUNION` and `SDIFF key ...`.
fn combine(context: &mut Context<'_>, arguments: Arguments<'_>, operation: Operation) -> Done {
    let (mut result, mut size) = (context.view.scratch::<Set>(), 0);
    let max = context.server.settings.answer_max;
    combined(context, (arguments.from(1), operation), |member| {
        size += if result.put(member, &[])? { member.len() + 1 } else { 0 };
        if size > max { Err(CommandError::AnswerTooLong { max }) } else { Ok(true) }
    })?;
    write_members(context, &result)
}

/// `SINTERSTORE`, `SUNIONSTORE` and `SDIFFSTORE destination key ...`.
fn store(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    operation: Operation,
    event: &'static str,
) -> Done {
    let mut result = context.view.new_collection::<Set>();
    combined(context, (arguments.from(2), operation), |member| {
        Ok(result.put(member, &[]).map(|_| true)?)
    })?;
    context.replies.count(result.len() as u64);
    context.view.store(arguments.get(1), result, (Until::Forever, event))
}

/// `SINTERCARD numkeys key ... [LIMIT limit]`.
fn sintercard(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let keys = at_least(arguments.get(1), 1, "numkeys should be greater than 0")?;
    if keys > arguments.len() - 2 {
        return refuse("Number of keys can't be greater than number of args");
    }
    let (mut words, mut limit, mut count) = (arguments.from(2 + keys), 0, 0);
    while let Some(word) = words.next() {
        let number = words.next().filter(|_| is(word, "LIMIT")).ok_or(CommandError::Syntax)?;
        limit = at_least(number, 0, "LIMIT can't be negative")?;
    }
    combined(context, (arguments.from(2).take(keys), Operation::Intersection), |_| {
        count += 1;
        Ok(count != limit)
    })?;
    context.replies.count(count as u64);
    Ok(())
}
