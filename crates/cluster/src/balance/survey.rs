//! Builds the planner's model from the metadata and from what brokers report.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use serde::{Deserialize, Serialize};

use super::ledger::{BalanceOrders, StartedMove, TopicLedger};
use super::model::{
    BrokerModel, BrokerRole, BrokerTotals, ClusterModel, DiskSpace, Mobility, PartitionModel,
};
use super::watch::BalanceWatch;
use crate::configs::{ConfigResolver, broker_keys};
use crate::eligibility::{ConditionSet, Duty, ReplicaCondition, judge};
use crate::metadata::image::{PartitionImage, TopicImage};
use crate::time::ClockReading;

/// Traffic is balanced once the rates of this fraction of the partitions are known.
const MEASURED_FRACTION: f64 = 0.9;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerLoad {
    /// The size of its online volumes in bytes; 0 if unknown.
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The ids of its directories that are low on space or full.
    pub short_directories: BTreeSet<String>,
    /// Whether one of its directories is degraded, so that it gets no replicas.
    pub is_degraded: bool,
    /// Whether none of its directories has space for copies.
    pub pauses_copies: bool,
    /// By topic and partition.
    pub replicas: BTreeMap<String, BTreeMap<i32, ReplicaLoad>>,
}

impl BrokerLoad {
    fn conditions(&self) -> ConditionSet {
        ConditionSet::default()
            .with_if(ReplicaCondition::Low, !self.short_directories.is_empty())
            .with_if(ReplicaCondition::Held, self.is_degraded)
            .with_if(ReplicaCondition::CopyPaused, self.pauses_copies)
    }
}

/// The size of a replica's local log in bytes, and the bytes per second that it has written in the
/// last 15 minutes, if it has been in sync for that long.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaLoad(pub u64, pub Option<u64>);

/// The reports about one topic, by broker and partition.
type TopicLoads<'a> = BTreeMap<NodeId, &'a BTreeMap<i32, ReplicaLoad>>;

/// Everything that a round of the balancer depends on, except its [`BalanceWatch`].
#[derive(Clone, Copy, Debug)]
pub struct BalanceInput<'a> {
    pub resolver: ConfigResolver<'a>,
    /// The reports of the brokers that responded.
    pub loads: &'a BTreeMap<NodeId, BrokerLoad>,
    pub now: ClockReading,
}

#[derive(Debug)]
pub(super) struct MoveInProgress<'a> {
    pub(super) id: TopicPartition,
    pub(super) key: TopicIdPartition,
    pub(super) partition: &'a PartitionImage,
    /// The size of a complete replica.
    pub(super) bytes: u64,
    /// The bytes that the new replicas have so far.
    pub(super) copied: u64,
    pub(super) is_own: bool,
}

