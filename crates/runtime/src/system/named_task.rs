//! A node's long-lived tasks, by name: which are running, on which thread, and how often each has
//! run.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::tasks;
use super::thread_work::current_thread;

/// The tasks of a node.
#[derive(Debug, Default)]
pub struct TaskBoard(Mutex<Vec<Arc<NamedTask>>>);

/// A named long-lived task.
#[derive(Debug)]
pub struct NamedTask {
    /// What it does.
    pub name: &'static str,
    /// The thread on which it runs; 0 while it waits.
    thread: AtomicU32,
    runs: AtomicU64,
    has_ended: AtomicBool,
}

/// A snapshot of a task. Two equal snapshots mean that it made no progress in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskState {
    /// What it does.
    pub name: &'static str,
    /// The thread on which it runs; none while it waits.
    pub thread: Option<u32>,
    /// How often it has run.
    pub runs: u64,
    pub has_ended: bool,
}

impl TaskBoard {
    /// Gives a task a name.
    pub fn run<F: Future>(
        &self,
        name: &'static str,
        future: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let task = Arc::new(NamedTask {
            name,
            thread: AtomicU32::new(0),
            runs: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
        });
        self.0.lock().push(Arc::clone(&task));
        async move {
            let mut future = pin!(future);
            let done = poll_fn(|context| {
                task.thread.store(current_thread(), Ordering::Relaxed);
                task.runs.fetch_add(1, Ordering::Relaxed);
                let polled = future.as_mut().poll(context);
                task.thread.store(0, Ordering::Relaxed);
                polled
            });
            let done = done.await;
            task.has_ended.store(true, Ordering::Relaxed);
            done
        }
    }

    pub fn spawn<F>(&self, name: &'static str, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        // Boxed first, so that `run` is compiled once per type of output.
        let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
        tasks::spawn(self.run(name, future))
    }

    /// All tasks, in the order in which they began.
    pub fn states(&self) -> Vec<TaskState> {
        let state = |task: &Arc<NamedTask>| TaskState {
            name: task.name,
            thread: Some(task.thread.load(Ordering::Relaxed)).filter(|thread| *thread != 0),
            runs: task.runs.load(Ordering::Relaxed),
            has_ended: task.has_ended.load(Ordering::Relaxed),
        };
        self.0.lock().iter().map(state).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A task that has ended or hangs is distinguishable from one that waits.
    #[tokio::test]
    async fn it_is_known_whether_a_task_runs() {
        let board = Arc::new(TaskBoard::default());
        let own = Arc::clone(&board);
        let during = board.run("look", async move { own.states() }).await;
        assert_eq!((during[0].thread, during[0].runs), (Some(current_thread()), 1));
        let [after] = board.states()[..] else { panic!("one task") };
        assert_eq!((after.name, after.thread, after.has_ended), ("look", None, true));
    }
}
