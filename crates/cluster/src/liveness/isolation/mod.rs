//! Decides which topics a broker without an active controller still serves.
//!
//! Such a broker cannot read that it has been replaced, so it surveys the other nodes. It gives up
//! a topic if another broker's metadata proves a replacement, or if the nodes that it cannot reach
//! are enough to have continued without it. A wrong verdict loses no records: the broker keeps its
//! roles, and only closes the connections of that topic's clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::api::metadata::MetadataResponse;
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, Offset, Uuid};

use crate::metadata::image::{MetadataImage, PartitionImage, TopicImage};

/// If this broker itself did not run for longer during a survey, that can explain a peer's silence.
const MAX_OWN_PAUSE: Duration = Duration::from_millis(600);

/// The result of connecting to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerContact {
    /// It responds, and has applied the metadata up to this offset.
    Responsive(Offset),
    /// Its machine refuses the connection, and no firewall is known to do that.
    Exited,
    /// It may be down, or running behind a network fault.
    Silent,
}

/// What a broker without an active controller has found out about the other nodes.
#[derive(Clone, Debug, Default)]
pub struct PeerSurvey {
    /// The other unfenced brokers.
    pub brokers: BTreeMap<NodeId, PeerContact>,
    /// The size of the metadata quorum.
    pub voter_count: usize,
    /// The number of other voters that are not known to have exited.
    pub possible_voter_count: usize,
    /// The time until a configured timeout lets the controller replace this broker.
    pub time_to_failover: Duration,
    /// The newest metadata of another broker, with an offset that it includes.
    pub newest: Option<(Offset, MetadataResponse)>,
}

impl PeerSurvey {
    /// Replaces [`Self::brokers`] with the result of a survey during which this broker did not run
    /// for `paused`. After a long pause, a silent peer keeps its earlier state, if it has one.
    pub fn record_contacts(
        &mut self,
        contacts: impl Iterator<Item = (NodeId, PeerContact)>,
        paused: Duration,
    ) {
        let earlier = std::mem::take(&mut self.brokers);
        let credible = contacts.filter_map(|(id, contact)| match contact {
            PeerContact::Silent if paused > MAX_OWN_PAUSE => earlier.get(&id).map(|it| (id, *it)),
            _ => Some((id, contact)),
        });
        self.brokers = credible.collect();
    }

    /// Returns the broker with the newest metadata and its offset, if that is ahead of both `image`
    /// and [`Self::newest`].
    pub fn newer_source(&self, image: &MetadataImage) -> Option<(Offset, NodeId)> {
        let known = self.newer_than(image).map_or(image.offset(), |(offset, _)| *offset);
        let sources = self.brokers.iter().filter_map(|(id, contact)| match contact {
            PeerContact::Responsive(offset) if *offset > known => Some((*offset, *id)),
            _ => None,
        });
        sources.max()
    }

    /// Returns the topics to which broker `node` limits its clients; `None` if it serves all.
    pub fn served_topics(&self, node: NodeId, image: &MetadataImage) -> Option<ServedTopics> {
        let newer = self.newer_than(image).map(|(_, metadata)| metadata);
        let is_fenced = newer.is_some_and(|it| it.brokers.iter().all(|it| it.node_id != node));
        let moved = newer.map(|newer| moved_topics(node, image, newer)).unwrap_or_default();
        let (may_be_left_out, is_minority) = (self.may_be_left_out(), self.is_minority());
        let is_silent = |id: &NodeId| self.brokers.get(id) == Some(&PeerContact::Silent);
        let is_in_doubt = |partition: &PartitionImage| {
            let mut candidates = partition.isr.iter().chain(&partition.elr);
            partition.replicas.len() > 1
                && (is_fenced || may_be_left_out && candidates.any(is_silent))
        };
        let is_outdated = |topic: &TopicImage| {
            let mut doubts = topic.partitions().map(|(_, it)| is_in_doubt(it));
            // A majority has more likely outlived the quorum, so it keeps what can still commit.
            let is_given_up = match is_fenced || is_minority {
                true => doubts.any(|it| it),
                false => may_be_left_out && doubts.all(|it| it),
            };
            is_given_up || moved.contains(&topic.id())
        };
        let mut served = ServedTopics { has_coordinators: true, ..ServedTopics::default() };
        for topic in image.topics() {
            if !is_outdated(topic) {
                served.names.insert(topic.name().clone());
                served.ids.insert(topic.id());
            } else if topic.is_internal() {
                served.has_coordinators = false;
            }
        }
        (served.ids.len() < image.topic_count()).then_some(served)
    }

    fn newer_than(&self, image: &MetadataImage) -> Option<&(Offset, MetadataResponse)> {
        self.newest.as_ref().filter(|(offset, _)| *offset > image.offset())
    }

    /// Whether the cluster may have continued without this broker. Silence cannot tell that from a
    /// quorum that is down.
    fn may_be_left_out(&self) -> bool {
        self.time_to_failover.is_zero() && self.possible_voter_count > self.voter_count / 2
    }

    /// Whether this broker and those that it reaches are at most half of the running ones.
    fn is_minority(&self) -> bool {
        let contacts = || self.brokers.values();
        let silent = contacts().filter(|it| matches!(it, PeerContact::Silent)).count();
        let responsive = contacts().filter(|it| matches!(it, PeerContact::Responsive(_))).count();
        silent > responsive
    }
}

/// The topics with a replicated partition that `node` leads in `image`, but not in a later epoch.
fn moved_topics(node: NodeId, image: &MetadataImage, newer: &MetadataResponse) -> BTreeSet<Uuid> {
    let moved = newer.topics.iter().filter(|topic| {
        topic.partitions.iter().filter(|theirs| theirs.leader_id != node).any(|theirs| {
            image.partition(topic.topic_id, theirs.partition_index).is_some_and(|own| {
                own.leader == node
                    && own.leader_epoch < theirs.leader_epoch
                    && theirs.replica_nodes != [node]
            })
        })
    });
    moved.map(|topic| topic.topic_id).collect()
}

/// The topics that an isolated broker still serves. It sends the clients of all others elsewhere,
/// including those of topics that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServedTopics {
    names: BTreeSet<Text>,
    ids: BTreeSet<Uuid>,
    has_coordinators: bool,
}

impl ServedTopics {
    /// Whether a topic is served. As in requests, its name counts only if the id is zero.
    pub fn contains(&self, name: &str, id: Uuid) -> bool {
        if id == Uuid::ZERO { self.names.contains(name) } else { self.ids.contains(&id) }
    }

    /// Whether the topics of the group, transaction and share coordinators are served.
    pub fn has_coordinators(&self) -> bool {
        self.has_coordinators
    }

    /// Whether a topic has been given up since `earlier`, which is `None` if all were served.
    pub fn has_shrunk_since(&self, earlier: Option<&Self>) -> bool {
        earlier.is_none_or(|earlier| !earlier.ids.is_subset(&self.ids))
    }
}

#[cfg(test)]
mod tests;
