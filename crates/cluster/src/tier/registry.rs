//! What the cluster's metadata holds about the bucket, in the private resource [`BUCKET`].
//!
//! | key | value |
//! |---|---|
//! | `owner` | the [`BucketOwner`], as `incarnation:id` |
//! | `unused` | present until the owner has saved its metadata in a bucket for the first time |
//! | `failure` | why the active controller cannot do its work in the bucket |
//! | `deleted.<topic id>` | a [`DeletedTopic`] whose objects still exist, as JSON |
//! | `restored.<topic id>` | the `TopicRestore` that creates a topic, as JSON |
//! | `off.<topic id>` | the offset at which its tiering was switched off, and later `done` |
//! | `revision` | the [`settings_revision`] |
//! | `replicas.<topic id>` | the replication factor that a restored topic has yet to regain |

use milena_protocol::ids::{Offset, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use serde_json::{Value, json};

use super::saved_topic::SavedTopic;
use crate::configs::{BUCKET_OWNER_KEY, SWITCHED_OFF_KEY};
use crate::metadata::growth;
use crate::metadata::image::MetadataImage;
use crate::metadata::private::{BUCKET, UnreadableEntry};

pub(super) const DELETED: &str = "deleted.";
pub(super) const RESTORED: &str = "restored.";
const OWNER: &str = BUCKET_OWNER_KEY;
const UNUSED: &str = "unused";
const FAILURE: &str = "failure";
const REVISION: &str = "revision";
const REPLICAS: &str = "replicas.";
const DONE: &str = "done";
/// The values of a switch-off that has ended. Earlier releases wrote `true`.
const ENDED: [&str; 2] = [DONE, "true"];
/// The limit of a string in a metadata record.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;

/// Identifies the cluster that saves its metadata in a bucket. The cluster id cannot: a cluster
/// that has lost its disks often starts again with the same one, and must not replace the backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketOwner {
    /// How often a cluster has been restored from the bucket.
    pub incarnation: u32,
    /// Random.
    pub id: Uuid,
}

impl BucketOwner {
    /// This cluster, once it has used a bucket. An unreadable entry stands for an owner that no
    /// bucket has, so that the cluster neither writes there nor takes a new identity.
    pub fn of(image: &MetadataImage) -> Option<Self> {
        Some(Self::parse(BUCKET.text(image, OWNER)?).unwrap_or_default())
    }

    /// How often this cluster has been restored from a bucket; `None` if that is unreadable.
    pub fn restore_count(image: &MetadataImage) -> Option<u32> {
        BUCKET.text(image, OWNER).map_or(Some(0), |text| Some(Self::parse(text)?.incarnation))
    }

    /// Whether it stands for an unreadable entry, and so must not be stored.
    pub fn is_substitute(self) -> bool {
        self == Self::default()
    }

    fn parse(value: &str) -> Option<Self> {
        let (incarnation, id) = value.split_once(':')?;
        Some(Self { incarnation: incarnation.parse().ok()?, id: Uuid::parse(id)? })
    }

    pub(crate) fn record(self) -> MetadataRecord {
        BUCKET.text_record(OWNER, Some(&format!("{}:{}", self.incarnation, self.id)))
    }
}

/// Whether the cluster has never saved anything, so that its bucket is expected to be empty.
pub fn is_bucket_unused(image: &MetadataImage) -> bool {
    BUCKET.text(image, UNUSED).is_some()
}

pub(crate) fn unused_record(is_unused: bool) -> MetadataRecord {
    BUCKET.json_record(UNUSED, is_unused.then_some(true))
}

/// Why the active controller cannot do its work in the bucket. It is in the metadata so that every
/// broker can report it.
pub fn controller_failure(image: &MetadataImage) -> Option<&str> {
    BUCKET.text(image, FAILURE)
}

pub(crate) fn failure_record(failure: Option<String>) -> MetadataRecord {
    BUCKET.text_record(FAILURE, failure.as_deref())
}

/// A deleted topic whose objects may still exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    pub topic: SavedTopic,
    /// When this cluster's active controller first saw the deletion. The grace period begins then.
    pub deleted_at: Option<Timestamp>,
    /// The same in the cluster that deleted it, if this one was restored from its bucket.
    pub inherited_deleted_at: Option<Timestamp>,
    /// Whether its objects are being deleted. It can be restored until then.
    pub is_purging: bool,
}

impl DeletedTopic {
    /// One whose deletion has no time yet.
    pub fn new(topic: SavedTopic, is_purging: bool) -> Self {
        Self { topic, deleted_at: None, inherited_deleted_at: None, is_purging }
    }

    /// When it ceased to exist. Only the group offsets that were saved before that have it.
    pub fn ended_at(&self) -> Option<Timestamp> {
        self.inherited_deleted_at.or(self.deleted_at)
    }

    /// All of them, in the order of their ids. Unreadable ones are neither purged nor restored.
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = Self> {
        entries(image, DELETED).filter_map(|(_, value)| Self::parse(value))
    }

    /// The ids of all of them, including the unreadable ones.
    pub fn ids(image: &MetadataImage) -> impl Iterator<Item = Uuid> {
        entries(image, DELETED).filter_map(|(id, _)| Uuid::parse(id))
    }

