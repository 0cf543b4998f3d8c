//! The leader of a mirror as a stepped machine: what it requests from the source, and which
//! batches it appends. It never cuts a tail; it finds out where the logs differ, and stops.
//!
//! | Invariant | Detail |
//! | --- | --- |
//! | it appends only after the source has confirmed its log | by the last batch, and by the last leader epoch in every fetch |
//! | it appends only committed batches | below the source's high watermark, in ascending order |
//! | their leader epochs are below its own | so that its followers accept them |
//! | it skips offsets only on evidence | the source has a gap there, the log is new or follows the source's start, or an operator has accepted it |

use std::ops::Range;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::Batch;

use super::progress::StopReason;
use crate::replica::follower::EpochEnd;

/// A longer gap between two batches is taken for a damaged offset, which no checksum covers.
const MAX_GAP: i64 = 1 << 42;
/// The same for an offset, so that arithmetic on a log's offsets cannot overflow.
const MAX_OFFSET: Offset = Offset(1 << 62);

/// What the machine needs to know of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchHeader {
    pub base_offset: Offset,
    pub end_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The checksum; `None` if compaction has rewritten the batch.
    pub original_crc: Option<u32>,
}

impl BatchHeader {
    pub fn of(batch: &Batch<'_>) -> Self {
        let is_whole = batch.record_count().checked_sub(1) == Some(batch.last_offset_delta());
        let is_original = is_whole && !batch.attributes().has_delete_horizon();
        let offsets = i64::from(batch.last_offset_delta()) + 1;
        Self {
            base_offset: batch.base_offset(),
            end_offset: Offset(batch.base_offset().0.saturating_add(offsets)),
            leader_epoch: batch.leader_epoch(),
            original_crc: is_original.then(|| batch.crc()),
        }
    }

    /// Whether both can be one batch, which compaction may have changed.
    fn matches(&self, other: &Self) -> bool {
        (self.base_offset, self.end_offset) == (other.base_offset, other.end_offset)
            && self.original_crc.zip(other.original_crc).is_none_or(|(ours, theirs)| ours == theirs)
    }
}

/// The end of the mirror's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogTip {
    pub end_offset: Offset,
    /// The epoch of the last record, even if that is deleted; −1 if the log never had one.
    pub last_epoch: LeaderEpoch,
    /// `None` if it is not on the disk.
    pub last_batch: Option<BatchHeader>,
}

/// What to request from the source's leader next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SourceRequest {
    Fetch {
        offset: Offset,
        last_epoch: LeaderEpoch,
        /// Whether the records are probably not needed, so that a few suffice.
        is_probe: bool,
    },
    /// Its log start offset and high watermark.
    Range,
}

/// The facts outside the machine that decide about a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyConditions {
    /// The mirror's own leader epoch.
    pub own_epoch: LeaderEpoch,
    /// The source's leader epoch that the request has named; −1 if it has none.
    pub source_epoch: LeaderEpoch,
    /// The end offset after which an operator has accepted a gap.
    pub accepted_gap: Option<Offset>,
    /// Whether the records below the source's log start are deleted here too.
    pub follows_start: bool,
    /// Whether the topic is compacted, and has lagged for longer than `delete.retention.ms`.
    pub may_lack_tombstones: bool,
    pub has_open_transaction: bool,
}

