//! Decides whether a node can stop without making partitions or the metadata quorum unavailable.

use milena_client::admin::QuorumStatus;
use milena_cluster::configs;
use milena_protocol::ids::{NodeId, PartitionIndex};
use serde::Serialize;
use utoipa::ToSchema;

use super::partition::PartitionState;
use super::quorum::lagging_voters;
use super::survey::BrokerSurvey;
use crate::format::counts::counted;
use crate::format::node_ids::join_ids;

const MAX_EXAMPLES: usize = 5;

/// Whether a node can stop now. It reserves nothing, so stop one node at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct StopVerdict {
    pub node_id: i32,
    /// True if `reasons` is empty.
    pub can_stop: bool,
    /// Why it has to keep running for now.
    pub reasons: Vec<String>,
    /// What is unavailable without it, however long one waits, because of too few replicas or
    /// voters.
    pub warnings: Vec<String>,
}

#[derive(Debug, Default)]
struct AffectedPartitions {
    count: usize,
    examples: Vec<String>,
}

impl AffectedPartitions {
    fn add(&mut self, topic: Option<&str>, index: PartitionIndex) {
        self.count += 1;
        if self.examples.len() < MAX_EXAMPLES {
            self.examples.extend(topic.map(|topic| format!("{topic}-{index}")));
        }
    }

    fn describe(&self, consequence: &str) -> Option<String> {
        let (count, examples) = (counted(self.count, "partition"), self.examples.join(", "));
        match self.examples.len() {
            _ if self.count == 0 => None,
            0 => Some(format!("{count} {consequence}")),
            all if all == self.count => Some(format!("{count} {consequence}: {examples}")),
            _ => Some(format!("{count} {consequence}: {examples} and others")),
        }
    }
}

/// Collects what depends on one node.
#[derive(Debug)]
pub struct StopCheck<'a> {
    node: NodeId,
    survey: &'a BrokerSurvey,
    /// Partitions that need the node until other replicas have caught up.
    waiting: AffectedPartitions,
    /// Partitions that need the node even if all their replicas are in sync.
    dependent: AffectedPartitions,
}

impl<'a> StopCheck<'a> {
    pub fn new(node: NodeId, survey: &'a BrokerSurvey) -> Self {
        let (waiting, dependent) = Default::default();
        Self { node, survey, waiting, dependent }
    }

    /// Adds a partition. `topic` is `None` if the caller may not see its name. If `min_in_sync` is
    /// unknown, all other replicas have to be in sync.
    pub fn check_partition(
        &mut self,
        topic: Option<&str>,
        min_in_sync: Option<usize>,
        partition: &PartitionState<'_>,
    ) {
        let node = self.node;
        if !partition.in_sync.contains(&node) || self.is_fenced(node) {
            return;
        }
        let in_sync = partition.in_sync.iter();
        let remaining = in_sync.filter(|id| **id != node && !self.is_fenced(**id)).count();
        let replicas = partition.replicas.iter();
        let others = replicas.filter(|id| **id != node && !partition.adding.contains(id)).count();
        let configured = min_in_sync.unwrap_or(others);
        let required = configs::min_in_sync(configured, partition.replicas.len());
        if remaining < required.min(others) {
            self.waiting.add(topic, partition.index);
        } else if remaining < required {
            self.dependent.add(topic, partition.index);
        }
    }

    /// Adds the degraded partitions that the brokers report because the caller may not see them.
    pub(super) fn check_hidden_partitions(&mut self) {
        let survey = self.survey;
        survey.for_each_hidden_partition(|partition| self.check_partition(None, None, partition));
    }

