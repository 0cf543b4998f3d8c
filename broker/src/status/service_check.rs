//! Checks whether the node serves its clients, and reports what keeps it from that as problems.
//!
//! The sampler runs the check, which tells how long a failure has lasted. So does each health
//! report, so that a problem ends with its cause.

use milena_runtime::telemetry::problems::{Failure, LASTING_AFTER};

use super::unreadiness::Unreadiness;
use crate::broker::Broker;

/// Updates the node's problems. Waits for no disk and no partition.
pub(super) fn check_service(broker: &Broker) {
    // Held throughout, so that an earlier result cannot replace a later one.
    let mut state = broker.diagnostics.service.lock();
    let unready = Unreadiness::of(broker).map(|reason| match reason {
        // The sampler does not run yet.
        Unreadiness::Starting if state.started_at.elapsed() >= LASTING_AFTER => {
            Failure::new(&reason).permanent()
        }
        _ => Failure::new(&reason),
    });
    state.readiness.report(Vec::from_iter(unready));
    let image = broker.metadata.image_owned();
    let blocked = state.write_watch.check(&broker.replicas, &image);
    state.writes.report(blocked);
}
