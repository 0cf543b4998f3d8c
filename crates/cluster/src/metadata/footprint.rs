//! What each entry of an image costs in memory.
//!
//! The constants are measured as a node's resident memory. They cover both of its images, the
//! appended and the committed one, and what it derives from them.

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::metadata_record::{ClientQuotaRecord, ConfigRecord, MetadataRecord};

use super::image::{ConfigResource, MetadataImage, PartitionImage, QuotaEntity};
use super::usage::Footprint;

/// With its counters and rates.
const TOPIC_BYTES: usize = 2432;
const PARTITION_BYTES: usize = 512;
/// One replica in a partition's lists.
const ASSIGNMENT_BYTES: usize = 80;
/// A resource that has settings. Most of it is the first node of their map.
const RESOURCE_BYTES: usize = 1792;
/// A setting, a quota, or the renewer of a token.
const ENTRY_BYTES: usize = 192;
const ACL_BYTES: usize = 896;
const CREDENTIAL_BYTES: usize = 640;
const QUOTA_ENTITY_BYTES: usize = 1408;
const TOKEN_BYTES: usize = 896;
/// The largest result of compiling the expressions of a client metrics subscription.
const MAX_PATTERN_BYTES: usize = 2 << 20;

impl MetadataImage {
    /// The present size of the entries that a record adds, changes or removes.
    pub(super) fn footprint(&self, record: &MetadataRecord) -> Footprint {
        let bytes = match record {
            MetadataRecord::Partition(it) => {
                return self.partition_footprint(it.topic_id, it.partition_id);
            }
            MetadataRecord::PartitionChange(it) if it.replicas.is_some() => {
                return self.partition_footprint(it.topic_id, it.partition_id);
            }
            MetadataRecord::RemoveTopic(it) => return self.topic_footprint(it.topic_id),
            MetadataRecord::Topic(it) => self.topic(&it.name).map_or(0, |_| topic_bytes(&it.name)),
            MetadataRecord::Config(it) => self.config_bytes(it),
            MetadataRecord::AccessControlEntry(it) => self.acl_bytes(it.id),
            MetadataRecord::RemoveAccessControlEntry(it) => self.acl_bytes(it.id),
            MetadataRecord::UserScramCredential(it) => self.user_bytes(it.mechanism, &it.name),
            MetadataRecord::RemoveUserScramCredential(it) => {
                self.user_bytes(it.mechanism, &it.name)
            }
            MetadataRecord::DelegationToken(it) => self.token_bytes(&it.token_id),
            MetadataRecord::RemoveDelegationToken(it) => self.token_bytes(&it.token_id),
            MetadataRecord::ClientQuota(it) => self.quota_bytes(it),
            _ => 0,
        };
        Footprint { bytes, replicas: Vec::new() }
    }

    fn partition_footprint(&self, topic_id: Uuid, index: PartitionIndex) -> Footprint {
        let Some(partition) = self.partition(topic_id, index) else { return Footprint::default() };
        Footprint { bytes: partition_bytes(partition), replicas: partition.replicas.clone() }
    }

    /// A topic with its partitions and settings.
    fn topic_footprint(&self, id: Uuid) -> Footprint {
        let Some(topic) = self.topic_by_id(id) else { return Footprint::default() };
        let mut all = Footprint { bytes: topic_bytes(topic.name()), replicas: Vec::new() };
        for (_, partition) in topic.partitions() {
            all.bytes += partition_bytes(partition);
            all.replicas.extend(&partition.replicas);
        }
        if let Some(settings) = self.config(&ConfigResource::topic(topic.name().clone())) {
            let each = settings.iter().map(|it| setting_bytes(ConfigResource::TOPIC, it.0, it.1));
            all.bytes += resource_bytes(topic.name()) + each.sum::<usize>();
        }
        all
    }

    fn config_bytes(&self, record: &ConfigRecord) -> usize {
        let (kind, key) = (record.resource_type, &record.name);
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        let Some(settings) = self.config(&resource) else { return 0 };
        let setting = settings.get(key).map_or(0, |value| setting_bytes(kind, key, value));
        resource_bytes(&resource.name) + setting
    }

    fn acl_bytes(&self, id: Uuid) -> usize {
        self.acls().get(id).map_or(0, |acl| {
            ACL_BYTES
                + 4 * acl.resource_name().len()
                + 2 * (acl.principal().len() + acl.host().len())
        })
    }

    fn user_bytes(&self, mechanism: i8, user: &str) -> usize {
        self.credential(mechanism, user).map_or(0, |it| {
            let key_bytes = it.salt.len() + it.stored_key.len() + it.server_key.len();
            CREDENTIAL_BYTES + 2 * (user.len() + key_bytes)
        })
    }

