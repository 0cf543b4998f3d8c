//! Which topic a restore takes, and the note that the metadata keeps about it.
//!
//! A deleted topic that returns whole under its name keeps its id and its objects. Every other
//! restore is a copy: the active controller writes the objects of a new topic id, and only then
//! creates that topic around them. So a copy appears complete, and never changes its source.

use milena_protocol::codec::Text;
use milena_protocol::ids::{Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::registry::{DeletedTopic, RESTORED, entries, topic_record};
use super::saved_topic::SavedTopic;
use crate::configs::{ConfigResolver, TopicTiering, topic_keys};
use crate::metadata::image::MetadataImage;
use crate::metadata::private::{BUCKET, has_pending_purge};

/// What an operator wants restored. Its JSON is part of the wire protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The name that the topic has, or had when it was deleted.
    pub name: String,
    /// Selects among several topics of that name; may be empty.
    pub id: String,
    /// The name of the restored topic.
    pub target: String,
    /// Each partition ends before its first batch with this timestamp or a later one.
    pub until_ms: Option<i64>,
}

/// The topic whose records a restore takes from the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSource {
    pub topic: SavedTopic,
    pub is_deleted: bool,
    /// When it was deleted, if that is known.
    pub deleted_at: Option<Timestamp>,
}

impl RestoreRequest {
    pub fn until(&self) -> Option<Timestamp> {
        self.until_ms.map(Timestamp)
    }

    /// Selects the topic that had the name at `until`. Without a time, it is a deleted one if there
    /// is one, because a producer may have created the name again.
    ///
    /// # Errors
    /// The message for the operator, if no topic fits or several do.
    pub fn source(&self, resolver: &ConfigResolver<'_>) -> Result<RestoreSource, String> {
        let (image, name) = (resolver.image, self.name.as_str());
        if has_pending_purge(image, name) {
            return Err(format!(
                "Topic '{name}' is being purged, so nothing of it can be restored."
            ));
        }
        let deleted = DeletedTopic::all(image).filter(|it| !it.is_purging && it.topic.name == name);
        let mut found: Vec<RestoreSource> = deleted
            .map(|it| RestoreSource {
                deleted_at: it.ended_at(),
                topic: it.topic,
                is_deleted: true,
            })
            .collect();
        found.sort_by_key(|it| it.deleted_at.map_or(i64::MAX, |at| at.0));
        let has_objects = |name: &str| {
            TopicTiering::of(resolver, name).or(TopicTiering::of_switched_off(resolver, name))
        };
        let live = image.topic(name).filter(|_| has_objects(name).is_some());
        found.extend(live.map(|it| RestoreSource {
            topic: SavedTopic::of(it, resolver),
            is_deleted: false,
            deleted_at: None,
        }));
        found.retain(|it| self.id.is_empty() || Uuid::parse(&self.id) == Some(it.topic.id));
        let position = match self.until() {
            Some(until) => found.iter().position(|it| it.deleted_at.is_none_or(|at| at >= until)),
            None if found.iter().filter(|it| it.is_deleted).count() > 1 => {
                return Err(several_topics(name, &found));
            }
            None => Some(0),
        };
        found.truncate(position.map_or(found.len(), |position| position + 1));
        found.pop().ok_or_else(|| match image.topic(name) {
            Some(_) if self.id.is_empty() => format!(
                "The bucket has no records of topic '{name}', and no deleted topic of that name. \
                 Only tiered topics can be restored."
            ),
            _ => format!(
                "No such deleted topic '{name}' is in the bucket. Only tiered topics can be \
                 restored, within milena.undo.ms of their deletion."
            ),
        })
    }

    /// Whether the restore copies the records of `source`, instead of taking its objects. Those of
    /// a topic whose tiering was switched off are in no manifest.
    pub fn is_copy_of(&self, source: &RestoreSource) -> bool {
        !source.is_deleted
            || !source.topic.is_tiered()
            || self.until_ms.is_some()
            || self.target != self.name
    }

    /// The topic whose name and records a copy takes: its source, or the deleted topic of which
    /// that is a copy.
    pub fn replaced(&self, image: &MetadataImage, source: &RestoreSource) -> Option<SavedTopic> {
        if self.target == self.name {
            return Some(source.topic.clone());
        }
        let copy = TopicRestore::all(image).find(|it| it.topic.id == source.topic.id)?;
        let mut deleted = DeletedTopic::all(image).map(|it| it.topic);
        deleted.find(|it| it.id == copy.source_id && it.name == *self.target)
    }
}

fn several_topics(name: &str, found: &[RestoreSource]) -> String {
    let ids =
        Vec::from_iter(found.iter().filter(|it| it.is_deleted).map(|it| it.topic.id.to_string()));
    format!(
        "Several deleted topics are named '{name}'. Specify one of these ids, which are in the \
         order of deletion: {}.",
        ids.join(", ")
    )
}

