//! Checks that the bucket still has what a writer has committed, and puts back what the writer has
//! in memory.

use milena_cluster::tier::{ChangeError, TierObject};

use super::{TierWriter, object_ids};
use crate::error::{StoreErrorKind, TierError};
use crate::format::manifest;
use crate::layout;
use crate::presence::{object_sizes, size_fault};
use crate::store::Condition;

impl TierWriter {
    /// Reads the stored manifest.
    ///
    /// # Errors
    /// If it is lost, damaged or another writer's, or the request fails.
    pub async fn check_claim(&mut self) -> Result<(), TierError> {
        self.reload().await?;
        match self.manifest.is_claimed_by(self.writer) {
            true => Ok(()),
            false => Err(ChangeError::Fenced(self.manifest.fence).into()),
        }
    }

    /// Replaces a lost or damaged manifest with this writer's. The caller has checked that the
    /// bucket is its cluster's.
    ///
    /// # Errors
    /// If a later writer has uploaded objects, which this manifest would turn into garbage, or a
    /// request fails.
    pub async fn rewrite_manifest(&mut self) -> Result<(), TierError> {
        let key = layout::manifest_key(self.manifest.partition);
        let condition = match self.store.get(&key).await {
            Ok((bytes, version)) => match manifest::decode(&key, &bytes) {
                // It has come back meanwhile.
                Ok(found) if found.sequence >= self.manifest.sequence => return Ok(()),
                Ok(_) | Err(TierError::Damaged { .. }) => Condition::Unchanged(version),
                Err(error) => return Err(error),
            },
            Err(error) if error.kind == StoreErrorKind::NotFound => Condition::Absent,
            Err(error) => return Err(error.into()),
        };
        let listing = self.list().await?;
        if object_ids(&listing).any(|id| id.generation > self.manifest.generation) {
            return Err(self.lost_manifest());
        }
        self.is_in_doubt = true;
        self.store.put(&key, vec![manifest::encode(&self.manifest)], condition).await?;
        Ok(())
    }

    /// Returns the objects that are missing or truncated, and writes missing pages again.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn find_lost_objects(&self) -> Result<Vec<(TierObject, TierError)>, TierError> {
        let sizes = object_sizes(&self.list().await?);
        let mut start = self.manifest.log_start;
        for page in &self.manifest.pages {
            let later = self.manifest.objects_from(std::mem::replace(&mut start, page.end_offset));
            if !sizes.contains_key(&page.id) {
                let entries = &later[..later.partition_point(|it| it.end_offset <= start)];
                let parts = vec![manifest::encode_page(entries)];
                self.store.put(&self.key(page.id), parts, Condition::Always).await?;
            }
        }
        let partition = self.manifest.partition;
        let check = |it: &TierObject| Some((*it, size_fault(partition, it, &sizes)?));
        Ok(self.manifest.objects.iter().filter_map(check).collect())
    }
}
