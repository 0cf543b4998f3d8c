//! Delays the wake-ups that one connection causes in others until it has finished its turn.
//!
//! A produce wakes the fetches of its followers at its first partition. If another thread ran one
//! at once, it would find only a part of the records, and replication would take a second round
//! trip. Waking that thread also costs more than a small response. So wake-ups are collected while
//! a task is polled, and after a short poll the woken tasks run one after the other on its thread.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::stranded_tasks;

/// Further wake-ups of a poll are not delayed.
const MAX_DEFERRED: usize = 16;
/// The most tasks that run in sequence. Tokio runs three before it involves another thread.
const MAX_CHAINED: usize = 3;
/// After a longer poll, the woken tasks probably have enough work to be worth other threads.
const SHORT_POLL: Duration = Duration::from_micros(200);
/// How long a busy task may delay the others.
const LONGEST_POLL: Duration = Duration::from_millis(1);
/// The steps of a poll that need no look at the clock: one read and one request.
const FREE_STEPS: usize = 2;

/// The task is being polled or has ended, so it accepts no successors.
const RUNNING: u8 = 0;
const WAITING: u8 = 1;
/// The task waits, and has successors.
const CHAINED: u8 = 2;

thread_local! {
    /// When the current poll began; `None` while wake-ups are not delayed.
    static BEGAN_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    /// How often [`is_busy`] was called during the current poll.
    static STEPS: Cell<usize> = const { Cell::new(0) };
    static WOKEN: RefCell<Vec<Arc<Task>>> = const { RefCell::new(Vec::new()) };
    /// How many at the end of `WOKEN` [`expose`] has not recorded.
    static UNEXPOSED: Cell<usize> = const { Cell::new(0) };
}

struct Task {
    /// The runtime's waker.
    waker: Waker,
    /// It becomes [`CHAINED`] only under the lock of `successors`, so a task that sees this state
    /// and then takes the lock finds them.
    state: AtomicU8,
    /// The tasks to wake after its next poll.
    successors: Mutex<Vec<Arc<Task>>>,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        if BEGAN_AT.get().is_some() { defer(self) } else { self.waker.wake_by_ref() }
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if BEGAN_AT.get().is_some() { defer(Arc::clone(self)) } else { self.waker.wake_by_ref() }
    }
}

fn defer(task: Arc<Task>) {
    if WOKEN.with_borrow(Vec::len) >= MAX_DEFERRED {
        return task.waker.wake_by_ref();
    }
    WOKEN.with_borrow_mut(|woken| {
        if !woken.iter().any(|other| Arc::ptr_eq(other, &task)) {
            woken.push(task);
            UNEXPOSED.set(UNEXPOSED.get() + 1);
        }
    });
}

/// Wakes the successors of a task that is cancelled before it runs.
struct TaskGuard(Arc<Task>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.state.store(RUNNING, Ordering::Release);
        let mut successors = std::mem::take(&mut *self.0.successors.lock());
        wake_all(&mut successors);
    }
}

/// Ends a poll, even if it panics.
struct PollGuard;

impl PollGuard {
    #[inline]
    fn begin(task: &Task) -> Self {
        BEGAN_AT.set(Some(Instant::now()));
        STEPS.set(0);
        if task.state.swap(RUNNING, Ordering::AcqRel) == CHAINED {
            WOKEN.with_borrow_mut(|woken| {
                woken.append(&mut task.successors.lock());
                UNEXPOSED.set(woken.len());
            });
        }
        Self
    }
}

impl Drop for PollGuard {
    #[inline]
    fn drop(&mut self) {
        if let Some(began_at) = BEGAN_AT.take()
            && let count @ 1.. = WOKEN.with_borrow(Vec::len)
        {
            deliver((2..=MAX_CHAINED).contains(&count) && began_at.elapsed() < SHORT_POLL);
        }
    }
}

fn deliver(in_sequence: bool) {
    let mut woken = WOKEN.take();
    UNEXPOSED.set(0);
    if in_sequence {
        let first = woken.remove(0);
        let mut successors = first.successors.lock();
        let before =
            first.state.compare_exchange(WAITING, CHAINED, Ordering::AcqRel, Ordering::Acquire);
        if before != Err(RUNNING) {
            successors.append(&mut woken);
        }
        drop(successors);
        first.waker.wake_by_ref();
    }
    wake_all(&mut woken);
    WOKEN.set(woken);
}

fn wake_all(tasks: &mut Vec<Arc<Task>>) {
    tasks.iter().for_each(|task| task.waker.wake_by_ref());
    tasks.clear();
}

