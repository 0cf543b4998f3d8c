//! Polls a task again at once if it was woken during its own poll.
//!
//! The parts of an HTTP connection signal each other within one task. Tokio takes that for a yield,
//! and wakes another thread, which costs more than a small request.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// After this many polls in a row, other tasks get their turn.
const MAX_POLLS: usize = 4;

struct Task {
    /// The runtime's waker.
    waker: Waker,
    is_polled: AtomicBool,
    is_woken: AtomicBool,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    /// Each side writes its own flag before it reads the other's, so one of them sees the wake-up.
    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        if !self.is_polled.load(Ordering::SeqCst) {
            self.waker.wake_by_ref();
        }
    }
}

/// Runs the whole future of a task.
pub async fn absorb<F: Future>(future: F) -> F::Output {
    let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let task = Arc::new(Task { waker, is_polled: false.into(), is_woken: false.into() });
    let (waker, mut future) = (Waker::from(Arc::clone(&task)), pin!(future));
    poll_fn(|_| {
        for _ in 0..MAX_POLLS {
            task.is_polled.store(true, Ordering::SeqCst);
            task.is_woken.swap(false, Ordering::SeqCst);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            task.is_polled.store(false, Ordering::SeqCst);
            if polled.is_ready() || !task.is_woken.load(Ordering::SeqCst) {
                return polled;
            }
        }
        task.waker.wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls once a future that wakes itself this often. Returns whether the runtime was woken.
    fn poll_once(mut wakes: usize) -> (Poll<()>, bool) {
        let waker = Waker::noop().clone();
        let runtime = Arc::new(Task { waker, is_polled: false.into(), is_woken: false.into() });
        let future = pin!(absorb(poll_fn(|context| {
            let Some(left) = wakes.checked_sub(1) else { return Poll::Ready(()) };
            wakes = left;
            context.waker().wake_by_ref();
            Poll::Pending
        })));
        let polled = future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(&runtime))));
        (polled, runtime.is_woken.load(Ordering::SeqCst))
    }

    #[test]
    fn a_task_yields_only_if_it_keeps_waking_itself() {
        assert_eq!(poll_once(MAX_POLLS - 1), (Poll::Ready(()), false));
        assert_eq!(poll_once(MAX_POLLS), (Poll::Pending, true));
    }
}
