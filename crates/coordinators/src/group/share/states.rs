//! The partitions of a share group that have a state, as the group records them.
//!
//! The states themselves are stored by the share coordinator. A partition is *initializing* until
//! its state exists, then *initialized*, and only then is it assigned to members. While the states
//! of a topic are being deleted, the topic is *deleting*.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::share_group::{
    ShareGroupStatePartitionMetadataDeletingTopic, ShareGroupStatePartitionMetadataTopicPartitions,
    ShareGroupStatePartitionMetadataValue,
};
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicStates {
    pub name: Text,
    pub partitions: BTreeSet<PartitionIndex>,
}

/// Partitions by topic id; topics without partitions are omitted.
pub type StatesByTopic = BTreeMap<Uuid, TopicStates>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionStates {
    pub initializing: StatesByTopic,
    /// Partitions that have a state.
    pub initialized: StatesByTopic,
    /// Topics whose states are being deleted, with their names.
    pub deleting: BTreeMap<Uuid, Text>,
}

impl PartitionStates {
    pub fn is_empty(&self) -> bool {
        self.initializing.is_empty() && self.initialized.is_empty() && self.deleting.is_empty()
    }

    /// The partitions of these topics that have no state yet.
    pub(super) fn missing<'a>(
        &self,
        names: impl Iterator<Item = &'a Text>,
        topics: &MetadataImage,
    ) -> StatesByTopic {
        let mut missing = StatesByTopic::new();
        for topic in names.filter_map(|name| topics.topic(name)) {
            let known = self.initialized.get(&topic.id());
            let has = |index: &PartitionIndex| {
                known.is_some_and(|known| known.partitions.contains(index))
            };
            let partitions: BTreeSet<PartitionIndex> =
                topic.partitions().map(|(index, _)| index).filter(|index| !has(index)).collect();
            if !partitions.is_empty() {
                let name = topic.name().clone();
                missing.insert(topic.id(), TopicStates { name, partitions });
            }
        }
        missing
    }

    /// The partitions without a state that were added to topics with one.
    pub fn added(&self, topics: &MetadataImage) -> StatesByTopic {
        let known = self.initialized.keys().filter_map(|id| topics.topic_by_id(*id));
        self.missing(known.map(|topic| topic.name()), topics)
    }

    /// Where a partition of this topic starts if it has no state. One that was added starts with
    /// its first record. In a new topic, the leader applies the group's settings.
    pub(super) fn default_start(&self, topic: Uuid) -> Option<Offset> {
        self.initialized.contains_key(&topic).then_some(Offset::ZERO)
    }

    pub(super) fn begin(&mut self, created: &StatesByTopic) {
        add(&mut self.initializing, created);
        self.deleting.retain(|topic, _| !created.contains_key(topic));
    }

    pub(super) fn complete(&mut self, created: &StatesByTopic) {
        for (topic, states) in created {
            if let Some(begun) = self.initializing.get_mut(topic) {
                begun.partitions.retain(|index| !states.partitions.contains(index));
            }
        }
        self.initializing.retain(|_, begun| !begun.partitions.is_empty());
        add(&mut self.initialized, created);
    }

    /// Marks a topic as deleting, and returns the partitions that may have a state.
    pub(super) fn begin_deletion(
        &mut self,
        topic: Uuid,
        topics: &MetadataImage,
    ) -> BTreeSet<PartitionIndex> {
        let known = [self.initializing.remove(&topic), self.initialized.remove(&topic)];
        let mut partitions = BTreeSet::new();
        for states in known.into_iter().flatten() {
            partitions.extend(states.partitions);
            self.deleting.insert(topic, states.name);
        }
        // The partitions of a deletion that failed before are not recorded.
        if partitions.is_empty()
            && self.deleting.contains_key(&topic)
            && let Some(topic) = topics.topic_by_id(topic)
        {
            partitions.extend(topic.partitions().map(|(index, _)| index));
        }
        partitions
    }

    /// All topics with a state, or with one that is being created or deleted.
    pub(super) fn topics(&self) -> BTreeSet<Uuid> {
        let known = self.initializing.keys().chain(self.initialized.keys());
        known.chain(self.deleting.keys()).copied().collect()
    }

    /// Removes topics that do not exist any more. Their states are deleted by the share
    /// coordinator. Returns whether there were any.
    pub(super) fn forget_gone(&mut self, topics: &MetadataImage) -> bool {
        let before = self.topics().len();
        let exists = |topic: &Uuid| topics.topic_by_id(*topic).is_some();
        self.initializing.retain(|topic, _| exists(topic));
        self.initialized.retain(|topic, _| exists(topic));
        self.deleting.retain(|topic, _| exists(topic));
        self.topics().len() < before
    }

    pub(super) fn to_value(&self) -> ShareGroupStatePartitionMetadataValue {
        let each = |(topic_id, states): (&Uuid, &TopicStates)| {
            ShareGroupStatePartitionMetadataTopicPartitions {
                topic_id: *topic_id,
                topic_name: states.name.clone(),
                partitions: states.partitions.iter().copied().collect(),
            }
        };
        let deleting =
            |(topic_id, name): (&Uuid, &Text)| ShareGroupStatePartitionMetadataDeletingTopic {
                topic_id: *topic_id,
                topic_name: name.clone(),
            };
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: self.initializing.iter().map(each).collect(),
            initialized_topics: self.initialized.iter().map(each).collect(),
            deleting_topics: self.deleting.iter().map(deleting).collect(),
        }
    }

    /// Reads a record. Strings are copied so that they do not keep the batch in memory.
    pub(super) fn of_value(value: &ShareGroupStatePartitionMetadataValue) -> Self {
        let read = |topics: &[ShareGroupStatePartitionMetadataTopicPartitions]| -> StatesByTopic {
            let each = |topic: &ShareGroupStatePartitionMetadataTopicPartitions| {
                let partitions = topic.partitions.iter().copied().collect();
                (topic.topic_id, TopicStates { name: topic.topic_name.detach(), partitions })
            };
            topics.iter().filter(|topic| !topic.partitions.is_empty()).map(each).collect()
        };
        let deleting = value.deleting_topics.iter();
        Self {
            initializing: read(&value.initializing_topics),
            initialized: read(&value.initialized_topics),
            deleting: deleting.map(|it| (it.topic_id, it.topic_name.detach())).collect(),
        }
    }
}

fn add(states: &mut StatesByTopic, added: &StatesByTopic) {
    for (topic, more) in added {
        let known = states.entry(*topic).or_default();
        known.name.clone_from(&more.name);
        known.partitions.extend(&more.partitions);
    }
}
