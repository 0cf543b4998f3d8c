//! Inputs and outputs of a share partition.

use std::ops::Range;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};

use super::acknowledgement::Acknowledgement;
use super::drops::DroppedRecords;
use super::letters::DeadLetters;
use super::settings::ShareSettings;
use crate::share::state::ShareStateChange;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareInput {
    /// A member wants records, and these were read for it. It gets none while the group
    /// [scans](ShareSettings::scans).
    Acquire(Acquisition),
    /// The same for a group that scans. The batches may be parts of those in the log, and the gaps
    /// between them mean nothing. Absent offsets must be listed as not for consumers.
    AcquireEligible(Acquisition),
    /// The result of a scan. It is harmless if it is stale or repeated.
    Scanned(Scan),
    /// The wall clock at this step. With delivery times, it must precede every other input.
    WallClock(Timestamp),
    /// Sets the number of blocked records at which scans stop, from 1 to
    /// [`MAX_LOOK_AHEAD`](super::MAX_LOOK_AHEAD).
    LookAhead(i64),
    Acknowledge {
        /// The driver's number for the request.
        id: AcknowledgeId,
        member: Text,
        /// The acknowledgements, ordered by offset.
        acknowledgements: Vec<Acknowledgement>,
    },
    /// An operator's request. Its response is a [`ShareOutput::Acknowledged`].
    Intervene {
        id: AcknowledgeId,
        intervention: Intervention,
    },
    /// The last [`ShareOutput::Write`] has completed. After an error, the change may still have
    /// been stored.
    Written(Result<(), ErrorCode>),
    /// The dead letters of the last [`ShareOutput::WriteLetters`] were written up to this offset,
    /// exclusive. The rest must be retried.
    LettersWritten(Offset),
    /// A member has lost its connection, its session or its membership.
    MemberLeft(Text),
    /// A member has closed its session, or left the group on its own. It may never have seen the
    /// records that it held, so they get their attempt back, and no backoff. In case one of
    /// them is the cause, they return in smaller responses after repeated closes.
    MemberClosed(Text),
    LogStart(Offset),
    /// The log has grown to this end offset. Only a delivery delay needs this input.
    LogEnd(Offset),
    /// The settings changed. They apply from now on.
    Configured(ShareSettings),
    /// The [deadline](super::SharePartition::deadline) has passed. Harmless at any other time.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareOutput {
    /// Send these ranges to the member that wanted records. There may be none.
    Acquired(Vec<AcquiredRange>),
    Acknowledged(AcknowledgeId, Result<(), ErrorCode>),
    /// Write this change, then report the result. There is one write at a time.
    Write(ShareStateChange),
    /// Write these dead letters, in order, then report how far that has succeeded. Some of them may
    /// have been written before. There is one such output at a time.
    WriteLetters(Vec<DeadLetters>),
    /// Count and report these records. It precedes the write that stores their end, so no failure
    /// hides a drop, but one can repeat it.
    Dropped(DroppedRecords),
    /// There may be records for a member that waits.
    Wake,
    /// Drop this share partition and reload its state when it is needed. The stored state belongs
    /// to another leader or another group, or no longer exists.
    Retire(ErrorCode),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intervention {
    /// Ends a record's backoff, or its wait for its delivery time. It still waits for its key.
    Retry(Offset),
    /// Drops a record.
    Skip(Offset),
    /// Drops the records before this offset.
    Purge(Offset),
}

/// The driver's number for a request that acknowledges records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AcknowledgeId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquireRequest {
    pub member: Text,
    /// Whether the group has other members on this broker. If so, they have priority for records
    /// that this member has just released.
    pub has_others: bool,
    /// The number of records after which no further batch is started.
    pub max_records: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRange {
    pub offsets: Range<Offset>,
    /// Whether other members have priority for the records that this one has released.
    pub leaves_returned: bool,
}

/// An acquire request with the batches that were read for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquisition {
    pub request: AcquireRequest,
    /// The range that was read, from
    /// [`SharePartition::next_range`](super::SharePartition::next_range).
    pub range: ReadRange,
    /// The batches that were read there.
    pub batches: Vec<LogBatch>,
    /// The number of records after which a range ends with its batch.
    pub batch_size: i64,
    /// Whether `max_records` may be exceeded.
    pub mode: AcquireMode,
}

/// The offsets whose keys and delivery times are needed next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRange {
    pub offsets: Range<Offset>,
    /// Identifies results from before a change of the settings.
    pub generation: u64,
}

/// What was read for a [`ScanRange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    pub range: ScanRange,
    /// Consecutive batches from its start. Offsets before and between them have no records.
    pub batches: Vec<LogBatch>,
    /// Their records, ordered by offset. Those with neither key nor time may be omitted.
    pub records: Vec<ScannedRecord>,
}

/// What decides when a record is eligible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScannedRecord {
    pub offset: Offset,
    /// A uniform hash of its key; none for a null key.
    pub key: Option<u64>,
    pub deliver_at: Option<Timestamp>,
}

/// How strictly a member's record limit is enforced (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// Whole batches, so the last one may exceed the limit.
    BatchOptimized,
    /// Never more than the limit.
    RecordLimit,
}

/// A batch, or a part of one. Compaction has removed the offsets between two of them, so a batch
/// without offsets marks the end of removed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBatch {
    pub first: Offset,
    /// The offset after its last one.
    pub end: Offset,
    pub bytes: usize,
    /// Its timestamp, if a broker has set it (`LogAppendTime`).
    pub appended_at: Option<Timestamp>,
    /// Whether it has records for consumers: it is not a control batch, and its transaction was not
    /// aborted.
    pub is_for_consumers: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// How often each of them was delivered, this time included.
    pub delivery_count: i16,
}
