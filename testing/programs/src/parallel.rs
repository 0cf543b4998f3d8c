//! Runs work on several threads.

use std::num::NonZero;
use std::sync::Mutex;
use std::thread;

/// Applies `work` to each item on `at_a_time` threads. The results are in the order of the items.
pub fn parallel_map<I: Sync, T: Send>(
    items: &[I],
    at_a_time: NonZero<usize>,
    work: impl Fn(&I) -> T + Sync,
) -> Vec<T> {
    let waiting = Mutex::new(items.iter().enumerate());
    let next = || waiting.lock().map_or(None, |mut waiting| waiting.next());
    let worker = || {
        let mut done = Vec::new();
        while let Some((place, item)) = next() {
            done.push((place, work(item)));
        }
        done
    };
    let mut done = thread::scope(|scope| {
        let workers: Vec<_> = (0..at_a_time.get()).map(|_| scope.spawn(worker)).collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        // Propagate a worker's panic to this thread.
        let joined =
            joined.map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        joined.flatten().collect::<Vec<_>>()
    });
    done.sort_by_key(|(place, _)| *place);
    done.into_iter().map(|(_, outcome)| outcome).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_have_the_order_of_the_items() {
        let (ended, last) = std::sync::mpsc::sync_channel(1);
        let last = Mutex::new(last);
        let items: Vec<u64> = (0..100).collect();
        let doubled = parallel_map(&items, NonZero::new(2).unwrap(), |item| {
            // The first item waits for the last one.
            match item {
                0 => last.lock().unwrap().recv().unwrap(),
                99 => ended.send(()).unwrap(),
                _ => {}
            }
            item * 2
        });
        assert_eq!(doubled, items.iter().map(|item| item * 2).collect::<Vec<_>>());
    }
}
