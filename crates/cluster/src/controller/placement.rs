//! Which brokers the controller offers to the placement of new partitions.

use std::collections::BTreeMap;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use super::machine::{Controller, ControllerError};
use super::schema_validation::REGISTRY_TOPIC;
use crate::balance::ledger::BalanceOrders;
use crate::configs::{BalanceMode, broker_keys};
use crate::eligibility::{Duty, ReplicaCondition, Verdict, judge};
use crate::metadata::image::{BrokerImage, INTERNAL_TOPICS};
use crate::placement::{BrokerState, PlacementError, emptiest_position, place_partitions};

impl Controller {
    /// Whether a broker can lead partitions and join ISRs.
    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.image.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// The brokers that are not cordoned. Only those with the best verdict count as live, so the
    /// others get a replica only if these are too few. If `factor` brokers are eligible, any that
    /// is worse than all of them is left out.
    fn placement_brokers(&self, factor: usize) -> Vec<BrokerState> {
        let drains = BalanceOrders::of(&self.image).drains;
        let verdict = |broker: &BrokerImage| {
            let conditions = self.reports.of_new_replica(Some(broker));
            let is_drained = drains.contains_key(&broker.id);
            judge(conditions.with_if(ReplicaCondition::Drained, is_drained), Duty::ReceiveReplica)
        };
        let mut eligible: Vec<Verdict> =
            self.image.brokers().map(verdict).filter(|it| it.is_eligible()).collect();
        eligible.sort();
        let (best, worst) = (eligible.first().copied(), eligible.get(factor.saturating_sub(1)));
        let brokers = self.image.brokers().filter(|broker| {
            broker.takes_new_replicas() && worst.is_none_or(|worst| verdict(broker) <= *worst)
        });
        let brokers = brokers.map(|broker| BrokerState {
            id: broker.id,
            rack: broker.rack.clone(),
            is_live: Some(verdict(broker)) == best,
        });
        brokers.collect()
    }

    /// The brokers that should get a new replica only if no other can take it.
    pub(crate) fn avoided_brokers(&self) -> Vec<NodeId> {
        let offered = self.placement_brokers(1);
        let is_avoided = |id: &NodeId| !offered.iter().any(|it| it.id == *id && it.is_live);
        self.image.brokers().map(|broker| broker.id).filter(is_avoided).collect()
    }

    /// Where the placement of new topics starts if the balancer is on: at the emptiest broker, so
    /// that it has less to move later.
    pub(super) fn balanced_start(&self) -> Option<usize> {
        if self.resolver().broker(broker_keys::MILENA_BALANCE_MODE) != BalanceMode::On {
            return None;
        }
        let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (_, partition) in self.image.topics().flat_map(|topic| topic.partitions()) {
            partition.target_replicas().for_each(|id| *counts.entry(id).or_default() += 1);
        }
        Some(emptiest_position(&self.placement_brokers(1), |id| {
            counts.get(&id).copied().unwrap_or(0)
        }))
    }

    /// Places new partitions; `start` is the number of partitions that the topic has already.
    pub(super) fn place(
        &self,
        topic: &str,
        partitions: usize,
        factor: usize,
        start: usize,
    ) -> Result<Vec<Vec<NodeId>>, ControllerError> {
        let mut brokers = self.placement_brokers(factor);
        // A cordon must neither stop groups and transactions, nor cost their state a replica.
        if INTERNAL_TOPICS.contains(&topic) || topic == REGISTRY_TOPIC {
            let cordoned = self.image.brokers().filter(|broker| !broker.takes_new_replicas());
            let spare = cordoned.map(|broker| BrokerState {
                id: broker.id,
                rack: broker.rack.clone(),
                is_live: false,
            });
            brokers.extend(spare.take(factor.saturating_sub(brokers.len())));
        }
        let registered = brokers.len();
        place_partitions(&brokers, start..start + partitions, factor).map_err(|error| {
            let why = match error {
                PlacementError::NoLiveBroker => {
                    "All brokers are currently fenced, or have all their log directories cordoned."
                        .to_owned()
                }
                PlacementError::TooFewBrokers => format!(
                    "The target replication factor of {factor} cannot be reached because only \
                     {registered} broker(s) are registered or some brokers have all their log \
                     directories cordoned. Start more brokers, or use a lower replication factor."
                ),
            };
            ControllerError::new(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("Unable to replicate the partition {factor} time(s): {why}"),
            )
        })
    }
}
