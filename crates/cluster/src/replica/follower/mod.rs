//! A partition's follower as a stepped machine: it fetches from its leader, truncates diverging
//! records and appends new ones.
//!
//! | Invariant | Detail |
//! | --- | --- |
//! | it truncates by epoch and end offset | truncating to its high watermark, which lags, would lose acknowledged records (KIP-101, KIP-279) |
//! | it appends batches only at its log end | and only of epochs up to its leader's; it fetches others again, since the leader may repair them |
//! | once in sync in a leader epoch, it keeps its committed records | that leader was elected with all of them, so it is damaged if it lacks one |
//! | it records the epoch of a leader that has accepted its log | before its next fetch, which the leader then counts |
//! | it ignores responses from other leader epochs | they describe another leader's log |
//! | its high watermark follows the leader's up to its own log end | and never decreases |

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch; −1 if the log has no epoch that low.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub start_offset: Offset,
    pub end_offset: Offset,
    /// The epoch of the last record, even if that is deleted; −1 if unknown.
    pub last_epoch: LeaderEpoch,
    /// The high watermark that was persisted or last received.
    pub high_watermark: Offset,
    /// The newest epoch whose leader's log this one was a prefix of; −1 if unknown.
    pub followed_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerInput {
    /// The controller assigned a leader or a new leader epoch.
    Follow(LeaderAndEpoch),
    /// The metadata of this leader epoch has the replica in the ISR, and its log is complete.
    InSync(LeaderEpoch),
    Fetched {
        /// The leader epoch of the fetch.
        epoch: LeaderEpoch,
        response: ReplicaFetchResult,
    },
    /// The log was truncated or emptied; its new offsets.
    Truncated(LogPosition),
    /// An output could not be executed, and the log has these offsets.
    Interrupted(LogPosition),
    FoundEpoch {
        /// The epoch end that the leader named.
        leader: EpochEnd,
        /// The epoch end in this log.
        own: EpochEnd,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFetchResult {
    /// Records from the fetch offset on.
    Records {
        /// The offset of the first record; the fetch offset if there are no records.
        base_offset: Offset,
        /// The offset after the last record.
        end_offset: Offset,
        /// The epoch of the last record; undefined if there are no records.
        last_epoch: LeaderEpoch,
        high_watermark: Offset,
        log_start_offset: Offset,
    },
    /// Batches whose offsets or epochs do not ascend.
    Disordered,
    /// The logs diverge. Of the epochs that the leader has, this is the highest one not above the
    /// follower's last epoch, with its end in the leader's log.
    Diverging(EpochEnd),
    Error {
        code: ErrorCode,
        /// The leader's log start offset, with OFFSET_OUT_OF_RANGE.
        log_start_offset: Offset,
    },
}

/// An action for the driver. Actions are executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerOutput {
    Fetch {
        from: LeaderAndEpoch,
        /// The log end offset, from which to fetch.
        fetch_offset: Offset,
        /// The epoch of the last record before it.
        last_epoch: LeaderEpoch,
    },
    /// Record that the log is a prefix of the log of this epoch's leader, as durably as records.
    RecordFollowedEpoch(LeaderEpoch),
    /// Append the fetched records, byte for byte. An empty log starts at the first of them, even if
    /// that is below its end offset.
    Append,
    /// Find the end of the highest epoch in this log that is not above the leader's, and report it.
    FindEpoch(EpochEnd),
    /// Truncate the log to this end offset, and report it.
    Truncate(Offset),
    /// Empty the log, start it at this offset, and report it.
    StartAt(Offset),
    AdvanceHighWatermark(Offset),
    AdvanceLogStart(Offset),
    /// Fetch again after a backoff, because the leader cannot serve the fetch now.
    BackOff,
    /// Report that the leader's log is damaged, and fetch again after a backoff.
    Reject(LeaderDamage),
    /// This replica cannot continue and needs an operator.
    Fail(ErrorCode),
}

/// A response that no intact leader sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderDamage {
    /// The offsets or epochs of its batches do not continue this log, or an epoch is above its own.
    InvalidBatches,
    /// It lacks the committed records from this offset on.
    LacksCommitted(Offset),
}

#[derive(Clone, Debug)]
pub struct PartitionFollower {
    leadership: LeaderAndEpoch,
    position: LogPosition,
    /// A truncation or an epoch lookup is in progress; other inputs wait for its report.
    is_truncating: bool,
    /// Whether it has been in the ISR in this leader epoch.
    was_in_sync: bool,
}

impl PartitionFollower {
    /// Starts to follow a leader; the outputs contain the first fetch.
    pub fn begin(
        leadership: LeaderAndEpoch,
        position: LogPosition,
        outputs: &mut Vec<FollowerOutput>,
    ) -> Self {
        let follower = Self { leadership, position, is_truncating: false, was_in_sync: false };
        follower.fetch(outputs);
        follower
    }

