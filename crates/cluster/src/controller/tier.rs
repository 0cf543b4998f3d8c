//! The controller's part in tiered storage: it notes deleted topics until their objects are gone,
//! and takes over the metadata of a restored cluster.

use std::collections::BTreeSet;

use milena_protocol::codec::Text;
use milena_protocol::ids::{Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;

use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::configs::{
    RemovalUndo, SAFE_REPLICATION_FACTOR, TopicTiering, topic_keys, undo_ms_with,
};
use crate::metadata::growth::is_growing;
use crate::metadata::image::{ConfigOverrides, ConfigResource, TopicImage};
use crate::tier::{self, BucketOwner, DeletedTopic, PendingSwitchOff, SavedTopic, TopicRestore};

/// Keeps the batch of one maintenance step small.
const MAX_RECORDS: usize = 100;
/// The prefixes of the broker settings that decide when records leave the bucket.
const RETENTION_KEYS: [&str; 3] = ["log.retention.", "log.clean", "milena.tier.deleted."];

impl Controller {
    /// The records that go into the batch that deletes a topic, so that no crash can orphan its
    /// objects; none in a cluster that has never had a bucket.
    pub(super) fn note_deleted_topic(&self, topic: &TopicImage) -> Vec<MetadataRecord> {
        if BucketOwner::of(&self.image).is_none() {
            return Vec::new();
        }
        let mut saved = SavedTopic::of(topic, &self.resolver());
        if is_growing(&self.image, topic.id()) {
            saved.replication_factor = saved.replication_factor.max(SAFE_REPLICATION_FACTOR);
        }
        let was_switched_off = TopicTiering::was_switched_off(&self.image, topic);
        let keeps_removed = was_switched_off
            && matches!(RemovalUndo::of(&self.resolver(), topic.name()), RemovalUndo::Kept(_));
        // A topic that is not tiered may have been, and then still has manifests.
        let is_purging = !saved.is_tiered() && !keeps_removed;
        let deleted = DeletedTopic::new(saved, is_purging);
        let mut records = vec![deleted.record()];
        if was_switched_off {
            records.push(PendingSwitchOff::removal(topic.id()));
        }
        records
    }

    pub(super) fn enables_tiering(&self, overrides: &ConfigOverrides) -> bool {
        let key = topic_keys::REMOTE_STORAGE_ENABLE;
        TopicTiering::has_bucket(&self.image)
            && self.resolver().with_own(overrides.get(key.name()).map(Text::as_str), key)
    }

    /// The record that makes its batch the [`tier::settings_revision`].
    pub(super) fn next_revision(&self) -> MetadataRecord {
        tier::revision_record(self.image.offset().plus(1))
    }

    /// The records that go with a change of overrides, if that matters to the bucket.
    pub(super) fn note_tier_settings(
        &self,
        resource: &ConfigResource,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let is_topic = resource.kind == ConfigResource::TOPIC;
        let [was_tiered, is_tiered] =
            [before, after].map(|it| is_topic && self.enables_tiering(it));
        let sets_defaults =
            resource.kind == ConfigResource::BROKER && TopicTiering::has_bucket(&self.image);
        let matters = |key: &Text| match sets_defaults {
            true => RETENTION_KEYS.iter().any(|prefix| key.starts_with(*prefix)),
            false => (was_tiered || is_tiered) && !key.ends_with(".throttled.replicas"),
        };
        let mut keys = before.keys().chain(after.keys());
        if !keys.any(|key| matters(key) && before.get(key) != after.get(key)) {
            return Ok(Vec::new());
        }
        let mut records = vec![self.next_revision()];
        if let Some(topic) = self.image.topic(&resource.name).filter(|_| was_tiered && !is_tiered) {
            let offset = self.image.offset().plus(1);
            records.push(PendingSwitchOff { topic_id: topic.id(), offset }.record());
        }
        Ok(records)
    }

    /// Ends a switch-off, unless a later one has replaced it.
    pub fn end_switch_off(&self, pending: PendingSwitchOff) -> ControllerDecision<()> {
        let current = PendingSwitchOff::of(&self.image, pending.topic_id);
        let record = (current == Some(pending)).then(|| pending.completion());
        ControllerDecision { records: record.into_iter().collect(), response: () }
    }

    /// Takes the next steps that are due: gives the cluster the identity `fresh_id` if it has none,
    /// starts and ends the grace periods of deleted topics, and forgets the `purged` topics. Grace
    /// periods wait while `now` is unknown.
    pub fn maintain_tier(
        &self,
        now: Option<Timestamp>,
        fresh_id: Uuid,
        purged: &[Uuid],
    ) -> ControllerDecision<()> {
        let mut records = Vec::new();
        if BucketOwner::of(&self.image).is_none() {
            records.push(BucketOwner { incarnation: 0, id: fresh_id }.record());
            records.push(tier::unused_record(true));
        }
        let restores: Vec<TopicRestore> = TopicRestore::all(&self.image).collect();
        let is_read = |id| restores.iter().any(|it| it.is_pending && it.source_id == id);
        let kept: BTreeSet<Uuid> = DeletedTopic::ids(&self.image).collect();
        let has_objects = |id| self.image.topic_by_id(id).is_some() || kept.contains(&id);
        let ended = restores.iter().filter(|it| !it.is_pending && !has_objects(it.topic.id));
        records.extend(ended.map(TopicRestore::removal));
        for deleted in DeletedTopic::all(&self.image) {
            let SavedTopic { id, ref overrides, .. } = deleted.topic;
            let grace_ms = undo_ms_with(&self.resolver(), overrides);
            records.extend(match deleted.deleted_at {
                _ if deleted.is_purging => purged.contains(&id).then(|| DeletedTopic::removal(id)),
                None => now.map(|now| DeletedTopic { deleted_at: Some(now), ..deleted }.record()),
                Some(_) if is_read(id) => None,
                Some(at) if now.is_some_and(|now| now.0.saturating_sub(at.0) >= grace_ms) => {
                    Some(DeletedTopic { is_purging: true, ..deleted }.record())
                }
                Some(_) => None,
            });
        }
        records.truncate(MAX_RECORDS);
        ControllerDecision { records, response: () }
    }

    /// Ends [`tier::is_bucket_unused`].
    pub fn note_bucket_used(&self) -> ControllerDecision<()> {
        let record = tier::is_bucket_unused(&self.image).then(|| tier::unused_record(false));
        ControllerDecision { records: record.into_iter().collect(), response: () }
    }

    /// Sets or clears [`tier::controller_failure`].
    pub fn report_tier_failure(&self, failure: Option<String>) -> ControllerDecision<()> {
        let has_changed = tier::controller_failure(&self.image) != failure.as_deref();
        let record = has_changed.then(|| tier::failure_record(failure));
        ControllerDecision { records: record.into_iter().collect(), response: () }
    }

    /// Takes over an identity and records of [`tier::SavedMetadata`]. Users that the new cluster
    /// has already, such as its administrator, keep their passwords.
    pub fn restore_records(
        &self,
        owner: BucketOwner,
        saved: Vec<MetadataRecord>,
    ) -> ControllerDecision<()> {
        let is_wanted = |record: &MetadataRecord| match record {
            MetadataRecord::UserScramCredential(it) => {
                self.image.credential(it.mechanism, &it.name).is_none()
            }
            MetadataRecord::ProducerIds(it) => it.next_producer_id > self.image.next_producer_id(),
            // The restore has raised the level, and this record could lower it.
            MetadataRecord::FeatureLevel(_) => false,
            _ => true,
        };
        let records = [owner.record()].into_iter().chain(saved.into_iter().filter(is_wanted));
        ControllerDecision { records: records.collect(), response: () }
    }
}
