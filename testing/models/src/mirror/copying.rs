//! The driver of `PartitionMirror`, and a source that responds as Kafka's `Partition.readRecords`.

use milena_cluster::mirror::partition::{
    BatchHeader, CopyAction, CopyConditions, LogTip, PartitionMirror, SourceRequest, SourceResponse,
};
use milena_cluster::mirror::progress::StopReason;
use milena_protocol::ids::LeaderEpoch;

use super::cluster::Cluster;
use super::design::{MirrorDesign, NO_GAP, ONE_WRITER, SAME_BATCHES, STOPS_RIGHTLY};
use super::replica::{Rejection, Replica, index, offset};

/// More requests without a result are a loop.
const MAX_REQUESTS: usize = 8;

/// A mirror's leader requests until it appends a batch, finds none, waits or stops.
pub struct CopyStep<'a> {
    pub source: &'a Cluster,
    pub mirror: &'a mut Cluster,
    pub design: MirrorDesign,
    pub has_checksums: bool,
    /// The highest log start that a source has had. Nothing below it can be compared.
    pub deleted_end: usize,
}

impl CopyStep<'_> {
    /// # Errors
    /// Returns the property that the step violates.
    pub fn run(mut self) -> Result<(), &'static str> {
        let known = self.mirror.machine.take();
        let mut machine = known.unwrap_or_else(|| PartitionMirror::begin(self.tip()));
        for _ in 0..MAX_REQUESTS {
            let (action, fetched) = self.request(&mut machine);
            match action {
                CopyAction::Stop(reason) => return self.stop(&reason),
                CopyAction::Append { batches, restart_at } => {
                    let batch = fetched.filter(|_| !batches.is_empty());
                    self.append(batch, restart_at.map(index))?;
                    let LogTip { end_offset, last_epoch, .. } = self.tip();
                    machine.advance(end_offset, last_epoch, batch);
                }
                CopyAction::Continue if machine.confirmed_in().is_none() => continue,
                CopyAction::Continue | CopyAction::AwaitEpoch => {}
            }
            let is_confirmed = machine.confirmed_in() == Some(LeaderEpoch(self.source.epoch));
            (self.mirror.machine, self.mirror.diverged_at) = (Some(machine), None);
            let differs = is_confirmed && self.divergence(self.deleted_end).is_some();
            return if differs { Err(SAME_BATCHES) } else { Ok(()) };
        }
        Err(STOPS_RIGHTLY)
    }

    fn header(&self, log: &Replica, at: usize) -> BatchHeader {
        BatchHeader {
            base_offset: offset(at),
            end_offset: offset(at + 1),
            leader_epoch: LeaderEpoch(log.records[at].epoch),
            original_crc: self.has_checksums.then(|| log.records[at].id.into()),
        }
    }

    fn tip(&self) -> LogTip {
        let (log, position) = (&self.mirror.leader, self.mirror.leader.position());
        let last_batch = (log.start < log.end()).then(|| self.header(log, log.end() - 1));
        LogTip { end_offset: position.end_offset, last_epoch: position.last_epoch, last_batch }
    }

    fn request(&self, machine: &mut PartitionMirror) -> (CopyAction, Option<BatchHeader>) {
        let (source, mut batch) = (&self.source.leader, None);
        let high_watermark = offset(source.high_watermark);
        let response = match machine.request() {
            SourceRequest::Range => {
                SourceResponse::Range { start: offset(source.start), end: high_watermark }
            }
            SourceRequest::Fetch { offset: from, last_epoch, .. } => {
                match source.check_fetch(from, last_epoch, None) {
                    Err(Rejection::OutOfRange) => SourceResponse::OutOfRange,
                    Err(Rejection::Diverging(source)) => {
                        let own = self.mirror.leader.own_end_of(source.epoch);
                        SourceResponse::Diverging { source, own }
                    }
                    Ok(()) => {
                        batch = (from < high_watermark).then(|| self.header(source, index(from)));
                        let batches = batch.as_slice();
                        SourceResponse::Batches { batches, high_watermark, is_exhaustive: true }
                    }
                }
            }
        };
        let is_unbounded = self.design == MirrorDesign::EpochNotRaised;
        let skips = self.design == MirrorDesign::GapSkipped;
        let conditions = CopyConditions {
            own_epoch: LeaderEpoch(if is_unbounded { i32::MAX } else { self.mirror.epoch }),
            source_epoch: LeaderEpoch(self.source.epoch),
            accepted_gap: skips.then(|| machine.tip().end_offset),
            follows_start: false,
            may_lack_tombstones: false,
            has_open_transaction: false,
        };
        (machine.step(response, &conditions), batch)
    }

    fn append(
        &mut self,
        batch: Option<BatchHeader>,
        restart_at: Option<usize>,
    ) -> Result<(), &'static str> {
        if !self.mirror.is_mirror() {
            return Err(ONE_WRITER);
        }
        let log = &mut self.mirror.leader;
        if let Some(start) = restart_at {
            if log.end() > 0 && start > log.end() {
                return Err(NO_GAP);
            }
            log.start_at(start);
        }
        if let Some(at) = batch.map(|batch| index(batch.base_offset)) {
            if at != log.end() {
                return Err(NO_GAP);
            }
            log.append(self.source.leader.records[at]);
        }
        self.mirror.commit_if_alone();
        Ok(())
    }

    /// The first offset from `start` on at which the mirror has a record that the source has not.
    fn divergence(&self, start: usize) -> Option<usize> {
        let (own, source) = (&self.mirror.leader.records, &self.source.leader.records);
        (start..own.len()).find(|at| own.get(*at) != source.get(*at))
    }

    fn stop(&mut self, reason: &StopReason) -> Result<(), &'static str> {
        let divergence = self.divergence(self.deleted_end);
        let is_right = match *reason {
            StopReason::Gap { .. } => self.source.leader.start > self.mirror.leader.end(),
            StopReason::Diverged { offset } => {
                let offset = offset as usize;
                self.mirror.diverged_at = Some(offset);
                let is_deleted = offset <= self.deleted_end && self.divergence(0).is_some();
                divergence == Some(offset) || is_deleted
            }
            // The records that would show from where are deleted.
            StopReason::Replaced => self.deleted_end > 0 && self.divergence(0).is_some(),
            _ => false,
        };
        if is_right { Ok(()) } else { Err(STOPS_RIGHTLY) }
    }
}
