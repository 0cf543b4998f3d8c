//! A lock for tasks whose holder may compute for long.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::blocking::run_blocking_in_place;

/// How long a waiter keeps its worker thread.
const SHORT_WAIT: Duration = Duration::from_millis(1);

/// A mutex whose waiters hand their worker's other tasks to another thread. With a plain mutex, as
/// many waiters as there are workers would stall every connection of the node.
#[derive(Debug)]
pub struct YieldingMutex<T>(Mutex<T>);

impl<T> YieldingMutex<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock_for(SHORT_WAIT).unwrap_or_else(|| run_blocking_in_place(|| self.0.lock()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[test]
    fn other_tasks_run_while_the_only_worker_waits_for_the_lock() {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let mutex = Arc::new(YieldingMutex::new(()));
        let held = mutex.lock();
        let (sender, events) = mpsc::channel();
        let (waiting, waiter) = (sender.clone(), Arc::clone(&mutex));
        runtime.spawn(async move {
            waiting.send("waits").unwrap();
            drop(waiter.lock());
        });
        assert_eq!(events.recv(), Ok("waits"));
        runtime.spawn(async move { sender.send("runs").unwrap() });
        assert_eq!(events.recv_timeout(Duration::from_secs(60)), Ok("runs"));
        drop(held);
    }
}
