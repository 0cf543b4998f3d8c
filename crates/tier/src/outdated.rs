//! Finds out whether an earlier version of a manifest has been put back. Such a manifest counts as
//! damaged, and must not be claimed: the claim would turn the later objects into garbage.

use std::collections::BTreeSet;

use milena_cluster::tier::{
    Change, FoundObject, Manifest, ObjectId, TierObject, TierPartition, Writer,
};
use milena_protocol::ids::{Offset, Timestamp};

use crate::error::{StoreErrorKind, TierError};
use crate::format::{found_object, manifest};
use crate::layout;
use crate::manifests::{load_manifest, load_versioned};
use crate::presence::object_sizes;
use crate::store::{Condition, Store};

/// How many of the newest unlisted objects are read. The retries of an upload count as one.
const MAX_SAMPLES: usize = 8;

/// What the objects in its folder say about a stored manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManifestAge {
    Current,
    /// This object may continue it, and has no copy yet. Either its commit has failed, or a later
    /// manifest has listed it.
    InDoubt(ObjectId),
    Outdated,
}

/// Whether the bucket shows that the stored `manifest` had a successor. `reached_end` is an end
/// that the partition's manifest is known to have had, and is awaited only if it can matter.
pub async fn is_outdated(
    store: &dyn Store,
    manifest: &Manifest,
    reached_end: impl Future<Output = Result<Offset, TierError>>,
) -> Result<bool, TierError> {
    Ok(manifest_age(store, manifest, reached_end).await? == ManifestAge::Outdated)
}

/// Like [`is_outdated`], but also finds an object that may have been committed.
pub async fn manifest_age(
    store: &dyn Store,
    manifest: &Manifest,
    reached_end: impl Future<Output = Result<Offset, TierError>>,
) -> Result<ManifestAge, TierError> {
    let partition = manifest.partition;
    let listing = store.list(&layout::partition_folder(partition)).await?;
    let sizes = object_sizes(&listing);
    let later = manifest.later_objects(sizes.keys().copied().collect());
    let Some(newest) = later.first() else { return Ok(ManifestAge::Current) };
    let names = || listing.objects.iter().map(|(name, _)| name.as_str());
    let is_marked = names().any(|it| layout::parse_outdated_name(it) == Some(manifest.sequence));
    // A cut has lowered the end since it was reached.
    let was_cut = names().any(|it| layout::parse_kept_name(it).is_some());
    if !is_marked && newest.generation == manifest.generation {
        let (mut first_offsets, mut appended) = (BTreeSet::new(), None);
        for id in &later {
            let first = match store.get_range(&layout::object_key(partition, *id), 0..8).await {
                Ok(head) => found_object::first_offset(&head),
                Err(error) if error.kind == StoreErrorKind::NotFound => None,
                Err(error) => return Err(error.into()),
            };
            // An upload that was damaged on its way can seem to start later than its retry.
            let is_news = |it| it > manifest.end_offset && !first_offsets.contains(&it);
            if first.is_some_and(is_news) && !is_intact(store, partition, *id).await? {
                continue;
            }
            // A trim can leave the end of an empty manifest within a batch.
            let may_continue = |it| it >= manifest.end_offset || manifest.objects.is_empty();
            appended = appended.or(first.is_some_and(may_continue).then_some(*id));
            first_offsets.extend(first);
            if first_offsets.len() == MAX_SAMPLES {
                break;
            }
        }
        let reached_end = if was_cut { Offset::ZERO } else { reached_end.await? };
        if !manifest.lacks_commits(&first_offsets, reached_end, |id| sizes.contains_key(&id)) {
            let mut copies = names().filter_map(layout::parse_unlisted_copy_name);
            let uncopied = appended.filter(|id| copies.all(|(copied, _)| copied != *id));
            return Ok(uncopied.map_or(ManifestAge::Current, ManifestAge::InDoubt));
        }
    }
    // Its writer may have committed meanwhile.
    let current = load_manifest(store, partition, Some(manifest)).await?;
    let is_unchanged = current.is_some_and(|current| current.sequence == manifest.sequence);
    Ok(if is_unchanged { ManifestAge::Outdated } else { ManifestAge::Current })
}

