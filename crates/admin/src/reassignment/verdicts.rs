//! The active controller's verdicts: what reassignments wait for, and which brokers to avoid.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_client::admin::Admin;
use milena_protocol::api::list_partition_reassignments::ListPartitionReassignmentsRequest;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;
use tokio::time::timeout;

use crate::brokers::RESPONSE_TIMEOUT;

/// The shortest time between two queries. It exceeds a heartbeat interval, which even a healthy
/// reassignment may wait for.
const QUERY_INTERVAL: Duration = Duration::from_secs(3);

/// The verdicts at one time. Apache Kafka gives none.
#[derive(Debug, Default)]
pub struct ControllerVerdicts {
    /// The brokers that should get a new replica only if no other can take it.
    pub avoided: Vec<NodeId>,
    /// The reassignments that cannot complete yet.
    pub waits: BTreeMap<TopicPartition, PartitionWait>,
}

/// What the reassignment of one partition waits for.
#[derive(Clone, Debug)]
pub struct PartitionWait {
    /// The reason, for display. It names no topic.
    pub reason: String,
    /// Whether it is a fault, rather than a usual step of a reassignment.
    pub is_blocked: bool,
    replicas: Vec<NodeId>,
}

impl ControllerVerdicts {
    /// Queries the active controller. Verdicts only advise, so any failure gives `None`.
    pub async fn query(admin: &Admin) -> Option<Self> {
        let request =
            ListPartitionReassignmentsRequest { include_verdicts: true, ..Default::default() };
        let response = timeout(RESPONSE_TIMEOUT, admin.client().ask_any(&request)).await;
        let response = response.ok()?.ok().filter(|it| it.error_code.is_none())?;
        let mut waits = BTreeMap::new();
        for topic in response.topics {
            for it in topic.partitions.into_iter().filter(|it| !it.wait_reason.is_empty()) {
                let id = TopicPartition::new(topic.name.clone(), it.partition_index);
                let (reason, is_blocked) = (it.wait_reason.to_string(), it.is_blocked);
                waits.insert(id, PartitionWait { reason, is_blocked, replicas: it.replicas });
            }
        }
        Some(Self { avoided: response.avoided_brokers, waits })
    }
}

/// A reason for which reassignments wait.
#[derive(Debug)]
pub struct WaitReason {
    /// The reason and its partitions, for display.
    pub line: String,
    /// Whether it is a fault, rather than a usual step of a reassignment.
    pub is_blocked: bool,
}

/// Reports each reason for which reassignments wait, once it has lasted for two queries.
#[derive(Debug, Default)]
pub struct ReassignmentWaits {
    queried_at: Option<Instant>,
    /// The number of consecutive queries that have returned each reason.
    streaks: BTreeMap<String, usize>,
}

impl ReassignmentWaits {
    /// Returns the new reasons of the partitions that `is_selected` accepts, given their replicas.
    /// Returns none if the request fails, or the controller does not give reasons.
    pub async fn poll(
        &mut self,
        admin: &Admin,
        is_selected: impl Fn(&TopicPartition, &[NodeId]) -> bool,
    ) -> Vec<WaitReason> {
        if self.queried_at.is_some_and(|at| at.elapsed() < QUERY_INTERVAL) {
            return Vec::new();
        }
        let verdicts = ControllerVerdicts::query(admin).await.unwrap_or_default();
        self.queried_at = Some(Instant::now());
        let mut waiting: BTreeMap<String, (TopicPartition, bool, usize)> = BTreeMap::new();
        for (id, wait) in verdicts.waits {
            if is_selected(&id, &wait.replicas) {
                let entry = waiting.entry(wait.reason);
                entry.and_modify(|(.., more)| *more += 1).or_insert((id, wait.is_blocked, 0));
            }
        }
        let (earlier, mut news) = (std::mem::take(&mut self.streaks), Vec::new());
        for (reason, (first, is_blocked, more)) in waiting {
            let streak = earlier.get(&reason).map_or(1, |streak| streak + 1);
            if streak == 2 {
                let line = match more {
                    0 => format!("{first} waits: {reason}"),
                    _ => format!("{first} and {more} more wait: {reason}"),
                };
                news.push(WaitReason { line, is_blocked });
            }
            self.streaks.insert(reason, streak);
        }
        news
    }
}

/// The brokers that should get a new replica only if no other can take it, as far as is known.
pub async fn avoided_brokers(admin: &Admin) -> Vec<NodeId> {
    ControllerVerdicts::query(admin).await.unwrap_or_default().avoided
}
