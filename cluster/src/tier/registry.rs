//! What the cluster's metadata holds about the bucket, in the private resource [`BUCKET`].
//!
//! | key | value |
//! |---|---|
//! | `owner` | the [`BucketOwner`], as `incarnation:id` |
//! | `unused` | present until the owner has saved its metadata in a bucket for the first time |
//! | `failure` | why the active controller cannot do its work in the bucket |
//! | `deleted.<topic id>` | a [`DeletedTopic`] whose objects still exist, as JSON |
//! | `off.<topic id>` | present once the topic's tiering has been switched off |
//! | `replicas.<topic id>` | the replication factor that a restored topic has yet to regain |

use milena_protocol::ids::{Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use serde_json::{Value, json};

use super::saved_topic::SavedTopic;
use crate::configs::{BUCKET_OWNER_KEY, SWITCHED_OFF_KEY};
use crate::metadata::image::MetadataImage;
use crate::metadata::private::BUCKET;

pub(super) const DELETED: &str = "deleted.";
const OWNER: &str = BUCKET_OWNER_KEY;
const UNUSED: &str = "unused";
const FAILURE: &str = "failure";
const REPLICAS: &str = "replicas.";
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
    /// This cluster, once it has used a bucket.
    pub fn of(image: &MetadataImage) -> Option<Self> {
        let (incarnation, id) = BUCKET.text(image, OWNER)?.split_once(':')?;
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

/// Why the active controller cannot do its work in the bucket. It is in the metadata because health
/// checks reach only brokers.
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
    /// When the active controller first saw the deletion.
    pub deleted_at: Option<Timestamp>,
    /// Whether its objects are being deleted. It can be restored until then.
    pub is_purging: bool,
}

impl DeletedTopic {
    /// All of them, in the order of their ids.
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = Self> {
        entries(image, DELETED).filter_map(|(_, value)| {
            let json: Value = serde_json::from_str(value).ok()?;
            Some(Self {
                topic: SavedTopic::from_json(&json)?,
                deleted_at: json["deleted_at"].as_i64().map(Timestamp),
                is_purging: json["purging"].as_bool()?,
            })
        })
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        let encode = |topic: &SavedTopic| {
            let mut json = topic.to_json();
            json["deleted_at"] = json!(self.deleted_at.map(|at| at.0));
            json["purging"] = json!(self.is_purging);
            json.to_string()
        };
        let mut text = encode(&self.topic);
        if text.len() > MAX_VALUE_BYTES {
            // The deletion must succeed. Only padding makes a valid setting this long.
            let mut topic = self.topic.clone();
            topic.overrides.retain(|_, value| value.len() <= 100);
            text = encode(&topic);
        }
        BUCKET.text_record(&format!("{DELETED}{}", self.topic.id), Some(&text))
    }

    pub(crate) fn removal(topic_id: Uuid) -> MetadataRecord {
        BUCKET.text_record(&format!("{DELETED}{topic_id}"), None)
    }
}

/// The restored topics that had more replicas than there were brokers, with that number.
pub fn missing_replicas(image: &MetadataImage) -> impl Iterator<Item = (Uuid, usize)> {
    entries(image, REPLICAS).filter_map(|(id, value)| Some((Uuid::parse(id)?, value.parse().ok()?)))
}

/// Sets or removes a topic's entry in [`missing_replicas`].
pub(crate) fn replicas_record(topic_id: Uuid, factor: Option<usize>) -> MetadataRecord {
    BUCKET.json_record(&format!("{REPLICAS}{topic_id}"), factor)
}

/// Sets or removes the note that a topic's tiering has been switched off.
pub(crate) fn switched_off_record(topic_id: Uuid, is_noted: bool) -> MetadataRecord {
    BUCKET.json_record(&format!("{SWITCHED_OFF_KEY}{topic_id}"), is_noted.then_some(true))
}

fn entries<'a>(
    image: &'a MetadataImage,
    prefix: &'static str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    BUCKET.entries(image).filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}
