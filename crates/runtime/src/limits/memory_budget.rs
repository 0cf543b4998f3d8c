//! One bound for the request bytes that all connections hold at once.
//!
//! Memory grows with the bytes received, not with the lengths announced: a connection reserves the
//! bytes by which its buffer grows, and releases them with the buffer.
//!
//! Partial frames that filled the budget would all wait for each other. So they grow in steps only
//! within its first half. Beyond that, connections reserve whole frames, in turn.
//!
//! A budget that the operator has not chosen must not reject a request for its size. It lets one
//! reservation at a time be oversized: that one counts as a quarter, however large it is.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};

/// How long a connection waits for memory before it is closed.
pub const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The same, including the wait for its turn. Clients have usually given up by then.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(60);
/// The bounds of the pause between two measurements, which doubles.
const MIN_MEASURE_PAUSE: Duration = Duration::from_millis(10);
const MAX_MEASURE_PAUSE: Duration = Duration::from_secs(1);

/// The bytes that all buffers may hold together.
#[derive(Debug)]
pub struct MemoryBudget {
    limit_bytes: usize,
    held_bytes: AtomicUsize,
    /// A larger reservation is oversized.
    max_counted_bytes: usize,
    has_oversized: AtomicBool,
    freed: Notify,
    /// Held by the reservation that gets memory next.
    turn: Mutex<()>,
    /// Lets empty reservations queue for `turn` one at a time, so that few hold memory and wait.
    entry: Mutex<()>,
    waiting: AtomicUsize,
    waits: AtomicU64,
}

impl MemoryBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            held_bytes: AtomicUsize::new(0),
            max_counted_bytes: usize::MAX,
            has_oversized: AtomicBool::new(false),
            freed: Notify::new(),
            turn: Mutex::new(()),
            entry: Mutex::new(()),
            waiting: AtomicUsize::new(0),
            waits: AtomicU64::new(0),
        }
    }

    /// Creates a budget that one reservation at a time may exceed.
    pub fn with_oversized(limit_bytes: usize) -> Self {
        Self { max_counted_bytes: limit_bytes / 4, ..Self::new(limit_bytes) }
    }

    /// The size of the budget.
    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// The number of reservations that wait now.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// How often a reservation has had to wait.
    pub fn waits(&self) -> u64 {
        self.waits.load(Ordering::Relaxed)
    }

    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Whether so much is held that connections should not keep buffers for later.
    #[inline]
    pub fn is_scarce(&self) -> bool {
        self.held_bytes() > self.limit_bytes / 2 || self.has_oversized.load(Ordering::Relaxed)
    }

    /// Counts memory that grows by itself, and returns once the bytes from `measure` do not fit.
    /// Beyond the budget, they may grow up to the total that `ceiling` returns at that time.
    pub async fn exceeded_by(&self, mut measure: impl FnMut() -> usize, ceiling: fn() -> usize) {
        let (mut reservation, mut pause) = (MemoryReservation::new(self), MIN_MEASURE_PAUSE);
        loop {
            let bytes = measure();
            if !reservation.try_resize(bytes) && !reservation.try_resize_within(bytes, ceiling()) {
                return;
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_MEASURE_PAUSE);
        }
    }

    /// Takes `bytes` if they fit.
    fn try_take(&self, bytes: usize, limit_bytes: usize) -> bool {
        self.held_bytes
            .try_update(Ordering::AcqRel, Ordering::Relaxed, |held| {
                let after = held.checked_add(bytes)?;
                (after <= limit_bytes).then_some(after)
            })
            .is_ok()
    }

    fn give_back(&self, bytes: usize) {
        if bytes > 0 {
            let held_bytes = self.held_bytes.fetch_sub(bytes, Ordering::AcqRel);
            assert!(bytes <= held_bytes, "more memory is released than was reserved");
            self.freed.notify_waiters();
        }
    }
}

/// Counts a reservation as waiting until it is dropped.
struct MemoryWait<'a>(&'a MemoryBudget);

impl<'a> MemoryWait<'a> {
    fn begin(budget: &'a MemoryBudget) -> Self {
        budget.waits.fetch_add(1, Ordering::Relaxed);
        budget.waiting.fetch_add(1, Ordering::Relaxed);
        Self(budget)
    }
}

impl Drop for MemoryWait<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The bytes that one connection has reserved.
#[derive(Debug)]
pub struct MemoryReservation<'a> {
    budget: &'a MemoryBudget,
    bytes: usize,
}

