//! Saves and loads the ZooKeeper tree: one object for each owner of the bucket.

use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_cluster::tier::{BucketOwner, Checkpoints, Manifest, SavedCluster, TierPartition};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};

use super::metadata::unless_missing;
use crate::error::TierError;
use crate::format::backup::{self, SavedTree};
use crate::layout::{TREES, tree_key};
use crate::store::{Condition, Store, Version};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreeCheck {
    /// The cluster has no tree.
    Unused,
    Intact(SavedTree),
    /// The tree is missing or damaged. The text names its object.
    Lost(String),
}

impl TreeCheck {
    /// The time as of which the tree is complete, −1 if that is unknown; `None` if there is none.
    pub fn complete_at(&self, checkpoints: &Checkpoints) -> Option<Timestamp> {
        let tree = match self {
            Self::Unused => return None,
            Self::Lost(_) => return Some(Timestamp::NONE),
            Self::Intact(tree) => tree,
        };
        let partition = TierPartition { topic_id: tree.topic_id, index: PartitionIndex(0) };
        let covered = Manifest { partition, end_offset: tree.end_offset, ..Manifest::default() };
        Some(checkpoints.complete_at(&covered))
    }
}

/// Reads and verifies the tree, if the saved metadata says that the cluster has one.
///
/// # Errors
/// If the request fails, or the object is from a later release. Damage is no error.
pub async fn check_tree(store: &dyn Store, cluster: &SavedCluster) -> Result<TreeCheck, TierError> {
    if !cluster.metadata.omitted_topics.iter().any(|name| name.as_str() == ZOOKEEPER_TOPIC) {
        return Ok(TreeCheck::Unused);
    }
    let fault = match load_tree(store, cluster.owner).await {
        Ok(Some(tree)) => return Ok(TreeCheck::Intact(tree)),
        Ok(None) => format!("{} is missing, or is not saved yet", tree_key(cluster.owner)),
        Err(error) if error.is_damage() => error.to_string(),
        Err(error) => return Err(error),
    };
    Ok(TreeCheck::Lost(format!("the ZooKeeper tree ({ZOOKEEPER_TOPIC}): {fault}")))
}

/// Whether an owner's tree exists, without downloading it.
pub async fn has_tree(store: &dyn Store, owner: BucketOwner) -> Result<bool, TierError> {
    let (objects, key) = (store.list(TREES).await?.objects, tree_key(owner));
    Ok(objects.iter().any(|(name, _)| format!("{TREES}/{name}") == key))
}

/// Reads the tree of an owner; `None` if there is none.
///
/// # Errors
/// If the request fails, or the object is damaged or from a later release.
pub async fn load_tree(
    store: &dyn Store,
    owner: BucketOwner,
) -> Result<Option<SavedTree>, TierError> {
    let key = tree_key(owner);
    let stored = unless_missing(store.get(&key).await)?;
    stored.map(|(bytes, _)| backup::decode_tree(&key, &bytes)).transpose()
}

/// Replaces the tree, also if it is damaged. `previous` is the result of this writer's last call,
/// and saves a download. The caller has checked that the bucket is its cluster's.
///
/// # Errors
/// If a request fails, or a later leader has saved its tree.
pub async fn save_tree(
    store: &dyn Store,
    owner: BucketOwner,
    tree: &SavedTree,
    previous: Option<Version>,
) -> Result<Version, TierError> {
    let key = tree_key(owner);
    let condition = match previous {
        Some(version) => Condition::Unchanged(version),
        None => replace_condition(store, &key, tree.metadata_offset).await?,
    };
    Ok(store.put(&key, vec![backup::encode_tree(tree)], condition).await?)
}

async fn replace_condition(
    store: &dyn Store,
    key: &str,
    metadata_offset: Offset,
) -> Result<Condition, TierError> {
    let Some((bytes, version)) = unless_missing(store.get(key).await)? else {
        return Ok(Condition::Absent);
    };
    match backup::decode_tree(key, &bytes) {
        Ok(stored) if stored.metadata_offset > metadata_offset => {
            Err(TierError::Configuration(format!(
                "{key} is from a later leader (metadata offset {}, here {metadata_offset}); \
                 restore from the bucket, or delete that object",
                stored.metadata_offset
            )))
        }
        Ok(_) | Err(TierError::Damaged { .. }) => Ok(Condition::Unchanged(version)),
        Err(error) => Err(error),
    }
}

/// Copies a tree to the owner that is about to take over the bucket.
pub(super) async fn save_inherited(
    store: &dyn Store,
    owner: BucketOwner,
    tree: &SavedTree,
) -> Result<(), TierError> {
    let inherited = SavedTree { metadata_offset: Offset::NONE, ..tree.clone() };
    store.put(&tree_key(owner), vec![backup::encode_tree(&inherited)], Condition::Always).await?;
    Ok(())
}

/// Deletes the trees of earlier owners. Call it when `owner` has one.
pub async fn delete_stale_trees(store: &dyn Store, owner: BucketOwner) -> Result<(), TierError> {
    let is_stale = |name: &String| {
        let incarnation = name.split_once('-').and_then(|(it, _)| it.parse::<u32>().ok());
        incarnation.is_some_and(|incarnation| incarnation < owner.incarnation)
    };
    let names = store.list(TREES).await?.objects.into_iter().map(|(name, _)| name);
    let keys: Vec<String> = names.filter(is_stale).map(|name| format!("{TREES}/{name}")).collect();
    Ok(store.delete(&keys).await?)
}
