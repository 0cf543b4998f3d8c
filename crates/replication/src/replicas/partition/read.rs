//! Reads records on a runtime worker.

use milena_protocol::ids::Offset;
use milena_storage::{ReadError, ReadLimit, ReadSlice};

use super::Partition;

impl Partition {
    /// Reads batches that are in memory. After `None`, read them on a thread of [`Self::gate`].
    ///
    /// # Errors
    /// Those of [`LogReader::read`](milena_storage::LogReader::read).
    pub fn read_in_memory(
        &self,
        from: Offset,
        limit: ReadLimit,
    ) -> Result<Option<ReadSlice>, ReadError> {
        if self.gate().is_crowded() {
            return Ok(None);
        }
        // Even this may open the file, or touch a page that has just been evicted.
        self.gate().run(|| {
            let reader = &self.reader;
            if reader.may_block(from, limit) && from >= reader.offsets().local_start_offset {
                return Ok(None);
            }
            reader.read_in_memory(from, limit)
        })
    }
}
