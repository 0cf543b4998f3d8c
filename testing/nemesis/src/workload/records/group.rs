//! A consumer group member. It must read in order between two rebalances, and never start a
//! partition before an offset whose commit was acknowledged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaResult;
use rdkafka::{ClientContext, TopicPartitionList};

use super::consumer::gather;
use super::topic::{Offsets, Readers, RecordTopic, advance};
use crate::error::RunResult;
use crate::history::operation::{ClientAction, OperationOutcome, PartitionKey, PolledRecord};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Reads until `is_over` is set, with a new member after each `lifetime`.
pub fn run(
    topic: &RecordTopic,
    group: &Arc<Readers>,
    protocol: &str,
    lifetime: Duration,
    is_over: &AtomicBool,
) -> RunResult {
    let mut config = topic.settings.consumer(&group.name);
    config.set("group.protocol", protocol).set("auto.offset.reset", "earliest");
    if protocol == "classic" {
        config.set("session.timeout.ms", "10000");
    }
    while !is_over.load(Ordering::Relaxed) {
        let tracker = RebalanceTracker { group: group.clone(), ..Default::default() };
        let consumer: BaseConsumer<_> = config.create_with_context(tracker)?;
        consumer.subscribe(&[&topic.name])?;
        let joined_at = Instant::now();
        read(topic, &consumer, || {
            is_over.load(Ordering::Relaxed) || joined_at.elapsed() > lifetime
        });
        // Closing the consumer can wait for a rebalance for ever.
        std::thread::spawn(move || drop(consumer));
    }
    Ok(())
}

fn read(topic: &RecordTopic, consumer: &BaseConsumer<RebalanceTracker>, leaves: impl Fn() -> bool) {
    let RebalanceTracker { group, has_changed, starts } = &**consumer.context();
    let mut recorder = topic.history.client_recorder();
    let (mut uncommitted, mut committed_at) = (Offsets::new(), Instant::now());
    while !leaves() {
        let records = gather(consumer, || has_changed.load(Ordering::Relaxed)).records;
        for PolledRecord(key, offset, _) in &records {
            if let Some(start) = starts.lock().remove(key).filter(|start| offset < start) {
                let name = &group.name;
                topic.report(format!("{name} committed {start:?} of {key:?}, but read {offset:?}"));
            }
        }
        advance(&mut uncommitted, &records);
        group.record(&mut recorder, records);
        if has_changed.swap(false, Ordering::Relaxed) {
            uncommitted.clear();
            let invoked = recorder.invoke();
            recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Subscribe);
        } else if committed_at.elapsed() > COMMIT_INTERVAL && !uncommitted.is_empty() {
            if commit(topic, consumer, &uncommitted).is_ok() {
                group.committed.lock().append(&mut uncommitted);
            }
            committed_at = Instant::now();
        }
    }
}

fn commit(
    topic: &RecordTopic,
    consumer: &BaseConsumer<RebalanceTracker>,
    offsets: &Offsets,
) -> KafkaResult<()> {
    let mut list = TopicPartitionList::new();
    for (key, offset) in offsets {
        let offset = rdkafka::Offset::Offset(offset.0);
        list.add_partition_offset(&topic.name, key.0.cast_signed(), offset)?;
    }
    consumer.commit(&list, CommitMode::Sync)
}

#[derive(Default)]
struct RebalanceTracker {
    group: Arc<Readers>,
    has_changed: AtomicBool,
    /// What was committed when each new partition was assigned, until its first record.
    starts: Mutex<Offsets>,
}

impl ClientContext for RebalanceTracker {}

impl ConsumerContext for RebalanceTracker {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.has_changed.store(true, Ordering::Relaxed);
        let Rebalance::Assign(partitions) = rebalance else { return };
        for partition in partitions.elements() {
            let key = PartitionKey(partition.partition().cast_unsigned());
            let start = self.group.committed.lock().get(&key).copied();
            self.starts.lock().extend(start.map(|start| (key, start)));
        }
    }
}
