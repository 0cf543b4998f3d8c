//! The variants of the protocol, the bounds of a run, and the properties that must hold.

pub const SAME_BATCHES: &str = "V1, V8: a mirror that the source confirms has the source's records";
pub const NO_GAP: &str = "V2: only a new mirror skips offsets";
pub const ONE_WRITER: &str = "V3: a partition that is open to producers copies nothing";
pub const EPOCH_AHEAD: &str = "V4: no record has an epoch above its partition's";
pub const NOTHING_LOST: &str = "V7: a promoted partition has all that the source has committed";
pub const KEPT: &str = "V8: a committed record stays in the ISR until a cut quarantines it";
pub const REPLICAS_AGREE: &str = "replicas agree below the high watermark";
pub const FOLLOWS: &str = "a follower can follow its leader";
pub const STOPS_RIGHTLY: &str = "a mirror stops only at a gap, or exactly where the logs differ";

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorDesign {
    /// The rules of `cluster::mirror`.
    Correct,
    /// A mirror copies batches of any epoch, and its own is never raised.
    EpochNotRaised,
    /// A mirror's leader begins its epoch in the log, as other leaders do.
    EpochBegun,
    /// A former source keeps the epochs that it has begun and not written in.
    UnwrittenEpochsKept,
    /// A mirror's leader returns no end offset for an epoch above all in its log.
    NoEndForUnseenEpoch,
    /// A promotion takes the next epoch, and a reversal does not check the former source's.
    PromotedInNextEpoch,
    /// A promotion keeps its distance, but a reversal does not check the former source's epoch.
    ReversalUnchecked,
    /// A replica applies a cut whatever epoch it has followed.
    UnguardedCut,
    /// A cut ends before the in-sync follower has applied it.
    CutEndsEarly,
    /// A mirror skips what retention has deleted, without an operator.
    GapSkipped,
    /// A leader goes on copying after a promotion.
    CopiesAfterPromotion,
    /// A promotion compares end offsets, but not the epoch in which the source confirmed the log.
    OffsetsAloneCompared,
}

impl MirrorDesign {
    pub(super) fn refuted_by(self) -> Option<&'static str> {
        Some(match self {
            Self::Correct => return None,
            Self::EpochNotRaised => EPOCH_AHEAD,
            Self::EpochBegun => STOPS_RIGHTLY,
            Self::UnwrittenEpochsKept | Self::PromotedInNextEpoch | Self::ReversalUnchecked => {
                SAME_BATCHES
            }
            Self::NoEndForUnseenEpoch | Self::CutEndsEarly => FOLLOWS,
            Self::UnguardedCut => KEPT,
            Self::GapSkipped => NO_GAP,
            Self::CopiesAfterPromotion => ONE_WRITER,
            Self::OffsetsAloneCompared => NOTHING_LOST,
        })
    }
}

/// How often each event can happen in a run, in both clusters together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct MirrorScope {
    /// Whether the first source and the first mirror have a second replica.
    pub has_follower: [bool; 2],
    pub records: u8,
    /// Clean elections.
    pub elections: u8,
    pub unclean_elections: u8,
    /// A follower leaves the ISR.
    pub absences: u8,
    /// Retention deletes a record.
    pub deletions: u8,
    /// A cluster has so many elections that it reaches the other's epoch.
    pub leaps: u8,
    /// Promotions and failovers. Each but the last can be reversed.
    pub switches: u8,
    /// Whether a mirror can compare checksums. In a compacted topic it has only epochs.
    pub has_checksums: bool,
}