    pub fn leadership(&self) -> LeaderAndEpoch {
        self.leadership
    }

    pub fn high_watermark(&self) -> Offset {
        self.position.high_watermark
    }

    /// The followed epoch, which each fetch reports.
    pub fn followed_epoch(&self) -> LeaderEpoch {
        self.position.followed_epoch
    }

    /// Whether it has been in the ISR in this leader epoch.
    pub fn was_in_sync(&self) -> bool {
        self.was_in_sync
    }

    /// Whether the log ends in an epoch above the leader's. No leader wrote that: it is damage.
    pub fn has_invalid_epoch(&self) -> bool {
        self.position.last_epoch > self.leadership.epoch
    }

    pub fn step(&mut self, input: FollowerInput, outputs: &mut Vec<FollowerOutput>) {
        match input {
            FollowerInput::Follow(leadership) => self.follow(leadership, outputs),
            FollowerInput::InSync(epoch) => self.was_in_sync |= epoch == self.leadership.epoch,
            FollowerInput::Fetched { epoch, response } => {
                // A response from another epoch describes another leader's log.
                if epoch == self.leadership.epoch && !self.is_truncating {
                    self.fetched(response, outputs);
                }
            }
            FollowerInput::FoundEpoch { leader, own } => {
                if std::mem::take(&mut self.is_truncating) {
                    self.truncate_to_common_epoch(leader, own, outputs);
                }
            }
            FollowerInput::Truncated(position) => {
                if std::mem::take(&mut self.is_truncating) {
                    let high_watermark = self.position.high_watermark.min(position.end_offset);
                    self.position = LogPosition { high_watermark, ..position };
                    self.fetch(outputs);
                }
            }
            FollowerInput::Interrupted(position) => {
                (self.position, self.is_truncating) = (position, false);
                self.fetch(outputs);
            }
        }
        self.check_invariants();
    }

    /// Follows a leader with a higher epoch. Other commands are outdated.
    fn follow(&mut self, leadership: LeaderAndEpoch, outputs: &mut Vec<FollowerOutput>) {
        if leadership.epoch <= self.leadership.epoch {
            return;
        }
        (self.leadership, self.was_in_sync) = (leadership, false);
        if !self.is_truncating {
            self.fetch(outputs);
        }
    }

    #[inline]
    fn fetch(&self, outputs: &mut Vec<FollowerOutput>) {
        assert!(!self.is_truncating, "a fetch from an offset that a truncation will change");
        outputs.push(FollowerOutput::Fetch {
            from: self.leadership,
            fetch_offset: self.position.end_offset,
            last_epoch: self.position.last_epoch,
        });
    }

    fn fetched(&mut self, response: ReplicaFetchResult, outputs: &mut Vec<FollowerOutput>) {
        match response {
            ReplicaFetchResult::Records { .. } => self.append_fetched_records(response, outputs),
            ReplicaFetchResult::Disordered => {
                outputs.push(FollowerOutput::Reject(LeaderDamage::InvalidBatches));
            }
            // Only a broker that serves as the leader sends these, so the records can be fetched.
            ReplicaFetchResult::Diverging(_)
            | ReplicaFetchResult::Error { code: ErrorCode::OFFSET_OUT_OF_RANGE, .. }
                if self.has_invalid_epoch() =>
            {
                self.is_truncating = true;
                let (epoch, end_offset) = (self.leadership.epoch, self.position.end_offset);
                outputs.push(FollowerOutput::FindEpoch(EpochEnd { epoch, end_offset }));
            }
            ReplicaFetchResult::Diverging(leader) => {
                self.is_truncating = true;
                outputs.push(FollowerOutput::FindEpoch(leader));
            }
            ReplicaFetchResult::Error {
                code: ErrorCode::OFFSET_OUT_OF_RANGE,
                log_start_offset,
            } => {
                self.out_of_range(log_start_offset, outputs);
            }
            ReplicaFetchResult::Error { code, .. } => {
                // A new leader, or the same one after a backoff, will serve the fetch.
                outputs.push(if is_retriable(code) {
                    FollowerOutput::BackOff
                } else {
                    FollowerOutput::Fail(code)
                });
            }
        }
    }

