//! Commands for lists.

use crate::commands::command::{Command, commands, counted};
use crate::commands::elements::{add, expect_work, length, positions, symmetric};
use crate::commands::options::{at_least, integer, is, positive};
use crate::commands::waiting::{self, Pop, Wait};
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use crate::keyspace::receipt::Source;
use slotcask_collections::{End, List};
use slotcask_resp::Arguments;

/// The group `list`.
pub static COMMANDS: &[Command] = commands! { LIST:
    "lpush" -3 PUT_FAST ONE/INSERTS push[End::Head, true], "Adds items at the head of a list";
    "rpush" -3 PUT_FAST ONE/INSERTS push[End::Tail, true], "Adds items at the tail of a list";
    "lpushx" -3 PUT_FAST ONE/INSERTS push[End::Head, false], "Adds items at the head of an existing list";
    "rpushx" -3 PUT_FAST ONE/INSERTS push[End::Tail, false], "Adds items at the tail of an existing list";
    "lpop" -2 TAKE_FAST ONE/POPS pop[End::Head], "Removes and returns the first items of a list";
    "rpop" -2 TAKE_FAST ONE/POPS pop[End::Tail], "Removes and returns the last items of a list";
    "blpop" -3 BLOCKS BUT_LAST/POPS pop_first[End::Head], "Waits for an item, and pops it from the head of a list";
    "brpop" -3 BLOCKS BUT_LAST/POPS pop_first[End::Tail], "Waits for an item, and pops it from the tail of a list";
    "lmpop" -4 TAKE_MOVABLE NONE/POPS lmpop[false], "Pops items from the first list that has some",
        more_keys: Some(counted::<1>);
    "blmpop" -5 BLOCKS_MOVABLE NONE/POPS lmpop[true], "Waits for items, and pops them from the first list that has some",
        more_keys: Some(counted::<2>);
    "lmove" 5 PUT TWO/MOVES lmove, "Moves an item from an end of a list to an end of another";
    "blmove" 6 PUT_BLOCKS TWO/MOVES lmove, "Waits for an item, and moves it to another list";
    "rpoplpush" 3 PUT TWO/MOVES lmove, "Moves the last item of a list to the head of another";
    "brpoplpush" 4 PUT_BLOCKS TWO/MOVES lmove, "Waits for the last item of a list, and moves it to the head of another";
    "llen" 2 READ ONE/ASKS length[List::len], "Returns the length of a list";
    "lindex" 3 READ_PART ONE lindex, "Returns the list item at an index";
    "lrange" 4 READ_PART ONE lrange, "Returns the list items between two indexes";
    "lpos" -3 READ_PART ONE lpos, "Returns the indexes of items that equal the argument";
    "ltrim" 4 TAKE ONE/DELETES ltrim, "Keeps only the items between two indexes";
    "lset" 4 PUT ONE/UPDATES lset, "Replaces the item at an index";
    "linsert" 5 PUT ONE/INSERTS linsert, "Inserts an item before or after another";
    "lrem" 4 TAKE ONE/DELETES lrem, "Removes items that equal the argument";
};

/// Events by [`End`].
const PUSHES: [&str; 2] = ["lpush", "rpush"];
const POPS: [&str; 2] = ["lpop", "rpop"];

/// Number of items from which a pop removes them as a range.
const RANGE_FROM: usize = 16;

/// `LPUSH` and `RPUSH key item ...`. `LPUSHX` and `RPUSHX` create no list.
fn push(context: &mut Context<'_>, arguments: Arguments<'_>, end: End, creates: bool) -> Done {
    let list = context.view.open_or_new::<List>(arguments.get(1))?;
    let len = match creates || !list.is_empty() {
        true => push_all(context, (arguments.get(1), list), end, arguments.from(2))?,
        false => 0,
    };
    context.replies.count(len as u64);
    Ok(())
}

/// Adds items to a list, saves it, and returns its length.
fn push_all<'a>(
    context: &mut Context<'_>,
    (key, mut list): (&[u8], List),
    end: End,
    mut items: impl Iterator<Item = &'a [u8]>,
) -> Result<usize, CommandError> {
    // Clients wait only for a list that was empty.
    if list.is_empty() {
        context.view.wake(key)?;
    }
    items.try_for_each(|item| list.push(end, item))?;
    let len = list.len();
    context.view.save(key, list, PUSHES[end as usize]).map(|()| len)
}

/// Removes `count` items, which the list must have, and adds them to the answer.
fn take(context: &mut Context<'_>, (key, mut list): (&[u8], List), end: End, count: usize) -> Done {
    context.expect_answers(count)?;
    let (source, taken) = match end {
        End::Head => (Source::Head, 0..count),
        End::Tail => (Source::Tail, list.len() - count..list.len()),
    };
    context.put_receipt((source, key), |row| {
        list.visit(taken.clone(), end == End::Tail, |item| row.add((item, 0.0)))
    })?;
    if count < RANGE_FROM {
        for _ in 0..count {
            context.replies.bulk_or_null(list.pop(end)?.as_deref());
        }
    } else {
        list.visit(taken.clone(), end == End::Tail, |item| add(context.replies, item))?;
        list.remove_range(taken)?;
    }
    if count > 0 { context.view.save(key, list, POPS[end as usize]) } else { Ok(()) }
}