async fn is_intact(
    store: &dyn Store,
    partition: TierPartition,
    id: ObjectId,
) -> Result<bool, TierError> {
    let key = layout::object_key(partition, id);
    let bytes = match store.get(&key).await {
        Err(error) if error.kind == StoreErrorKind::NotFound => return Ok(false),
        found => found?.0,
    };
    Ok(!matches!(found_object::decode(&key, id, &bytes), Err(TierError::Damaged { .. })))
}

/// Commits the object of [`ManifestAge::InDoubt`] in the name of its writer, if it is intact and
/// ends after `used_end`, so that its offsets are not used again. Returns whether it did.
///
/// Only stable records are uploaded, and a commit can take effect at any time before the next
/// claim, so this is safe whether or not the writer has committed it. Records without a timestamp
/// count as written at `uploaded_at`.
pub async fn commit_unlisted(
    store: &dyn Store,
    (stored, id): (&Manifest, ObjectId),
    used_end: Offset,
    uploaded_at: Timestamp,
) -> Result<bool, TierError> {
    let key = layout::object_key(stored.partition, id);
    let bytes = match store.get(&key).await {
        Err(error) if error.kind == StoreErrorKind::NotFound => return Ok(false),
        found => found?.0,
    };
    let Ok(Some(FoundObject { entry, epochs, .. })) = found_object::decode(&key, id, &bytes) else {
        return Ok(false);
    };
    // Without the producer state, its open transactions are unknown.
    if entry.producers_bytes == 0 || entry.end_offset <= used_end.max(stored.end_offset) {
        return Ok(false);
    }
    let max_timestamp = if entry.max_timestamp.0 < 0 { uploaded_at } else { entry.max_timestamp };
    let objects = vec![TierObject { base_offset: stored.end_offset, max_timestamp, ..entry }];
    let writer = Writer { fence: stored.fence, id: stored.writer_id };
    let Ok(Some(next)) = stored.apply(writer, &Change::Append { objects, epochs }) else {
        return Ok(false);
    };
    let current = load_versioned(store, stored.partition, Some(stored)).await?;
    let Some((_, version)) = current.filter(|(it, _)| it == stored) else { return Ok(false) };
    let key = layout::manifest_key(stored.partition);
    match store.put(&key, vec![manifest::encode(&next)], Condition::Unchanged(version)).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind == StoreErrorKind::Conflict => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Copies the object of [`ManifestAge::InDoubt`] before a claim turns it into garbage, unless the
/// log has its records, which it does below `held_end`. Returns the key of the copy, which without
/// `until` stays for an operator to delete.
pub async fn keep_unlisted(
    store: &dyn Store,
    (partition, id): (TierPartition, ObjectId),
    held_end: Offset,
    until: Option<Timestamp>,
) -> Result<Option<String>, TierError> {
    let key = layout::object_key(partition, id);
    let bytes = match store.get(&key).await {
        Err(error) if error.kind == StoreErrorKind::NotFound => return Ok(None),
        found => found?.0,
    };
    let found = found_object::decode(&key, id, &bytes);
    if matches!(found, Ok(Some(found)) if found.entry.end_offset <= held_end) {
        return Ok(None);
    }
    let copy = match until {
        Some(until) => layout::unlisted_copy_key(partition, id, until),
        None => key + layout::UNUSED_COPY,
    };
    store.put(&copy, vec![bytes], Condition::Always).await?;
    Ok(Some(copy))
}

/// Records that a manifest [`is_outdated`], because the evidence may not last: brokers replace
/// their checkpoints, and a restore leaves their disks behind.
pub async fn mark_outdated(store: &dyn Store, outdated: &Manifest) -> Result<(), TierError> {
    let key = layout::outdated_manifest_key(outdated.partition, outdated.sequence);
    match store.put(&key, vec![manifest::encode(outdated)], Condition::Absent).await {
        Err(error) if error.kind != StoreErrorKind::Conflict => Err(error.into()),
        _ => Ok(()),
    }
}

pub fn outdated_manifest(partition: TierPartition) -> TierError {
    let reason = "it is an earlier version, which lacks later objects; put back its last version, \
                  or run `milena tier rebuild`";
    TierError::damaged(&layout::manifest_key(partition), reason)
}
