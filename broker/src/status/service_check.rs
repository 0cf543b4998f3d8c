//! Checks whether the node serves its clients, and reports what keeps it from that as problems.
//!
//! The sampler runs the check, which tells how long a failure has lasted. So does each health
//! report, so that a problem ends with its cause.

use std::collections::BTreeMap;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::unreadable::unreadable_entries;
use milena_runtime::telemetry::problems::{Failure, LASTING_AFTER};

use super::unreadiness::Unreadiness;
use crate::broker::Broker;

/// The most unreadable entries that one problem names.
const MAX_NAMED_ENTRIES: usize = 10;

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
    let blocking = broker.limits.blocking_connection_limit();
    let reached = broker.limits.reached_connection_limit().filter(|_| blocking.is_none());
    let failure = |limit| Failure::new(&format!("{limit} is reached")).permanent();
    state.waiting_clients.report(Vec::from_iter(blocking.map(failure)));
    state.connections.report(Vec::from_iter(reached.map(failure)));
    state.metadata.report(metadata_failures(&image));
}

/// Returns one failure for each topic with unreadable entries, and one for all other such entries.
fn metadata_failures(image: &MetadataImage) -> Vec<Failure> {
    let mut by_topic: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
    for entry in unreadable_entries(image) {
        let topic = entry.topic_id.and_then(|id| image.topic_by_id(id));
        by_topic.entry(topic.map(|it| it.name().as_str())).or_default().push(entry.description);
    }
    let failures = by_topic.into_iter().map(|(topic, mut entries)| {
        entries.truncate(MAX_NAMED_ENTRIES);
        let cause = format!("cannot read {}", entries.join(", "));
        topic.map_or_else(|| Failure::new(&cause), |topic| Failure::of_topic(topic, &cause))
    });
    failures.map(Failure::permanent).collect()
}
