//! The topics of Metadata responses, and a cache of their encoded form for requests that list all.
//!
//! A topic's encoding depends only on its image, the version and [`BrokerStates`]. So a listing
//! encodes only the topics that have changed since the previous one. It holds nothing that depends
//! on the client: each request selects the topics that its principal may see.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use milena_cluster::controller::missing_directory::is_directory_offline;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage, TopicImage};
use milena_protocol::api::metadata::{MetadataPartition, MetadataResponse, MetadataTopic};
use milena_protocol::codec::{Context, EncodeError, Text, Wire, Writer};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::message::Message;
use parking_lot::Mutex;

/// How many versions have a cached listing. One takes about 100 bytes per topic and 50 per
/// partition.
const MAX_LISTINGS: usize = 4;

/// The latest listing of each version, the newest last.
#[derive(Debug, Default)]
pub struct TopicListings(Mutex<Vec<Arc<TopicListing>>>);

/// All topics of an image, ordered by name and encoded in one version.
///
/// Its weak references identify images without keeping their contents alive.
#[derive(Debug)]
pub struct TopicListing {
    version: i16,
    brokers: BrokerStates,
    image: Weak<MetadataImage>,
    topics: Vec<ListedTopic>,
    bytes: Bytes,
}

#[derive(Debug)]
struct ListedTopic {
    name: Text,
    image: Weak<TopicImage>,
    /// Its part of the listing's bytes.
    positions: Range<usize>,
}

/// What the description of a partition needs to know about brokers. The lists of ids are sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BrokerStates {
    live: Vec<NodeId>,
    available: Vec<NodeId>,
    /// The online directories of all brokers.
    directories: Vec<Uuid>,
}

/// Some topics of a listing.
#[derive(Debug, Default)]
pub struct TopicSelection {
    pub count: usize,
    /// Their encodings, without the length of the array.
    pub parts: Vec<Bytes>,
}

/// Describes topics in one version of Metadata.
pub struct TopicFormat<'a> {
    pub version: i16,
    pub image: &'a MetadataImage,
    /// Whether clients can be sent to a leader.
    pub is_available: &'a dyn Fn(NodeId) -> bool,
}

impl TopicListings {
    /// Returns the listing of an image. `is_available` says whether clients can be sent to a
    /// leader that is live. Nothing is encoded under the lock.
    ///
    /// # Errors
    /// Fails if a topic cannot be encoded in this version.
    pub fn of_image(
        &self,
        image: &Arc<MetadataImage>,
        version: i16,
        is_available: &dyn Fn(NodeId) -> bool,
    ) -> Result<Arc<TopicListing>, EncodeError> {
        let live = image.brokers().map(|broker| broker.id).filter(|id| image.is_live(*id));
        let live: Vec<NodeId> = live.collect();
        let available = live.iter().copied().filter(|id| is_available(*id)).collect();
        let directories = image.brokers().flat_map(|it| it.log_dirs.iter().copied()).collect();
        let brokers = BrokerStates { live, available, directories };
        let previous = self.0.lock().iter().find(|it| it.version == version).cloned();
        let previous = previous.filter(|it| it.brokers == brokers);
        if let Some(current) = previous.as_ref().filter(|it| is_same(&it.image, image)) {
            return Ok(Arc::clone(current));
        }
        let listing = Arc::new(TopicListing::encode(image, version, brokers, previous.as_deref())?);
        let mut listings = self.0.lock();
        let replaced = listings.iter().position(|it| it.version == version);
        let replaced = replaced.or((listings.len() == MAX_LISTINGS).then_some(0));
        let replaced = replaced.map(|index| listings.remove(index));
        listings.push(Arc::clone(&listing));
        // Freeing a listing takes long.
        drop(listings);
        drop(replaced);
        Ok(listing)
    }
}