    /// Completes the check. `quorum` is `None` if no leader has responded. Returns `None` if the
    /// node is neither a registered broker nor known to the quorum.
    pub fn verdict(self, is_broker: bool, quorum: Option<&QuorumStatus>) -> Option<StopVerdict> {
        let node = self.node;
        let mut verdict =
            StopVerdict { node_id: node.0, can_stop: false, reasons: vec![], warnings: vec![] };
        match quorum {
            Some(quorum) => {
                let mut members = quorum.voters.iter().chain(&quorum.observers);
                if !is_broker && !members.any(|member| member.node_id == node) {
                    return None;
                }
                self.check_quorum(quorum, &mut verdict);
            }
            None => verdict.reasons.push("no leader of the metadata quorum responds".to_owned()),
        }
        let silent = self.survey.unavailable.silent.iter().map(|broker| &broker.node_id);
        let silent = join_ids(silent.chain(&self.survey.pending).filter(|id| **id != node));
        if !silent.is_empty() {
            verdict.reasons.push(format!(
                "brokers that do not respond are not fenced yet, so the ISRs may be out of date: \
                 {silent}"
            ));
        }
        verdict.reasons.extend(self.waiting.describe("would fall below min.insync.replicas"));
        let dependent = "with too few replicas will reject writes with acks=all or be offline";
        verdict.warnings.extend(self.dependent.describe(dependent));
        verdict.can_stop = verdict.reasons.is_empty();
        Some(verdict)
    }

    fn check_quorum(&self, quorum: &QuorumStatus, verdict: &mut StopVerdict) {
        let lagging = lagging_voters(quorum);
        let voters: Vec<NodeId> = quorum.voters.iter().map(|voter| voter.node_id).collect();
        if !voters.contains(&self.node) || lagging.contains(&self.node) {
            return;
        }
        // A node that has just stopped is fenced before it counts as lagging.
        let (missing, live): (Vec<NodeId>, Vec<NodeId>) = voters
            .iter()
            .copied()
            .filter(|id| *id != self.node)
            .partition(|id| lagging.contains(id) || self.is_fenced(*id));
        if live.len() > voters.len() / 2 {
            return;
        }
        if missing.is_empty() {
            verdict.warnings.push(format!(
                "the metadata quorum has only {}, so metadata cannot change without this node",
                counted(voters.len(), "voter")
            ));
        } else {
            verdict.reasons.push(format!(
                "the metadata quorum would lose its majority; voters that are down or lag: {}",
                join_ids(&missing)
            ));
        }
    }

    fn is_fenced(&self, node: NodeId) -> bool {
        self.survey.unavailable.fenced.iter().any(|broker| broker.node_id == node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a partition has to wait for node 1, and whether it always depends on it.
    fn effect(replicas: &[i32], isr: &[i32], adding: &[i32], min: Option<usize>) -> (bool, bool) {
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let partition = PartitionState {
            index: PartitionIndex(0),
            leader: None,
            replicas: &nodes(replicas),
            in_sync: &nodes(isr),
            adding: &nodes(adding),
            is_reassigning: !adding.is_empty(),
        };
        let survey = BrokerSurvey::default();
        let mut check = StopCheck::new(NodeId(1), &survey);
        check.check_partition(None, min, &partition);
        (check.waiting.count > 0, check.dependent.count > 0)
    }

    #[test]
    fn a_partition_delays_a_stop_only_if_waiting_helps() {
        assert_eq!(effect(&[1, 2, 3], &[1, 2, 3], &[], Some(2)), (false, false));
        assert_eq!(effect(&[1, 2, 3], &[1, 2], &[], Some(2)), (true, false));
        assert_eq!(effect(&[1, 2, 3], &[1, 2], &[], Some(1)), (false, false));
        assert_eq!(effect(&[1, 2, 3], &[2], &[], Some(2)), (false, false));
        assert_eq!(effect(&[1, 2], &[1, 2], &[], Some(2)), (false, true));
        assert_eq!(effect(&[1, 2], &[1], &[], Some(2)), (true, false));
        assert_eq!(effect(&[1], &[1], &[], Some(1)), (false, true));
        assert_eq!(effect(&[1, 2], &[1], &[2], Some(1)), (false, true));
    }

    #[test]
    fn an_unknown_minimum_requires_all_other_replicas() {
        assert_eq!(effect(&[1, 2, 3], &[1, 2], &[], None), (true, false));
        assert_eq!(effect(&[1, 2, 3], &[1, 2, 3], &[], None), (false, false));
    }

    #[test]
    fn no_node_can_stop_without_a_quorum_leader() {
        let verdict = StopCheck::new(NodeId(1), &BrokerSurvey::default()).verdict(true, None);
        assert_eq!(verdict.unwrap().reasons, ["no leader of the metadata quorum responds"]);
    }
}
