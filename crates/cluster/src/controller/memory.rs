//! Finds the node that has the least memory for a change of the metadata.
//!
//! Every node holds the image, and a broker also its replicas. The controller may have more or less
//! memory than the brokers, so each of them registers its own.

use std::iter::once;

use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::MetadataRecord;

use super::features::FeatureRange;
use super::machine::Controller;
use super::schema_validation::REGISTRY_TOPIC;
use crate::client_state::{StateLevel, kind_limit_bytes};
use crate::configs::{ConfigResolver, StaticValues, broker_keys};
use crate::metadata::image::{BrokerImage, ConfigResource, INTERNAL_TOPICS, LETTER_NOTES_TOPIC};
use crate::metadata::private::SCRAM;

/// No feature: its highest level is the MiB that a broker has for client state.
const CLIENT_STATE_MIB: &str = "milena.client.state.mib";
/// Any client can create one of the cluster's own topics, so a larger one is treated like others.
const MAX_OWN_TOPIC_RECORDS: usize = 256;

/// Returns the entry of a broker's registration that announces its memory for client state.
pub fn announce_memory(client_state_bytes: usize) -> FeatureRange {
    let mib = i16::try_from(client_state_bytes.div_ceil(1 << 20)).unwrap_or(i16::MAX);
    (Text::from_static(CLIENT_STATE_MIB), 0, mib)
}

/// What a change adds on one node.
#[derive(Clone, Copy, Debug)]
pub struct MetadataGrowth {
    pub node: NodeId,
    /// Before the change.
    pub level: StateLevel,
    pub bytes: usize,
}

impl Controller {
    /// Returns the growth on the node that these records leave closest to its limit. `None` if they
    /// need no admission.
    pub fn tightest_growth(
        &self,
        records: &[MetadataRecord],
        own_limit_bytes: usize,
    ) -> Option<MetadataGrowth> {
        if records.is_empty() || self.always_passes(records) {
            return None;
        }
        let mut after = self.image.clone();
        for record in records {
            after.replay(self.image.offset(), self.image.epoch(), record).ok()?;
        }
        let others = self.image.brokers().filter(|broker| broker.id != self.node);
        let limits = others.filter_map(|broker| Some((broker.id, self.metadata_limit(broker)?)));
        let growths =
            limits.chain(once((self.node, own_limit_bytes))).map(|(node, limit_bytes)| {
                let used_bytes = self.image.usage().bytes_on(node);
                let bytes = after.usage().bytes_on(node).saturating_sub(used_bytes);
                MetadataGrowth { node, level: StateLevel { used_bytes, limit_bytes }, bytes }
            });
        growths.filter(|growth| growth.bytes > 0).max_by_key(
            |MetadataGrowth { level, bytes, .. }| {
                (((level.used_bytes + bytes) as u128) << 32) / level.limit_bytes.max(1) as u128
            },
        )
    }

    /// The operator must be able to delete topics and to raise the limit, and the cluster needs its
    /// own topics.
    fn always_passes(&self, records: &[MetadataRecord]) -> bool {
        let is_remedy = |record: &MetadataRecord| match record {
            MetadataRecord::Config(change) => {
                change.resource_type == ConfigResource::BROKER && !SCRAM.owns(change)
            }
            other => matches!(other, MetadataRecord::RemoveTopic(_)),
        };
        let created = records.iter().filter_map(|record| match record {
            MetadataRecord::Topic(topic) => Some(topic.name.as_str()),
            _ => None,
        });
        let mut created = created.peekable();
        records.iter().any(is_remedy)
            || (records.len() <= MAX_OWN_TOPIC_RECORDS
                && created.peek().is_some()
                && created.all(|name| self.is_own_topic(name)))
    }

    fn is_own_topic(&self, name: &str) -> bool {
        let keys = [broker_keys::MILENA_AUDIT_TOPIC, broker_keys::MILENA_CLIENT_METRICS_TOPIC];
        INTERNAL_TOPICS.contains(&name)
            || [REGISTRY_TOPIC, LETTER_NOTES_TOPIC].contains(&name)
            || keys.into_iter().any(|key| self.resolver().broker(key).as_deref() == Some(name))
    }

