//! The steps of the application at the source, and of the destination's leaders and coordinator.

use milena_cluster::mirror::barrier::{self, OffsetBarrier, SourceEnd, SourceEnds};
use milena_cluster::mirror::progress::PartitionProgress;
use milena_cluster::mirror::promotion::{PromotionRound, PromotionVerdict, PromotionWatch};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::design::{OffsetsDesign, OffsetsScope};
use super::logs::{self, OutputBatch};

const INPUT: TopicIdPartition = TopicIdPartition::new(Uuid::from_u128(9), PartitionIndex(0));
const OUTPUT: TopicIdPartition = TopicIdPartition::new(Uuid::from_u128(9), PartitionIndex(1));

#[derive(Clone, Debug)]
pub struct OffsetsModel {
    pub design: OffsetsDesign,
    pub scope: OffsetsScope,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub output: Vec<OutputBatch>,
    /// The group's committed offset.
    offset: usize,
    /// Whether the open transaction has an offset whose marker is missing.
    has_pending_offset: bool,
    /// The marker of a transaction that has ended, until both partitions have it.
    decision: Option<OutputBatch>,
    /// Whether compaction has removed the last input record before it was copied.
    has_gap: bool,
    is_read_only: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    #[default]
    Mirroring,
    Promoted,
    FailedOver,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Destination {
    pub phase: Phase,
    /// The input records that are copied and committed.
    pub inputs: usize,
    /// The leader's log.
    pub output: Vec<OutputBatch>,
    high_watermark: usize,
    /// The group's committed offset.
    pub offset: Option<usize>,
    /// Whether a promoted leader has appended its markers.
    is_prepared: bool,
    pub takes_writes: bool,
}

/// The group's offset in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Reading {
    round: u64,
    offset: usize,
    is_stable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Coordinator {
    round: u64,
    /// What this round has read so far.
    reading: Option<Reading>,
    ends: Option<SourceEnds>,
    /// Whether the source was read-only when it returned the ends.
    is_read_only: bool,
    barrier: OffsetBarrier<Reading>,
    offsets_round: Option<u64>,
    watch: PromotionWatch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OffsetsState {
    pub(super) source: Source,
    pub(super) destination: Destination,
    coordinator: Coordinator,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetsAction {
    Produce,
    SendOffset,
    Commit,
    Abort,
    MarkOutput,
    MarkOffset,
    Compact,
    Fence,
    CopyInput,
    CopyOutput,
    /// The output's follower has the leader's log.
    Replicate,
    /// It becomes the leader, without the records above the high watermark.
    Elect,
    FailOver,
    /// A promoted leader appends its markers.
    Prepare,
    /// It takes writes.
    Admit,
    ReadOffsets,
    ReadEnds,
    /// The coordinator commits the offsets that pass the barrier, and may complete the promotion.
    EndRound,
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl OffsetsModel {
    /// Returns `None` if the action is impossible.
    pub(super) fn step(&self, state: &mut OffsetsState, action: OffsetsAction) -> Option<()> {
        use OffsetsAction as Action;
        let is_mirroring = state.destination.phase == Phase::Mirroring;
        match action {
            Action::Replicate | Action::Elect | Action::Prepare | Action::Admit => {
                self.lead(&mut state.destination, action)
            }
            _ if !is_mirroring => None,
            Action::ReadOffsets | Action::ReadEnds | Action::EndRound => {
                self.coordinate(state, action)
            }
            Action::CopyInput | Action::CopyOutput | Action::Compact | Action::FailOver => {
                self.copy(state, action)
            }
            _ => self.process(&mut state.source, action),
        }
    }

    fn process(&self, source: &mut Source, action: OffsetsAction) -> Option<()> {
        let is_open = logs::has_open_transaction(&source.output);
        let is_undecided = is_open && source.decision.is_none();
        match action {
            OffsetsAction::Produce => {
                require(!is_open && source.decision.is_none() && !source.is_read_only)?;
                require(source.output.len() / 2 < self.scope.transactions)?;
                require(source.offset < self.scope.inputs)?;
                source.output.push(OutputBatch::Data);
            }
            OffsetsAction::SendOffset if is_undecided => source.has_pending_offset = true,
            OffsetsAction::Commit if is_undecided && source.has_pending_offset => {
                source.decision = Some(OutputBatch::Commit);
            }
            OffsetsAction::Abort if is_undecided => source.decision = Some(OutputBatch::Abort),
            OffsetsAction::MarkOutput if is_open => source.output.push(source.decision?),
            OffsetsAction::MarkOffset if source.has_pending_offset => {
                source.offset += usize::from(source.decision? == OutputBatch::Commit);
                source.has_pending_offset = false;
            }
            OffsetsAction::Fence => source.is_read_only = true,
            _ => return None,
        }
        if !logs::has_open_transaction(&source.output) && !source.has_pending_offset {
            source.decision = None;
        }
        Some(())
    }

    fn copy(&self, state: &mut OffsetsState, action: OffsetsAction) -> Option<()> {
        let OffsetsState { source, destination, coordinator } = state;
        let present = self.scope.inputs - usize::from(source.has_gap);
        match action {
            OffsetsAction::CopyInput if destination.inputs < present => destination.inputs += 1,
            OffsetsAction::CopyOutput => {
                destination.output.push(*source.output.get(destination.output.len())?);
            }
            OffsetsAction::Compact if source.offset == present && destination.inputs < present => {
                source.has_gap = true;
            }
            OffsetsAction::FailOver => {
                destination.phase = Phase::FailedOver;
                (*source, *coordinator) = Default::default();
            }
            _ => return None,
        }
        Some(())
    }

    fn lead(&self, destination: &mut Destination, action: OffsetsAction) -> Option<()> {
        let Destination { phase, output, high_watermark, is_prepared, .. } = destination;
        match action {
            OffsetsAction::Replicate => *high_watermark = output.len(),
            OffsetsAction::Elect => {
                output.truncate(*high_watermark);
                *is_prepared &= self.design == OffsetsDesign::MarkersOnce;
                destination.takes_writes = false;
            }
            OffsetsAction::Prepare if *phase != Phase::Mirroring && !*is_prepared => {
                let aborts = self.design != OffsetsDesign::NoAbort;
                if logs::has_open_transaction(output) && aborts {
                    output.push(OutputBatch::Abort);
                }
                let clears = aborts && self.design != OffsetsDesign::ProducersKept;
                if logs::has_producer_state(output) && clears {
                    output.push(OutputBatch::Clear);
                }
                *is_prepared = true;
            }
            OffsetsAction::Admit if *is_prepared => destination.takes_writes = true,
            _ => return None,
        }
        Some(())
    }

    fn coordinate(&self, state: &mut OffsetsState, action: OffsetsAction) -> Option<()> {
        let OffsetsState { source, coordinator, .. } = state;
        require(coordinator.round < self.scope.rounds)?;
        let are_ends_first = self.design == OffsetsDesign::EndsReadFirst;
        let (has_offsets, has_ends) = (coordinator.reading.is_some(), coordinator.ends.is_some());
        match action {
            OffsetsAction::ReadOffsets if !has_offsets && has_ends == are_ends_first => {
                let is_stable = !source.has_pending_offset;
                let (round, offset) = (coordinator.round, source.offset);
                coordinator.reading = Some(Reading { round, offset, is_stable });
            }
            OffsetsAction::ReadEnds if !has_ends && has_offsets != are_ends_first => {
                let end = |offset: usize| SourceEnd { offset: offset as i64, leader_epoch: 0 };
                let ends = [(INPUT, end(self.scope.inputs)), (OUTPUT, end(source.output.len()))];
                (coordinator.ends, coordinator.is_read_only) =
                    (Some(ends.into()), source.is_read_only);
            }
            OffsetsAction::EndRound => self.end_round(state)?,
            _ => return None,
        }
        Some(())
    }

    fn end_round(&self, state: &mut OffsetsState) -> Option<()> {
        let (design, progress) = (self.design, self.progress(state));
        let OffsetsState { destination, coordinator, .. } = state;
        let (reading, ends) = (coordinator.reading.take()?, coordinator.ends.take()?);
        let passes = |key: TopicIdPartition, end: SourceEnd| {
            barrier::passes(progress.get(usize::from(key == OUTPUT)), end)
        };
        coordinator.barrier.push(reading, ends.clone());
        let is_unchecked = design == OffsetsDesign::NoBarrier;
        if let Ok(released) =
            coordinator.barrier.release(|key, end| is_unchecked || passes(key, end))
        {
            self.commit(released, destination, coordinator);
        }
        let round = PromotionRound {
            number: coordinator.round,
            now: MonotonicTime(0),
            is_reached: ends.iter().all(|(key, end)| passes(*key, *end)),
            ends,
            is_read_only: std::mem::take(&mut coordinator.is_read_only),
            offsets_round: coordinator.offsets_round,
        };
        let is_hasty = design == OffsetsDesign::OffsetsNotReadAgain
            && round.offsets_round == Some(round.number);
        coordinator.round += 1;
        let verdict = coordinator.watch.step(round);
        if verdict == PromotionVerdict::Open
            || (is_hasty && verdict == PromotionVerdict::AwaitOffsets)
        {
            (destination.phase, *coordinator) = (Phase::Promoted, Coordinator::default());
        }
        Some(())
    }

    fn commit(
        &self,
        reading: Reading,
        destination: &mut Destination,
        coordinator: &mut Coordinator,
    ) {
        let offset = match self.design {
            OffsetsDesign::NotClamped => reading.offset,
            _ => reading.offset.min(destination.inputs),
        };
        destination.offset = Some(offset);
        if reading.is_stable || self.design == OffsetsDesign::UnstableOffsetsCount {
            coordinator.offsets_round = Some(reading.round);
        }
    }

    /// What the leaders of the input and the output report.
    fn progress(&self, state: &OffsetsState) -> [PartitionProgress; 2] {
        let Destination { inputs, output, high_watermark, .. } = &state.destination;
        let report = |end: usize, stable: usize| PartitionProgress {
            log_end_offset: end as i64,
            stable_offset: stable as i64,
            source_epoch: Some(0),
            ..PartitionProgress::default()
        };
        let is_at_gap = state.source.has_gap && inputs + 1 == self.scope.inputs;
        let gap_end = is_at_gap.then_some(self.scope.inputs as i64);
        let stable = match self.design {
            OffsetsDesign::HighWatermarkPasses => *high_watermark,
            _ => logs::stable_offset(&output[..*high_watermark]),
        };
        [PartitionProgress { gap_end, ..report(*inputs, *inputs) }, report(output.len(), stable)]
    }
}
