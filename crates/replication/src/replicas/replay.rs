//! Reads a log from an offset to its end, batch by batch, to rebuild state from it.

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;
use milena_storage::{LogReader, ReadLimit};

/// The number of bytes per read.
const READ_BYTES: usize = 4 << 20;

/// Calls `take` for each batch that ends at or after `from`, in order. Returns the end of the last
/// batch, which is before the end of the log if compaction has removed the last offsets. Blocks.
///
/// # Errors
/// When the log cannot be read, or `take` fails. Whatever `take` has built must be discarded then.
pub fn each_batch(
    reader: &LogReader,
    from: Offset,
    take: impl FnMut(&Batch<'_>) -> Result<(), String>,
) -> Result<Offset, String> {
    each_batch_below(reader, from, reader.offsets().log_end_offset, take)
}

/// As [`each_batch`], but only up to `end`, which must be the end of a batch.
pub fn each_batch_below(
    reader: &LogReader,
    from: Offset,
    end: Offset,
    mut take: impl FnMut(&Batch<'_>) -> Result<(), String>,
) -> Result<Offset, String> {
    let mut next = from;
    while next < end {
        let limit = ReadLimit::new(end, READ_BYTES);
        let read = reader.read(next, limit).map_err(|error| error.to_string())?;
        let before = next;
        let taken = Batches::new(&read.records).try_for_each(|batch| {
            if batch.last_offset() >= next {
                take(&batch)?;
            }
            next = batch.next_offset();
            Ok::<(), String>(())
        });
        read.ensure_intact().map_err(|error| error.to_string())?;
        taken?;
        if next == before {
            break;
        }
    }
    Ok(next)
}
