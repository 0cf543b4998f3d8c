//! Loads the offsets of groups for a restore, and saves those that have no versions. There is a
//! folder for each kind of group and each owner of the bucket.

use std::collections::BTreeSet;

use milena_cluster::backup::{CoordinatorOffsets, Horizon, RestoredOffsets, UndatedOffsets};
use milena_cluster::tier::{BucketOwner, Checkpoints, SavedCluster, SavedOffset};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Timestamp};

use super::metadata::unless_missing;
use super::offset_versions::{
    by_coordinator, earlier_folders, list_versions, load_horizon, load_version, split_unversioned,
};
use crate::error::{StoreErrorKind, TierError};
use crate::format::backup;
use crate::layout::{GroupKind, LETTER_NOTES, LETTER_NOTES_BIT, offsets_folder};
use crate::store::{Condition, Store};

/// The offsets that a restore has taken over, until the new cluster has saved its own.
const INHERITED: &str = "inherited";
/// A running cluster can delete a version between its listing and its reading.
const LOAD_ATTEMPTS: usize = 3;

/// Replaces the unversioned offsets of a coordinator, unless a later leader has saved some.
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

/// Deletes the offsets of earlier owners, except their versions, which stay for the grace period.
/// Call it when `owner` has saved all of its own.
pub async fn delete_stale_offsets(store: &dyn Store, owner: BucketOwner) -> Result<(), TierError> {
    let mut keys = Vec::new();
    for kind in GroupKind::ALL {
        keys.push(format!("{}/{INHERITED}", offsets_folder(owner, kind)));
        for folder in earlier_folders(store, owner, kind).await? {
            let objects = store.list(&folder).await?.objects;
            keys.extend(objects.iter().map(|(name, _)| format!("{folder}/{name}")));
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
    let versions = list_versions(store, &offsets_folder(owner, kind)).await?;
    Ok(versions.iter().map(|(version, _)| version.coordinator).collect())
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

/// Describes the lost and damaged objects among the offsets that a restore would read.
pub async fn verify_offsets(
    store: &dyn Store,
    cluster: &SavedCluster,
    checkpoints: &Checkpoints,
) -> Result<Vec<String>, TierError> {
    let mut damage = find_lost_offsets(store, cluster.owner, checkpoints).await?;
    for kind in GroupKind::ALL {
        damage.extend(load_offsets(store, cluster, checkpoints, kind, None).await?.damage);
    }
    Ok(damage)
}

pub(super) struct LoadedOffsets {
    pub(super) restored: RestoredOffsets,
    pub(super) horizon: Option<Timestamp>,
    /// Whether some are [`UndatedOffsets`].
    pub(super) has_undated: bool,
    pub(super) damage: Vec<String>,
}

/// Reads the offsets for a restore. A damaged version is replaced by the one before it.
pub(super) async fn load_offsets(
    store: &dyn Store,
    cluster: &SavedCluster,
    checkpoints: &Checkpoints,
    kind: GroupKind,
    choice: Option<UndatedOffsets>,
) -> Result<LoadedOffsets, TierError> {
    for _ in 1..LOAD_ATTEMPTS {
        match try_load(store, cluster, checkpoints, kind, choice).await {
            Err(error) if error.is_not_found() => {}
            result => return result,
        }
    }
    try_load(store, cluster, checkpoints, kind, choice).await
}

async fn try_load(
    store: &dyn Store,
    cluster: &SavedCluster,
    checkpoints: &Checkpoints,
    kind: GroupKind,
    choice: Option<UndatedOffsets>,
) -> Result<LoadedOffsets, TierError> {
    let folder = offsets_folder(cluster.owner, kind);
    let versions = list_versions(store, &folder).await?;
    // After the listing, so that it is not older than the one by which versions were deleted.
    let stored = load_horizon(store, cluster.owner).await?.0.and_then(|it| it.at);
    let horizon = Horizon::default().advance(stored, checkpoints, &cluster.metadata.topics);
    let (mut inherited, mut coordinators, mut damage) = (Vec::new(), Vec::new(), Vec::new());
    let mut unless_damaged = |loaded| match loaded {
        Err(error @ TierError::Damaged { .. }) => {
            damage.push(format!("the offsets of some groups: {error}"));
            Ok(None)
        }
        loaded => loaded.map(Some),
    };
    let key = format!("{folder}/{INHERITED}");
    if let Some((bytes, _)) = unless_missing(store.get(&key).await)? {
        let decoded = backup::decode_offsets(&key, &bytes).map(|(_, offsets)| offsets);
        inherited = unless_damaged(decoded)?.unwrap_or_default();
    }
    for own in by_coordinator(&versions) {
        let (unversioned, own) = split_unversioned(own);
        let are_notes = unversioned.is_some_and(|it| it.coordinator == LETTER_NOTES.1);
        let mut found = CoordinatorOffsets { are_notes, ..CoordinatorOffsets::default() };
        for (version, _) in own.iter().rev() {
            let slot = match version.is_restorable(horizon) {
                true => &mut found.restorable,
                false => &mut found.pending,
            };
            if slot.is_none() {
                *slot = unless_damaged(load_version(store, &folder, *version).await)?;
            }
            if found.restorable.is_some() {
                break;
            }
        }
        if let Some(version) = unversioned.filter(|_| found.needs_unversioned(&cluster.metadata)) {
            found.unversioned = unless_damaged(load_version(store, &folder, version).await)?;
        }
        coordinators.push(found);
    }
    let has_undated = coordinators.iter().any(CoordinatorOffsets::is_undated);
    let restored = RestoredOffsets::choose(inherited, coordinators, choice);
    Ok(LoadedOffsets { restored, horizon, has_undated, damage })
}
