//! The variants of the protocol, and the bounds of a run.

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetsDesign {
    /// The rules of `cluster::mirror`.
    Correct,
    /// Offsets are committed at once, clamped to the mirror's end.
    NoBarrier,
    /// The source's ends are read before the offsets.
    EndsReadFirst,
    /// The barrier compares the mirror's high watermark instead of its last stable offset.
    HighWatermarkPasses,
    /// An offset that has passed the barrier is not clamped, although the log ends before a gap.
    NotClamped,
    /// A promotion completes with the offsets of the round that has reached the ends.
    OffsetsNotReadAgain,
    /// A promotion completes with offsets for which a transaction's marker is under way.
    UnstableOffsetsCount,
    /// A promoted leader leaves mirrored transactions open.
    NoAbort,
    /// A promoted leader keeps the state of mirrored producers.
    ProducersKept,
    /// Only the first leader after a promotion appends the markers.
    MarkersOnce,
}

#[derive(Clone, Copy, Debug)]
pub struct OffsetsScope {
    /// The records of the input partition.
    pub inputs: usize,
    /// The transactions that the application begins.
    pub transactions: usize,
    /// The rounds of the link's coordinator.
    pub rounds: u64,
}
