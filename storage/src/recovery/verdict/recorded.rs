//! What the marks and checkpoints say about a log's end. Each end is the highest of its sources:
//!
//! | source | proven | acknowledged | checkpointed | known |
//! |---|---|---|---|---|
//! | written mark, durable mark | its end | its high watermark | | its end |
//! | checkpoint of the recovery point | yes | | yes | yes |
//! | checkpoint of the high watermark | | yes | yes | yes |
//! | tail checkpoint | yes | | yes | yes |

use milena_protocol::ids::{Offset, Uuid};

use crate::environment::checkpoint_store::LogCheckpoints;
use crate::marks::StoredMarks;

/// The offsets that a data directory has recorded for a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordedOffsets {
    pub(crate) marks: StoredMarks,
    pub(crate) log_start: Option<Offset>,
    pub(crate) recovery_point: Option<Offset>,
    high_watermark: Option<Offset>,
    tail: Option<Offset>,
}

impl RecordedOffsets {
    /// Ignores the tail checkpoint of another topic with the same name.
    pub(crate) fn new(topic_id: Uuid, checkpoints: &LogCheckpoints, marks: StoredMarks) -> Self {
        let LogCheckpoints { log_start, recovery_point, high_watermark, tail, .. } = *checkpoints;
        let tail = tail.filter(|mark| mark.topic_id == topic_id).map(|mark| mark.offset);
        Self { marks, log_start, recovery_point, high_watermark, tail }
    }

    /// The offset below which the log's files have had every record.
    pub(super) fn proven_end(&self) -> Option<Offset> {
        self.marked_end().max(self.recovery_point).max(self.tail)
    }

    /// The offset below which every record was committed.
    pub(super) fn acknowledged_end(&self) -> Option<Offset> {
        let StoredMarks { written, durable } = self.marks;
        let committed = written.map(|it| it.committed).max(durable.map(|it| it.committed));
        committed.max(self.high_watermark)
    }

    /// The offset at which a released log ends.
    pub(super) fn checkpointed_end(&self) -> Option<Offset> {
        self.recovery_point.max(self.high_watermark).max(self.tail)
    }

    /// An offset that the log has reached, even if it was never synced that far.
    pub(super) fn known_end(&self) -> Option<Offset> {
        self.marked_end().max(self.checkpointed_end())
    }

    /// The offset from which no record is known to be deleted.
    pub(crate) fn known_start(&self) -> Offset {
        self.log_start.unwrap_or(Offset::ZERO)
    }

    fn marked_end(&self) -> Option<Offset> {
        let StoredMarks { written, durable } = self.marks;
        written.map(|it| it.end).max(durable.map(|it| it.end))
    }
}