/// Runs the whole future of a task. Only wake-ups between such tasks are delayed.
pub async fn scope<F: Future + Unpin>(mut future: F) -> F::Output {
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let state = AtomicU8::new(RUNNING);
    let task = TaskGuard(Arc::new(Task { waker, state, successors: Mutex::default() }));
    let waker = Waker::from(Arc::clone(&task.0));
    poll_fn(|_| {
        let _poll = PollGuard::begin(&task.0);
        let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
        task.0.state.store(WAITING, Ordering::Release);
        polled
    })
    .await
}

/// Delivers the delayed wake-ups, and delays no more during this poll. Call it before blocking.
pub fn flush() {
    if BEGAN_AT.take().is_some() {
        deliver(false);
    }
}

/// When the current poll of a [`scope`] began, unless it has called [`flush`] since.
#[inline]
pub(super) fn poll_began_at() -> Option<Instant> {
    BEGAN_AT.get()
}

/// Lets another thread deliver the wake-ups that are delayed so far, in case this one blocks.
#[inline]
pub(super) fn expose() {
    if UNEXPOSED.get() > 0 {
        remember_unexposed();
    }
}

#[inline(never)]
fn remember_unexposed() {
    WOKEN.with_borrow(|woken| {
        let unexposed = woken.iter().rev().take(UNEXPOSED.take());
        stranded_tasks::remember(unexposed.map(|task| &task.waker));
    });
}

/// Whether this task should yield before its next step, because it has not waited for a while.
#[inline]
pub fn is_busy() -> bool {
    STEPS.replace(STEPS.get() + 1) >= FREE_STEPS
        && BEGAN_AT.get().is_some_and(|at| at.elapsed() >= LONGEST_POLL)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use tokio::sync::Notify;

    use super::*;

    /// A task that waits for a signal for ever, polled by hand.
    struct Waiter {
        signal: Arc<Notify>,
        wakes: Arc<WakeCount>,
        future: Pin<Box<dyn Future<Output = ()>>>,
    }

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Waiter {
        fn new() -> Self {
            let signal = Arc::new(Notify::new());
            let own = Arc::clone(&signal);
            let future = Box::pin(scope(Box::pin(async move {
                own.notified().await;
                std::future::pending::<()>().await;
            })));
            let mut waiter = Self { signal, wakes: Arc::default(), future };
            waiter.poll();
            waiter
        }

        fn poll(&mut self) {
            let waker = Waker::from(Arc::clone(&self.wakes));
            assert!(self.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
    }

    fn wakes(waiters: &[Waiter]) -> Vec<usize> {
        waiters.iter().map(|waiter| waiter.wakes.0.load(Ordering::Relaxed)).collect()
    }

    /// Signals all waiters in one poll, and then calls `rest` in the same one.
    async fn signal(waiters: &[Waiter], rest: impl FnOnce()) {
        scope(Box::pin(async {
            waiters.iter().for_each(|waiter| waiter.signal.notify_one());
            assert!(wakes(waiters).iter().all(|count| *count == 0), "woken during the poll");
            rest();
        }))
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_tasks_are_woken_one_after_the_other() {
        let mut waiters = [(); 3].map(|()| Waiter::new());
        signal(&waiters, || {}).await;
        assert_eq!(wakes(&waiters), [1, 0, 0]);
        waiters[0].poll();
        assert_eq!(wakes(&waiters), [1, 1, 0]);
        waiters[1].poll();
        assert_eq!(wakes(&waiters), [1, 1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn many_tasks_are_woken_together() {
        let waiters = [(); MAX_CHAINED + 1].map(|()| Waiter::new());
        signal(&waiters, || {}).await;
        assert_eq!(wakes(&waiters), [1; MAX_CHAINED + 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_task_wakes_its_successors() {
        let mut waiters = vec![Waiter::new(), Waiter::new()];
        signal(&waiters, || {}).await;
        waiters.remove(0);
        assert_eq!(wakes(&waiters), [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_task_waits_behind_one_that_has_ended() {
        let ended = scope(poll_fn(|context| Poll::Ready(context.waker().clone()))).await;
        let waiters = [Waiter::new()];
        scope(Box::pin(async {
            ended.wake();
            waiters[0].signal.notify_one();
        }))
        .await;
        assert_eq!(wakes(&waiters), [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_poll_gets_only_its_free_steps() {
        let steps = scope(Box::pin(async {
            BEGAN_AT.set(Some(Instant::now() - LONGEST_POLL));
            [is_busy(), is_busy(), is_busy()]
        }));
        assert_eq!(steps.await, [false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_blocks_wakes_the_others_first() {
        let waiters = [(); 2].map(|()| Waiter::new());
        signal(&waiters, || {
            flush();
            assert_eq!(wakes(&waiters), [1, 1]);
        })
        .await;
    }
}
