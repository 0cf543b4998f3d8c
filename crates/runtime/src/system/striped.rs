//! Values that many threads update, divided so that the threads do not share a cache line.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

/// Bounds the memory of a value, of which there may be one per topic.
const MAX_STRIPES: usize = 16;

/// A power of two.
static STRIPES: LazyLock<usize> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    processors.next_power_of_two().min(MAX_STRIPES)
});
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static OWN_STRIPE: usize = NEXT_THREAD.fetch_add(1, Ordering::Relaxed) % *STRIPES;
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Aligned<T>(T);

/// Several instances of a value, each created when a thread first uses it. Threads may share one.
#[derive(Debug)]
pub struct Striped<T>(Box<[OnceLock<Box<Aligned<T>>>]>);

impl<T> Default for Striped<T> {
    fn default() -> Self {
        Self((0..*STRIPES).map(|_| OnceLock::new()).collect())
    }
}

impl<T: Default> Striped<T> {
    /// Returns this thread's instance.
    pub fn own(&self) -> &T {
        let stripe = self.0.get(OWN_STRIPE.with(|index| *index));
        &stripe.expect("the index is below the number of stripes").get_or_init(Box::default).0
    }

    /// Returns the instances that have been used.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().filter_map(|stripe| Some(&stripe.get()?.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_updates_of_all_threads_are_found() {
        let counts = Striped::<AtomicUsize>::default();
        assert_eq!(counts.all().count(), 0);
        std::thread::scope(|scope| {
            for _ in 0..2 * MAX_STRIPES {
                scope.spawn(|| counts.own().fetch_add(1, Ordering::Relaxed));
            }
        });
        let total: usize = counts.all().map(|count| count.load(Ordering::Relaxed)).sum();
        assert_eq!(total, 2 * MAX_STRIPES);
    }
}