impl TopicListing {
    /// `previous` must have the same version and brokers.
    fn encode(
        image: &Arc<MetadataImage>,
        version: i16,
        brokers: BrokerStates,
        previous: Option<&Self>,
    ) -> Result<Self, EncodeError> {
        let is_available = |id: NodeId| brokers.available.binary_search(&id).is_ok();
        let format = TopicFormat { version, image, is_available: &is_available };
        let (mut known, known_bytes): (&[ListedTopic], &[u8]) =
            previous.map_or((&[], &[]), |it| (&it.topics, &it.bytes));
        let mut writer = Writer::with_capacity(known_bytes.len());
        let mut topics = Vec::with_capacity(image.topic_count());
        for topic in image.topics() {
            let start = writer.written();
            match advance_to(&mut known, topic) {
                Some(positions) => writer.plain().extend_from_slice(&known_bytes[positions]),
                None => format.describe(topic).encode(&mut writer, encoding_context(version)),
            }
            let (name, image) = (topic.name().clone(), Arc::downgrade(topic));
            topics.push(ListedTopic { name, image, positions: start..writer.written() });
        }
        let (image, bytes) = (Arc::downgrade(image), writer.into_bytes()?);
        Ok(Self { version, brokers, image, topics, bytes })
    }

    /// Selects topics by their names, without copying them.
    pub fn select(&self, is_visible: impl Fn(&str) -> bool) -> TopicSelection {
        let mut selection = TopicSelection::default();
        for run in self.topics.split(|topic| !is_visible(&topic.name)) {
            if let (Some(first), Some(last)) = (run.first(), run.last()) {
                selection.count += run.len();
                selection.parts.push(self.bytes.slice(first.positions.start..last.positions.end));
            }
        }
        selection
    }
}

/// Skips the known topics up to this one. Returns its positions, unless it is new or has changed.
fn advance_to(known: &mut &[ListedTopic], topic: &Arc<TopicImage>) -> Option<Range<usize>> {
    while let Some((first, rest)) = known.split_first() {
        let is_unchanged = is_same(&first.image, topic);
        if !is_unchanged && first.name > *topic.name() {
            break;
        }
        *known = rest;
        if is_unchanged {
            return Some(first.positions.clone());
        }
    }
    None
}

/// A weak reference keeps its address from being reused, and `Arc::make_mut` moves a value that has
/// one. So the same address means the same contents.
fn is_same<T>(known: &Weak<T>, current: &Arc<T>) -> bool {
    std::ptr::eq(known.as_ptr(), Arc::as_ptr(current))
}

/// How the structs of a Metadata response are encoded in a version.
pub fn encoding_context(version: i16) -> Context {
    let flexible = MetadataResponse::is_flexible(version);
    Context { version, flexible, nullable: false, tagged: false, field: "" }
}

impl TopicFormat<'_> {
    /// Describes a topic, without the operations that a client may perform on it.
    pub fn describe(&self, topic: &TopicImage) -> MetadataTopic {
        MetadataTopic {
            name: Some(topic.name().clone()),
            topic_id: topic.id(),
            is_internal: topic.is_listed_as_internal(),
            partitions: topic.partitions().map(|(index, it)| self.partition(index, it)).collect(),
            ..Default::default()
        }
    }

    fn partition(&self, index: PartitionIndex, partition: &PartitionImage) -> MetadataPartition {
        let (error_code, leader_id) = match (self.is_available)(partition.leader) {
            true => (ErrorCode::NONE, partition.leader),
            false => (ErrorCode::LEADER_NOT_AVAILABLE, NodeId::NONE),
        };
        let offline = partition.replicas.iter().copied().filter(|id| {
            !self.image.is_live(*id)
                || self.version > 0 && is_directory_offline(self.image, partition, *id)
        });
        let described = MetadataPartition {
            error_code,
            partition_index: index,
            leader_id,
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            offline_replicas: offline.collect(),
        };
        if self.version == 0 { without_offline(described) } else { described }
    }
}

/// Clients of version 0 look up every replica in the list of live brokers.
fn without_offline(mut partition: MetadataPartition) -> MetadataPartition {
    let offline = &partition.offline_replicas;
    partition.replica_nodes.retain(|node| !offline.contains(node));
    partition.isr_nodes.retain(|node| !offline.contains(node));
    if partition.error_code.is_none() && !offline.is_empty() {
        partition.error_code = ErrorCode::REPLICA_NOT_AVAILABLE;
    }
    partition
}

