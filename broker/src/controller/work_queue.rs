//! The queue of a thread, or of a task where the node has no threads of its own, as in simulations.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use milena_runtime::system::environment::ThreadingMode;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

pub(super) enum WorkSender<T> {
    Thread(mpsc::Sender<T>),
    Task(UnboundedSender<T>),
}

pub(super) enum WorkReceiver<T> {
    Thread(mpsc::Receiver<T>),
    Task(UnboundedReceiver<T>),
}

/// The receiver was dropped.
#[derive(Debug)]
pub(super) struct QueueClosed;

pub(super) fn open<T>(threads: ThreadingMode) -> (WorkSender<T>, WorkReceiver<T>) {
    match threads {
        ThreadingMode::Own => {
            let (sender, receiver) = mpsc::channel();
            (WorkSender::Thread(sender), WorkReceiver::Thread(receiver))
        }
        ThreadingMode::None => {
            let (sender, receiver) = unbounded_channel();
            (WorkSender::Task(sender), WorkReceiver::Task(receiver))
        }
    }
}

impl<T> Clone for WorkSender<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Thread(sender) => Self::Thread(sender.clone()),
            Self::Task(sender) => Self::Task(sender.clone()),
        }
    }
}

impl<T> WorkSender<T> {
    pub fn send(&self, work: T) -> Result<(), QueueClosed> {
        match self {
            Self::Thread(sender) => sender.send(work).map_err(|_| QueueClosed),
            Self::Task(sender) => sender.send(work).map_err(|_| QueueClosed),
        }
    }
}

/// As [`mpsc::Receiver::recv_timeout`], in a task.
pub(super) async fn recv_timeout<T>(
    work: &mut UnboundedReceiver<T>,
    limit: Duration,
) -> Result<T, RecvTimeoutError> {
    let received = timeout(limit, work.recv()).await.map_err(|_| RecvTimeoutError::Timeout)?;
    received.ok_or(RecvTimeoutError::Disconnected)
}