    fn append_fetched_records(
        &mut self,
        response: ReplicaFetchResult,
        outputs: &mut Vec<FollowerOutput>,
    ) {
        let ReplicaFetchResult::Records {
            base_offset,
            end_offset,
            last_epoch,
            high_watermark,
            log_start_offset,
        } = response
        else {
            return;
        };
        if self.is_blank() && log_start_offset < self.position.start_offset {
            // The log was emptied for another leader and would lack records that this leader still
            // has.
            self.start_at(log_start_offset, outputs);
            return;
        }
        let epochs = self.position.last_epoch..=self.leadership.epoch;
        let LogPosition { start_offset: start, end_offset: end, .. } = self.position;
        // If the leader's log starts within a batch, an empty log starts with the whole batch.
        let is_first = start == end && base_offset < end && end_offset > end;
        // Compaction leaves gaps between offsets, but they always ascend.
        let is_valid = (base_offset >= end || is_first) && epochs.contains(&last_epoch);
        let has_records = end_offset > base_offset;
        if has_records && !is_valid {
            outputs.push(FollowerOutput::Reject(LeaderDamage::InvalidBatches));
            return;
        }
        if self.position.followed_epoch != self.leadership.epoch {
            self.position.followed_epoch = self.leadership.epoch;
            outputs.push(FollowerOutput::RecordFollowedEpoch(self.leadership.epoch));
        }
        if has_records {
            // On a full disk the append fails until the deleted records have freed their space.
            if log_start_offset > start {
                self.adopt_offsets(high_watermark, log_start_offset, outputs);
            }
            outputs.push(FollowerOutput::Append);
            self.position.start_offset = self.position.start_offset.min(base_offset);
            self.position.end_offset = end_offset;
            self.position.last_epoch = last_epoch;
        }
        self.adopt_offsets(high_watermark, log_start_offset, outputs);
        self.fetch(outputs);
    }

    /// Adopts the leader's high watermark and log start offset, as far as this log reaches.
    #[inline]
    fn adopt_offsets(
        &mut self,
        high_watermark: Offset,
        log_start_offset: Offset,
        outputs: &mut Vec<FollowerOutput>,
    ) {
        let reached = high_watermark.min(self.position.end_offset);
        if reached > self.position.high_watermark {
            self.position.high_watermark = reached;
            outputs.push(FollowerOutput::AdvanceHighWatermark(reached));
        }
        let start = log_start_offset.min(self.position.high_watermark);
        if start > self.position.start_offset {
            self.position.start_offset = start;
            outputs.push(FollowerOutput::AdvanceLogStart(start));
        }
    }

    /// Truncates to the offset where both logs agree, using epochs alone. If this log's epoch is
    /// lower than the one that the leader named, everything after it is truncated and fetched
    /// again; the next response shows whether more must be truncated.
    #[cold]
    fn truncate_to_common_epoch(
        &mut self,
        leader: EpochEnd,
        own: EpochEnd,
        outputs: &mut Vec<FollowerOutput>,
    ) {
        let common = if own.epoch == leader.epoch {
            own.end_offset.min(leader.end_offset)
        } else {
            own.end_offset
        };
        if self.was_in_sync && common < self.position.high_watermark && !self.has_invalid_epoch() {
            // An unclean election leaves the leader alone in the ISR, so there was none.
            outputs.push(FollowerOutput::Reject(LeaderDamage::LacksCommitted(common)));
            return;
        }
        if common < self.position.start_offset {
            // The leader's epoch ends below this log's start, whose earlier records were deleted.
            // Everything from there on is fetched again.
            self.start_at(common, outputs);
            return;
        }
        if common >= self.position.end_offset {
            // The logs differ, but this log cannot determine where.
            outputs.push(FollowerOutput::BackOff);
            return;
        }
        self.is_truncating = true;
        outputs.push(FollowerOutput::Truncate(common));
    }

    /// Handles a fetch offset outside the leader's log. If the leader has deleted everything up to
    /// there, this log is reset. If this log is longer, the follower waits, because truncation is
    /// driven by epochs and not by this error; only an empty log without an epoch is reset in that
    /// case.
    #[cold]
    fn out_of_range(&mut self, log_start_offset: Offset, outputs: &mut Vec<FollowerOutput>) {
        let end = self.position.end_offset;
        if log_start_offset > end || (self.is_blank() && log_start_offset < end) {
            self.start_at(log_start_offset, outputs);
        } else {
            outputs.push(FollowerOutput::BackOff);
        }
    }

    /// Whether the log is empty and knows of no earlier record.
    fn is_blank(&self) -> bool {
        let LogPosition { start_offset, end_offset, last_epoch, .. } = self.position;
        start_offset == end_offset && last_epoch == LeaderEpoch::NONE
    }

    #[cold]
    fn start_at(&mut self, start: Offset, outputs: &mut Vec<FollowerOutput>) {
        assert!(!self.is_truncating, "two truncations are in progress");
        self.is_truncating = true;
        outputs.push(FollowerOutput::StartAt(start));
    }

    pub fn check_invariants(&self) {
        let position = &self.position;
        assert!(position.start_offset <= position.end_offset, "the log start is above the log end");
        assert!(
            position.high_watermark <= position.end_offset,
            "the high watermark is above the log end"
        );
    }
}

/// Whether the follower can retry after an error, possibly with another leader.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::REPLICA_NOT_AVAILABLE
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::BROKER_NOT_AVAILABLE
            | ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
    )
}

#[cfg(test)]
mod tests;