/// The source's response to the machine's current request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceResponse<'a> {
    /// Whole batches whose checksums are correct.
    Batches {
        batches: &'a [BatchHeader],
        high_watermark: Offset,
        /// Whether the source would have returned a batch if it had one. Kafka also returns none
        /// while it cannot read its remote tier, which compacted topics do not use.
        is_exhaustive: bool,
    },
    /// `source` is the highest epoch of the source that is not above the requested one. `own` is
    /// the highest of this log that is not above that; with no records, it ends at the log start.
    Diverging {
        source: EpochEnd,
        own: EpochEnd,
    },
    OutOfRange,
    Range {
        start: Offset,
        end: Offset,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyAction {
    /// Send the next request.
    Continue,
    /// Append these batches of the response, and report the result to [`PartitionMirror::advance`].
    /// A batch whose epoch falls is stored with the epoch before it.
    Append {
        batches: Range<usize>,
        /// The log is first emptied, and starts again at this offset.
        restart_at: Option<Offset>,
    },
    /// The mirror's leader epoch must be raised first.
    AwaitEpoch,
    /// Report the reason, and start again after a pause.
    Stop(StopReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// Fetches the last batch again.
    Comparing(BatchHeader),
    Copying,
    /// The last batch differs; leader epochs may show from where.
    Doubting,
    /// The logs diverge, at this offset or earlier.
    Searching {
        offset: Offset,
        epoch: LeaderEpoch,
    },
    /// This fetch offset is outside the source's log.
    Locating(Offset),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionMirror {
    tip: LogTip,
    stage: Stage,
    /// The epoch of the last batch at the source, which is lower than the stored one if it fell.
    source_last_epoch: LeaderEpoch,
    /// The source's log start, if the copy skips to it.
    skips_to: Option<Offset>,
    /// The source has no records between the log end and this offset.
    gap_end: Option<Offset>,
    confirmed_in: Option<LeaderEpoch>,
    /// Whether the previous response began with a batch above its high watermark.
    was_ahead: bool,
}

impl PartitionMirror {
    /// Starts to copy. A leader does so again after each error and each stop.
    pub fn begin(tip: LogTip) -> Self {
        Self {
            tip,
            stage: tip.last_batch.map_or(Stage::Copying, Stage::Comparing),
            source_last_epoch: tip.last_epoch,
            skips_to: None,
            gap_end: None,
            confirmed_in: None,
            was_ahead: false,
        }
    }

    pub fn tip(&self) -> LogTip {
        self.tip
    }

    /// The source's leader epoch in which it has confirmed that the log is a prefix of its own.
    pub fn confirmed_in(&self) -> Option<LeaderEpoch> {
        self.confirmed_in
    }

    /// The offset up to which the source has no further records, if that is above the log end.
    pub fn gap_end(&self) -> Option<Offset> {
        self.gap_end.max(self.skips_to).filter(|end| *end > self.tip.end_offset)
    }

    pub fn request(&self) -> SourceRequest {
        let fetch =
            |offset, last_epoch, is_probe| SourceRequest::Fetch { offset, last_epoch, is_probe };
        let end = self.tip.end_offset;
        match (self.stage, self.skips_to) {
            (Stage::Comparing(last), _) => fetch(last.base_offset, LeaderEpoch::NONE, true),
            (Stage::Copying, Some(start)) => fetch(start, LeaderEpoch::NONE, false),
            (Stage::Copying, None) => fetch(end, self.source_last_epoch, false),
            (Stage::Doubting, _) => fetch(end, self.tip.last_epoch, true),
            (Stage::Searching { offset, epoch }, _) => fetch(offset, epoch, true),
            (Stage::Locating(_), _) => SourceRequest::Range,
        }
    }

    pub fn step(
        &mut self,
        response: SourceResponse<'_>,
        conditions: &CopyConditions,
    ) -> CopyAction {
        let action = match (self.stage, response) {
            (Stage::Locating(rejected), SourceResponse::Range { start, end }) => {
                self.locate(rejected, start..end, conditions)
            }
            (Stage::Locating(_), _) | (_, SourceResponse::Range { .. }) => CopyAction::Continue,
            (
                Stage::Comparing(last),
                SourceResponse::Batches { batches, high_watermark, is_exhaustive },
            ) => {
                // An empty response can also mean that other partitions have filled it.
                if is_exhaustive || !batches.is_empty() || high_watermark <= last.base_offset {
                    self.compare(last, batches.first());
                }
                CopyAction::Continue
            }
            (Stage::Comparing(_), _) => self.enter(Stage::Copying),
            (_, SourceResponse::Diverging { source, own }) => self.search(source, own),
            (Stage::Searching { offset, .. }, _) => self.stop_at(offset),
            (Stage::Doubting, _) => CopyAction::Stop(StopReason::Replaced),
            (Stage::Copying, SourceResponse::OutOfRange) => {
                self.enter(Stage::Locating(self.next_offset()))
            }
            (
                Stage::Copying,
                SourceResponse::Batches { batches, high_watermark, is_exhaustive },
            ) => {
                self.gap_end = (batches.is_empty() && is_exhaustive).then_some(high_watermark);
                self.copy(batches, high_watermark, conditions)
            }
        };
        if self.stage != Stage::Copying || matches!(action, CopyAction::Stop(_)) {
            (self.confirmed_in, self.gap_end, self.skips_to) = (None, None, None);
        }
        action
    }

    /// Reports that the log ends with `last`, as the source has sent it, or is empty and has
    /// started again at `end_offset`. `last_epoch` is the log's.
    pub fn advance(
        &mut self,
        end_offset: Offset,
        last_epoch: LeaderEpoch,
        last: Option<BatchHeader>,
    ) {
        self.source_last_epoch = last.map_or(LeaderEpoch::NONE, |last| last.leader_epoch);
        let last_batch = last.map(|last| BatchHeader { leader_epoch: last_epoch, ..last });
        self.tip = LogTip { end_offset, last_epoch, last_batch };
        (self.skips_to, self.gap_end) = (None, None);
    }

    fn next_offset(&self) -> Offset {
        self.skips_to.unwrap_or(self.tip.end_offset)
    }

    fn enter(&mut self, stage: Stage) -> CopyAction {
        self.stage = stage;
        CopyAction::Continue
    }

    /// Compares the last batch with the first that the source has from its offset on.
    fn compare(&mut self, last: BatchHeader, first: Option<&BatchHeader>) {
        self.stage = match first.filter(|first| first.base_offset < last.end_offset) {
            Some(first) if !last.matches(first) => Stage::Doubting,
            Some(first) => {
                // A lower epoch has fallen only if it is the same batch. Offsets alone also match
                // an older branch that an unclean election has brought back.
                let is_same = last.original_crc.and(first.original_crc).is_some();
                if is_same || first.leader_epoch == LeaderEpoch::NONE {
                    self.source_last_epoch = first.leader_epoch.min(self.tip.last_epoch);
                }
                Stage::Copying
            }
            // Compaction has removed it, or the fetch at the end shows a truncation.
            None => Stage::Copying,
        };
    }

    /// Takes one step towards the last offset that both logs share (KIP-279).
    fn search(&mut self, source: EpochEnd, own: EpochEnd) -> CopyAction {
        let SourceRequest::Fetch { offset: requested, last_epoch, .. } = self.request() else {
            return CopyAction::Continue;
        };
        // With an epoch that fell, the stored epochs do not describe the source's log.
        if self.source_last_epoch != self.tip.last_epoch {
            return CopyAction::Stop(StopReason::Replaced);
        }
        let offset = own.end_offset.min(source.end_offset).min(requested).max(Offset::ZERO);
        if own.epoch == source.epoch {
            return self.stop_at(offset);
        }
        if own.epoch >= last_epoch {
            return invalid("its diverging epoch is above the requested one");
        }
        self.enter(Stage::Searching { offset, epoch: own.epoch })
    }

    /// Stops at a divergence. If a cut there would remove nothing, it is no remedy.
    fn stop_at(&self, offset: Offset) -> CopyAction {
        match offset < self.tip.end_offset {
            true => diverged(offset),
            false => CopyAction::Stop(StopReason::Replaced),
        }
    }

    fn locate(
        &mut self,
        rejected: Offset,
        source: Range<Offset>,
        conditions: &CopyConditions,
    ) -> CopyAction {
        let end = self.tip.end_offset;
        if source.start <= end {
            // The source knows neither the offset nor the epoch, so it has lost its history.
            return CopyAction::Stop(StopReason::Replaced);
        }
        let has_open_transaction = conditions.has_open_transaction;
        let is_accepted = conditions.accepted_gap == Some(end) && !has_open_transaction;
        if end > Offset::ZERO && !is_accepted && !conditions.follows_start {
            let (from, end) = (end.0, source.start.0);
            return CopyAction::Stop(StopReason::Gap { from, end, has_open_transaction });
        }
        if source.start == rejected {
            return invalid("it rejects a fetch at its log start offset");
        }
        if source.start > source.end.min(MAX_OFFSET)
            || (!self.is_blank() && source.start.0 - end.0 > MAX_GAP)
        {
            return invalid("its log start offset is implausibly far ahead");
        }
        (self.stage, self.skips_to) = (Stage::Copying, Some(source.start));
        match self.starts_empty(conditions) && source.is_empty() {
            true => CopyAction::Append { batches: 0..0, restart_at: Some(source.start) },
            false => CopyAction::Continue,
        }
    }

    fn copy(
        &mut self,
        batches: &[BatchHeader],
        high_watermark: Offset,
        conditions: &CopyConditions,
    ) -> CopyAction {
        let (from, was_ahead) = (self.next_offset(), std::mem::take(&mut self.was_ahead));
        let Some(first) = batches.first() else {
            self.confirmed_in = Some(conditions.source_epoch);
            return CopyAction::Continue;
        };
        // The source's log can start inside a batch.
        let restarts =
            self.starts_empty(conditions) && (self.skips_to.is_some() || first.base_offset < from);
        if first.base_offset < self.tip.end_offset && !self.is_blank() {
            return CopyAction::Stop(StopReason::Replaced);
        }
        if first.base_offset < Offset::ZERO || first.end_offset <= from {
            return invalid("it starts with a batch below the fetch offset");
        }
        // Kafka notes its high watermark before it reads, so the next response must cover these.
        if first.end_offset > high_watermark && !was_ahead {
            self.was_ahead = true;
            return CopyAction::Continue;
        }
        let mut next = first.base_offset.min(from);
        let mut count = 0;
        for batch in batches {
            match self.check(batch, next, high_watermark, conditions) {
                Some(action) if count == 0 => return action,
                Some(_) => break,
                None => (next, count) = (batch.end_offset, count + 1),
            }
        }
        self.confirmed_in = Some(conditions.source_epoch);
        CopyAction::Append { batches: 0..count, restart_at: restarts.then_some(first.base_offset) }
    }

    /// Returns why a batch must not follow the offset `next`.
    fn check(
        &self,
        batch: &BatchHeader,
        next: Offset,
        high_watermark: Offset,
        conditions: &CopyConditions,
    ) -> Option<CopyAction> {
        let CopyConditions { own_epoch, source_epoch, has_open_transaction, .. } = *conditions;
        let is_compacted = batch.base_offset > next || batch.original_crc.is_none();
        Some(if batch.base_offset < next || batch.end_offset <= batch.base_offset {
            invalid("the offsets of its batches do not ascend")
        } else if batch.end_offset > high_watermark.min(MAX_OFFSET)
            || batch.base_offset.0 - next.0 > MAX_GAP
        {
            invalid("a batch is above the high watermark, or implausibly far ahead")
        } else if batch.leader_epoch > source_epoch && source_epoch != LeaderEpoch::NONE {
            invalid("a batch has a leader epoch above the partition's")
        } else if batch.leader_epoch >= own_epoch {
            CopyAction::AwaitEpoch
        } else if is_compacted && conditions.may_lack_tombstones && !self.starts_empty(conditions) {
            CopyAction::Stop(StopReason::MissedTombstones { has_open_transaction })
        } else {
            return None;
        })
    }

    /// Whether no record precedes the next batch, so that no transaction or key spans a gap.
    fn starts_empty(&self, conditions: &CopyConditions) -> bool {
        self.is_blank() || (conditions.follows_start && self.skips_to.is_some())
    }

    /// Whether the log has never had a record.
    fn is_blank(&self) -> bool {
        self.tip.last_epoch == LeaderEpoch::NONE && self.tip.last_batch.is_none()
    }
}

fn diverged(offset: Offset) -> CopyAction {
    CopyAction::Stop(StopReason::Diverged { offset: offset.0 })
}

fn invalid(detail: &str) -> CopyAction {
    CopyAction::Stop(StopReason::InvalidResponse { detail: detail.to_owned() })
}

#[cfg(test)]
mod tests;
