//! Offers the bucket's batches to the repair of a damaged local segment.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use milena_cluster::tier::uploaded_end;
use milena_protocol::ids::Offset;
use milena_replication::replicas::maintenance::UploadedCopies;
use milena_replication::replicas::partition::Partition;
use milena_storage::ReadLimit;

use super::error::TieringError;
use super::state::Tiering;

const READ_BYTES: usize = 1 << 20;

impl UploadedCopies for Tiering {
    fn read_uploaded<'a>(
        &'a self,
        partition: &'a Partition,
        from: Offset,
    ) -> BoxFuture<'a, Result<Option<Bytes>, String>> {
        Box::pin(async move { self.read_copy(partition, from).await.map_err(|it| it.to_string()) })
    }
}

impl Tiering {
    async fn read_copy(
        &self,
        partition: &Partition,
        from: Offset,
    ) -> Result<Option<Bytes>, TieringError> {
        let Some(log) = self.find(partition) else { return Ok(None) };
        if self.has_rival()
            || log.state.lock().error.as_ref().is_some_and(TieringError::is_conflict)
        {
            return Ok(None);
        }
        let manifest = match log.manifest().filter(|manifest| from < manifest.end_offset) {
            Some(known) => known,
            None => log.reload(&*self.bucket()?.store).await?,
        };
        // Only the part that has this log's records, and all of them.
        let end = log.with_local_log(|local| uploaded_end(&manifest, local));
        if !(manifest.log_start.max(manifest.compacted_end)..end).contains(&from) {
            return Ok(None);
        }
        let found = self.read_remote(&log, from, ReadLimit::new(end, READ_BYTES)).await?;
        Ok(Some(found.records))
    }
}
