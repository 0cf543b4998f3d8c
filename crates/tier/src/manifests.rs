//! Loads a manifest with its pages.

use milena_cluster::tier::{Manifest, ManifestPage, TierObject, TierPartition};

use crate::error::{StoreErrorKind, TierError};
use crate::format::manifest;
use crate::layout;
use crate::store::{Store, Version};

/// Reads the current manifest of a partition; `None` if it has none. The pages that it shares with
/// `known`, an earlier manifest, are not read again.
///
/// # Errors
/// If a request fails, or the manifest is damaged or from a later release.
pub async fn load_manifest(
    store: &dyn Store,
    partition: TierPartition,
    known: Option<&Manifest>,
) -> Result<Option<Manifest>, TierError> {
    Ok(load_versioned(store, partition, known).await?.map(|(manifest, _)| manifest))
}

pub(crate) async fn load_versioned(
    store: &dyn Store,
    partition: TierPartition,
    known: Option<&Manifest>,
) -> Result<Option<(Manifest, Version)>, TierError> {
    load_from(store, &layout::manifest_key(partition), partition, known).await
}

pub(crate) async fn load_from(
    store: &dyn Store,
    key: &str,
    partition: TierPartition,
    known: Option<&Manifest>,
) -> Result<Option<(Manifest, Version)>, TierError> {
    let (bytes, version) = match store.get(key).await {
        Err(error) if error.kind == StoreErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    let mut loaded = manifest::decode(key, &bytes)?;
    if loaded.partition != partition {
        return Err(TierError::damaged(key, "it belongs to another partition"));
    }
    let mut objects: Vec<TierObject> = Vec::new();
    for page in &loaded.pages {
        let start = objects.last().map_or(loaded.log_start, |object| object.end_offset);
        match known.filter(|known| known.pages.contains(page) && known.log_start <= start) {
            Some(known) => {
                let later = known.objects_from(start);
                let count = later.partition_point(|object| object.end_offset <= page.end_offset);
                objects.extend_from_slice(&later[..count]);
            }
            None => {
                let mut entries = load_page(store, partition, page).await?;
                entries.retain(|object| object.end_offset > start);
                objects.append(&mut entries);
            }
        }
    }
    objects.append(&mut loaded.objects);
    loaded.objects = objects;
    loaded.check_invariants().map_err(|reason| TierError::damaged(key, reason))?;
    Ok(Some((loaded, version)))
}

async fn load_page(
    store: &dyn Store,
    partition: TierPartition,
    page: &ManifestPage,
) -> Result<Vec<TierObject>, TierError> {
    let key = layout::object_key(partition, page.id);
    manifest::decode_page(&key, &store.get(&key).await?.0)
}
