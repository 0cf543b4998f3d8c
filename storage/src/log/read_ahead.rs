//! Loads and verifies the batches ahead of a sequential reader, so that its next reads neither
//! wait for the disk nor leave the thread that serves the connection.

use std::ops::Range;

use milena_protocol::ids::Offset;

use crate::environment::LogNumber;
use crate::environment::read_ahead::{MAX_AHEAD_BYTES, ReadAheadRequest};
use crate::error::ReadError;
use crate::log::state::LogState;
use crate::segment::Segment;

impl LogState {
    /// Requests what follows the verified bytes `read`, which begin at offset `from`.
    pub(crate) fn request_read_ahead(&self, segment: &Segment, from: Offset, read: Range<usize>) {
        let Some(bytes) = segment.range_ahead(read.clone(), MAX_AHEAD_BYTES) else { return };
        let request = ReadAheadRequest { log: self.number, file_id: segment.file_id, from, bytes };
        self.environment.read_ahead.push(request, read.end, self.environment.seconds());
    }

    /// Carries out a request, up to the first damage. Blocks.
    pub(crate) fn read_ahead(
        &self,
        request: &ReadAheadRequest<LogNumber>,
    ) -> Result<(), ReadError> {
        let environment = &self.environment;
        let segments = self.segments.load_full();
        let segment = segments.get(Self::segment_index(&segments, request.from));
        let Some(segment) = segment.filter(|it| it.file_id == request.file_id) else {
            return Ok(());
        };
        let Some(map) = segment.map(environment)? else { return Ok(()) };
        let end = request.bytes.end.min(segment.limit(&map));
        let bytes = request.bytes.start..end;
        if bytes.is_empty() {
            return Ok(());
        }
        segment.load(environment, &map, bytes.clone())?;
        // Verification continues from the reader on, through blocks that other threads are loading.
        let searched = segment.searched_range(environment, &map, request.from);
        segment.load(environment, &map, searched.start.min(end)..end)?;
        let _verifying = segment.integrity.verifying.lock();
        let rules = || self.batch_rules(segment);
        segment.checked_end(environment, &map, (request.from, bytes), rules).map(drop)
    }
}
