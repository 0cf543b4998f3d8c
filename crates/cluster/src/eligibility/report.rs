//! What brokers report about their directories, logs and network paths.
//!
//! This is not in the log: a controller that becomes active gets a heartbeat from every broker at
//! once. A broker that reports nothing, as Apache Kafka does, is healthy.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::condition::{ConditionSet, ReplicaCondition};
use crate::liveness::{
    DegradedDirectory, NetworkHold, PathCondition, condition_in, worst_condition,
};
use crate::metadata::image::{BrokerImage, PartitionImage};

/// The findings of one broker's detectors, which every heartbeat repeats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerReport {
    /// The directories that are running out of space.
    pub low: Vec<Uuid>,
    /// The directories that reject records for lack of space.
    pub full: Vec<Uuid>,
    pub degraded: Vec<DegradedDirectory>,
    /// The brokers whose data it cannot get reliably.
    pub paths: Vec<(NodeId, PathCondition)>,
    /// The logs for which a reassignment or its cancellation has to wait.
    pub logs: BTreeMap<TopicIdPartition, ReplicaCondition>,
    /// A condition that any of its logs may have.
    pub any_log: Option<ReplicaCondition>,
}

/// The last report of each broker that has any findings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerReports {
    pub(crate) by_broker: BTreeMap<NodeId, Arc<BrokerReport>>,
    /// The broker that has the [hold](crate::liveness::DiskHold).
    pub(crate) held: Option<NodeId>,
    pub(crate) network_holds: Vec<NetworkHold>,
    /// The brokers that have sent no heartbeat since the controller found them unresponsive.
    pub(crate) unresponsive: Vec<NodeId>,
}

impl BrokerReports {
    /// The conditions of a replica in one of a broker's directories. If it is not assigned to one
    /// yet, it has the conditions that all of them have.
    pub fn of_directory(&self, broker: Option<&BrokerImage>, directory: Uuid) -> ConditionSet {
        let is_offline = broker.is_some_and(|broker| !broker.has_online_directory(directory));
        let known =
            ConditionSet::of_registration(broker).with_if(ReplicaCondition::Offline, is_offline);
        let Some((broker, report)) = self.find(broker) else { return known };
        let is_in = |listed: &[Uuid]| {
            listed.contains(&directory)
                || !listed.is_empty() && broker.log_dirs.iter().all(|it| listed.contains(it))
        };
        let disk = condition_in(&report.degraded, &broker.log_dirs, directory);
        known
            .with_if(ReplicaCondition::Low, is_in(&report.low))
            .with_if(ReplicaCondition::Full, is_in(&report.full))
            .with(disk.map(ReplicaCondition::from))
            .with_if(ReplicaCondition::Held, disk.is_some() && self.held == Some(broker.id))
    }

    /// The conditions of a replica that a broker would get. The broker chooses a directory with
    /// space if it has one, but that may be any of its degraded ones.
    pub fn of_new_replica(&self, broker: Option<&BrokerImage>) -> ConditionSet {
        let is_held = |hold: &&NetworkHold| broker.is_some_and(|it| it.id == hold.broker);
        let network = self.network_holds.iter().find(is_held).map(|it| it.condition.into());
        let known = ConditionSet::of_registration(broker).with(network);
        let Some((broker, report)) = self.find(broker) else { return known };
        let BrokerReport { low, full, .. } = report;
        let is_full = broker.open_directories().all(|it| full.contains(&it));
        let is_short = broker.open_directories().all(|it| low.contains(&it) || full.contains(&it));
        known
            .with_if(ReplicaCondition::Low, is_short && !low.is_empty())
            .with_if(ReplicaCondition::Full, is_full && !full.is_empty())
            .with(worst_condition(&report.degraded).map(ReplicaCondition::from))
            .with_if(ReplicaCondition::Held, self.held == Some(broker.id))
    }

    /// The conditions of a replica that follow from the network.
    pub fn of_network(&self, broker: NodeId, partition: &PartitionImage) -> ConditionSet {
        let applies = |it: &&NetworkHold| it.broker == broker && it.replica_of(partition).is_some();
        ConditionSet::default()
            .with(self.network_holds.iter().find(applies).map(|it| it.condition.into()))
            .with_if(ReplicaCondition::Unreachable, self.unresponsive.contains(&broker))
    }

    /// The conditions of a broker's log of a partition that is being reassigned.
    pub fn of_log(&self, broker: NodeId, key: TopicIdPartition) -> ConditionSet {
        let Some(report) = self.by_broker.get(&broker) else { return ConditionSet::default() };
        ConditionSet::default().with(report.any_log).with(report.logs.get(&key).copied())
    }

    fn find<'a>(
        &'a self,
        broker: Option<&'a BrokerImage>,
    ) -> Option<(&'a BrokerImage, &'a BrokerReport)> {
        let broker = broker?;
        Some((broker, &**self.by_broker.get(&broker.id)?))
    }
}
