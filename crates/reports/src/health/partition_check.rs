//! The health rules for partitions.

use std::collections::BTreeMap;

use milena_cluster::configs::SAFE_REPLICATION_FACTOR;
use milena_protocol::ids::NodeId;

use super::catalog::{
    FindingKind, LOW_FACTOR_ON_TWO_BROKERS, LOW_REPLICATION_FACTOR, NOT_PREFERRED_LEADER,
    OFFLINE_PARTITIONS, OUT_OF_SYNC, UNDER_MIN_ISR, UNDER_REPLICATED,
};
use super::finding::{AffectedItems, Finding};
use super::partition::{PartitionHealth, PartitionState};
use super::survey::BrokerSurvey;
use crate::format::counts::counted;

/// The problems that a partition can have, the most severe first.
const PROBLEM_KINDS: [&FindingKind; 3] = [&OFFLINE_PARTITIONS, &UNDER_MIN_ISR, &UNDER_REPLICATED];

#[derive(Debug)]
pub(super) struct PartitionProblem {
    /// Its most severe problem.
    pub kind: &'static FindingKind,
    /// `None` if the caller is not authorized to see the topic.
    name: Option<String>,
    /// The replicas that are out of sync or unavailable.
    pub missing: Vec<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct PartitionCheck {
    pub problems: Vec<PartitionProblem>,
    /// For each broker, the number of partitions in which it is out of sync.
    pub out_of_sync: BTreeMap<NodeId, usize>,
    pub reassigning: usize,
    low_replication_factor: AffectedItems,
    not_preferred: AffectedItems,
}

impl PartitionCheck {
    /// Checks one partition. `topic` is `None` if the caller is not authorized to see the name.
    pub fn check_partition(
        &mut self,
        survey: &BrokerSurvey,
        topic: Option<&str>,
        min_in_sync: usize,
        partition: &PartitionState<'_>,
    ) {
        let PartitionState { index, leader, replicas, in_sync, adding, is_reassigning } =
            *partition;
        let name = || topic.map(|topic| format!("{topic}-{index}"));
        // Without a majority of controllers, no other broker takes over from a silent leader.
        let leader = leader.filter(|leader| !survey.unavailable.contains(*leader));
        let preferred = replicas.first().filter(|id| {
            adding.is_empty() && in_sync.contains(id) && !survey.unavailable.contains(**id)
        });
        if leader.zip(preferred).is_some_and(|(leader, preferred)| leader != *preferred) {
            self.not_preferred.add(name());
        }
        self.reassigning += usize::from(is_reassigning);
        let health = PartitionHealth {
            has_leader: leader.is_some(),
            replicas: replicas.len(),
            adding: adding.len(),
            in_sync: in_sync.len(),
            min_in_sync,
            is_moving: is_reassigning,
        };
        let kind = if !health.has_leader {
            &OFFLINE_PARTITIONS
        } else if health.is_under_min_isr() {
            &UNDER_MIN_ISR
        } else if health.is_under_replicated() {
            &UNDER_REPLICATED
        } else {
            return;
        };
        let mut missing = Vec::new();
        for id in replicas.iter().filter(|id| !adding.contains(id)) {
            let is_out_of_sync = health.is_under_replicated() && !in_sync.contains(id);
            if is_out_of_sync {
                *self.out_of_sync.entry(*id).or_default() += 1;
            }
            if is_out_of_sync || (!health.has_leader && survey.unavailable.contains(*id)) {
                missing.push(*id);
            }
        }
        self.problems.push(PartitionProblem { kind, name: name(), missing });
    }

    /// Checks whether a topic has fewer replicas than the unfenced brokers could hold.
    pub fn check_replication_factor(&mut self, topic: Option<&str>, factor: usize, brokers: usize) {
        if factor < brokers.min(SAFE_REPLICATION_FACTOR) {
            self.low_replication_factor.add(topic.map(str::to_owned));
        }
    }

    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = self.findings_where(&|_| true);
        let brokers = self.out_of_sync.iter();
        let brokers =
            brokers.map(|(id, count)| format!("{id} in {}", counted(*count, "partition")));
        findings.push(Finding::new(&OUT_OF_SYNC, brokers.collect()));
        findings
    }

    /// Returns the findings about some of the partitions, the most severe first.
    pub fn findings_where(&self, is_included: &dyn Fn(&PartitionProblem) -> bool) -> Vec<Finding> {
        let findings = PROBLEM_KINDS.into_iter().map(|kind| {
            let problems =
                self.problems.iter().filter(|it| it.kind.id == kind.id && is_included(it));
            problems.map(|it| it.name.clone()).collect::<AffectedItems>().into_finding(kind)
        });
        findings.filter(|finding| finding.count > 0).collect()
    }

    /// Returns the hints for a cluster with this many unfenced brokers.
    pub fn into_hints(self, brokers: usize) -> Vec<Finding> {
        let low = if brokers == 2 { &LOW_FACTOR_ON_TWO_BROKERS } else { &LOW_REPLICATION_FACTOR };
        vec![
            self.low_replication_factor.into_finding(low),
            self.not_preferred.into_finding(&NOT_PREFERRED_LEADER),
        ]
    }
}
