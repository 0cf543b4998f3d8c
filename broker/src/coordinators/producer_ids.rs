//! Allocates producer ids from a block of this broker. Blocks come from the controller (KIP-730).

use std::sync::atomic::{AtomicI16, Ordering};

use milena_cluster::mirror::ledger::ProducerIdRanges;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::ProducerId;
use milena_replication::replicas::planted::MirrorBug;
use milena_runtime::metadata::MetadataCache;
use tokio::sync::Mutex;

use crate::controller::active_controller::ActiveController;

#[derive(Debug, Default)]
pub struct ProducerIds {
    /// The next id, and the end of the block.
    block: Mutex<(i64, i64)>,
    /// Why the last request for a block failed, so that each cause is logged once.
    last_error: AtomicI16,
}

impl ProducerIds {
    /// Allocates an id that no other producer of the cluster has.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS if the controller does not allocate a new block. Producers
    /// retry this code without looking for a coordinator, which only transactional ones have.
    pub async fn next(
        &self,
        metadata: &MetadataCache,
        controller: &ActiveController,
    ) -> Result<ProducerId, ErrorCode> {
        // The lock is held during the controller request, because all callers need the same block.
        let mut block = self.block.lock().await;
        // From the first link on, earlier ids may also be those of mirrored producers.
        let base = ProducerIdRanges::of(&metadata.image()).map_or(0, |ranges| ranges.base);
        if block.0 >= block.1 || block.0 < base {
            let node = controller.local().node();
            let epoch = metadata.image().broker(node).map(|known| known.epoch);
            let allocated = match epoch {
                Some(epoch) => controller.allocate_producer_ids(epoch).await,
                None => Err(ErrorCode::BROKER_ID_NOT_REGISTERED),
            };
            let code = allocated.err().unwrap_or(ErrorCode::NONE);
            if self.last_error.swap(code.0, Ordering::Relaxed) != code.0 && !code.is_none() {
                warn!(%code, "new producers wait until the controller allocates producer ids");
            }
            *block = allocated.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        }
        let id = block.0;
        block.0 += 1;
        Ok(ProducerId(if MirrorBug::IdsFromZero.is_planted() { id - base } else { id }))
    }
}
