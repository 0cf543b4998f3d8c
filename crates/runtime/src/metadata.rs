//! The metadata that is in effect on this broker: an immutable image behind an atomic pointer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::system::trusted_clock::TrustedClock;
use crate::telemetry::names::{PartitionName, TruncatedList};

/// The image that is in effect.
#[derive(Debug)]
pub struct MetadataCache {
    image: ArcSwap<MetadataImage>,
    /// Wakes the tasks that wait for the next image, in FIFO order. A `watch` channel has no such
    /// order, which would make simulations non-deterministic.
    replaced: Notify,
    /// The number of unclean elections since the start.
    unclean_elections: AtomicU64,
    /// The number of images that changed ACLs, credentials, tokens or quotas.
    security_version: AtomicU64,
    /// The number of images that changed settings.
    configs_version: AtomicU64,
    /// Wakes the tasks that wait for such an image.
    configs_replaced: Notify,
    /// When each registered broker was last seen to become fenced.
    fenced_at: Mutex<BTreeMap<NodeId, Instant>>,
    clock: Arc<TrustedClock>,
}

/// An election of a leader that may lack acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncleanElection {
    pub topic: Text,
    pub partition: PartitionIndex,
    pub leader: NodeId,
}

impl MetadataCache {
    pub fn new(image: Arc<MetadataImage>) -> Self {
        Self {
            image: ArcSwap::new(image),
            replaced: Notify::new(),
            unclean_elections: AtomicU64::new(0),
            security_version: AtomicU64::new(0),
            configs_version: AtomicU64::new(0),
            configs_replaced: Notify::new(),
            fenced_at: Mutex::default(),
            clock: Arc::default(),
        }
    }

    /// Returns the cluster's time as this node knows it, by which data expires.
    #[inline]
    pub fn clock(&self) -> &Arc<TrustedClock> {
        &self.clock
    }

    /// Returns the current image for immediate use. The guard must not be held across an await.
    #[must_use]
    pub fn image(&self) -> Guard<Arc<MetadataImage>> {
        self.image.load()
    }

    /// Returns the current image as an owned reference.
    pub fn image_owned(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    /// Replaces the image by a later one, which differs from it by these changes. Returns the
    /// unclean elections among them.
    pub fn publish(
        &self,
        image: Arc<MetadataImage>,
        changes: &MetadataChanges,
    ) -> Vec<UncleanElection> {
        let before = self.image_owned();
        assert!(image.offset() >= before.offset(), "a metadata image never goes back");
        let changed = changes
            .partitions
            .iter()
            .flat_map(|(topic_id, partitions)| partitions.iter().map(|index| (*topic_id, *index)));
        let unclean =
            changed.filter_map(|(id, index)| UncleanElection::of(&before, &image, id, index));
        let unclean: Vec<UncleanElection> = unclean.collect();
        self.record_fencings(&before, &image);
        self.image.store(image);
        if changes.security {
            self.security_version.fetch_add(1, Ordering::Release);
        }
        if !changes.configs.is_empty() {
            self.configs_version.fetch_add(1, Ordering::Release);
            self.configs_replaced.notify_waiters();
        }
        self.replaced.notify_waiters();
        unclean
    }

    fn record_fencings(&self, before: &MetadataImage, after: &MetadataImage) {
        let mut fenced_at = self.fenced_at.lock();
        fenced_at.retain(|id, _| after.broker(*id).is_some());
        let fenced = after.brokers().filter(|broker| broker.fenced && before.is_live(broker.id));
        fenced_at.extend(fenced.map(|broker| (broker.id, Instant::now())));
    }

    /// When a broker last became fenced; none if that has not happened since this node started.
    pub fn fenced_at(&self, broker: NodeId) -> Option<Instant> {
        self.fenced_at.lock().get(&broker).copied()
    }

    /// A number that changes after ACLs, credentials, tokens or quotas have. A request that waits
    /// reads it before it is authorized, and is authorized again if it differs after the wait.
    pub fn security_version(&self) -> u64 {
        self.security_version.load(Ordering::Acquire)
    }

    /// A number that changes after any resource's settings have.
    pub fn configs_version(&self) -> u64 {
        self.configs_version.load(Ordering::Acquire)
    }

    /// Waits until [`Self::configs_version`] differs from `seen`, and returns it.
    pub async fn configs_changed(&self, seen: u64) -> u64 {
        loop {
            let replaced = self.configs_replaced.notified();
            let version = self.configs_version();
            if version != seen {
                return version;
            }
            replaced.await;
        }
    }

    /// Waits for the next image.
    pub async fn moved(&self) {
        self.replaced.notified().await;
    }

    /// Waits for an image that meets a condition.
    pub async fn until(&self, holds: impl Fn(&MetadataImage) -> bool) {
        loop {
            // Registered before the check, so that no image between the check and the wait is
            // missed.
            let replaced = self.replaced.notified();
            if holds(&self.image()) {
                return;
            }
            replaced.await;
        }
    }

    /// How many elections since the start chose a replica that was neither in sync nor an eligible
    /// leader.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }

    /// Adds to [`Self::unclean_elections`]. Only the cluster's reporter does, so that a sum over
    /// all nodes counts each election once.
    pub fn count_unclean_elections(&self, elections: &[UncleanElection]) {
        self.unclean_elections.fetch_add(elections.len() as u64, Ordering::Relaxed);
    }
}

impl UncleanElection {
    /// The unclean election of a partition between two images, if there was one.
    fn of(
        before: &MetadataImage,
        after: &MetadataImage,
        topic_id: Uuid,
        partition: PartitionIndex,
    ) -> Option<Self> {
        let topic = after.topic_by_id(topic_id)?;
        let led = topic.partition(partition)?;
        let leader = led.leader;
        let had_all = |before: &PartitionImage| {
            let mut others = before.isr.iter().chain(&before.elr);
            leader == before.leader || others.any(|id| *id == leader)
        };
        // A leader that was not in sync before may still have all records: at the end of a
        // reassignment a replica joins the ISR and becomes the leader in one change. The recovery
        // state distinguishes the cases.
        let is_unclean = led.leader_recovery_state != 0
            && leader != NodeId::NONE
            && !before.partition(topic_id, partition).is_some_and(had_all);
        is_unclean.then(|| Self { topic: topic.name().clone(), partition, leader })
    }

