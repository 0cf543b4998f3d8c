//! Frees the tasks that a blocked or computing worker would keep from running.
//!
//! Other workers steal from its queue, but cannot reach these:
//!
//! | task | remedy |
//! |---|---|
//! | It has yielded, or its wake-up is deferred | [`remember`], and later [`wake_all`] |
//! | It was just woken or spawned, and is in Tokio's LIFO slot | [`vacate_lifo_slot`] |

use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use tokio::runtime::Handle;

/// A worker resumes the tasks that have yielded after at most 61 turns, of up to four polls each.
const MAX_REMEMBERED: usize = 256;
/// A task that is among this many of the latest is not recorded again.
const RECENT: usize = 8;

type Remembered = Mutex<VecDeque<Waker>>;

static THREADS: Mutex<Vec<Weak<Remembered>>> = Mutex::new(Vec::new());

thread_local! {
    static REMEMBERED: Arc<Remembered> = register();
    /// Whether another task may be in the LIFO slot during the current poll.
    static HAS_SCHEDULED: Cell<bool> = const { Cell::new(false) };
    /// The address of the waker that this thread has woken last since its previous poll.
    static LAST_WOKEN: Cell<Option<usize>> = const { Cell::new(None) };
}

fn register() -> Arc<Remembered> {
    let own = Arc::default();
    let mut threads = THREADS.lock();
    threads.retain(|thread| thread.strong_count() > 0);
    threads.push(Arc::downgrade(&own));
    own
}

/// Records tasks that only this thread is going to wake.
pub(super) fn remember<'a>(woken: impl IntoIterator<Item = &'a Waker>) {
    // The list is unavailable only while the thread exits.
    let _ = REMEMBERED.try_with(|tasks| {
        let mut tasks = tasks.lock();
        for task in woken {
            if tasks.iter().rev().take(RECENT).any(|known| known.data() == task.data()) {
                continue;
            }
            if tasks.len() == MAX_REMEMBERED {
                tasks.pop_front();
            }
            tasks.push_back(task.clone());
        }
    });
}

/// Wakes the remembered tasks of all threads. That is harmless for those that have run since.
pub(super) fn wake_all() {
    let threads: Vec<_> = THREADS.lock().iter().filter_map(Weak::upgrade).collect();
    for thread in threads {
        let tasks = std::mem::take(&mut *thread.lock());
        tasks.into_iter().for_each(Waker::wake);
    }
}

/// Moves the task that this worker would run next, if any, to where others can steal it.
#[inline]
pub(super) fn vacate_lifo_slot() {
    if HAS_SCHEDULED.get() {
        displace_next_task();
    }
}

#[cold]
fn displace_next_task() {
    HAS_SCHEDULED.set(false);
    spawn_empty(&Handle::current());
}

pub(super) fn spawn_empty(runtime: &Handle) {
    runtime.spawn(Tracked { future: Box::pin(async {}), waker: None });
}

/// The future of a task, whose wake-ups and forced yields are recorded.
pub(super) struct Tracked<T> {
    future: Pin<Box<dyn Future<Output = T> + Send>>,
    waker: Option<Waker>,
}

impl<T> Tracked<T> {
    /// Wraps a future that this thread is about to spawn.
    pub(super) fn new(future: Pin<Box<dyn Future<Output = T> + Send>>) -> Self {
        HAS_SCHEDULED.set(true);
        Self { future, waker: None }
    }
}

impl<T> Future for Tracked<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Self { future, waker } = self.get_mut();
        let tracked = || Arc::new(TrackedWaker(context.waker().clone())).into();
        let waker = waker.get_or_insert_with(tracked);
        // A task of the global queue can overtake the one that a socket or a timer has just woken.
        HAS_SCHEDULED.set(LAST_WOKEN.get().is_some_and(|woken| woken != waker.data().addr()));
        let polled = future.as_mut().poll(&mut Context::from_waker(waker));
        LAST_WOKEN.set(None);
        if !tokio::task::coop::has_budget_remaining() {
            remember([&*waker]);
        }
        polled
    }
}

struct TrackedWaker(Waker);

impl Wake for TrackedWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        HAS_SCHEDULED.set(true);
        LAST_WOKEN.set(Some(Arc::as_ptr(self).addr()));
        self.0.wake_by_ref();
    }
}
