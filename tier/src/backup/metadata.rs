//! Saves and loads the cluster's metadata. The object names its owner, and only that cluster
//! replaces it.

use milena_cluster::tier::SavedCluster;

use crate::error::{StoreErrorKind, TierError};
use crate::format::backup;
use crate::layout::METADATA;
use crate::store::{Condition, Store};

/// Reads the saved metadata; `None` if there is none.
///
/// # Errors
/// If the request fails, or the object is damaged or from a later release.
pub async fn load_cluster(store: &dyn Store) -> Result<Option<SavedCluster>, TierError> {
    Ok(load_for_update(store).await?.0)
}

/// Replaces the saved metadata.
///
/// # Errors
/// [`TierError::Configuration`] if the bucket belongs to another cluster or has later metadata.
pub async fn save_cluster(store: &dyn Store, cluster: &SavedCluster) -> Result<(), TierError> {
    let (stored, condition) = load_for_update(store).await?;
    let objection = match &stored {
        Some(stored) if stored.owner != cluster.owner => Some(format!(
            "the bucket belongs to another cluster ({}, restored {} times); set milena.tier.url to \
             a prefix of this cluster's own, or start from the bucket with `milena restore`",
            stored.cluster_id, stored.owner.incarnation
        )),
        Some(stored) if stored.metadata_offset > cluster.metadata_offset => Some(format!(
            "the bucket has later metadata (offset {}) than this controller (offset {})",
            stored.metadata_offset, cluster.metadata_offset
        )),
        _ => None,
    };
    match objection {
        Some(objection) => Err(TierError::Configuration(objection)),
        None => replace(store, cluster, condition).await,
    }
}

/// Returns the saved metadata, and the condition that holds while it is unchanged.
pub(super) async fn load_for_update(
    store: &dyn Store,
) -> Result<(Option<SavedCluster>, Condition), TierError> {
    match store.get(METADATA).await {
        Ok((bytes, version)) => {
            Ok((Some(backup::decode_cluster(METADATA, &bytes)?), Condition::Unchanged(version)))
        }
        Err(error) if error.kind == StoreErrorKind::NotFound => Ok((None, Condition::Absent)),
        Err(error) => Err(error.into()),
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