    /// Logs the elections that made this node the leader. Every node sees all elections, and each
    /// is logged by one node.
    pub fn log(elections: &[Self], node: NodeId) {
        let own = elections.iter().filter(|it| it.leader == node);
        let partitions: Vec<_> = own.map(|it| PartitionName(&it.topic, it.partition)).collect();
        if !partitions.is_empty() {
            warn!(
                partitions = partitions.len(),
                which = %TruncatedList(&partitions),
                leader = node.0,
                "unclean leader election: this leader was not in sync, so acknowledged records \
                 that it did not have are lost"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use milena_cluster::metadata::delta::MetadataDelta;
    use milena_protocol::ids::LeaderEpoch;
    use milena_protocol::metadata_record::{
        MetadataRecord, PartitionChangeRecord, PartitionRecord, TopicRecord,
    };
    use tracing_subscriber::fmt::writer::BoxMakeWriter;

    use super::*;
    use crate::telemetry::logging::{LogFormat, subscriber};

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn change(leader: i32, isr: &[i32], leader_recovery_state: i8) -> MetadataRecord {
        let change = PartitionChangeRecord {
            partition_id: PartitionIndex(0),
            topic_id: TOPIC,
            isr: Some(isr.iter().copied().map(NodeId).collect()),
            leader: NodeId(leader),
            leader_recovery_state,
            ..Default::default()
        };
        change.into()
    }

    /// A partition that is led by 1, with 2 in sync and 3 not.
    fn born() -> Vec<MetadataRecord> {
        let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
        let partition = PartitionRecord {
            partition_id: PartitionIndex(0),
            topic_id: TOPIC,
            replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
            directories: vec![Uuid::ZERO; 3],
            isr: vec![NodeId(1), NodeId(2)],
            leader: NodeId(1),
            ..Default::default()
        };
        vec![topic.into(), partition.into()]
    }

    fn replay(published: &MetadataCache, records: &[MetadataRecord]) -> Vec<UncleanElection> {
        let offset = published.image().offset().plus(1);
        let mut delta = MetadataDelta::new(&published.image());
        for record in records {
            delta.replay(offset, LeaderEpoch(1), record).unwrap();
        }
        let (image, changes) = delta.finish();
        published.publish(Arc::new(image), &changes)
    }

    /// The metric counts exactly the elections that may have lost records.
    #[test]
    fn elections_that_may_lose_records_are_counted() {
        let published = MetadataCache::new(Arc::new(MetadataImage::default()));
        let steps = [
            (born(), 0),
            (vec![change(2, &[2], -1)], 0),
            (vec![change(-1, &[2], -1)], 0),
            (vec![change(3, &[3], 1)], 1),
            (vec![change(3, &[3, 1], 0)], 1),
            // The target of a reassignment got in sync and became the leader in one change.
            (vec![change(2, &[2], -1)], 1),
        ];
        for (records, count) in steps {
            published.count_unclean_elections(&replay(&published, &records));
            assert_eq!(published.unclean_elections(), count, "behind {records:?}");
        }
    }

    fn reported(elections: &[UncleanElection], node: i32) -> String {
        let mut said = tempfile::tempfile().unwrap();
        let writer = BoxMakeWriter::new(said.try_clone().unwrap());
        let subscriber = subscriber(LogFormat::Text, "warn", false, writer).unwrap();
        tracing::subscriber::with_default(subscriber, || {
            UncleanElection::log(elections, NodeId(node));
        });
        said.rewind().unwrap();
        std::io::read_to_string(said).unwrap()
    }

    /// Exactly one node logs the partitions that may have lost records.
    #[test]
    fn the_new_leader_logs_an_unclean_election() {
        let published = MetadataCache::new(Arc::new(MetadataImage::default()));
        replay(&published, &born());
        let elections = replay(&published, &[change(3, &[3], 1)]);
        assert_eq!(
            (reported(&elections, 1), reported(&elections, 2)),
            (String::new(), String::new())
        );
        let said = reported(&elections, 3);
        assert_eq!(said.lines().count(), 1, "{said}");
        for part in ["WARN", "partitions=1 which=t-0", "leader=3", "are lost"] {
            assert!(said.contains(part), "{part}: {said}");
        }
        // A broker may be unfenced and elected before its first image takes effect.
        let (first, image) = (MetadataImage::default(), published.image_owned());
        let changes = MetadataChanges::between(&first, &image);
        assert_eq!(MetadataCache::new(Arc::new(first)).publish(image, &changes), elections);
    }
}
