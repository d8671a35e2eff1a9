//! Sorting many keys for [`Order::load`](crate::Order::load) and [`Pages::load`](crate::Pages::load).

use crate::keys::word_of;
use slotcask_io::side_by_side;
use std::cmp::Ordering;

/// An item with its sort word: the first eight bytes of its key after the common prefix, as an
/// integer.
type Worded<T> = (u64, T);

/// Sorts `items` by their keys on `threads` threads.
pub fn sorted<'k, T, F>(
    items: &[T],
    threads: usize,
    key: F,
) -> impl Iterator<Item = T> + use<'k, T, F>
where
    T: Copy + Send + Sync,
    F: Fn(T) -> &'k [u8] + Copy + Sync,
{
    let same = same_len(items, key);
    let parts = items.chunks(items.len().div_ceil(threads.max(1)).max(1)).collect();
    let runs = side_by_side(parts, |part| {
        let worded = |item: &T| (word_of(&key(*item)[same..]), *item);
        let mut run: Vec<Worded<T>> = part.iter().map(worded).collect();
        run.sort_unstable_by(|a, b| order(a, b, key));
        run
    });
    let mut runs: Vec<_> = runs.into_iter().map(|run| run.into_iter().peekable()).collect();
    std::iter::from_fn(move || {
        let heads = runs.iter_mut().enumerate();
        let heads = heads.filter_map(|(run, items)| Some((run, *items.peek()?)));
        let (first, _) = heads.min_by(|(_, a), (_, b)| order(a, b, key))?;
        runs[first].next().map(|(_, item)| item)
    })
}

fn order<'k, T: Copy>(a: &Worded<T>, b: &Worded<T>, key: impl Fn(T) -> &'k [u8]) -> Ordering {
    a.0.cmp(&b.0).then_with(|| key(a.1).cmp(key(b.1)))
}

/// Returns the length of the prefix that all keys share.
fn same_len<'k, T: Copy>(items: &[T], key: impl Fn(T) -> &'k [u8]) -> usize {
    let Some(first) = items.first().map(|first| key(*first)) else { return 0 };
    items.iter().fold(first.len(), |same, item| {
        let key = key(*item);
        if key.starts_with(&first[..same]) {
            return same;
        }
        first[..same].iter().zip(key).take_while(|(a, b)| a == b).count()
    })
}

#[cfg(test)]
mod tests {
    use super::sorted;

    #[test]
    fn agrees_with_a_plain_sort() {
        let mut state = 7_u64;
        for (prefix, threads) in [("", 1), ("a", 2), ("all begin with this", 3), ("", 9)] {
            let mut keys: Vec<String> = (0..500)
                .map(|_| {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    let digits = format!("{:x}", state >> 20);
                    format!("{prefix}{}", &digits[..(state >> 60) as usize % digits.len()])
                })
                .collect();
            let numbers: Vec<usize> = (0..keys.len()).collect();
            let found: Vec<String> = sorted(&numbers, threads, |at| keys[at].as_bytes())
                .map(|at| keys[at].clone())
                .collect();
            keys.sort_unstable();
            assert_eq!(found, keys, "{prefix:?} on {threads} threads");
        }
        assert_eq!(sorted(&[], 2, |_: u8| &[]).next(), None);
    }
}
