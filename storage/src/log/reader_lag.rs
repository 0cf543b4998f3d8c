//! Reports the positions of a log's readers to the write buffer, which keeps what they still need.

use milena_protocol::ids::Offset;

use crate::fast_writes::write_buffer::{LogSample, ReaderId};
use crate::log::reader::LogReader;
use crate::log::state::LogState;

impl LogReader {
    /// Notes that a sequential reader continues at `offset`, so that newer records stay in memory
    /// while it lags or pauses. `reader` is called only if the log is busy. Does not wait.
    #[inline]
    pub fn note_position(&self, offset: Offset, reader: impl FnOnce() -> ReaderId) {
        let log = self.published();
        if log.reads.has_positions() {
            log.reads.note_position(reader(), offset, log.log_end());
        }
    }
}

impl LogState {
    /// Decides whether the log may bypass the page cache. Call it about once a second.
    pub(crate) fn review_readers(&self) {
        self.reads.tick(|| LogSample {
            now: self.environment.seconds(),
            epoch: self.latest_epoch(),
            start: self.log_start(),
            end: self.log_end(),
            size_bytes: self.segments.size_bytes(),
            disk_bytes_per_second: self.environment.write_buffer.disk_bytes_per_second(),
        });
    }
}
