//! Checks that objects exist and have their size, without downloading them.

use std::collections::BTreeMap;

use milena_cluster::tier::{ObjectId, TierObject, TierPartition};

use crate::error::{StoreError, StoreErrorKind, TierError};
use crate::layout;
use crate::store::{Listing, Store};

/// A LIST costs about as much as this many GETs.
const GETS_PER_LIST: usize = 12;

/// Returns the first of `objects` that is missing, truncated or denied, and why.
pub async fn first_lost_object(
    store: &dyn Store,
    partition: TierPartition,
    objects: &[TierObject],
) -> Result<Option<(TierObject, TierError)>, TierError> {
    if objects.len() > GETS_PER_LIST {
        let sizes = object_sizes(&store.list(&layout::partition_folder(partition)).await?);
        return Ok(objects.iter().find_map(|it| Some((*it, size_fault(partition, it, &sizes)?))));
    }
    for object in objects {
        let (key, end) = (layout::object_key(partition, object.id), object.total_bytes());
        match store.get_range(&key, end.saturating_sub(1)..end.max(1)).await {
            Ok(bytes) if !bytes.is_empty() => {}
            Ok(_) => return Ok(Some((*object, truncated(&key)))),
            Err(error) if error.kind == StoreErrorKind::Unavailable => return Err(error.into()),
            Err(error) => return Ok(Some((*object, error.into()))),
        }
    }
    Ok(None)
}

pub(crate) fn object_sizes(listing: &Listing) -> BTreeMap<ObjectId, u64> {
    let objects = listing.objects.iter();
    objects.filter_map(|(name, bytes)| Some((layout::parse_object_name(name)?, *bytes))).collect()
}

pub(crate) fn size_fault(
    partition: TierPartition,
    object: &TierObject,
    sizes: &BTreeMap<ObjectId, u64>,
) -> Option<TierError> {
    let key = || layout::object_key(partition, object.id);
    match sizes.get(&object.id) {
        None => Some(StoreError::not_found(&key()).into()),
        Some(bytes) => (*bytes < object.total_bytes()).then(|| truncated(&key())),
    }
}

fn truncated(key: &str) -> TierError {
    TierError::damaged(key, "it is truncated")
}