/// `LPOP` and `RPOP key [count]`.
fn pop(context: &mut Context<'_>, arguments: Arguments<'_>, end: End) -> Done {
    if arguments.len() > 3 {
        return Err(CommandError::ArgumentCount { command: POPS[end as usize].to_owned() });
    }
    let (key, wanted) = (arguments.get(1), arguments.from(2).next().map(positive).transpose()?);
    let Some(list) = context.view.open::<List>(key)? else {
        if wanted.is_some() {
            context.replies.null_array()
        } else {
            context.replies.null()
        }
        return Ok(());
    };
    let count = wanted.unwrap_or(1).min(list.len());
    if wanted.is_some() {
        context.replies.array(count);
    }
    take(context, (key, list), end, count)
}

/// `BLPOP` and `BRPOP key ... timeout`.
fn pop_first(context: &mut Context<'_>, arguments: Arguments<'_>, end: End) -> Done {
    Pop::before_timeout(arguments)?.run(context, |context, key| {
        let Some(list) = context.view.open::<List>(key)? else { return Ok(false) };
        context.replies.array(2);
        context.replies.bulk(key);
        take(context, (key, list), end, 1).map(|()| true)
    })
}

/// `LMPOP` and `BLMPOP [timeout] numkeys key ... LEFT | RIGHT [COUNT count]`.
fn lmpop(context: &mut Context<'_>, arguments: Arguments<'_>, blocks: bool) -> Done {
    let (pop, is_tail, count) = Pop::counted(arguments, blocks, ["LEFT", "RIGHT"])?;
    pop.run(context, |context, key| {
        let Some(list) = context.view.open::<List>(key)? else { return Ok(false) };
        let count = count.min(list.len());
        context.replies.array(2);
        context.replies.bulk(key);
        context.replies.array(count);
        take(context, (key, list), if is_tail { End::Tail } else { End::Head }, count)
            .map(|()| true)
    })
}

fn end(word: &[u8]) -> Result<End, CommandError> {
    match word {
        _ if is(word, "LEFT") => Ok(End::Head),
        _ if is(word, "RIGHT") => Ok(End::Tail),
        _ => Err(CommandError::Syntax),
    }
}

/// `LMOVE`, `BLMOVE`, `RPOPLPUSH` and `BRPOPLPUSH source destination [LEFT | RIGHT LEFT | RIGHT] [timeout]`.
fn lmove(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (from, to, last) = (arguments.get(1), arguments.get(2), arguments.len() - 1);
    let (from_end, to_end) = match last {
        ..4 => (End::Tail, End::Head),
        _ => (end(arguments.get(3))?, end(arguments.get(4))?),
    };
    let timeout = (last % 2 == 1).then(|| waiting::timeout(arguments.get(last))).transpose()?;
    let mut source = context.view.open_or_new::<List>(from)?;
    let may_take = timeout.is_none() || context.is_turn(from);
    let Some(item) = may_take.then(|| source.pop(from_end)).transpose()?.flatten() else {
        let Some(timeout) = timeout.filter(|_| context.may_wait()) else {
            context.replies.null();
            return Ok(());
        };
        context.replies.null_array();
        return context.wait(Wait { keys: vec![from.to_vec()], timeout, takes: true, again: None });
    };
    if from == to {
        source.push(to_end, &item)?;
        context.view.notify(b'l', PUSHES[to_end as usize], to);
    } else {
        let target = context.view.open_or_new::<List>(to)?;
        push_all(context, (to, target), to_end, [&item[..]].into_iter())?;
    }
    context.replies.bulk(&item);
    context.view.save(from, source, POPS[from_end as usize])
}

/// Converts an index to a position in a list of `len` items. A negative index counts from the tail.
fn position(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index + len as i64 } else { index };
    usize::try_from(index).ok().filter(|index| *index < len)
}

/// `LINDEX key index`.
fn lindex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let list = context.read_or_empty::<List>(arguments.get(1))?;
    // Redis checks the index only if the list exists.
    let index = if list.is_empty() { 0 } else { integer(arguments.get(2))? };
    match position(index, list.len()) {
        Some(at) => list.visit(at..at + 1, false, |item| add(context.replies, item))?,
        None => context.replies.null(),
    }
    Ok(())
}

/// `LRANGE key start stop`.
fn lrange(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let indexes = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    let list = context.read_or_empty::<List>(arguments.get(1))?;
    let wanted = positions(indexes, list.len());
    context.expect_answers(wanted.len())?;
    context.replies.array(wanted.len());
    Ok(list.visit(wanted, false, |item| add(context.replies, item))?)
}

