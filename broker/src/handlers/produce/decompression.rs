//! Bounds the memory of large decompressions. Each runs on a thread of its own with a window of
//! megabytes, however small its request is, so requests wait for a permit before they get a thread.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use super::batches::ProducedBatches;
use crate::broker::Broker;

/// How often a waiting request checks whether a disk has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than an append takes that only decompresses.
const MAX_STALL: Duration = Duration::from_secs(1);

/// Waits for a permit if the request needs one. It goes ahead without one while a disk has stalled,
/// because appends to that disk may hold them all.
pub(super) async fn wait<'a>(
    broker: &'a Broker,
    request: &ProducedBatches,
) -> Option<SemaphorePermit<'a>> {
    if !request.has_large_decompression {
        return None;
    }
    let mut acquired = pin!(broker.limits.decompressions().acquire());
    while !has_stalled_disk(broker) {
        if let Ok(permit) = timeout(STALL_CHECK_INTERVAL, acquired.as_mut()).await {
            return permit.ok();
        }
    }
    None
}

fn has_stalled_disk(broker: &Broker) -> bool {
    broker.replicas.shared().gates().iter().any(|gate| gate.stalled_for() >= MAX_STALL)
}
