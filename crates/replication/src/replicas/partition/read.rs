//! Reads records on a runtime worker.

use bytes::BytesMut;
use milena_protocol::ids::Offset;
use milena_storage::{ReadError, ReadLimit, ReadSlice};

use super::Partition;

impl Partition {
    /// Reads batches that are in memory. After `None`, read them on a thread of [`Self::gate`].
    /// The small reads of one response share `copies`.
    ///
    /// # Errors
    /// Those of [`LogReader::read`](milena_storage::LogReader::read).
    #[inline(always)]
    pub fn read_in_memory(
        &self,
        from: Offset,
        limit: ReadLimit,
        copies: Option<&mut BytesMut>,
    ) -> Result<Option<ReadSlice>, ReadError> {
        let gate = self.gate();
        if gate.is_crowded() {
            return Ok(None);
        }
        // Even this may open the file, or touch a page that has just been evicted.
        gate.run(|| match copies {
            Some(copies) => self.reader.read_in_memory_with(from, limit, copies),
            None => self.reader.read_in_memory(from, limit),
        })
    }

    /// The last stable offset, given a high watermark that the caller has just read.
    #[inline]
    pub fn stable_offset_at(&self, high_watermark: Offset) -> Offset {
        self.undecided.last_stable_offset(high_watermark)
    }
}
