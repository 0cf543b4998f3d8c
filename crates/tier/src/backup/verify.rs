//! Checks that the bucket holds what its manifests list. It changes nothing, and may run while the
//! cluster does.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use milena_cluster::tier::{Checkpoints, Manifest, ObjectId, TierObject, TierPartition};
use milena_protocol::ids::{PartitionIndex, Timestamp, Uuid};

use crate::error::TierError;
use crate::layout;
use crate::manifests::load_manifest;
use crate::outdated::{is_outdated, outdated_manifest};
use crate::presence::first_lost_object;
use crate::read::TierReader;
use crate::store::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyDepth {
    /// That it exists and is large enough, and that the oldest is not archived. This takes three
    /// requests for each partition.
    Sizes,
    /// Also every checksum. This downloads it.
    Checksums,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionCheck {
    /// `None` if it has none, or if that is damaged.
    pub manifest: Option<Manifest>,
    /// What is damaged or missing. Each text names its object.
    pub damage: Vec<String>,
    /// The number of objects that the manifest does not list: running uploads, or garbage that the
    /// leader has yet to delete.
    pub unlisted_count: usize,
    /// The key under which a restore has kept an unlisted last upload.
    pub kept_upload: Option<String>,
}

impl PartitionCheck {
    /// Counts an outdated manifest as damage.
    pub async fn check_version(
        &mut self,
        store: &dyn Store,
        checkpoints: &Checkpoints,
    ) -> Result<(), TierError> {
        let Some(manifest) = self.manifest.as_ref().filter(|_| self.unlisted_count > 0) else {
            return Ok(());
        };
        let partition = manifest.partition;
        if is_outdated(store, manifest, ready(Ok(checkpoints.end_offset(partition)))).await? {
            self.damage.push(outdated_manifest(partition).to_string());
        }
        Ok(())
    }

    /// The time as of which the partition is complete; −1 if that is unknown or it is damaged.
    pub fn complete_at(&self, checkpoints: &Checkpoints) -> Timestamp {
        let intact = self.manifest.as_ref().filter(|_| self.damage.is_empty());
        intact.map_or(Timestamp::NONE, |manifest| checkpoints.complete_at(manifest))
    }
}

/// The ids of the topics that have a folder, in order.
pub async fn stored_topics(store: &dyn Store) -> Result<Vec<Uuid>, TierError> {
    let folders = store.list(layout::TOPICS).await?.folders;
    let mut ids: Vec<Uuid> = folders.iter().filter_map(|name| Uuid::parse(name)).collect();
    ids.sort();
    Ok(ids)
}

/// The partitions of a topic that have a folder, in order.
pub async fn stored_partitions(
    store: &dyn Store,
    topic_id: Uuid,
) -> Result<Vec<TierPartition>, TierError> {
    let folders = store.list(&layout::topic_folder(topic_id)).await?.folders;
    let indexes = folders.iter().filter_map(|name| name.parse().ok()).filter(|index| *index >= 0);
    let mut partitions: Vec<TierPartition> =
        indexes.map(|index| TierPartition { topic_id, index: PartitionIndex(index) }).collect();
    partitions.sort();
    Ok(partitions)
}

/// Checks a partition.
///
/// # Errors
/// If a request fails, or an object is from a later release. Damage is no error.
pub async fn verify_partition(
    store: &Arc<dyn Store>,
    partition: TierPartition,
    depth: VerifyDepth,
) -> Result<PartitionCheck, TierError> {
    let mut check = PartitionCheck::default();
    let manifest = match load_manifest(&**store, partition, None).await {
        Err(error) if error.is_damage() => {
            check.damage.push(error.to_string());
            return Ok(check);
        }
        result => result?,
    };
    let listing = store.list(&layout::partition_folder(partition)).await?.objects;
    let mut sizes: BTreeMap<ObjectId, u64> = listing
        .iter()
        .filter_map(|(name, bytes)| Some((layout::parse_object_name(name)?, *bytes)))
        .collect();
    let Some(manifest) = manifest else {
        if !sizes.is_empty() && load_manifest(&**store, partition, None).await?.is_none() {
            check.damage.push(format!("{} is missing", layout::manifest_key(partition)));
        }
        return Ok(check);
    };
    let reader = TierReader::new(Arc::clone(store), 0);
    let mut suspects: Vec<(TierObject, String)> = Vec::new();
    for object in &manifest.objects {
        let key = layout::object_key(partition, object.id);
        let fault = match sizes.remove(&object.id) {
            None => format!("{key} is missing"),
            Some(bytes) if bytes < object.total_bytes() => format!("{key} is truncated"),
            Some(_) if depth == VerifyDepth::Sizes => {
                if object.base_offset > manifest.log_start {
                    continue;
                }
                match first_lost_object(&**store, partition, &[*object]).await? {
                    Some((_, error)) => error.to_string(),
                    None => continue,
                }
            }
            Some(_) => match reader.verify(partition, object).await {
                Ok(()) => continue,
                Err(error) if error.is_damage() || error.is_denied() => error.to_string(),
                Err(error) => return Err(error),
            },
        };
        suspects.push((*object, fault));
    }
    if !suspects.is_empty() {
        // The leader may have expired or replaced objects meanwhile.
        let current =
            load_manifest(&**store, partition, Some(&manifest)).await?.unwrap_or_default();
        for (object, fault) in suspects {
            if current.objects_from(object.base_offset).first().is_some_and(|it| it.id == object.id)
            {
                let last_offset = object.end_offset.plus(-1);
                check
                    .damage
                    .push(format!("offsets {} to {last_offset}: {fault}", object.base_offset));
            }
        }
    }
    sizes.retain(|id, _| manifest.pages.iter().all(|page| page.id != *id));
    check.unlisted_count = sizes.len();
    check.manifest = Some(manifest);
    Ok(check)
}

/// Describes a partition of a tiered topic that has left no trace in the bucket.
pub fn missing_manifest(partition: TierPartition) -> String {
    let key = layout::manifest_key(partition);
    format!("{key} is missing: the partition was deleted from the bucket, or is not uploaded yet")
}
