//! Finds out whether an earlier version of a manifest has been put back. Such a manifest counts as
//! damaged, and must not be claimed: the claim would turn the later objects into garbage.

use std::collections::BTreeSet;

use milena_cluster::tier::{Manifest, TierPartition};
use milena_protocol::ids::Offset;

use crate::error::{StoreErrorKind, TierError};
use crate::format::{found_object, manifest};
use crate::layout;
use crate::manifests::load_manifest;
use crate::presence::object_sizes;
use crate::store::{Condition, Store};

/// How many of the newest unlisted objects are read.
const MAX_SAMPLES: usize = 8;

/// Whether the bucket shows that the stored `manifest` had a successor. `reached_end` is an end
/// that the partition's manifest is known to have had, and is awaited only if it can matter.
///
/// # Errors
/// If a request fails.
pub async fn is_outdated(
    store: &dyn Store,
    manifest: &Manifest,
    reached_end: impl Future<Output = Result<Offset, TierError>>,
) -> Result<bool, TierError> {
    let partition = manifest.partition;
    let listing = store.list(&layout::partition_folder(partition)).await?;
    let sizes = object_sizes(&listing);
    let later = manifest.later_objects(sizes.keys().copied().collect());
    let Some(newest) = later.first() else { return Ok(false) };
    let names = || listing.objects.iter().map(|(name, _)| name.as_str());
    let is_marked = names().any(|it| layout::parse_outdated_name(it) == Some(manifest.sequence));
    // A cut has lowered the end since it was reached.
    let was_cut = names().any(|it| layout::parse_kept_name(it).is_some());
    if !is_marked && newest.generation == manifest.generation {
        let mut first_offsets = BTreeSet::new();
        for id in later.iter().take(MAX_SAMPLES) {
            match store.get_range(&layout::object_key(partition, *id), 0..8).await {
                Ok(head) => first_offsets.extend(found_object::first_offset(&head)),
                Err(error) if error.kind == StoreErrorKind::Unavailable => return Err(error.into()),
                Err(_) => {}
            }
        }
        let reached_end = if was_cut { Offset::ZERO } else { reached_end.await? };
        if !manifest.lacks_commits(&first_offsets, reached_end, |id| sizes.contains_key(&id)) {
            return Ok(false);
        }
    }
    // Its writer may have committed meanwhile.
    let current = load_manifest(store, partition, Some(manifest)).await?;
    Ok(current.is_some_and(|current| current.sequence == manifest.sequence))
}

/// Records that a manifest [`is_outdated`], because the evidence may not last: brokers replace
/// their checkpoints, and a restore leaves their disks behind.
///
/// # Errors
/// If the request fails.
pub async fn mark_outdated(store: &dyn Store, outdated: &Manifest) -> Result<(), TierError> {
    let key = layout::outdated_manifest_key(outdated.partition, outdated.sequence);
    match store.put(&key, vec![manifest::encode(outdated)], Condition::Absent).await {
        Err(error) if error.kind != StoreErrorKind::Conflict => Err(error.into()),
        _ => Ok(()),
    }
}

/// The error for a manifest that [`is_outdated`].
#[must_use]
pub fn outdated_manifest(partition: TierPartition) -> TierError {
    let reason = "it is an earlier version, which lacks later objects; put back its last version, \
                  or run `milena tier rebuild`";
    TierError::damaged(&layout::manifest_key(partition), reason)
}
