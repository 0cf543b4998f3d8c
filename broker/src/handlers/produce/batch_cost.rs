//! What a compressed batch costs to append, and how far the batches of a request may expand.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::expansion::ExpansionBudget;
use milena_protocol::record::{Batch, Compression};
use milena_replication::replicas::error_codes::AppendFault;
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::blocking::run_blocking_in_place;

use super::batches::SMALL_BATCH_BYTES;

const EXPANDS_TOO_FAR: &str = "the batches of a request may decompress to at most 1100 times their \
    size plus 256 MiB: send smaller requests";

pub(super) fn is_compressed(batch: &Batch<'_>) -> bool {
    batch.attributes().codec().unwrap_or_default() != Compression::None
}

/// Whether a compressed batch may take long for a reason that `ProducedBatches::is_costly` does
/// not cover: it expands far, or it is compressed again.
pub(super) fn is_costly(partition: &Partition, batch: &Batch<'_>) -> bool {
    ExpansionBudget::must_measure(batch)
        || (batch.total_bytes() >= SMALL_BATCH_BYTES && partition.reader().recompresses(batch))
}

/// Rejects a batch that decompresses to more than its request has left.
pub(super) fn charge_expansion(
    budget: &mut ExpansionBudget,
    batch: &Batch<'_>,
) -> Result<(), AppendFault> {
    if ExpansionBudget::must_measure(batch) && !run_blocking_in_place(|| budget.charge(batch)) {
        return Err(AppendFault::explained(ErrorCode::MESSAGE_TOO_LARGE, EXPANDS_TOO_FAR));
    }
    Ok(())
}
