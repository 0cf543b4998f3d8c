//! Records the operations of all clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;

use super::operation::{
    ClientAction, ClientOperation, ClientProcess, HistoryInstant, OperationOutcome,
};

/// How many clients are committing or aborting a transaction, so that a fault can hit that moment.
pub static ENDING_TRANSACTIONS: AtomicUsize = AtomicUsize::new(0);

/// A history that is being recorded. Clones write to the same one.
#[derive(Clone, Debug)]
pub struct HistoryRecorder {
    shared: Arc<SharedHistory>,
}

#[derive(Debug)]
struct SharedHistory {
    began: std::time::Instant,
    /// The start time in nanoseconds since the Unix epoch, to convert the times that other programs
    /// print.
    wall_clock_start: u64,
    processes: AtomicU32,
    operations: Mutex<Vec<ClientOperation>>,
}

/// Records the operations of one client. No two of its invocations share an instant.
#[derive(Debug)]
pub struct ClientRecorder {
    recorder: HistoryRecorder,
    process: ClientProcess,
    last: HistoryInstant,
}

impl Default for HistoryRecorder {
    fn default() -> Self {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self {
            shared: Arc::new(SharedHistory {
                began: std::time::Instant::now(),
                wall_clock_start: u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX),
                processes: AtomicU32::new(0),
                operations: Mutex::default(),
            }),
        }
    }
}

impl HistoryRecorder {
    /// Returns the time since the start of the history.
    pub fn now(&self) -> HistoryInstant {
        let elapsed = self.shared.began.elapsed().as_nanos();
        HistoryInstant(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// Converts a wall-clock time, in nanoseconds since the Unix epoch.
    pub fn instant_at(&self, wall: u64) -> HistoryInstant {
        HistoryInstant(wall.saturating_sub(self.shared.wall_clock_start))
    }

    /// Creates a recorder for a new client.
    pub fn client_recorder(&self) -> ClientRecorder {
        let process = ClientProcess(self.shared.processes.fetch_add(1, Ordering::Relaxed));
        ClientRecorder { recorder: self.clone(), process, last: HistoryInstant::default() }
    }

    pub fn record(&self, operation: ClientOperation) {
        self.shared.operations.lock().push(operation);
    }

    /// Reads the operations so far. Clients wait meanwhile.
    pub fn inspect<T>(&self, read: impl FnOnce(&[ClientOperation]) -> T) -> T {
        read(&self.shared.operations.lock())
    }

    pub fn take(&self) -> Vec<ClientOperation> {
        std::mem::take(&mut *self.shared.operations.lock())
    }
}

impl ClientRecorder {
    /// Returns the client whose operations are recorded.
    pub fn process(&self) -> ClientProcess {
        self.process
    }

    /// Returns a unique start instant for a new operation.
    pub fn invoke(&mut self) -> HistoryInstant {
        let now = self.recorder.now();
        self.last = if now > self.last { now } else { HistoryInstant(self.last.0 + 1) };
        self.last
    }

    /// Records an operation that started at `invoked` and ends now.
    pub fn complete(
        &self,
        invoked: HistoryInstant,
        outcome: OperationOutcome,
        action: ClientAction,
    ) {
        let completed = Some(self.recorder.now());
        let process = self.process;
        self.recorder.record(ClientOperation { process, invoked, completed, outcome, action });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends at the same instant would have no order, and a reordering would go unnoticed.
    #[test]
    fn invocations_of_a_client_have_different_instants() {
        let mut recorder = HistoryRecorder::default().client_recorder();
        recorder.last = HistoryInstant(u64::MAX / 2);
        let first = recorder.invoke();
        assert!(recorder.invoke() > first);
    }
}
