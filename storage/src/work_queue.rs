//! A queue of jobs that wait for a disk, with as many threads as keep it busy.
//!
//! A thread starts when a job finds none free, and ends when it has been idle for a while.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The most threads of one queue. Even with few cores, a device needs several requests at once.
static MAX_THREADS: LazyLock<usize> =
    LazyLock::new(|| (thread::available_parallelism().map_or(1, usize::from) / 2).clamp(4, 16));
const IDLE_TIME: Duration = Duration::from_secs(10);

type Work<Job> = Arc<dyn Fn(Job) + Send + Sync>;

/// Jobs begin in order, and may end in any order. The owner bounds their number.
pub(crate) struct WorkQueue<Job> {
    thread_name: &'static str,
    state: Mutex<QueueState<Job>>,
    changed: Condvar,
}

struct QueueState<Job> {
    jobs: VecDeque<Job>,
    /// `None` before the start and after the stop.
    work: Option<Work<Job>>,
    threads: Vec<JoinHandle<()>>,
    running_count: usize,
    idle_time: Duration,
}

impl<Job: Send + 'static> WorkQueue<Job> {
    pub(crate) fn new(thread_name: &'static str) -> Arc<Self> {
        let (jobs, threads) = (VecDeque::new(), Vec::new());
        let state =
            QueueState { jobs, work: None, threads, running_count: 0, idle_time: IDLE_TIME };
        Arc::new(Self { thread_name, state: Mutex::new(state), changed: Condvar::new() })
    }

    /// Has threads call `work` for each job from now on, until [`Self::stop`].
    pub(crate) fn start(&self, work: impl Fn(Job) + Send + Sync + 'static) {
        self.state.lock().work = Some(Arc::new(work));
    }

    /// Adds a job. If the system has no thread for it, the next call tries again.
    pub(crate) fn push(self: &Arc<Self>, job: Job) {
        self.add(job, VecDeque::push_back);
    }

    /// As [`Self::push`], for a job that begins before all others.
    pub(crate) fn push_first(self: &Arc<Self>, job: Job) {
        self.add(job, VecDeque::push_front);
    }

    fn add(self: &Arc<Self>, job: Job, insert: fn(&mut VecDeque<Job>, Job)) {
        let mut state = self.state.lock();
        insert(&mut state.jobs, job);
        let wanted = state.running_count + state.jobs.len();
        if state.work.is_some() && state.threads.len() < wanted.min(*MAX_THREADS) {
            let queue = Arc::clone(self);
            let builder = thread::Builder::new().name(self.thread_name.to_owned());
            state.threads.extend(builder.spawn(move || queue.serve()));
        }
        drop(state);
        self.changed.notify_one();
    }

    fn serve(&self) {
        let mut state = self.state.lock();
        loop {
            let idle_time = state.idle_time;
            let is_idle = |it: &mut QueueState<Job>| it.jobs.is_empty() && it.work.is_some();
            self.changed.wait_while_for(&mut state, is_idle, idle_time);
            let Some((work, job)) = state.work.clone().zip(state.jobs.pop_front()) else { break };
            state.running_count += 1;
            MutexGuard::unlocked(&mut state, move || work(job));
            state.running_count -= 1;
        }
        state.threads.retain(|it| it.thread().id() != thread::current().id());
    }

    /// The number of jobs that have not begun.
    pub(crate) fn queued_count(&self) -> usize {
        self.state.lock().jobs.len()
    }

    /// The number of jobs that have begun and not ended.
    pub(crate) fn running_count(&self) -> usize {
        self.state.lock().running_count
    }

    /// Takes the jobs that have not begun, for a caller that does them itself.
    pub(crate) fn take_all(&self) -> VecDeque<Job> {
        std::mem::take(&mut self.state.lock().jobs)
    }

    /// Waits for the running jobs, and begins no others.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        let (_work, threads) = (state.work.take(), std::mem::take(&mut state.threads));
        drop(state);
        self.changed.notify_all();
        for thread in threads {
            // A thread that panicked has aborted the process already.
            let _ = thread.join();
        }
    }
}

impl<Job> fmt::Debug for WorkQueue<Job> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.thread_name)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use super::*;

    const POLL_PAUSE: Duration = Duration::from_millis(1);

    fn until(what: &str, holds: impl Fn() -> bool) {
        let mut polls = (0..60_000).inspect(|_| thread::sleep(POLL_PAUSE));
        assert!(polls.any(|_| holds()), "timed out until {what}");
    }

    #[test]
    fn threads_exist_up_to_the_limit_and_only_while_there_are_jobs() {
        let queue = WorkQueue::<Receiver<()>>::new("test");
        queue.state.lock().idle_time = Duration::ZERO;
        queue.start(|end| _ = end.recv());
        let threads = || queue.state.lock().threads.len();
        assert_eq!(threads(), 0);
        for _ in 0..2 {
            let (ends, jobs): (Vec<_>, Vec<_>) = (0..*MAX_THREADS + 3).map(|_| channel()).unzip();
            jobs.into_iter().for_each(|job| queue.push(job));
            until("the jobs run at once", || queue.running_count() == *MAX_THREADS);
            assert_eq!((threads(), queue.queued_count()), (*MAX_THREADS, 3));
            drop(ends);
            until("the threads end", || threads() == 0);
            assert_eq!(queue.queued_count(), 0);
        }
    }
}
