//! Saves and loads the cluster's metadata. The object names its owner, and only that cluster
//! replaces it.

use std::time::Duration;

use milena_cluster::tier::{BucketOwner, SavedCluster};

use super::verify::{stored_partitions, stored_topics};
use crate::error::{StoreError, StoreErrorKind, TierError};
use crate::format::backup;
use crate::layout::{self, GroupKind, METADATA};
use crate::store::{Condition, Store};

/// A cluster's first leaders start while its controller saves the metadata for the first time.
const FIRST_SAVE_PAUSES: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(100), Duration::from_secs(1)];

/// Reads the saved metadata; `None` if there is none.
///
/// # Errors
/// If the request fails, or the object is damaged or from a later release.
pub async fn load_cluster(store: &dyn Store) -> Result<Option<SavedCluster>, TierError> {
    Ok(load_for_update(store).await?.0)
}

/// Whether [`save_cluster`] may write to a bucket that has nothing of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyBucket {
    Adopt,
    /// For a cluster that has saved something before. It may be a mount point without its file
    /// system, where records would vanish when that returns.
    Reject,
}

/// Replaces the saved metadata, also if it is this cluster's and damaged or lost.
///
/// # Errors
/// [`TierError::Configuration`] if the bucket is not this cluster's, or has later metadata.
pub async fn save_cluster(
    store: &dyn Store,
    cluster: &SavedCluster,
    empty: EmptyBucket,
) -> Result<(), TierError> {
    replace(store, cluster, save_condition(store, cluster, empty).await?).await
}

/// Like [`save_cluster`], but replaces nothing, and so needs no token.
///
/// # Errors
/// Also if the bucket has this cluster's metadata.
pub async fn create_cluster(
    store: &dyn Store,
    cluster: &SavedCluster,
    empty: EmptyBucket,
) -> Result<(), TierError> {
    save_condition(store, cluster, empty).await?;
    replace(store, cluster, Condition::Absent).await
}

/// Checks that the metadata may be saved, and returns the condition under which that holds.
async fn save_condition(
    store: &dyn Store,
    cluster: &SavedCluster,
    empty: EmptyBucket,
) -> Result<Condition, TierError> {
    if cluster.owner.is_substitute() {
        let reason = "this node cannot read the owner of the bucket in the metadata; upgrade it if \
                      a later release has written that";
        return Err(TierError::Configuration(reason.to_owned()));
    }
    let Some((bytes, version)) = unless_missing(store.get(METADATA).await)? else {
        if empty == EmptyBucket::Reject && !has_traces_of(store, cluster).await? {
            let reason = "the bucket has nothing of what this cluster has saved; mount it or \
                          correct milena.tier.url, or set milena.tier.overwrite.bucket=true to \
                          fill it again";
            return Err(TierError::Configuration(reason.to_owned()));
        }
        return Ok(Condition::Absent);
    };
    let range = backup::OWNER_RANGE.start as usize..backup::OWNER_RANGE.end as usize;
    let is_ours = bytes.get(range).is_some_and(|it| backup::names_owner(it, cluster.owner));
    match backup::decode_cluster(METADATA, &bytes) {
        Ok(stored) if stored.owner != cluster.owner => Err(foreign_bucket(&stored)),
        Ok(stored) if stored.metadata_offset > cluster.metadata_offset => {
            Err(TierError::Configuration(format!(
                "the bucket has later metadata (offset {}) than this controller (offset {})",
                stored.metadata_offset, cluster.metadata_offset
            )))
        }
        Err(TierError::Damaged { key, reason }) if !is_ours => {
            let reason = format!("{reason}; delete it if the bucket is this cluster's");
            Err(TierError::Damaged { key, reason })
        }
        Ok(_) | Err(TierError::Damaged { .. }) => Ok(Condition::Unchanged(version)),
        Err(error) => Err(error),
    }
}

/// Whether the bucket has group offsets or a manifest of this cluster. Both are created only after
/// [`check_owner`], unlike other objects.
async fn has_traces_of(store: &dyn Store, cluster: &SavedCluster) -> Result<bool, TierError> {
    if !store
        .list(&layout::offsets_folder(cluster.owner, GroupKind::Consumer))
        .await?
        .objects
        .is_empty()
    {
        return Ok(true);
    }
    let stored = stored_topics(store).await?;
    for topic in cluster.metadata.topics.iter().filter(|it| stored.binary_search(&it.id).is_ok()) {
        for partition in stored_partitions(store, topic.id).await? {
            let objects = store.list(&layout::partition_folder(partition)).await?.objects;
            if objects.iter().any(|(name, _)| name == layout::MANIFEST) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Checks that the bucket has the metadata of this cluster. A node with a wrong URL, or of a
/// cluster that a restore has replaced, must not put records where no restore would find them.
///
/// # Errors
/// [`TierError::Configuration`] if it has none or another's, [`TierError::Damaged`] if damaged
/// metadata does not name this owner, and any other if a request fails.
pub async fn check_owner(store: &dyn Store, owner: BucketOwner) -> Result<(), TierError> {
    for pause in FIRST_SAVE_PAUSES {
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        match unless_missing(store.get_range(METADATA, backup::OWNER_RANGE).await)? {
            None => {}
            Some(bytes) if backup::names_owner(&bytes, owner) => return Ok(()),
            Some(_) => match load_cluster(store).await? {
                Some(stored) if stored.owner != owner => return Err(foreign_bucket(&stored)),
                Some(_) => return Ok(()),
                None => {}
            },
        }
    }
    Err(TierError::Configuration(format!(
        "{METADATA} is not in the bucket; it must be mounted, and milena.tier.url must be the same \
         on all nodes"
    )))
}

fn foreign_bucket(stored: &SavedCluster) -> TierError {
    TierError::Configuration(format!(
        "the bucket belongs to another cluster ({}, restored {} times); set milena.tier.url to a \
         prefix of this cluster's own, or start from the bucket with `milena restore`",
        stored.cluster_id, stored.owner.incarnation
    ))
}

/// Returns the saved metadata, and the condition that holds while it is unchanged.
pub(super) async fn load_for_update(
    store: &dyn Store,
) -> Result<(Option<SavedCluster>, Condition), TierError> {
    Ok(match unless_missing(store.get(METADATA).await)? {
        Some((bytes, version)) => {
            (Some(backup::decode_cluster(METADATA, &bytes)?), Condition::Unchanged(version))
        }
        None => (None, Condition::Absent),
    })
}

pub(super) fn unless_missing<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(super) async fn replace(
    store: &dyn Store,
    cluster: &SavedCluster,
    condition: Condition,
) -> Result<(), TierError> {
    store.put(METADATA, vec![backup::encode_cluster(cluster)?], condition).await?;
    Ok(())
}