#[cfg(test)]
mod tests {
    use milena_cluster::metadata::delta::MetadataDelta;
    use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, Offset, Uuid};
    use milena_protocol::metadata_record::{
        BrokerRegistrationChangeRecord, MetadataRecord, PartitionRecord, RegisterBrokerRecord,
        RemoveTopicRecord, TopicRecord,
    };

    use super::*;

    fn apply(image: &mut Arc<MetadataImage>, record: MetadataRecord) {
        let mut delta = MetadataDelta::new(image);
        delta.replay(Offset(image.offset().0 + 1), LeaderEpoch(1), &record).unwrap();
        *image = Arc::new(delta.finish().0);
    }

    fn register(id: i32) -> MetadataRecord {
        let (broker_id, broker_epoch) = (NodeId(id), BrokerEpoch(1));
        RegisterBrokerRecord { broker_id, broker_epoch, fenced: false, ..Default::default() }.into()
    }

    fn fence(id: i32) -> MetadataRecord {
        let (broker_id, broker_epoch) = (NodeId(id), BrokerEpoch(1));
        BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }
            .into()
    }

    fn create(name: &str, id: u8) -> MetadataRecord {
        TopicRecord { name: name.into(), topic_id: Uuid([id; 16]) }.into()
    }

    fn remove(id: u8) -> MetadataRecord {
        RemoveTopicRecord { topic_id: Uuid([id; 16]) }.into()
    }

    fn add_partition(id: u8, index: i32) -> MetadataRecord {
        MetadataRecord::from(PartitionRecord {
            topic_id: Uuid([id; 16]),
            partition_id: PartitionIndex(index),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: vec![NodeId(1), NodeId(2)],
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            ..Default::default()
        })
    }

    fn assert_is_current(
        listings: &TopicListings,
        image: &Arc<MetadataImage>,
        version: i16,
        is_reachable: bool,
    ) {
        let is_available = |id| is_reachable && image.is_live(id);
        let format = TopicFormat { version, image, is_available: &is_available };
        let listing = listings.of_image(image, version, &is_available).unwrap();
        for hidden in ["", "a", "b", "c"] {
            let (mut expected, mut count) = (Writer::new(), 0);
            for topic in image.topics().filter(|topic| *topic.name() != hidden) {
                format.describe(topic).encode(&mut expected, encoding_context(version));
                count += 1;
            }
            let selection = listing.select(|name| name != hidden);
            assert_eq!(
                (selection.count, selection.parts.concat()),
                (count, expected.plain().to_vec()),
                "version {version} at {:?}, without {hidden:?}",
                image.offset()
            );
        }
    }

    #[test]
    fn a_listing_follows_every_change_of_topics_and_brokers() {
        let (listings, mut image) = (TopicListings::default(), Arc::default());
        let creations = [create("c", 3), add_partition(3, 0), create("a", 4), create("b", 5)];
        let changes = [add_partition(5, 0), add_partition(3, 1), fence(2), remove(4), remove(5)];
        let records = [register(1), register(2)].into_iter().chain(creations).chain(changes);
        for record in records.chain([create("b", 6), fence(1)]) {
            apply(&mut image, record);
            for (version, is_reachable) in [(0, true), (13, true), (13, false), (13, true)] {
                assert_is_current(&listings, &image, version, is_reachable);
            }
        }
    }

    #[test]
    fn the_listings_of_the_latest_versions_are_reused() {
        let (listings, image) = (TopicListings::default(), Arc::default());
        let list = |version| listings.of_image(&image, version, &|_| true).unwrap();
        let listed: Vec<_> = (0..=MAX_LISTINGS as i16).map(list).collect();
        assert!(Arc::ptr_eq(&listed[1], &list(1)), "an unchanged image is encoded again");
        assert!(!Arc::ptr_eq(&listed[0], &list(0)), "the cache is unbounded");
    }

    #[test]
    fn version_0_reports_an_offline_replica_as_an_error() {
        let partition = without_offline(MetadataPartition {
            replica_nodes: vec![NodeId(1), NodeId(2)],
            offline_replicas: vec![NodeId(2)],
            ..Default::default()
        });
        assert_eq!(partition.replica_nodes, [NodeId(1)]);
        assert_eq!(partition.error_code, ErrorCode::REPLICA_NOT_AVAILABLE);
    }
}
