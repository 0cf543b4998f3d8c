//! What the last truncation of a partition has removed, and has not been copied again.

use milena_cluster::mirror::ledger::MirroredTopic;
use milena_cluster::mirror::progress::PartitionProgress;
use milena_protocol::ids::NodeId;
use milena_reports::mirror::NodeTopic;

use super::super::status::{KeptTail, MirrorLag, MirrorPartitionStatus};

/// Adds the kept tail to a partition. Earlier records that it lacks count as its lag.
pub(super) fn note_tail<'a>(
    status: &mut MirrorPartitionStatus,
    entry: &MirroredTopic,
    progress: Option<&PartitionProgress>,
    reports: impl Iterator<Item = (NodeId, &'a NodeTopic)>,
) {
    let partition = status.partition;
    let Some(cut) = entry.cuts.get(&partition) else { return };
    let lacking = |end: Option<i64>| end.map_or(0, |end| cut.offset.saturating_sub(end).max(0));
    let has_earlier_records = match entry.phase.promotion() {
        Some(promotion) => promotion.is_failover && lacking(status.switch_offset) > 0,
        None => {
            // The source may have lost more, and end below the cut.
            let has_caught_up = progress.and_then(PartitionProgress::lag) == Some(0);
            cut.is_pending || (lacking(status.end_offset) > 0 && !has_caught_up)
        }
    };
    if has_earlier_records && entry.is_mirror() {
        // The time at which the partition was last current precedes the cut.
        let records = status.lag.records.max(lacking(status.end_offset));
        status.lag = MirrorLag { records, is_lower_bound: true, seconds: None, current_at: None };
    }
    let files = reports.filter_map(|(broker, topic)| {
        let files = topic.tail_files.get(&partition).filter(|files| !files.is_empty())?;
        Some((broker.0, files.clone()))
    });
    status.kept_tail = Some(KeptTail {
        offset: cut.offset,
        end_offset: cut.end_offset,
        has_earlier_records,
        files: files.collect(),
        leader: cut.leader,
    });
}
