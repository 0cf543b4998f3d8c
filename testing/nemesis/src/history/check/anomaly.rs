//! The anomalies that the checker looks for.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Anomaly {
    /// Two values were seen at one offset of a key.
    InconsistentOffsets,
    /// One value is at two offsets.
    Duplicate,
    /// A value was read that was never sent to that key.
    Phantom,
    /// An acknowledged value was never read, but a later one of its key was.
    LostWrite,
    /// An acknowledged value was never read, nor was any later one of its key.
    Unseen,
    /// A value was read although its operation failed or was aborted (G1a).
    AbortedRead,
    /// A transaction read its own record before it was committed.
    PrecommittedRead,
    /// A client skipped values between two polls.
    PollSkip,
    /// A client went back to an earlier offset without a rebalance.
    NonmonotonicPoll,
    /// A client skipped values within one poll.
    InternalPollSkip,
    /// One poll returned a later value before an earlier one.
    InternalNonmonotonicPoll,
    /// A value is before one that the same client sent earlier.
    NonmonotonicSend,
    /// The same within a transaction.
    InternalNonmonotonicSend,
    /// Values of other clients are between those of a transaction. Kafka allows this.
    InternalSendSkip,
    /// Each transaction of a cycle wrote before the next one (G0). Kafka allows this, since records
    /// of open transactions interleave.
    WriteCycle,
    /// Each transaction of a cycle read what the previous one wrote (G1c).
    ReadCycle,
    /// A cycle of both kinds. Kafka allows this for the same reason as a [`Anomaly::WriteCycle`].
    MixedCycle,
}

impl Anomaly {
    /// Returns whether this is a bug in the broker. Other anomalies are only reported.
    pub fn is_violation(self) -> bool {
        !matches!(self, Self::InternalSendSkip | Self::WriteCycle | Self::MixedCycle)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::InconsistentOffsets => "inconsistent offsets",
            Self::Duplicate => "duplicates",
            Self::Phantom => "phantoms",
            Self::LostWrite => "lost writes",
            Self::Unseen => "unseen writes",
            Self::AbortedRead => "aborted reads (G1a)",
            Self::PrecommittedRead => "precommitted reads",
            Self::PollSkip => "poll skips",
            Self::NonmonotonicPoll => "non-monotonic polls",
            Self::InternalPollSkip => "internal poll skips",
            Self::InternalNonmonotonicPoll => "internal non-monotonic polls",
            Self::NonmonotonicSend => "non-monotonic sends",
            Self::InternalNonmonotonicSend => "internal non-monotonic sends",
            Self::InternalSendSkip => "internal send skips",
            Self::WriteCycle => "write cycles (G0)",
            Self::ReadCycle => "read cycles (G1c)",
            Self::MixedCycle => "mixed cycles",
        }
    }
}
