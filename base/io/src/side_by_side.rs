//! Runs a job on several scoped threads.

use parking_lot::Mutex;

/// Calls `work` on all items in parallel, and returns the results in item order. The calling thread
/// processes one item itself, plus any for which no thread could be started.
///
/// # Panics
/// Panics if `work` panics.
pub fn side_by_side<T: Send, U: Send>(items: Vec<T>, work: impl Fn(T) -> U + Sync) -> Vec<U> {
    if items.len() < 2 {
        return items.into_iter().map(work).collect();
    }
    // Keep the items outside the closures, because a failed spawn drops its closure.
    let items: Vec<_> = items.into_iter().map(|item| Mutex::new(Some(item))).collect();
    let do_one = |item: &Mutex<Option<T>>| {
        let item = item.lock().take();
        work(item.expect("each item is taken once"))
    };
    let do_one = &do_one;
    std::thread::scope(|scope| {
        let mut threads = Vec::with_capacity(items.len());
        for item in &items[1..] {
            let thread = std::thread::Builder::new().name("slotcask-part".to_owned());
            match thread.spawn_scoped(scope, move || do_one(item)) {
                Ok(thread) => threads.push(thread),
                Err(error) => {
                    tracing::warn!(%error, "could not start another thread; continuing with {}", threads.len() + 1);
                    break;
                }
            }
        }
        let first = do_one(&items[0]);
        let alone: Vec<U> = items[threads.len() + 1..].iter().map(do_one).collect();
        let joined = threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        std::iter::once(first).chain(joined).chain(alone).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::side_by_side;

    #[test]
    fn results_come_in_the_order_of_the_items() {
        for count in 0..9 {
            let results = side_by_side((0..count).collect(), |item| item * 2);
            assert_eq!(results, (0..count).map(|item| item * 2).collect::<Vec<_>>());
        }
    }
}
