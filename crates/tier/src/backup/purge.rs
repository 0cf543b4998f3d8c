//! Deletes the objects of a deleted topic.

use milena_protocol::ids::Uuid;

use crate::error::TierError;
use crate::layout;
use crate::store::Store;

/// Deletes everything in a topic's folder, and returns the number of objects. A write that was
/// under way can land afterwards, so repeat it until it returns 0.
pub async fn purge_topic(store: &dyn Store, topic_id: Uuid) -> Result<usize, TierError> {
    let topic = layout::topic_folder(topic_id);
    let (mut count, mut result) = (0, Ok(()));
    for partition in store.list(&topic).await?.folders {
        let folder = format!("{topic}/{partition}");
        let mut objects = store.list(&folder).await?.objects;
        // The manifest goes first: without it, a leader that has missed the deletion stops.
        objects.sort_by_key(|(name, _)| layout::parse_object_name(name).is_some());
        let keys: Vec<String> =
            objects.iter().map(|(name, _)| format!("{folder}/{name}")).collect();
        result = result.and(store.delete(&keys).await);
        count += keys.len();
    }
    result?;
    Ok(count)
}