#[derive(Debug, Default)]
pub(super) struct Survey<'a> {
    pub(super) partitions: Vec<PartitionModel>,
    pub(super) moving: Vec<MoveInProgress<'a>>,
    /// What each broker holds, without the replicas that it is still copying.
    pub(super) totals: BTreeMap<NodeId, BrokerTotals>,
    /// The bytes that each broker has still to copy.
    pub(super) arriving: BTreeMap<NodeId, u64>,
    leaving: BTreeMap<NodeId, u64>,
    /// The number of partitions whose rate is known.
    measured: usize,
    pub(super) pinned_topics: Vec<String>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(input: &BalanceInput<'a>) -> Self {
        let image = input.resolver.image;
        let mut survey = Self::default();
        survey.totals.extend(image.brokers().map(|broker| (broker.id, BrokerTotals::default())));
        let mut loads: BTreeMap<&str, TopicLoads<'_>> = BTreeMap::new();
        for (broker, load) in input.loads {
            for (topic, replicas) in &load.replicas {
                loads.entry(topic).or_default().insert(*broker, replicas);
            }
        }
        for topic in image.topics() {
            let loads = loads.remove(topic.name().as_str()).unwrap_or_default();
            let ledger = TopicLedger::of(image, topic.id());
            survey.pinned_topics.extend(ledger.is_pinned.then(|| topic.name().to_string()));
            for (index, partition) in topic.partitions() {
                survey.add(input, (topic, index, partition), &ledger, &loads);
            }
        }
        survey
    }

    fn add(
        &mut self,
        input: &BalanceInput<'_>,
        (topic, index, partition): (&TopicImage, PartitionIndex, &'a PartitionImage),
        ledger: &TopicLedger,
        loads: &TopicLoads<'_>,
    ) {
        let load_on = |broker: &NodeId| loads.get(broker)?.get(&index.0).copied();
        let (mut bytes, mut measured) = (0, None);
        for load in partition.isr.iter().filter_map(load_on) {
            (bytes, measured) = (bytes.max(load.0), measured.max(load.1));
        }
        self.measured += usize::from(measured.is_some());
        let (rate, mut copied) = (measured.unwrap_or(0), 0);
        for (slot, broker) in partition.replicas.iter().enumerate() {
            let totals = self.totals.entry(*broker).or_default();
            if partition.adding_replicas.contains(broker) {
                let size = load_on(broker).map_or(0, |load| load.0);
                *self.arriving.entry(*broker).or_default() += bytes.saturating_sub(size);
                copied += size;
                continue;
            }
            totals.replicas += 1;
            totals.leaders += usize::from(match partition.is_reassigning() {
                true => *broker == partition.leader,
                false => slot == 0,
            });
            totals.bytes += bytes;
            totals.rate += rate;
            if partition.removing_replicas.contains(broker) {
                *self.leaving.entry(*broker).or_default() += bytes;
            }
        }
        let (id, topic_id) = (TopicPartition::new(topic.name().clone(), index), topic.id());
        let last = ledger.moves.get(&index);
        if partition.is_reassigning() {
            let is_own = last.is_some_and(|started| started.stands(partition));
            let (id, key) = (id.clone(), TopicIdPartition::new(topic_id, index));
            self.moving.push(MoveInProgress { id, key, partition, bytes, copied, is_own });
        }
        let recent = last.filter(|started| started.is_recent(input.now.wall));
        let mut short_replicas: Vec<NodeId> = partition
            .replicas
            .iter()
            .copied()
            .filter(|id| is_short(input, partition, *id))
            .collect();
        let mobility = mobility(partition, ledger.is_pinned, recent, &short_replicas);
        if mobility == Mobility::OutOfSpace {
            // A reassignment that keeps a full replica would wait for it.
            short_replicas.retain(|id| !partition.isr.contains(id));
        }
        let replicas = partition.target_replicas().collect();
        self.partitions.push(PartitionModel {
            id,
            topic_id,
            replicas,
            bytes,
            rate,
            mobility,
            short_replicas,
        });
    }

    /// Whether a broker has a replica, or is getting one.
    pub(super) fn is_used(&self, broker: NodeId) -> bool {
        self.arriving.contains_key(&broker)
            || self.totals.get(&broker).is_some_and(|totals| totals.replicas > 0)
    }

    /// Moves the partitions into a model.
    pub(super) fn take_model(
        &mut self,
        input: &BalanceInput<'_>,
        orders: &BalanceOrders,
        watch: &BalanceWatch,
    ) -> ClusterModel {
        let (resolver, image) = (&input.resolver, input.resolver.image);
        let dead_after = resolver.broker(broker_keys::MILENA_BALANCE_DEAD_BROKER_MS);
        let brokers = self.totals.keys().map(|id| {
            let registered = image.broker(*id);
            let is_active = registered.is_some_and(|broker| broker.is_active());
            let conditions = ConditionSet::of_registration(registered)
                .union(input.loads.get(id).map(BrokerLoad::conditions).unwrap_or_default())
                .with_if(ReplicaCondition::Drained, orders.drains.contains_key(id));
            let role = match (orders.drains.get(id), registered) {
                (Some(drain), _) if !drain.is_complete => {
                    BrokerRole::Draining { may_shrink: drain.may_shrink, is_active }
                }
                _ if judge(conditions, Duty::ReceiveMove).is_eligible() => BrokerRole::Open,
                _ if is_active => BrokerRole::Closed,
                (_, Some(_)) if watch.absent_for(*id, input.now.instant) < dead_after => {
                    BrokerRole::Absent
                }
                _ => BrokerRole::Dead,
            };
            let load = input.loads.get(id).filter(|load| load.total_bytes > 0);
            let disk = load.map(|load| DiskSpace {
                total: load.total_bytes,
                used: load.total_bytes.saturating_sub(load.free_bytes)
                    + self.arriving.get(id).unwrap_or(&0),
                leaving: self.leaving.get(id).copied().unwrap_or(0),
            });
            let rack = registered.and_then(|it| it.rack.clone());
            BrokerModel { id: *id, rack, role, disk, conditions }
        });
        let percent = resolver.broker(broker_keys::MILENA_BALANCE_DISK_LIMIT_PERCENT);
        ClusterModel {
            brokers: brokers.collect(),
            disk_limit: f64::from(percent) / 100.0,
            has_rates: self.measured as f64 >= MEASURED_FRACTION * self.partitions.len() as f64,
            partitions: std::mem::take(&mut self.partitions),
        }
    }
}

/// Whether a broker has its replica in a directory that is low on space or full.
fn is_short(input: &BalanceInput<'_>, partition: &PartitionImage, broker: NodeId) -> bool {
    let Some(BrokerLoad { short_directories: short, .. }) = input.loads.get(&broker) else {
        return false;
    };
    !short.is_empty()
        && partition.directory_of(broker).is_some_and(|id| short.contains(&id.to_string()))
}

fn mobility(
    partition: &PartitionImage,
    is_pinned: bool,
    recent: Option<&StartedMove>,
    short_replicas: &[NodeId],
) -> Mobility {
    let is_degraded = partition.isr.len() < partition.replicas.len();
    let is_explained = |id: &NodeId| partition.isr.contains(id) || short_replicas.contains(id);
    match recent {
        _ if partition.is_reassigning() => Mobility::Moving,
        _ if partition.leader == NodeId::NONE => Mobility::Leaderless,
        _ if is_pinned => Mobility::Pinned,
        _ if is_degraded
            && partition.replicas.iter().all(is_explained)
            && recent.is_none_or(|started| started.stands(partition)) =>
        {
            Mobility::OutOfSpace
        }
        _ if is_degraded => Mobility::Degraded,
        Some(started) if started.stands(partition) => Mobility::Resting,
        Some(_) => Mobility::Cancelled,
        None => Mobility::Free,
    }
}
