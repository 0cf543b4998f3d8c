//! Reads the metadata log after its snapshot.

use milena_cluster::controller::ledger::AppendedBatch;
use milena_cluster::metadata::batch;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::{EpochStart, MembershipRecord};
use milena_protocol::ids::{Offset, Timestamp};
use milena_replication::replicas::replay::each_batch_below;
use milena_storage::{DamagedRange, Log, LogReader};

use super::error::FatalError;
use super::lost_metadata::{self, OtherCopies};

/// The part of the log after a snapshot.
pub(super) struct MetadataTail {
    pub batches: Vec<AppendedBatch>,
    pub end_offset: Offset,
    /// Its epochs and their start offsets.
    pub epochs: Vec<EpochStart>,
    /// Its control records about the voters.
    pub control: Vec<(Offset, MembershipRecord)>,
}

/// Reads the log after a snapshot, up to the first damage that this node cannot repair by itself.
pub(super) fn read_until_damage(
    log: &Log,
    image: &MetadataImage,
    copies: OtherCopies,
    now: Timestamp,
) -> Result<(MetadataTail, Option<DamagedRange>), FatalError> {
    let (reader, snapshot_end) = (log.reader(), image.offset().plus(1));
    let mut failure = None;
    loop {
        let damage = lost_metadata::repair_locally(log, snapshot_end, copies, now)
            .map_err(FatalError::context("cannot repair the metadata log"))?;
        let end = damage.as_ref().map_or(log.log_end_offset(), |it| it.offsets.start);
        match read_tail(&reader, image, end) {
            Ok(tail) => return Ok((tail, damage)),
            Err(error) if failure.as_ref() == Some(&error) => return Err(FatalError(error)),
            // The read may have found damage that was not known.
            Err(error) => failure = Some(error),
        }
    }
}

fn read_tail(
    reader: &LogReader,
    image: &MetadataImage,
    end: Offset,
) -> Result<MetadataTail, String> {
    let offsets = reader.offsets();
    let (mut batches, mut epochs, mut control) = (Vec::new(), Vec::<EpochStart>::new(), Vec::new());
    let next = image.offset().plus(1);
    if offsets.log_start_offset > next {
        return Err(format!(
            "the log starts at {}, but no complete snapshot reaches that offset: the newest ends \
             at {}; restore a snapshot (a .checkpoint file) from a backup",
            offsets.log_start_offset, next
        ));
    }
    let reached = each_batch_below(reader, next, end, |found| {
        let (base, epoch) = (found.base_offset(), found.leader_epoch());
        let records = batch::decode_records(found).map_err(|error| error.to_string())?;
        // Snapshots end at batch boundaries, so a batch that starts before the end is already
        // included.
        if base >= next {
            let end_offset = found.next_offset();
            batches.push(AppendedBatch { base_offset: base, end_offset, epoch, records });
        }
        if epochs.last().is_none_or(|last| last.epoch < epoch) {
            epochs.push(EpochStart { epoch, start_offset: base });
        }
        control.extend(batch::decode_control_records(found).map_err(|error| error.to_string())?);
        Ok(())
    })?;
    if reached < end {
        return Err(format!("the log cannot be read at offset {reached}"));
    }
    Ok(MetadataTail { batches, end_offset: end.max(next), epochs, control })
}
