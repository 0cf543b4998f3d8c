//! The part of the metadata that is saved in the bucket: everything that does not name a node, and
//! no secret other than password hashes.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::{ConfigRecord, MetadataRecord};

use super::registry::{self, BucketOwner, DeletedTopic};
use super::saved_topic::SavedTopic;
use crate::configs::{self, ConfigResolver, broker_keys};
use crate::finished_ranges::FinishedRanges;
use crate::metadata::image::{
    ConfigResource, MILENA_VERSION, NEWEST_LEVEL, OWN_FORMATS_LEVEL, ZOOKEEPER_TOPIC,
};
use crate::metadata::private::BUCKET;
use crate::metadata::snapshot::image_records;
use crate::metadata::team_records::TeamRecord;
use crate::mirror::ledger;

/// The metadata from which a cluster can be restored.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedMetadata {
    /// All but the internal ones.
    pub topics: Vec<SavedTopic>,
    /// ACLs, users, quotas, the settings of groups and of the cluster, deleted topics, links, the
    /// next producer id, and `milena.version`.
    pub records: Vec<MetadataRecord>,
    /// The names of the settings that are left out because they are secret or belong to one broker.
    /// That of the authorizer is among them if the controller has one.
    pub omitted_settings: Vec<Text>,
    /// The internal topics whose content users would miss. The ZooKeeper tree is in an object of
    /// its own.
    pub omitted_topics: Vec<Text>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedCluster {
    pub owner: BucketOwner,
    pub cluster_id: Text,
    /// The offset of the image in the owner's metadata log.
    pub metadata_offset: Offset,
    pub saved_at: Timestamp,
    pub metadata: SavedMetadata,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SavedOffset {
    pub group: Text,
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The text that the consumer committed with it.
    pub metadata: Text,
    /// What a share group has finished beyond the offset.
    pub finished: FinishedRanges,
    /// The jobs below the offset that were deleted before the share group finished them.
    pub dropped: FinishedRanges,
}

impl SavedOffset {
    /// Among the offsets of share groups, one without a group has the dead letters of its partition
    /// that were sent back, as its finished ranges.
    pub fn is_letter_note(&self) -> bool {
        self.group.is_empty()
    }

    pub fn has_dropped_jobs(&self) -> bool {
        !self.dropped.packed.is_empty()
    }

    /// The finished ranges, and the records below the offset.
    pub fn all_finished(&self) -> FinishedRanges {
        let passed = FinishedRanges::of(Offset::ZERO..self.offset);
        let beyond = self.finished.missing_in(self.offset, &FinishedRanges::default());
        FinishedRanges::pack(&mut passed.iter().chain(beyond.iter()))
    }

    /// Takes back a share group's progress over these jobs.
    pub fn reopen(&mut self, jobs: &FinishedRanges) {
        let finished = self.all_finished().missing_in(Offset::ZERO, jobs);
        self.offset = jobs.iter().next().map_or(self.offset, |it| it.first.min(self.offset));
        self.finished = finished.missing_in(self.offset, &FinishedRanges::default());
    }
}

impl SavedMetadata {
    pub fn of(resolver: &ConfigResolver<'_>) -> Self {
        let image = resolver.image;
        let missing: BTreeMap<Uuid, usize> = registry::missing_replicas(image).collect();
        let mut saved = Self::default();
        for topic in image.topics().filter(|topic| !topic.is_internal()) {
            let mut topic = SavedTopic::of(topic, resolver);
            let wanted = missing.get(&topic.id).copied().unwrap_or(0);
            topic.replication_factor = topic.replication_factor.max(wanted);
            saved.topics.push(topic);
        }
        let omitted = image.topic(ZOOKEEPER_TOPIC);
        saved.omitted_topics.extend(omitted.map(|topic| topic.name().clone()));
        if resolver.broker(broker_keys::AUTHORIZER_CLASS_NAME).is_some() {
            saved.omitted_settings.push(broker_keys::AUTHORIZER_CLASS_NAME.name().into());
        }
        for record in image_records(image) {
            match record {
                MetadataRecord::Config(config) => saved.add_setting(config),
                MetadataRecord::AccessControlEntry(_)
                | MetadataRecord::UserScramCredential(_)
                | MetadataRecord::ClientQuota(_)
                | MetadataRecord::ProducerIds(_) => saved.records.push(record),
                _ if level_in(&record).is_some() => saved.records.push(record),
                _ => {}
            }
        }
        saved
    }

    /// The level of `milena.version` that a restored cluster needs.
    pub fn required_level(&self) -> i16 {
        self.records.iter().find_map(level_in).unwrap_or(0).max(OWN_FORMATS_LEVEL)
    }

    /// Whether the cluster was at the newest level of `milena.version`.
    pub fn is_upgrade_finished(&self) -> bool {
        self.required_level() >= NEWEST_LEVEL
    }

    /// Prepares a restore at the newest level. As a raise to that level does, it removes the
    /// `min.insync.replicas` of 1 that a cluster below it stores by default.
    pub fn remove_default_minimum(&mut self) {
        if !self.is_upgrade_finished() {
            let key = broker_keys::MIN_INSYNC_REPLICAS.name();
            let all = ConfigResource::broker(Text::default());
            let default = all.record(key.into(), Some("1".into()));
            self.records.retain(|record| *record != default);
        }
    }

    /// Whether the cluster has checked permissions.
    pub fn needs_authorizer(&self) -> bool {
        let key = broker_keys::AUTHORIZER_CLASS_NAME.name();
        self.omitted_settings.iter().any(|name| name.as_str() == key)
            || self.records.iter().any(|it| matches!(it, MetadataRecord::AccessControlEntry(_)))
    }

    pub fn has_users(&self) -> bool {
        self.records.iter().any(|it| matches!(it, MetadataRecord::UserScramCredential(_)))
    }

    /// Lets the grace periods of deleted topics begin again. They may have passed while no cluster
    /// ran, when the topics could not be restored.
    pub fn restart_grace_periods(&mut self) {
        for record in &mut self.records {
            if let MetadataRecord::Config(config) = record
                && BUCKET.owns(config)
                && config.name.starts_with(registry::DELETED)
                && let Some(deleted) = config.value.as_deref().and_then(DeletedTopic::parse)
                && !deleted.is_purging
            {
                let inherited_deleted_at = deleted.ended_at();
                *record =
                    DeletedTopic { deleted_at: None, inherited_deleted_at, ..deleted }.record();
            }
        }
    }

    /// Whether the backup says which dead letters were sent back. One below that level does not.
    pub fn has_letter_notes(&self) -> bool {
        self.records.iter().find_map(level_in) >= Some(OWN_FORMATS_LEVEL)
    }

    /// The ids of the deleted topics whose objects may still exist.
    pub fn deleted_topic_ids(&self) -> impl Iterator<Item = Uuid> {
        self.ids_under(registry::DELETED)
    }

    /// The ids of the topics that a restore has created, or is still copying.
    pub fn restored_topic_ids(&self) -> impl Iterator<Item = Uuid> {
        self.ids_under(registry::RESTORED)
    }

    fn ids_under(&self, prefix: &'static str) -> impl Iterator<Item = Uuid> {
        self.records.iter().filter_map(move |record| match record {
            MetadataRecord::Config(it) if BUCKET.owns(it) => {
                Uuid::parse(it.name.strip_prefix(prefix)?)
            }
            _ => None,
        })
    }

    fn add_setting(&mut self, config: ConfigRecord) {
        let is_saved = match config.resource_type {
            ConfigResource::GROUP | ConfigResource::CLIENT_METRICS => true,
            _ if TeamRecord::of(&config).is_some() => true,
            _ if ledger::owns(&config) => return self.records.push(ledger::paused(config).into()),
            _ if BUCKET.owns(&config) => {
                [registry::DELETED, registry::RESTORED].iter().any(|it| config.name.starts_with(it))
            }
            // A negative id holds entries that a new cluster creates for itself.
            ConfigResource::BROKER if !config.resource_name.starts_with('-') => {
                if config.name == broker_keys::MILENA_TIER_OVERWRITE_BUCKET.name() {
                    return;
                }
                // Without its secret, the key id would lock a restored cluster out of the bucket.
                let is_public = config.name != broker_keys::MILENA_TIER_ACCESS_KEY_ID.name()
                    && configs::broker(&config.name).is_some_and(|key| !key.is_sensitive());
                let is_saved = is_public && config.resource_name.is_empty();
                if !is_saved && !self.omitted_settings.contains(&config.name) {
                    self.omitted_settings.push(config.name.clone());
                }
                is_saved
            }
            _ => false,
        };
        if is_saved {
            self.records.push(config.into());
        }
    }
}

fn level_in(record: &MetadataRecord) -> Option<i16> {
    match record {
        MetadataRecord::FeatureLevel(it) if it.name == MILENA_VERSION => Some(it.feature_level),
        _ => None,
    }
}
