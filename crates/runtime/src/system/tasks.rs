//! Spawns tasks.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use super::deferred_wakes;
use super::stranded_tasks::{self, Tracked};

/// Spawns a task on the current runtime.
///
/// `tokio::spawn` is compiled anew, with its task machinery, for every type of future. Boxing the
/// future costs one allocation per task and leaves one copy per output type.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Tracked::new(Box::pin(future)))
}

/// As [`spawn`], in a set.
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    future: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    set.spawn(Tracked::new(Box::pin(future)))
}

/// Creates the future of a rare step on the heap. Its state then does not enlarge the caller's
/// future, which is copied for every request, and its code stays out of the caller's.
#[cold]
#[inline(never)]
pub fn rarely<'a, F: Future + Send + 'a>(
    step: impl FnOnce() -> F,
) -> Pin<Box<dyn Future<Output = F::Output> + Send + 'a>> {
    Box::pin(step())
}

/// Ensures that no other task depends on this worker alone. Call it before work that may take long.
#[inline]
pub fn expose_others() {
    deferred_wakes::expose();
    stranded_tasks::vacate_lifo_slot();
}

/// Lets other tasks run. Unlike with Tokio's function, this one resumes even if they block.
pub async fn yield_now() {
    stranded_tasks::remember([&poll_fn(|context| Poll::Ready(context.waker().clone())).await]);
    tokio::task::yield_now().await;
}