    /// `None` for a broker that announces no memory, such as one of Apache Kafka.
    fn metadata_limit(&self, broker: &BrokerImage) -> Option<usize> {
        let announced_mib = usize::try_from(broker.features.get(CLIENT_STATE_MIB)?.1).ok()?;
        let static_values = &StaticValues::new();
        let resolver = ConfigResolver { node: broker.id, static_values, image: &self.image };
        let set = usize::try_from(resolver.broker(broker_keys::MILENA_CLIENT_STATE_MAX_BYTES));
        let all_bytes = set.ok().filter(|bytes| *bytes > 0).unwrap_or(announced_mib << 20);
        Some(kind_limit_bytes(all_bytes))
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{PartitionIndex, Uuid};
    use milena_protocol::metadata_record::{
        PartitionRecord, RegisterBrokerFeature, RegisterBrokerRecord, TopicRecord,
    };

    use super::super::fixture::healthy_partition;
    use super::*;

    const MIB: usize = 1 << 20;
    const BROKERS: [NodeId; 3] = [NodeId(2), NodeId(3), NodeId(4)];

    /// A dedicated controller, and brokers with this much memory for client state.
    fn cluster(mib: [usize; 3]) -> Controller {
        let mut controller = Controller::empty();
        for (broker_id, mib) in BROKERS.into_iter().zip(mib) {
            let (name, min_supported_version, max_supported_version) = announce_memory(mib * MIB);
            let features =
                vec![RegisterBrokerFeature { name, min_supported_version, max_supported_version }];
            let broker = RegisterBrokerRecord { broker_id, features, ..Default::default() };
            controller.replay_next(&[broker.into()]);
        }
        controller
    }

    fn topic(name: &str, partitions: i32) -> Vec<MetadataRecord> {
        let topic_id = Uuid::from_u128(1);
        let partitions = (0..partitions).map(PartitionIndex).map(|partition_id| {
            PartitionRecord { partition_id, ..healthy_partition(topic_id, &BROKERS) }.into()
        });
        once(TopicRecord { name: name.into(), topic_id }.into()).chain(partitions).collect()
    }

    #[test]
    fn the_node_with_the_least_memory_for_its_replicas_decides() {
        let (mut controller, records) = (cluster([256, 32, 256]), topic("t", 100));
        let node = |it: &Controller, own| it.tightest_growth(&records, own).unwrap().node.0;
        assert_eq!(node(&controller, 4 * MIB), 3, "the controller has no replicas");
        assert_eq!(node(&controller, MIB), 1);
        let key = broker_keys::MILENA_CLIENT_STATE_MAX_BYTES.name();
        let lower = [ConfigResource::broker("4".into()).record(key.into(), Some("1000".into()))];
        assert!(controller.tightest_growth(&lower, 0).is_none());
        controller.replay_next(&lower);
        assert_eq!(node(&controller, MIB), 4);
    }

    #[test]
    fn only_a_small_topic_of_the_cluster_needs_no_admission() {
        let growth = |name, count| cluster([1; 3]).tightest_growth(&topic(name, count), 0);
        assert!(growth("__consumer_offsets", 50).is_none());
        assert!(growth("__consumer_offsets", 1000).is_some());
    }

    /// The numbers of `docs/operate/sizing.md`, all created by one client.
    #[test]
    fn the_documented_numbers_of_partitions_fit() {
        for (node_mib, partitions) in [(256, 3_000), (1024, 12_000), (4096, 50_000)] {
            let (controller, records) = (cluster([node_mib / 4; 3]), topic("t", partitions));
            let growth = controller.tightest_growth(&records, usize::MAX).unwrap();
            let after = StateLevel { used_bytes: growth.bytes, ..growth.level };
            assert!(!after.is_tight(), "{partitions}: {after:?}");
        }
    }
}
