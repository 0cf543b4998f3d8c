//! Saves and loads the offsets of groups: one object for each group coordinator, in a folder for
//! each kind of group and each owner of the bucket.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::tier::{BucketOwner, Checkpoints, SavedOffset};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex};

use crate::error::{StoreErrorKind, TierError};
use crate::format::backup;
use crate::layout::{GroupKind, LETTER_NOTES, LETTER_NOTES_BIT, offsets_folder};
use crate::store::{Condition, Store};

/// The offsets that a restore has taken over, until the new cluster has saved its own.
const INHERITED: &str = "inherited";

/// Replaces the offsets of a coordinator, unless a later leader of its partition has saved some.
pub async fn save_offsets(
    store: &dyn Store,
    owner: BucketOwner,
    (kind, coordinator): (GroupKind, PartitionIndex),
    epoch: LeaderEpoch,
    offsets: &[SavedOffset],
) -> Result<(), TierError> {
    let key = format!("{}/{coordinator}", offsets_folder(owner, kind));
    let condition = match store.get(&key).await {
        Ok((bytes, version)) => match backup::decode_offsets(&key, &bytes) {
            Ok((stored, _)) if stored > epoch => return Ok(()),
            Ok((stored, saved)) if stored == epoch && saved == offsets => return Ok(()),
            _ => Condition::Unchanged(version),
        },
        Err(error) if error.kind != StoreErrorKind::NotFound => return Err(error.into()),
        Err(_) if offsets.is_empty() => return Ok(()),
        Err(_) => Condition::Absent,
    };
    store.put(&key, vec![backup::encode_offsets(epoch, offsets)], condition).await?;
    Ok(())
}

/// Deletes the offsets of earlier owners. Call it when `owner` has saved all of its own.
pub async fn delete_stale_offsets(store: &dyn Store, owner: BucketOwner) -> Result<(), TierError> {
    let mut keys = Vec::new();
    for kind in GroupKind::ALL {
        keys.push(format!("{}/{INHERITED}", offsets_folder(owner, kind)));
        for name in store.list(kind.folder()).await?.folders {
            let incarnation = name.split_once('-').and_then(|(it, _)| it.parse::<u32>().ok());
            if incarnation.is_some_and(|incarnation| incarnation < owner.incarnation) {
                let folder = format!("{}/{name}", kind.folder());
                let objects = store.list(&folder).await?.objects;
                keys.extend(objects.iter().map(|(name, _)| format!("{folder}/{name}")));
            }
        }
    }
    Ok(store.delete(&keys).await?)
}

pub(super) async fn save_inherited(
    store: &dyn Store,
    owner: BucketOwner,
    kind: GroupKind,
    offsets: &[SavedOffset],
) -> Result<(), TierError> {
    let key = format!("{}/{INHERITED}", offsets_folder(owner, kind));
    let parts = vec![backup::encode_offsets(LeaderEpoch::NONE, offsets)];
    store.put(&key, parts, Condition::Always).await?;
    Ok(())
}

pub async fn stored_coordinators(
    store: &dyn Store,
    owner: BucketOwner,
    kind: GroupKind,
) -> Result<BTreeSet<PartitionIndex>, TierError> {
    let objects = store.list(&offsets_folder(owner, kind)).await?.objects;
    Ok(objects.iter().filter_map(|(name, _)| name.parse().ok()).map(PartitionIndex).collect())
}

/// Describes the objects with offsets that brokers have noted, and that do not exist.
pub(super) async fn find_lost_offsets(
    store: &dyn Store,
    owner: BucketOwner,
    checkpoints: &Checkpoints,
) -> Result<Vec<String>, TierError> {
    let mut lost = Vec::new();
    for kind in GroupKind::ALL {
        let stored = stored_coordinators(store, owner, kind).await?;
        for index in checkpoints.coordinators_with(kind.bit()) {
            if !stored.contains(&index) {
                let folder = offsets_folder(owner, kind);
                lost.push(format!("the offsets of some groups: {folder}/{index} is missing"));
            }
        }
        let (notes_kind, index) = LETTER_NOTES;
        let has_notes = !checkpoints.coordinators_with(LETTER_NOTES_BIT).is_empty();
        if kind == notes_kind && has_notes && !stored.contains(&index) {
            let folder = offsets_folder(owner, kind);
            lost.push(format!("which dead letters were sent back: {folder}/{index} is missing"));
        }
    }
    Ok(lost)
}

/// Describes the lost and damaged objects among the offsets of an owner.
pub async fn verify_offsets(
    store: &dyn Store,
    owner: BucketOwner,
    checkpoints: &Checkpoints,
) -> Result<Vec<String>, TierError> {
    let mut damage = find_lost_offsets(store, owner, checkpoints).await?;
    for kind in GroupKind::ALL {
        load_offsets(store, owner, kind, &mut damage).await?;
    }
    Ok(damage)
}

/// Reads all offsets of an owner. Damaged objects are skipped and added to `missing`.
pub(super) async fn load_offsets(
    store: &dyn Store,
    owner: BucketOwner,
    kind: GroupKind,
    missing: &mut Vec<String>,
) -> Result<Vec<SavedOffset>, TierError> {
    let folder = offsets_folder(owner, kind);
    let mut objects = store.list(&folder).await?.objects;
    objects.sort_by_key(|(name, _)| name != INHERITED);
    let mut latest = BTreeMap::new();
    for (name, _) in objects {
        let key = format!("{folder}/{name}");
        match backup::decode_offsets(&key, &store.get(&key).await?.0) {
            Ok((_, offsets)) => latest.extend(
                offsets.into_iter().map(|it| ((it.group.clone(), it.topic_id, it.partition), it)),
            ),
            Err(error @ TierError::Damaged { .. }) => {
                missing.push(format!("the offsets of some groups: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(latest.into_values().collect())
}
