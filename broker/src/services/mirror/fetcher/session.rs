//! The partitions of a lane, and its incremental fetch session (KIP-227): a request names only
//! those that have changed, so idle ones cost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_cluster::mirror::partition::SourceRequest;
use milena_protocol::api::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchTopicResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_replication::replicas::fetcher::{FetchSessionHandler, forget_partition};
use tokio::time::Instant;

use super::copy::{PartitionCopy, Route};

/// The limit for a partition whose records are probably not needed, and for one fetched alone.
pub(super) const PROBE_BYTES: i32 = 1 << 20;
/// The limit for any other. That of the whole response is lower.
const PARTITION_BYTES: i32 = 64 << 20;

/// A partition that the router has handed to a lane.
#[derive(Clone)]
pub(super) struct Assignment {
    /// Its name at the source.
    pub(super) at: TopicPartition,
    pub(super) copy: Arc<PartitionCopy>,
    pub(super) ticket: u64,
    pub(super) route: Route,
}

impl Assignment {
    /// Adds a request for the partition, if that is a fetch.
    pub(super) fn add_to(&self, topics: &mut Vec<FetchTopic>, request: SourceRequest) {
        let SourceRequest::Fetch { offset, last_epoch, is_probe } = request else { return };
        let partition = FetchPartition {
            partition: self.at.partition,
            current_leader_epoch: self.route.epoch,
            fetch_offset: offset,
            last_fetched_epoch: last_epoch,
            partition_max_bytes: if is_probe { PROBE_BYTES } else { PARTITION_BYTES },
            ..Default::default()
        };
        match topics.last_mut().filter(|last| last.topic == self.at.topic) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic: self.at.topic.clone(),
                topic_id: self.route.topic_id,
                partitions: vec![partition],
            }),
        }
    }
}

/// What the source's session has for a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
struct SentFetch {
    ticket: u64,
    route: Route,
    request: SourceRequest,
}

/// The requests of one turn of a lane.
#[derive(Default)]
pub(super) struct LanePlan {
    pub(super) shared: FetchRequest,
    pub(super) alone: Vec<(Assignment, SourceRequest)>,
    pub(super) ranges: Vec<Assignment>,
    /// Whether the shared fetch must not wait for records, because a partition needs a next step.
    pub(super) is_urgent: bool,
    /// Whether a partition waits for its replicas.
    pub(super) has_waiting: bool,
    /// Whether a partition has gone back to the router.
    pub(super) has_released: bool,
}

#[derive(Default)]
pub(super) struct LaneSession {
    handler: FetchSessionHandler,
    assignments: BTreeMap<TopicPartition, Assignment>,
    sent: BTreeMap<TopicPartition, SentFetch>,
    /// The partitions whose next request may differ from the one in the session.
    changed: BTreeSet<TopicPartition>,
    names: BTreeMap<Uuid, Text>,
}

impl LaneSession {
    pub(super) fn is_empty(&self) -> bool {
        self.assignments.is_empty()
    }

    pub(super) fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.values()
    }

    pub(super) fn admit(&mut self, assignment: Assignment) {
        self.names.insert(assignment.route.topic_id, assignment.at.topic.clone());
        self.changed.insert(assignment.at.clone());
        self.assignments.insert(assignment.at.clone(), assignment);
    }

    /// Makes the next plan look at every partition.
    pub(super) fn revisit_all(&mut self) {
        self.changed.extend(self.assignments.keys().cloned());
    }

    /// Makes the next request close this session and start another.
    pub(super) fn restart(&mut self) {
        self.handler.replace();
        self.sent.clear();
        self.revisit_all();
    }

    /// Whether the source's session has, or is about to lose, a partition.
    pub(super) fn has_fetches(&self, request: &FetchRequest) -> bool {
        !self.sent.is_empty() || !request.forgotten_topics_data.is_empty()
    }

    pub(super) fn plan(&mut self) -> LanePlan {
        let mut plan = LanePlan::default();
        (plan.shared.session_id, plan.shared.session_epoch) = self.handler.id_and_epoch();
        for at in std::mem::take(&mut self.changed) {
            let wanted = self.plan_partition(&at, &mut plan);
            match (wanted, self.sent.get(&at).copied(), self.assignments.get(&at)) {
                (Some((wanted, _)), Some(sent), _) if wanted == sent => {}
                // A session omits a partition that has no news, so only a new one is sure to get
                // the response that confirms it.
                (None | Some((_, false)), Some(sent), _) => {
                    let removed = &mut plan.shared.forgotten_topics_data;
                    forget_partition(removed, &at.topic, sent.route.topic_id, at.partition);
                    self.sent.remove(&at);
                    plan.is_urgent |= wanted.is_some();
                    self.changed.extend(wanted.map(|_| at));
                }
                (Some((wanted, is_confirmed)), _, Some(assignment)) => {
                    assignment.add_to(&mut plan.shared.topics, wanted.request);
                    plan.is_urgent |= !is_confirmed;
                    self.sent.insert(at, wanted);
                }
                _ => {}
            }
        }
        plan
    }

    /// Returns what the session should have for a partition, and whether its log is confirmed.
    fn plan_partition(
        &mut self,
        at: &TopicPartition,
        plan: &mut LanePlan,
    ) -> Option<(SentFetch, bool)> {
        let assignment = self.assignments.get(at)?.clone();
        let Assignment { copy, ticket, route, .. } = &assignment;
        let state = copy.state.lock();
        let machine = state.machine.as_ref().filter(|_| state.ticket == *ticket);
        let Some(request) = machine.map(|machine| machine.request()) else {
            self.assignments.remove(at);
            plan.has_released = true;
            return None;
        };
        if request == SourceRequest::Range {
            plan.ranges.push(assignment.clone());
            plan.is_urgent = true;
        } else if state.is_isolated {
            if state.rests_until.is_none_or(|until| until <= Instant::now()) {
                plan.alone.push((assignment.clone(), request));
                plan.is_urgent = true;
            }
        } else if state.is_confirmed() && state.awaits_replicas(&copy.partition) {
            plan.has_waiting = true;
        } else {
            return Some((
                SentFetch { ticket: *ticket, route: *route, request },
                state.is_confirmed(),
            ));
        }
        self.changed.insert(at.clone());
        None
    }

    /// The source's name of a topic in a response.
    pub(super) fn name_of(&self, topic: &FetchTopicResponse) -> Option<Text> {
        match topic.topic.is_empty() {
            true => self.names.get(&topic.topic_id).cloned(),
            false => Some(topic.topic.detach()),
        }
    }

    /// Whether a partition of a topic was assigned with another topic id.
    pub(super) fn has_other_id(&self, name: &Text, id: Uuid) -> bool {
        let first = TopicPartition::new(name.clone(), PartitionIndex(0));
        let mut own = self.assignments.range(first..).take_while(|(at, _)| at.topic == *name);
        own.any(|(_, assignment)| assignment.route.topic_id != id)
    }

    /// Returns the assignment that a partition of a response was requested for, once.
    pub(super) fn receive(&mut self, at: TopicPartition) -> Option<&Assignment> {
        let assignment = self.assignments.get(&at)?;
        let is_requested = self.sent.get(&at).is_some_and(|sent| sent.ticket == assignment.ticket);
        (is_requested && self.changed.insert(at)).then_some(assignment)
    }

    /// Prepares the next request, after the partitions of a response have been received.
    pub(super) fn advance(&mut self, response: &FetchResponse) {
        self.handler.on_response(response);
        if self.handler.is_new() {
            self.restart();
        }
    }
}
