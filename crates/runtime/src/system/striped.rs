//! Values that many threads update, divided so that the threads do not share a cache line.
//!
//! A thread leases a stripe of all such values until it exits, and as their only writer needs no
//! atomic additions. Threads that find none free share the remaining stripes.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

/// The most stripes of each kind. Bounds the memory of a value, of which each topic may have one.
const MAX_STRIPES: usize = 16;

/// The numbers of shared stripes, which come first, and of exclusive ones.
static STRIPES: LazyLock<(usize, usize)> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors.div_ceil(2).min(MAX_STRIPES), (4 * processors).min(MAX_STRIPES))
});
static IS_LEASED: [AtomicBool; MAX_STRIPES] = [const { AtomicBool::new(false) }; MAX_STRIPES];
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static LEASE: StripeLease = StripeLease::take();
}

/// Acquiring and releasing its flag makes a thread's counts visible to the stripe's next owner.
struct StripeLease {
    index: usize,
    exclusive: Option<&'static AtomicBool>,
}

impl StripeLease {
    fn take() -> Self {
        let (shared, exclusive) = *STRIPES;
        let mut flags = (shared..shared + exclusive).zip(&IS_LEASED);
        match flags.find(|(_, is_leased)| !is_leased.swap(true, Ordering::Acquire)) {
            Some((index, flag)) => Self { index, exclusive: Some(flag) },
            None => Self {
                index: NEXT_THREAD.fetch_add(1, Ordering::Relaxed) % shared,
                exclusive: None,
            },
        }
    }
}

impl Drop for StripeLease {
    fn drop(&mut self) {
        if let Some(is_leased) = self.exclusive {
            is_leased.store(false, Ordering::Release);
        }
    }
}

/// Adds to the counters of the instance with which [`Striped::own_counters`] has returned it.
#[derive(Clone, Copy)]
pub(crate) struct StripeWriter {
    is_exclusive: bool,
}

impl StripeWriter {
    #[inline]
    pub(crate) fn add(self, counter: &AtomicU64, count: u64) {
        if self.is_exclusive {
            counter.store(counter.load(Ordering::Relaxed).wrapping_add(count), Ordering::Relaxed);
        } else {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Aligned<T>(T);

/// Several instances of a value, each created when a thread first uses it. Threads may share one.
#[derive(Debug)]
pub struct Striped<T>(Box<[OnceLock<Box<Aligned<T>>>]>);

impl<T> Default for Striped<T> {
    fn default() -> Self {
        Self((0..STRIPES.0 + STRIPES.1).map(|_| OnceLock::new()).collect())
    }
}

impl<T: Default> Striped<T> {
    /// Returns this thread's instance.
    #[inline]
    pub fn own(&self) -> &T {
        self.own_counters().0
    }

    /// As [`Self::own`], with the means to add to its counters on this thread.
    #[inline]
    pub(crate) fn own_counters(&self) -> (&T, StripeWriter) {
        let (index, is_exclusive) = LEASE.with(|lease| (lease.index, lease.exclusive.is_some()));
        let stripe = self.0.get(index).expect("the index is below the number of stripes");
        (&stripe.get_or_init(Box::default).0, StripeWriter { is_exclusive })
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

    #[test]
    fn no_other_thread_gets_an_exclusive_stripe() {
        let leases: Vec<_> = (0..3 * MAX_STRIPES).map(|_| StripeLease::take()).collect();
        for lease in &leases {
            let users = leases.iter().filter(|other| other.index == lease.index).count();
            assert!(lease.exclusive.is_none() || users == 1, "stripe {}", lease.index);
            assert_eq!(lease.exclusive.is_some(), lease.index >= STRIPES.0);
        }
    }
}
