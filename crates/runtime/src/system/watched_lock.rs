//! A lock that exposes which thread holds it, and for what.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::blocking::run_blocking_in_place;
use super::thread_work::{self, Work, WorkKind};

/// A lock is normally held for microseconds. A thread that waits longer than this hands its other
/// tasks to another thread.
const USUAL_WAIT: Duration = Duration::from_millis(5);

/// A lock that is held for this long is stuck: work that visits many locks skips it.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// The number of the next lock.
static NEXT: AtomicU32 = AtomicU32::new(1);

/// A mutex with a number, under which [`thread_work`] knows its holder. A thread holds only one at
/// a time.
// In this order, the number and the flags share a cache line with the start of the mutex.
#[derive(Debug)]
#[repr(C)]
pub struct WatchedLock<T> {
    number: u32,
    /// A thread has waited for [`STUCK_AFTER`] in vain, and none has had the lock since.
    is_stuck: AtomicBool,
    /// The same for [`USUAL_WAIT`].
    is_slow: AtomicBool,
    value: Mutex<T>,
}

/// The guard of a held lock.
pub struct WatchedGuard<'a, T>(MutexGuard<'a, T>);

impl<T> WatchedLock<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let (is_stuck, is_slow) = Default::default();
        Self { number, is_stuck, is_slow, value: Mutex::new(value) }
    }

    /// The lock's number, unique within this process.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Acquires the lock for this work. However long that takes, other tasks of the runtime keep
    /// running.
    #[inline]
    pub fn lock(&self, work: Work) -> WatchedGuard<'_, T> {
        self.watched(self.value.try_lock().unwrap_or_else(|| self.wait()), work)
    }

    #[cold]
    fn wait(&self) -> MutexGuard<'_, T> {
        self.lock_soon().unwrap_or_else(|| run_blocking_in_place(|| self.value.lock()))
    }

    /// As [`Self::lock`], but gives up after a second, or after a moment if the holder's disk
    /// `is_stalled`. From then on it gives up immediately, until the holder releases the lock.
    #[inline]
    pub fn lock_unless_stuck(
        &self,
        work: Work,
        is_stalled: impl FnOnce() -> bool,
    ) -> Option<WatchedGuard<'_, T>> {
        let guard = self.value.try_lock().or_else(|| self.wait_unless_stuck(is_stalled))?;
        Some(self.watched(guard, work))
    }

    #[cold]
    fn wait_unless_stuck(&self, is_stalled: impl FnOnce() -> bool) -> Option<MutexGuard<'_, T>> {
        if self.is_stuck.load(Ordering::Relaxed) {
            return None;
        }
        let wait = || run_blocking_in_place(|| self.value.try_lock_for(STUCK_AFTER));
        let guard = self.lock_soon().or_else(|| if is_stalled() { None } else { wait() });
        if guard.is_none() {
            self.is_stuck.store(true, Ordering::Relaxed);
            thread_work::end(WorkKind::Lock);
        }
        guard
    }

    /// Takes the lock if nobody holds it.
    pub fn try_lock(&self, work: Work) -> Option<WatchedGuard<'_, T>> {
        Some(self.watched(self.value.try_lock()?, work))
    }

    /// Whether any thread holds the lock.
    pub fn is_held(&self) -> bool {
        self.value.is_locked()
    }

    /// Waits briefly, unless another thread has done so in vain: many such waits would add up.
    fn lock_soon(&self) -> Option<MutexGuard<'_, T>> {
        thread_work::begin(WorkKind::Lock, Work::Wait, self.number);
        if self.is_slow.load(Ordering::Relaxed) {
            return None;
        }
        let guard = self.value.try_lock_for(USUAL_WAIT);
        self.is_slow.store(guard.is_none(), Ordering::Relaxed);
        guard
    }

    #[inline]
    fn watched<'a>(&self, guard: MutexGuard<'a, T>, work: Work) -> WatchedGuard<'a, T> {
        self.is_stuck.store(false, Ordering::Relaxed);
        self.is_slow.store(false, Ordering::Relaxed);
        thread_work::begin(WorkKind::Lock, work, self.number);
        WatchedGuard(guard)
    }
}

impl<T> Deref for WatchedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for WatchedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> Drop for WatchedGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {
        thread_work::end(WorkKind::Lock);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const POLL_PAUSE: Duration = Duration::from_millis(2);

    #[test]
    fn holder_and_waiting_threads_are_known() {
        let lock = WatchedLock::new(0);
        let seen = || {
            let all = thread_work::now().into_iter().filter(|it| it.subject == lock.number());
            let mut works: Vec<_> = all.map(|it| it.work.words()).collect();
            works.sort_unstable();
            works
        };
        let mut guard = lock.lock(Work::Append);
        *guard += 1;
        std::thread::scope(|scope| {
            scope.spawn(|| *lock.lock(Work::Delete) += 1);
            while seen() != ["append", "wait for it"] {
                std::thread::sleep(POLL_PAUSE);
            }
            assert!(lock.try_lock(Work::Describe).is_none());
            drop(guard);
        });
        let value = *lock.lock(Work::Describe);
        assert_eq!((value, seen()), (2, Vec::new()));
    }

    /// A stuck partition lock must not stall the whole node, which could then not even report the
    /// holder.
    #[test]
    fn who_waits_for_long_does_not_hold_up_other_tasks() {
        let runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = { runtime }.worker_threads(1).enable_time().build().unwrap();
        let lock = Arc::new(WatchedLock::new(0));
        let guard = lock.lock(Work::Append);
        let same = Arc::clone(&lock);
        let waiting = runtime.spawn(async move { *same.lock(Work::Append) += 1 });
        let is_waiting =
            |it: &thread_work::ThreadWork| it.subject == lock.number() && it.work == Work::Wait;
        while !thread_work::now().iter().any(is_waiting) {
            std::thread::sleep(POLL_PAUSE);
        }
        let other = runtime.spawn(async {});
        let limit = Duration::from_secs(30);
        let done = runtime.block_on(async { tokio::time::timeout(limit, other).await });
        drop(guard);
        assert!(done.is_ok(), "another task did not run");
        runtime.block_on(waiting).unwrap();
        assert_eq!(*lock.lock(Work::Describe), 1);
    }
}