/// Calls `f` with the position of each item that equals `wanted`, until it returns false. Compares at most `limit` items from
/// an end on.
fn search(
    list: &List,
    wanted: &[u8],
    (end, limit): (End, usize),
    mut f: impl FnMut(usize) -> bool,
) -> Done {
    let (len, count, mut seen) = (list.len(), limit.min(list.len()), 0);
    let compared = if end == End::Head { 0..count } else { len - count..len };
    Ok(list.visit(compared, end == End::Tail, |item| {
        seen += 1;
        item != wanted || f(if end == End::Head { seen - 1 } else { len - seen })
    })?)
}

/// `LPOS key item [RANK rank] [COUNT count] [MAXLEN len]`.
fn lpos(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut rank, mut count, mut limit, mut words) = (1, None, 0, arguments.from(3));
    while let Some(word) = words.next() {
        match words.next() {
            Some(number) if is(word, "RANK") => rank = symmetric(number)?,
            Some(number) if is(word, "COUNT") => {
                count = Some(at_least(number, 0, "COUNT can't be negative")?)
            }
            Some(number) if is(word, "MAXLEN") => {
                limit = at_least(number, 0, "MAXLEN can't be negative")?
            }
            _ => return Err(CommandError::Syntax),
        }
        if rank == 0 {
            return refuse(
                "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
            );
        }
    }
    let list = context.read_or_empty::<List>(arguments.get(1))?;
    let (end, mut skipped) = (if rank > 0 { End::Head } else { End::Tail }, 1..rank.unsigned_abs());
    let (limit, mut found) = (if limit == 0 { usize::MAX } else { limit }, Vec::new());
    search(&list, arguments.get(2), (end, limit), |at| {
        found.extend(skipped.next().is_none().then_some(at as u64));
        found.is_empty() || found.len() != count.unwrap_or(1)
    })?;
    context.expect_answers(found.len())?;
    match count {
        Some(_) => context.replies.array(found.len()),
        None if found.is_empty() => context.replies.null(),
        None => {}
    }
    found.into_iter().for_each(|at| context.replies.count(at));
    Ok(())
}

/// `LTRIM key start stop`.
fn ltrim(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let indexes = (integer(arguments.get(2))?, integer(arguments.get(3))?);
    if let Some(mut list) = context.view.open::<List>(arguments.get(1))? {
        let kept = positions(indexes, list.len());
        if kept.is_empty() {
            list = context.view.new_collection();
        }
        expect_work((list.len() - kept.len()) / RANGE_FROM)?;
        list.remove_range(kept.end..list.len())?;
        list.remove_range(0..kept.start)?;
        context.view.save(arguments.get(1), list, "ltrim")?;
    }
    context.replies.ok();
    Ok(())
}

/// `LSET key index item`.
fn lset(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let mut list = context.view.open::<List>(key)?.ok_or_else(|| refusal("no such key"))?;
    let at = position(integer(arguments.get(2))?, list.len());
    list.set(at.ok_or_else(|| refusal("index out of range"))?, arguments.get(3))?;
    context.replies.ok();
    context.view.save(key, list, "lset")
}

/// `LINSERT key BEFORE | AFTER pivot item`.
fn linsert(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, word, mut pivot) = (arguments.get(1), arguments.get(2), None);
    let after =
        ["BEFORE", "AFTER"].iter().position(|it| is(word, it)).ok_or(CommandError::Syntax)?;
    let mut list = context.view.open_or_new::<List>(key)?;
    search(&list, arguments.get(3), (End::Head, usize::MAX), |at| pivot.replace(at).is_some())?;
    let Some(pivot) = pivot else {
        context.replies.integer(if list.is_empty() { 0 } else { -1 });
        return Ok(());
    };
    list.insert(pivot + after, arguments.get(4))?;
    context.replies.count(list.len() as u64);
    context.view.save(key, list, "linsert")
}

/// `LREM key count item`: removes up to `count` items that equal `item`, starting at the head. A negative `count`
/// starts at the tail, and 0 removes all equal items.
fn lrem(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, count, mut found) = (arguments.get(1), symmetric(arguments.get(2))?, Vec::new());
    let mut list = context.view.open_or_new::<List>(key)?;
    let end = if count < 0 { End::Tail } else { End::Head };
    search(&list, arguments.get(3), (end, usize::MAX), |at| {
        found.push(at);
        found.len() as u64 != count.unsigned_abs()
    })?;
    found.sort_unstable();
    for run in found.chunk_by(|one, next| one + 1 == *next).rev() {
        list.remove_range(run[0]..run[0] + run.len())?;
    }
    context.replies.count(found.len() as u64);
    if found.is_empty() { Ok(()) } else { context.view.save(key, list, "lrem") }
}
