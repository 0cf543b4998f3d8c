//! Fetches the batches with which a log confirms the offsets that it has adopted.

use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_storage::{DisputedBatch, OffsetComparison, RepairError};

use super::sources::{RepairSources, on_disk};
use crate::replicas::maintenance::context::MaintenanceContext;
use crate::replicas::partition::Partition;

/// Compares a log with all other replicas, and awaits `pause` with the size of each response. The
/// comparison stays due if it fails.
pub(crate) async fn compare_offsets<F: Future<Output = ()>>(
    context: &MaintenanceContext,
    partition: &Arc<Partition>,
    pause: impl Fn(u64) -> F,
) -> Result<(), RepairError> {
    let mut sources = RepairSources::new(context, partition);
    let replicas = sources.replicas();
    let (mut next, mut disputed) = ((!replicas.is_empty()).then_some(Offset::ZERO), Vec::new());
    while let Some(from) = next {
        let (reader, count) = (partition.reader().clone(), replicas.len());
        let mut comparison;
        (comparison, next) = on_disk(move || OffsetComparison::begin(&reader, from, count)).await?;
        for (index, replica) in replicas.iter().enumerate() {
            while let Some(offset) = comparison.next_offset(index) {
                let records = sources.fetch(*replica, offset).await.unwrap_or_default();
                pause(records.len() as u64).await;
                comparison =
                    on_disk(move || comparison.accept(index, &records).map(|()| comparison))
                        .await?;
            }
        }
        disputed.extend(on_disk(move || comparison.finish()).await?);
    }
    let partition = Arc::clone(partition);
    on_disk(move || {
        for DisputedBatch { here, elsewhere } in disputed {
            partition.lost_records().report_damage(&format!(
                "the records at offset {here} may have moved: another replica has them at offset \
                 {elsewhere}"
            ))?;
        }
        OffsetComparison::mark_done(partition.reader());
        Ok(())
    })
    .await
}
