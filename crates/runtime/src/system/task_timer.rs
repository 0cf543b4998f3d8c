//! Timeouts that share one timer per task.
//!
//! Starting and cancelling a tokio timer each take a lock that all threads share. A connection
//! would do both for every request, although its timeouts almost never expire. So its timer stays
//! armed for the earliest deadline so far, and is moved only when it fires too early.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};

tokio::task_local! {
    static TIMER: (Waker, RefCell<LazyTimer>);
}

#[derive(Default)]
struct LazyTimer(Option<Pin<Box<Sleep>>>);

impl LazyTimer {
    /// Returns whether `deadline` has passed, and otherwise wakes the task no later than then.
    #[cold]
    fn arm(&mut self, deadline: Instant, context: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= deadline {
            return Poll::Ready(());
        }
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if deadline < sleep.deadline() || sleep.is_elapsed() {
            sleep.as_mut().reset(deadline);
        }
        // Otherwise a task that has used up its budget would not register its waker.
        if pin!(unconstrained(sleep)).poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    #[inline]
    fn fires_by(&self, deadline: Instant) -> bool {
        self.0.as_ref().is_some_and(|sleep| sleep.deadline() <= deadline && !sleep.is_elapsed())
    }
}

/// Runs a task whose calls of [`timeout_at`] share one timer.
pub async fn scope<F: Future + Unpin>(task: F) -> F::Output {
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    TIMER.scope((waker, RefCell::default()), task).await
}

/// Waits for a future, or returns `None` at the deadline. Outside of a [`scope`], it uses a timer
/// of its own.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Option<F::Output> {
    let (mut future, mut deadline) = (pin!(future), Deadline::new(deadline));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => deadline.poll(context).map(|()| None),
    })
    .await
}

/// The timeout of [`timeout_at`], for a caller that polls.
pub struct Deadline {
    at: Instant,
    own: LazyTimer,
}

impl Deadline {
    #[inline]
    pub fn new(at: Instant) -> Self {
        Self { at, own: LazyTimer(None) }
    }

    /// Is ready once the deadline has passed. Reads no clock while the task's timer is armed.
    #[inline]
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let shared = TIMER.try_with(|(task, timer)| {
            // A combinator with wakers of its own would not poll this when the task is woken.
            // `will_wake` may not recognize a clone.
            (task.data() == context.waker().data()).then(|| {
                let mut timer = timer.borrow_mut();
                if timer.fires_by(self.at) { Poll::Pending } else { timer.arm(self.at, context) }
            })
        });
        shared.ok().flatten().unwrap_or_else(|| self.own.arm(self.at, context))
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use super::*;
    use crate::system::tasks;

    /// Returns after how many seconds a timeout of `seconds` has expired.
    async fn expiry(seconds: u64) -> u64 {
        let start = Instant::now();
        let deadline = start + Duration::from_secs(seconds);
        assert_eq!(timeout_at(deadline, pending::<()>()).await, None);
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_timeouts_of_a_task_expire_at_their_own_deadlines() {
        let waits = Box::pin(async { tokio::join!(expiry(7), expiry(2), expiry(30)) });
        assert_eq!(tasks::spawn(scope(waits)).await.unwrap(), (7, 2, 30));
        assert_eq!(expiry(3).await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_expires_although_its_task_had_used_up_its_budget() {
        let waits = Box::pin(async {
            while tokio::task::coop::has_budget_remaining() {
                tokio::task::coop::consume_budget().await;
            }
            expiry(2).await
        });
        let expired = tokio::time::timeout(Duration::from_secs(9), tasks::spawn(scope(waits)));
        assert_eq!(expired.await.unwrap().unwrap(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_timeout_leaves_the_timer_armed_and_does_not_end_the_next() {
        let waits = Box::pin(async {
            let first = Instant::now() + Duration::from_secs(2);
            assert_eq!(timeout_at(first, tokio::task::yield_now()).await, Some(()));
            let armed = TIMER.with(|(_, timer)| timer.borrow().0.as_ref().map(|it| it.deadline()));
            assert_eq!(armed, Some(first));
            expiry(5).await
        });
        assert_eq!(tasks::spawn(scope(waits)).await.unwrap(), 5);
    }
}
