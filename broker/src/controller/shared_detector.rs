//! This node's failure detector. The controller's thread records contacts in it, and a task steps
//! it, so that a slow sync of the metadata log does not delay the probes.

use milena_cluster::liveness::{DetectorInput, DetectorOutput, FailureDetector};
use milena_protocol::ids::NodeId;
use milena_runtime::system::clock::SteadyClock;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct SharedDetector {
    machine: Mutex<FailureDetector>,
    clock: SteadyClock,
    stepped: Notify,
}

impl SharedDetector {
    /// Records a sign of life of a peer.
    pub fn record_contact(&self, peer: NodeId) {
        self.machine.lock().record_contact(self.clock.now(), peer);
    }

    pub fn step(&self, input: DetectorInput) -> Vec<DetectorOutput> {
        let mut outputs = Vec::new();
        self.machine.lock().step(self.clock.now(), input, &mut outputs);
        self.stepped.notify_waiters();
        outputs
    }

    /// The watched peers that are being probed.
    pub fn suspects(&self) -> Vec<NodeId> {
        self.machine.lock().suspects()
    }

    /// Waits for the next step, so that periodic work needs no wake-up of its own.
    pub async fn stepped(&self) {
        self.stepped.notified().await;
    }

    /// When the next tick is due; none while no peer is watched.
    pub fn deadline(&self) -> Option<Instant> {
        self.machine.lock().deadline().map(|at| self.clock.at(at))
    }
}
