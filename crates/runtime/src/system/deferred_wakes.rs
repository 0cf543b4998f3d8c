//! Delays the wake-ups that one connection causes in others until it has finished its turn.
//!
//! A produce wakes the fetches of its followers at its first partition. If another thread ran one
//! at once, it would find only a part of the records, and replication would take a second round
//! trip. Waking that thread also costs more than a small response. So wake-ups are collected while
//! a task is polled, and after a short poll the woken tasks run one after the other on its thread.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{stranded_tasks, tasks};

/// Further wake-ups of a poll are not delayed.
const MAX_DEFERRED: usize = 16;
/// The most tasks that run in sequence. Tokio runs three before it involves another thread.
const MAX_CHAINED: usize = 3;
/// After a longer poll, the woken tasks probably have enough work to be worth other threads.
const SHORT_POLL: Duration = Duration::from_micros(200);
/// How long a busy task may delay the others.
const LONGEST_POLL: Duration = Duration::from_millis(1);

thread_local! {
    static POLL: RefCell<Option<CurrentPoll>> = const { RefCell::new(None) };
}

struct CurrentPoll {
    began_at: Instant,
    woken: Vec<Arc<Task>>,
    /// How many of them [`expose`] has recorded.
    exposed: usize,
}

struct Task {
    /// The runtime's waker.
    waker: Waker,
    /// The tasks to wake after its next poll; `None` while it runs and after it has ended.
    successors: Mutex<Option<Vec<Arc<Task>>>>,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let is_deferred = POLL.try_with(|poll| match &mut *poll.borrow_mut() {
            Some(CurrentPoll { woken, .. }) if woken.len() < MAX_DEFERRED => {
                if !woken.iter().any(|other| Arc::ptr_eq(other, self)) {
                    woken.push(Arc::clone(self));
                }
                true
            }
            _ => false,
        });
        if !is_deferred.unwrap_or(false) {
            self.waker.wake_by_ref();
        }
    }
}

/// Wakes the successors of a task that is cancelled before it runs.
struct TaskGuard(Arc<Task>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let successors = self.0.successors.lock().take();
        wake_all(successors.unwrap_or_default());
    }
}

/// Ends a poll, even if it panics.
struct PollGuard;

impl Drop for PollGuard {
    fn drop(&mut self) {
        let Some(CurrentPoll { began_at, mut woken, .. }) = POLL.take() else { return };
        if (2..=MAX_CHAINED).contains(&woken.len()) && began_at.elapsed() < SHORT_POLL {
            let first = woken.remove(0);
            if let Some(successors) = &mut *first.successors.lock() {
                successors.append(&mut woken);
            }
            first.waker.wake_by_ref();
        }
        wake_all(woken);
    }
}

fn wake_all(tasks: Vec<Arc<Task>>) {
    for task in tasks {
        task.waker.wake_by_ref();
    }
}

/// Runs the whole future of a task. Only wake-ups between such tasks are delayed.
pub async fn scope<F: Future + Unpin>(mut future: F) -> F::Output {
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let task = TaskGuard(Arc::new(Task { waker, successors: Mutex::new(None) }));
    let waker = Waker::from(Arc::clone(&task.0));
    poll_fn(|_| {
        let woken = task.0.successors.lock().take().unwrap_or_default();
        POLL.set(Some(CurrentPoll { began_at: Instant::now(), woken, exposed: 0 }));
        let _poll = PollGuard;
        let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
        *task.0.successors.lock() = Some(Vec::new());
        polled
    })
    .await
}

/// Delivers the delayed wake-ups, and delays no more during this poll. Call it before blocking.
pub fn flush() {
    if let Some(poll) = POLL.take() {
        wake_all(poll.woken);
    }
}

/// Lets another thread deliver the wake-ups that are delayed so far, in case this one blocks.
pub(super) fn expose() {
    POLL.with_borrow_mut(|poll| {
        let Some(CurrentPoll { woken, exposed, .. }) = poll else { return };
        woken.iter().skip(*exposed).for_each(|task| stranded_tasks::remember(&task.waker));
        *exposed = woken.len();
    });
}

/// Lets other tasks run if this one has not waited for a while.
pub async fn yield_if_busy() {
    let is_busy = |poll: &CurrentPoll| poll.began_at.elapsed() >= LONGEST_POLL;
    if POLL.with_borrow(|poll| poll.as_ref().is_some_and(is_busy)) {
        tasks::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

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
    async fn a_task_that_blocks_wakes_the_others_first() {
        let waiters = [(); 2].map(|()| Waiter::new());
        signal(&waiters, || {
            flush();
            assert_eq!(wakes(&waiters), [1, 1]);
        })
        .await;
    }
}
