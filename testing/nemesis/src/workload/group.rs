//! A consumer group member. It must read in order between two rebalances.

use std::sync::atomic::{AtomicBool, Ordering};

use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaResult;

use super::consumer::gather;
use super::settings::{ClientSettings, TOPIC};
use crate::history::operation::{ClientAction, OperationOutcome};
use crate::history::recorder::HistoryRecorder;

const GROUP: &str = "nemesis-group";

/// Reads as a member of the group until `is_over` is set.
pub fn run(
    settings: &ClientSettings,
    history: &HistoryRecorder,
    is_over: &AtomicBool,
) -> KafkaResult<()> {
    let mut recorder = history.client_recorder();
    let consumer: BaseConsumer<RebalanceTracker> =
        settings.member(GROUP).create_with_context(RebalanceTracker::default())?;
    consumer.subscribe(&[TOPIC])?;
    while !is_over.load(Ordering::Relaxed) {
        let invoked = recorder.invoke();
        let has_changed = || consumer.context().has_changed.load(Ordering::Relaxed);
        let gathered = gather(&consumer, has_changed);
        if !gathered.records.is_empty() {
            recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Poll(gathered.records));
        }
        if consumer.context().has_changed.swap(false, Ordering::Relaxed) {
            let invoked = recorder.invoke();
            recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Subscribe(Vec::new()));
        }
    }
    // Closing the consumer could wait for a rebalance for ever. Without it, the session expires.
    std::mem::forget(consumer);
    Ok(())
}

/// Notes that the member's partitions have changed.
#[derive(Default)]
struct RebalanceTracker {
    has_changed: AtomicBool,
}

impl ClientContext for RebalanceTracker {}

impl ConsumerContext for RebalanceTracker {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.has_changed.store(true, Ordering::Relaxed);
    }
}