    fn token_bytes(&self, id: &str) -> usize {
        self.token(id).map_or(0, |it| {
            let texts = [&it.owner, &it.requester, &it.token_id, &it.origin];
            let text_bytes: usize = texts.into_iter().chain(&it.renewers).map(|it| it.len()).sum();
            TOKEN_BYTES + ENTRY_BYTES * it.renewers.len() + 2 * text_bytes
        })
    }

    fn quota_bytes(&self, record: &ClientQuotaRecord) -> usize {
        let parts = record.entity.iter().map(|it| (it.entity_type.clone(), it.entity_name.clone()));
        let mut entity: QuotaEntity = parts.collect();
        entity.sort();
        let Some(quotas) = self.quotas_of(&entity) else { return 0 };
        let names = entity.iter().filter_map(|(_, name)| name.as_deref());
        QUOTA_ENTITY_BYTES + 3 * names.map(str::len).sum::<usize>() + ENTRY_BYTES * quotas.len()
    }
}

fn topic_bytes(name: &str) -> usize {
    TOPIC_BYTES + 8 * name.len()
}

fn partition_bytes(partition: &PartitionImage) -> usize {
    PARTITION_BYTES + ASSIGNMENT_BYTES * partition.replicas.len()
}

fn resource_bytes(name: &str) -> usize {
    RESOURCE_BYTES + 2 * name.len()
}

fn setting_bytes(kind: i8, key: &Text, value: &Text) -> usize {
    // A subscription is kept in parsed form too. Its size is estimated, to keep a replay cheap.
    let can_multiply = || ["{", "\\p", "\\P"].iter().any(|syntax| value.contains(*syntax));
    let parsed_bytes = match (kind, key.as_str()) {
        (ConfigResource::CLIENT_METRICS, "match") if can_multiply() => MAX_PATTERN_BYTES,
        (ConfigResource::CLIENT_METRICS, "match") => MAX_PATTERN_BYTES.min(value.len() << 10),
        (ConfigResource::CLIENT_METRICS, _) => 32 * value.len(),
        _ => 0,
    };
    ENTRY_BYTES + 2 * (key.len() + value.len()) + parsed_bytes
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
    use milena_protocol::metadata_record::{
        AccessControlEntryRecord, DelegationTokenRecord, PartitionChangeRecord, PartitionRecord,
        RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord, RemoveTopicRecord,
        RemoveUserScramCredentialRecord, TopicRecord, UserScramCredentialRecord,
    };

    use super::super::usage::MetadataUsage;
    use super::*;

    const ID: Uuid = Uuid::from_u128(1);

    fn replay(image: &mut MetadataImage, record: impl Into<MetadataRecord>) -> [usize; 3] {
        image.replay(Offset(0), LeaderEpoch(0), &record.into()).unwrap();
        [1, 2, 3].map(|node| image.usage().bytes_on(NodeId(node)))
    }

    #[test]
    fn each_entry_counts_once_until_it_is_removed() {
        let group = ConfigResource { kind: ConfigResource::GROUP, name: "g".into() };
        let quota = |remove| ClientQuotaRecord { key: "k".into(), remove, ..Default::default() };
        let pairs: [(MetadataRecord, MetadataRecord); 5] = [
            (group.record("k".into(), Some("v".into())), group.record("k".into(), None)),
            (quota(false).into(), quota(true).into()),
            (
                AccessControlEntryRecord { id: ID, ..Default::default() }.into(),
                RemoveAccessControlEntryRecord { id: ID }.into(),
            ),
            (
                UserScramCredentialRecord::default().into(),
                RemoveUserScramCredentialRecord::default().into(),
            ),
            (
                DelegationTokenRecord::default().into(),
                RemoveDelegationTokenRecord::default().into(),
            ),
        ];
        for (entry, removal) in pairs {
            let mut image = MetadataImage::default();
            let added = replay(&mut image, entry.clone());
            assert!(added[0] > 0, "{entry:?}");
            assert_eq!(replay(&mut image, entry), added);
            assert_eq!(replay(&mut image, removal), [0; 3]);
        }
    }

    #[test]
    fn a_replica_counts_where_it_is_and_goes_with_its_topic() {
        let mut image = MetadataImage::default();
        replay(&mut image, TopicRecord { name: "t".into(), topic_id: ID });
        replay(&mut image, ConfigResource::topic("t".into()).record("k".into(), Some("v".into())));
        let replicas = vec![NodeId(1)];
        let partition = PartitionRecord { topic_id: ID, replicas, ..Default::default() };
        let partition_id = partition.partition_id;
        let [hosting, other, _] = replay(&mut image, partition);
        assert!(hosting > other && other > 0);
        let replicas = Some(vec![NodeId(2)]);
        let moved =
            PartitionChangeRecord { topic_id: ID, partition_id, replicas, ..Default::default() };
        assert_eq!(replay(&mut image, moved), [other, hosting, other]);
        replay(&mut image, RemoveTopicRecord { topic_id: ID });
        assert_eq!(*image.usage(), MetadataUsage::default());
    }
}
