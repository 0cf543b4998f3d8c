//! The data directory that holds a partition's log.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use milena_protocol::ids::Uuid;
use milena_runtime::system::disk_gate::DiskGate;
use parking_lot::RwLock;

use super::super::context::ReplicaContext;

/// Once its directory has stalled for this long, a lock that is held counts as stuck.
const STUCK_AFTER: Duration = Duration::from_millis(500);

/// A log's directory and that directory's gate, which change only together.
pub(crate) struct LogLocation {
    /// The index of the gate in the context.
    gate_index: AtomicUsize,
    /// Boxed, to keep it out of the cache lines that every request reads.
    directories: Box<RwLock<Directories>>,
}

struct Directories {
    current: Uuid,
    announced: Uuid,
}

impl LogLocation {
    pub(super) fn new(context: &ReplicaContext, directory: Uuid) -> Self {
        let directories = Directories { current: directory, announced: directory };
        Self {
            gate_index: AtomicUsize::new(context.gate_index(directory)),
            directories: Box::new(RwLock::new(directories)),
        }
    }

    pub(super) fn directory(&self) -> Uuid {
        self.directories.read().current
    }

    /// The gate of the directory. Takes no lock.
    #[inline]
    pub(super) fn gate<'a>(&self, context: &'a ReplicaContext) -> &'a DiskGate {
        &context.gates()[self.gate_index.load(Ordering::Relaxed)]
    }

    /// Notes that the log has moved. The caller holds the partition's lock.
    pub(super) fn move_to(&self, context: &ReplicaContext, directory: Uuid) {
        self.directories.write().current = directory;
        self.gate_index.store(context.gate_index(directory), Ordering::Relaxed);
    }

    /// The directory to report to the controller. When a move is about to complete, this is the new
    /// one.
    pub(crate) fn announced_directory(&self) -> Uuid {
        self.directories.read().announced
    }

    /// Sets the directory to report to the controller.
    pub(crate) fn announce_directory(&self, directory: Uuid) {
        self.directories.write().announced = directory;
    }
}

/// Whether a directory has stalled for so long that work on all partitions should skip it.
pub(super) fn is_stuck(gate: &DiskGate) -> bool {
    gate.stalled_for() >= STUCK_AFTER
}
