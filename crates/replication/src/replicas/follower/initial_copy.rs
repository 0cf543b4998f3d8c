//! Drives [`plan_append`] for the follower of a compacted partition, and persists its state.

use milena_cluster::replica::tombstones::{
    AppendPlan, InitialCopy, PendingAppend, SafeTombstoneRules, plan_append,
};
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::record::run::Batches;
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_storage::{CopySource, Log, StorageError};

/// The state of a follower's initial copy, read from its log before the first append.
#[derive(Debug, Default)]
pub(crate) struct InitialCopyState {
    is_loaded: bool,
    copy: Option<InitialCopy>,
}

impl InitialCopyState {
    /// Returns whether fetched records may be appended. If not, the log has to be emptied.
    pub(crate) fn admit(
        &mut self,
        log: &mut Log,
        leader: NodeId,
        high_watermark: Offset,
        records: &[u8],
    ) -> Result<bool, StorageError> {
        let log_end_offset = log.log_end_offset();
        let is_log_empty = log.local_start_offset() == log_end_offset;
        if self.is_loaded && self.copy.is_none() && !is_log_empty {
            return Ok(true);
        }
        let append = PendingAppend { leader, high_watermark, log_end_offset, is_log_empty };
        self.plan(log, append, records)
    }

    #[cold]
    fn plan(
        &mut self,
        log: &mut Log,
        append: PendingAppend,
        records: &[u8],
    ) -> Result<bool, StorageError> {
        let is_first = !std::mem::replace(&mut self.is_loaded, true);
        if !log.config().cleanup.compact {
            return Ok(true);
        }
        if is_first {
            let stored = log.copy_source();
            self.copy = stored.map(|it| InitialCopy { source: it.node, end_offset: it.end_offset });
        }
        let has_gaps = || has_gaps(records, append.log_end_offset);
        let AppendPlan::Append(copy) =
            plan_append::<SafeTombstoneRules>(self.copy, append, has_gaps)
        else {
            return Ok(false);
        };
        if copy != self.copy {
            let source = copy.map(|it| CopySource { node: it.source, end_offset: it.end_offset });
            run_blocking_in_place(|| log.set_copy_source(source))?;
            self.copy = copy;
        }
        Ok(true)
    }
}

/// Marks a compacted log that other replicas may not have waited for: it may have lost
/// records, or is left from an earlier assignment. Blocks.
pub(crate) fn mark_outdated(log: &mut Log) -> Result<(), StorageError> {
    let has_records = log.local_start_offset() < log.log_end_offset();
    if has_records && log.config().cleanup.compact && log.copy_source().is_none() {
        log.set_copy_source(Some(CopySource::default()))?;
    }
    Ok(())
}

/// Whether an offset from `next` to the end of the batches has no record.
fn has_gaps(records: &[u8], mut next: Offset) -> bool {
    Batches::new(records).any(|batch| {
        let expected = std::mem::replace(&mut next, batch.next_offset());
        batch.base_offset() > expected || batch.record_count() <= batch.last_offset_delta()
    })
}