impl<'a> MemoryReservation<'a> {
    pub fn new(budget: &'a MemoryBudget) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Resizes the reservation to `bytes`, waiting for memory if it grows.
    ///
    /// Returns false if the memory is not available within [`MEMORY_WAIT_TIMEOUT`].
    pub async fn resize(&mut self, bytes: usize) -> bool {
        if self.try_resize(bytes) {
            return true;
        }
        let _wait = MemoryWait::begin(self.budget);
        self.resize_when_freed(bytes).await
    }

    /// As [`Self::resize`], after the reservations that have queued earlier.
    pub async fn resize_in_turn(&mut self, bytes: usize) -> bool {
        let budget = self.budget;
        let _wait = MemoryWait::begin(budget);
        let resized = async {
            let _entry = if self.is_empty() { Some(budget.entry.lock().await) } else { None };
            let _turn = budget.turn.lock().await;
            self.resize_when_freed(bytes).await
        };
        bytes.min(budget.max_counted_bytes) <= budget.limit_bytes
            && timeout(QUEUE_TIMEOUT, resized).await.unwrap_or(false)
    }

    /// Whether nothing is reserved.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    async fn resize_when_freed(&mut self, bytes: usize) -> bool {
        let budget = self.budget;
        let resized = async {
            loop {
                let freed = budget.freed.notified();
                if self.try_resize(bytes) {
                    return;
                }
                freed.await;
            }
        };
        timeout(MEMORY_WAIT_TIMEOUT, resized).await.is_ok()
    }

    /// As [`Self::resize`], but returns false instead of waiting.
    #[inline]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        self.try_resize_within(bytes, self.budget.limit_bytes)
    }

    /// As [`Self::try_resize`], but grows only within the first half of the budget.
    #[inline]
    pub fn try_resize_unless_scarce(&mut self, bytes: usize) -> bool {
        bytes == self.bytes
            || (bytes <= self.budget.max_counted_bytes
                && self.try_resize_within(bytes, self.budget.limit_bytes / 2))
    }

    /// As [`Self::try_resize`], but may exceed the budget by a quarter, which others cannot take.
    pub fn try_resize_with_priority(&mut self, bytes: usize) -> bool {
        let limit_bytes = self.budget.limit_bytes;
        self.try_resize_within(bytes, limit_bytes.saturating_add(limit_bytes / 4))
    }

    fn try_resize_within(&mut self, bytes: usize, limit_bytes: usize) -> bool {
        let (budget, max_bytes) = (self.budget, self.budget.max_counted_bytes);
        let (before, after) = (self.bytes.min(max_bytes), bytes.min(max_bytes));
        let (was_oversized, is_oversized) = (self.bytes > max_bytes, bytes > max_bytes);
        let becomes_oversized = is_oversized && !was_oversized;
        if becomes_oversized && budget.has_oversized.swap(true, Ordering::AcqRel) {
            return false;
        }
        if after > before && !budget.try_take(after - before, limit_bytes) {
            if becomes_oversized {
                budget.has_oversized.store(false, Ordering::Release);
            }
            return false;
        }
        if was_oversized && !is_oversized {
            budget.has_oversized.store(false, Ordering::Release);
        }
        budget.give_back(before.saturating_sub(after));
        self.bytes = bytes;
        true
    }
}

impl Drop for MemoryReservation<'_> {
    fn drop(&mut self) {
        self.try_resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn released_bytes_can_be_reserved_again() {
        let budget = MemoryBudget::new(100);
        let mut one = MemoryReservation::new(&budget);
        assert!(one.resize(60).await);
        assert!(!budget.try_take(41, 100));
        assert!(one.resize(10).await);
        assert_eq!(budget.held_bytes(), 10);
        drop(one);
        assert_eq!(budget.held_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_reservation_with_priority_overtakes_the_queue() {
        let budget = MemoryBudget::new(100);
        let [mut held, mut large, mut small, mut node] = [&budget; 4].map(MemoryReservation::new);
        assert!(held.try_resize(90));
        let overtake = async {
            tokio::task::yield_now().await;
            assert_eq!((budget.waiting(), budget.held_bytes()), (2, 90));
            node.try_resize_with_priority(30) && held.try_resize(0)
        };
        let granted = tokio::join!(large.resize_in_turn(50), small.resize_in_turn(5), overtake);
        assert_eq!((granted, budget.waiting()), ((true, true, true), 0));
    }

    #[tokio::test(start_paused = true)]
    async fn one_reservation_at_a_time_is_oversized_and_leaves_room() {
        let budget = MemoryBudget::with_oversized(100);
        let [mut first, mut second] = [&budget; 2].map(MemoryReservation::new);
        assert!(first.resize_in_turn(500).await);
        assert!(second.try_resize(20) && !second.try_resize(500));
        drop(first);
        assert!(second.try_resize(500));
    }

    #[tokio::test(start_paused = true)]
    async fn measured_memory_ends_only_where_it_grows_beyond_the_budget_and_the_ceiling() {
        let (budget, mut bytes) = (MemoryBudget::new(100), 0);
        let grow = || {
            bytes += 10;
            bytes
        };
        tokio::select! {
            biased;
            () = budget.exceeded_by(|| 60, || 0) => {}
            () = budget.exceeded_by(grow, || 130) => {}
        }
        assert_eq!((bytes, budget.held_bytes()), (80, 0));
    }

    /// Buffers never exceed the budget, and a connection does not wait for ever.
    #[tokio::test(start_paused = true)]
    async fn growth_waits_and_gives_up() {
        let budget = MemoryBudget::new(100);
        let mut one = MemoryReservation::new(&budget);
        assert!(one.resize(90).await);
        let mut two = MemoryReservation::new(&budget);
        assert!(!two.resize(20).await);
        assert_eq!(budget.held_bytes(), 90);
    }
}
