//! Saves and loads the brokers' notes about how complete the bucket is: one object for each.

use milena_cluster::tier::{BucketOwner, Checkpoint, Checkpoints};
use milena_protocol::ids::NodeId;

use crate::error::TierError;
use crate::format::backup;
use crate::layout::CHECKPOINTS;
use crate::store::{Condition, Store};

/// Replaces a broker's notes. The caller has checked that the bucket is its cluster's.
pub async fn save_checkpoints(
    store: &dyn Store,
    owner: BucketOwner,
    node: NodeId,
    checkpoints: &[Checkpoint],
) -> Result<(), TierError> {
    let parts = vec![backup::encode_checkpoints(owner, checkpoints)];
    store.put(&format!("{CHECKPOINTS}/{node}"), parts, Condition::Always).await?;
    Ok(())
}

/// Reads the notes of an owner's brokers. A restore does not need them, so damaged ones are
/// skipped.
pub async fn load_checkpoints(
    store: &dyn Store,
    owner: BucketOwner,
) -> Result<Checkpoints, TierError> {
    let mut all = Checkpoints::default();
    for (name, _) in store.list(CHECKPOINTS).await?.objects {
        let key = format!("{CHECKPOINTS}/{name}");
        if let Ok((author, notes)) = backup::decode_checkpoints(&key, &store.get(&key).await?.0)
            && author == owner
        {
            notes.into_iter().for_each(|note| all.add(note));
        }
    }
    Ok(all)
}
