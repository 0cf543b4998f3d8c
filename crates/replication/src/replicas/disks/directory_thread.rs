//! Runs a directory's work on a thread for which the caller can stop waiting. The thread exists
//! only while there is work.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

#[derive(Default)]
struct Round {
    /// `None` while there is no thread.
    began_at: Option<Instant>,
    is_repeated: bool,
}

/// At most one thread, which repeats the same work on request.
#[derive(Default)]
pub(crate) struct DirectoryThread {
    round: Mutex<Round>,
    ended: Condvar,
}

impl DirectoryThread {
    /// Starts `work`, or has the running thread repeat its own.
    pub(crate) fn request(self: &Arc<Self>, work: Arc<dyn Fn() + Send + Sync>) {
        let mut round = self.round.lock();
        if round.began_at.is_some() {
            round.is_repeated = true;
            return;
        }
        round.began_at = Some(Instant::now());
        drop(round);
        let this = Arc::clone(self);
        let run = move || this.run(&*work);
        if std::thread::Builder::new().name("metadata-apply".into()).spawn(run.clone()).is_err() {
            run();
        }
    }

    fn run(&self, work: &dyn Fn()) {
        loop {
            work();
            let mut round = self.round.lock();
            round.began_at = std::mem::take(&mut round.is_repeated).then(Instant::now);
            if round.began_at.is_none() {
                self.ended.notify_all();
                return;
            }
        }
    }

    /// Waits until all requested work is done, or the current round is `timeout` old. Returns
    /// whether it is done.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let mut round = self.round.lock();
        let Some(began_at) = round.began_at else { return true };
        !self.ended.wait_until(&mut round, began_at + timeout).timed_out()
    }
}
