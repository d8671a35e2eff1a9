//! `LCS`: the longest common subsequence of two values.

use crate::commands::options::{integer, is};
use crate::commands::{CommandError, Context, refusal, refuse};
use slotcask_resp::Arguments;

/// A run of bytes that both values share. It starts at `first` in the first value, and at `second` in the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    first: usize,
    second: usize,
    len: usize,
}

/// Returns the string of a key, or an empty one. `LCS` has its own error for other types.
fn string(context: &mut Context<'_>, key: &[u8]) -> Result<Vec<u8>, CommandError> {
    context.view.value(key).map(Option::unwrap_or_default).map_err(|error| match error {
        CommandError::WrongType => refusal("The specified keys must contain string values"),
        error => error,
    })
}

/// `LCS key key [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]`.
pub fn lcs(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<(), CommandError> {
    let (mut wants_len, mut wants_runs, mut with_len, mut min) = (false, false, false, 0);
    let mut words = arguments.from(3);
    while let Some(word) = words.next() {
        match word {
            _ if is(word, "LEN") => wants_len = true,
            _ if is(word, "IDX") => wants_runs = true,
            _ if is(word, "WITHMATCHLEN") => with_len = true,
            _ if is(word, "MINMATCHLEN") => {
                let number = words.next().ok_or(CommandError::Syntax)?;
                min = usize::try_from(integer(number)?).unwrap_or(0);
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    if wants_len && wants_runs {
        return refuse("If you want both the length and indexes, please just use IDX.");
    }
    let first = string(context, arguments.get(1))?;
    let second = string(context, arguments.get(2))?;
    let size = (first.len() + 1).saturating_mul(second.len() + 1).saturating_mul(size_of::<u32>());
    if size > context.server.settings.request.size {
        return refuse("Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
    }
    let runs = find(&first, &second);
    let len: usize = runs.iter().map(|run| run.len).sum();
    let replies = &mut *context.replies;
    if wants_runs {
        let listed = runs.iter().filter(|run| run.len >= min);
        replies.map(2);
        replies.field("matches").array(listed.clone().count());
        for run in listed {
            replies.array(if with_len { 3 } else { 2 });
            for begin in [run.first, run.second] {
                replies.array(2);
                replies.count(begin as u64);
                replies.count((begin + run.len - 1) as u64);
            }
            if with_len {
                replies.count(run.len as u64);
            }
        }
        replies.field("len").count(len as u64);
    } else if wants_len {
        replies.count(len as u64);
    } else {
        let parts: Vec<&[u8]> =
            runs.iter().rev().map(|run| &first[run.first..run.first + run.len]).collect();
        replies.bulk(&parts.concat());
    }
    Ok(())
}

/// Returns the runs of the longest common subsequence, last run first. Ties are broken as in Redis.
fn find(first: &[u8], second: &[u8]) -> Vec<Run> {
    let width = second.len() + 1;
    // Length of the longest common subsequence for each pair of prefixes.
    let mut lens = vec![0_u32; (first.len() + 1) * width];
    for (a, of_first) in first.iter().enumerate() {
        for (b, of_second) in second.iter().enumerate() {
            let at = (a + 1) * width + b + 1;
            lens[at] = match of_first == of_second {
                true => lens[at - width - 1] + 1,
                false => lens[at - width].max(lens[at - 1]),
            };
        }
    }
    let (mut a, mut b, mut runs) = (first.len(), second.len(), Vec::<Run>::new());
    let mut is_open = false;
    while a > 0 && b > 0 {
        if first[a - 1] != second[b - 1] {
            is_open = false;
            if lens[(a - 1) * width + b] > lens[a * width + b - 1] {
                a -= 1
            } else {
                b -= 1
            }
            continue;
        }
        (a, b) = (a - 1, b - 1);
        match runs.last_mut() {
            Some(run) if is_open => *run = Run { first: a, second: b, len: run.len + 1 },
            _ => runs.push(Run { first: a, second: b, len: 1 }),
        }
        is_open = true;
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_found_from_the_end() {
        let run = |first, second, len| Run { first, second, len };
        assert_eq!(find(b"ohmytext", b"mynewtext"), [run(4, 5, 4), run(2, 0, 2)]);
        assert_eq!(find(b"", b"a"), []);
        assert_eq!(find(b"aa", b"a"), [run(1, 0, 1)]);
    }
}