/// The note on a topic that a restore creates. It lasts as long as that topic's objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRestore {
    /// The new topic. It has settings only while it is pending.
    pub topic: SavedTopic,
    pub source_id: Uuid,
    pub source_name: Text,
    pub until: Option<Timestamp>,
    /// The time whose group offsets belong to the restored records.
    pub as_of: Timestamp,
    /// Whether its records are still being copied, so that the topic does not exist yet.
    pub is_pending: bool,
    pub copied_bytes: u64,
    /// Why the last attempt to copy has failed.
    pub failure: Option<String>,
}

impl TopicRestore {
    /// Describes the result of a request. A copy gets `new_id`.
    pub(crate) fn new(
        image: &MetadataImage,
        request: &RestoreRequest,
        source: &RestoreSource,
        new_id: Uuid,
        now: Timestamp,
    ) -> Self {
        let (mut topic, is_pending) = (source.topic.clone(), request.is_copy_of(source));
        if is_pending {
            (topic.id, topic.name) = (new_id, request.target.as_str().into());
            // The source delivers its own jobs, and a copy must stay in the bucket to be readable.
            let schedule_target = topic_keys::MILENA_SCHEDULE_TARGET.name();
            let dropped = [
                schedule_target,
                topic_keys::REMOTE_LOG_COPY_DISABLE.name(),
                topic_keys::REMOTE_LOG_DELETE_ON_DISABLE.name(),
            ];
            topic.overrides.retain(|key, _| !dropped.contains(&key.as_str()));
            let replaced = request.replaced(image, source).into_iter().flat_map(|it| it.overrides);
            topic.overrides.extend(replaced.filter(|(key, _)| *key == schedule_target));
            topic.overrides.insert(topic_keys::REMOTE_STORAGE_ENABLE.name().into(), "true".into());
        }
        Self {
            topic,
            source_id: source.topic.id,
            source_name: source.topic.name.clone(),
            until: request.until(),
            as_of: source.offsets_time(request, now),
            is_pending,
            copied_bytes: 0,
            failure: None,
        }
    }

    /// All readable notes, in the order of their ids.
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = Self> {
        entries(image, RESTORED).filter_map(|(_, value)| Self::parse(value))
    }

    /// The pending restore with this name, or else the one that has created the topic.
    pub fn of(image: &MetadataImage, name: &str) -> Option<Self> {
        let id = image.topic(name).map(|topic| topic.id());
        let named = Self::all(image).filter(|it| it.topic.name == name);
        named.filter(|it| it.is_pending || Some(it.topic.id) == id).max_by_key(|it| it.is_pending)
    }

    /// Whether a pending copy reads this topic, whose objects must then stay.
    pub fn is_reading(image: &MetadataImage, topic_id: Uuid) -> bool {
        Self::all(image).any(|it| it.is_pending && it.source_id == topic_id)
    }

    /// Whether the topic has records of another topic id.
    pub fn is_copy(&self) -> bool {
        self.topic.id != self.source_id
    }

    pub(super) fn parse(value: &str) -> Option<Self> {
        let json: Value = serde_json::from_str(value).ok()?;
        Some(Self {
            topic: SavedTopic::from_json(&json)?,
            source_id: Uuid::parse(json["source_id"].as_str()?)?,
            source_name: json["source_name"].as_str()?.into(),
            until: json["until"].as_i64().map(Timestamp),
            as_of: Timestamp(json["as_of"].as_i64()?),
            is_pending: json["pending"].as_bool()?,
            copied_bytes: json["copied_bytes"].as_u64()?,
            failure: json["failure"].as_str().map(str::to_owned),
        })
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        let mut topic = self.topic.clone();
        if !self.is_pending {
            (topic.overrides, topic.inherited) = Default::default();
        }
        topic_record(RESTORED, &topic, |json| {
            json["source_id"] = json!(self.source_id.to_string());
            json["source_name"] = json!(self.source_name.as_str());
            json["until"] = json!(self.until.map(|at| at.0));
            json["as_of"] = json!(self.as_of.0);
            json["pending"] = json!(self.is_pending);
            json["copied_bytes"] = json!(self.copied_bytes);
            json["failure"] = json!(self.failure);
        })
    }

    pub(crate) fn removal(&self) -> MetadataRecord {
        BUCKET.text_record(&format!("{RESTORED}{}", self.topic.id), None)
    }

    /// The records that give up a pending copy, and have its objects deleted.
    pub(crate) fn cancellation(&self) -> [MetadataRecord; 2] {
        assert!(self.is_pending, "the objects of an existing topic would be purged");
        // A purge of the source waits for the deleted topics of its name.
        let topic = SavedTopic { name: self.source_name.clone(), ..self.topic.clone() };
        let deleted = DeletedTopic::new(topic, true);
        [self.removal(), deleted.record()]
    }
}

impl RestoreSource {
    /// The time whose group offsets belong to the records that a request restores.
    pub fn offsets_time(&self, request: &RestoreRequest, now: Timestamp) -> Timestamp {
        request.until().into_iter().chain(self.deleted_at).fold(now, Timestamp::min)
    }
}