    pub(super) fn parse(value: &str) -> Option<Self> {
        let json: Value = serde_json::from_str(value).ok()?;
        Some(Self {
            topic: SavedTopic::from_json(&json)?,
            deleted_at: json["deleted_at"].as_i64().map(Timestamp),
            inherited_deleted_at: json["inherited_deleted_at"].as_i64().map(Timestamp),
            is_purging: json["purging"].as_bool()?,
        })
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        topic_record(DELETED, &self.topic, |json| {
            json["deleted_at"] = json!(self.deleted_at.map(|at| at.0));
            if let Some(at) = self.inherited_deleted_at {
                json["inherited_deleted_at"] = json!(at.0);
            }
            json["purging"] = json!(self.is_purging);
        })
    }

    pub(crate) fn removal(topic_id: Uuid) -> MetadataRecord {
        BUCKET.text_record(&format!("{DELETED}{topic_id}"), None)
    }
}

/// The entry for a topic under a prefix, with the fields that `complete` adds.
pub(super) fn topic_record(
    prefix: &str,
    topic: &SavedTopic,
    complete: impl Fn(&mut Value),
) -> MetadataRecord {
    let encode = |topic: &SavedTopic| {
        let mut json = topic.to_json();
        complete(&mut json);
        json.to_string()
    };
    let mut text = encode(topic);
    if text.len() > MAX_VALUE_BYTES {
        // A deletion must succeed. Only padding makes a valid setting this long.
        let mut topic = topic.clone();
        topic.overrides.retain(|_, value| value.len() <= 100);
        text = encode(&topic);
    }
    BUCKET.text_record(&format!("{prefix}{}", topic.id), Some(&text))
}

/// The topics that have too few replicas because there were too few brokers when they were restored
/// or created, with the number that they want.
pub fn missing_replicas(image: &MetadataImage) -> impl Iterator<Item = (Uuid, usize)> {
    let restored = entries(image, REPLICAS);
    let restored = restored.filter_map(|(id, value)| Some((Uuid::parse(id)?, value.parse().ok()?)));
    restored.chain(growth::growing_topics(image))
}

/// The record that removes a topic from [`missing_replicas`], if it is there.
pub(crate) fn forget_missing_replicas(
    image: &MetadataImage,
    topic_id: Uuid,
) -> Option<MetadataRecord> {
    if growth::is_growing(image, topic_id) {
        return Some(growth::growth_record(topic_id, None));
    }
    BUCKET.text(image, &format!("{REPLICAS}{topic_id}")).map(|_| replicas_record(topic_id, None))
}

/// Sets or removes a restored topic's entry in [`missing_replicas`].
pub(crate) fn replicas_record(topic_id: Uuid, factor: Option<usize>) -> MetadataRecord {
    BUCKET.json_record(&format!("{REPLICAS}{topic_id}"), factor)
}

/// The metadata offset of the last change to which topics are tiered and how long they keep their
/// records; −1 without any. Earlier metadata could delete records that the cluster needs.
pub fn settings_revision(image: &MetadataImage) -> Offset {
    let value = BUCKET.text(image, REVISION);
    // If it is unreadable, the latest record may have been that change.
    value.map_or(Offset::NONE, |it| it.parse().map_or(image.offset(), Offset))
}

pub(crate) fn revision_record(offset: Offset) -> MetadataRecord {
    BUCKET.text_record(REVISION, Some(&offset.to_string()))
}

/// A switch-off of tiering whose topic may still have records in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PendingSwitchOff {
    pub topic_id: Uuid,
    /// Its metadata offset, which distinguishes it from a later one.
    pub offset: Offset,
}

impl PendingSwitchOff {
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = Self> {
        entries(image, SWITCHED_OFF_KEY).filter_map(|(id, _)| Self::of(image, Uuid::parse(id)?))
    }

    pub fn of(image: &MetadataImage, topic_id: Uuid) -> Option<Self> {
        let value = BUCKET.text(image, &Self::key(topic_id))?;
        // An unreadable one is pending until the bucket proves otherwise.
        (!ENDED.contains(&value))
            .then(|| Self { topic_id, offset: value.parse().map_or(Offset::NONE, Offset) })
    }

    pub(crate) fn record(self) -> MetadataRecord {
        BUCKET.text_record(&Self::key(self.topic_id), Some(&self.offset.to_string()))
    }

    pub(crate) fn completion(self) -> MetadataRecord {
        BUCKET.text_record(&Self::key(self.topic_id), Some(DONE))
    }

    pub(crate) fn removal(topic_id: Uuid) -> MetadataRecord {
        BUCKET.text_record(&Self::key(topic_id), None)
    }

    fn key(topic_id: Uuid) -> String {
        format!("{SWITCHED_OFF_KEY}{topic_id}")
    }
}

pub(crate) fn list_unreadable(image: &MetadataImage, found: &mut Vec<UnreadableEntry>) {
    for (key, value) in BUCKET.entries(image) {
        let (kind, id) = key.split_at(key.find('.').map_or(key.len(), |dot| dot + 1));
        let description = match kind {
            OWNER if BucketOwner::parse(value).is_none() => "the owner of the bucket",
            REVISION if value.parse::<i64>().is_err() => "the revision of the tiering settings",
            DELETED if DeletedTopic::parse(value).is_none() => "a deleted topic in the bucket",
            REPLICAS if value.parse::<usize>().is_err() => "a replication factor to restore",
            SWITCHED_OFF_KEY if !ENDED.contains(&value) && value.parse::<i64>().is_err() => {
                "a switch-off of tiering"
            }
            _ => continue,
        };
        found.push(UnreadableEntry::of_topic(description, id));
    }
}

pub(super) fn entries<'a>(
    image: &'a MetadataImage,
    prefix: &'static str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    BUCKET.entries(image).filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}
