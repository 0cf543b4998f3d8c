//! Recovers the metadata after a majority of voters is permanently lost: a surviving, stopped node
//! becomes the only voter, with the log that it has.
//!
//! Committed records that this log lacks are lost. All records in this log take effect, whether or
//! not they were committed. Old voters that return cannot reach the new epoch, so they never
//! depose this node.

use std::time::Duration;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::metadata::batch;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::snapshot::MetadataSnapshot;
use milena_cluster::quorum::{
    BatchContent, DYNAMIC_VOTERS, LeaderBatch, MembershipRecord, QuorumMembership, QuorumState,
    ReplicaKey, Voter, VoterSet, recovery_epoch,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_storage::{AppendContext, AppendOrigin, DamagedRange, Log, LogDirectory};

use super::error::FatalError;
use super::lost_metadata::{self, OtherCopies};
use super::metadata_log::QuorumFiles;
use super::metadata_tail::{MetadataTail, read_until_damage};
use super::restore::{open_log, reconcile};

/// The metadata of a node that is not running.
pub struct OfflineMetadata {
    log: Log,
    files: QuorumFiles,
    state: QuorumState,
    image: MetadataImage,
    last_epoch: LeaderEpoch,
    /// The voters in its log; none if they are configured.
    pub voters: VoterSet,
    key: ReplicaKey,
    /// The damage at which the readable metadata ends, and the end of the snapshot.
    damage: Option<(DamagedRange, Offset)>,
}

impl OfflineMetadata {
    /// Reads a directory's metadata up to its first damage, without changing any record.
    pub fn read(
        directory: &LogDirectory,
        node: NodeId,
        segment_bytes: u32,
        now: Timestamp,
    ) -> Result<Self, FatalError> {
        let mut log = open_log(directory, segment_bytes, Duration::MAX)?;
        let files = QuorumFiles::open(directory).map_err(|error| fatal(&error))?;
        let state = files.read_state().map_err(|error| fatal(&error))?.unwrap_or_default();
        let snapshot = files.read_snapshot().map_err(|error| fatal(&error))?;
        reconcile(&mut log, &snapshot, now)?;
        let MetadataSnapshot { mut image, membership } = snapshot;
        let (MetadataTail { batches, epochs, control, .. }, damage) =
            read_until_damage(&log, &image, OtherCopies::None, now)?;
        let damage = damage.map(|damage| (damage, image.offset().plus(1)));
        let mut voters = membership.unwrap_or_default().voters;
        for (_, control) in control {
            if let MembershipRecord::Voters(set) = control {
                voters = set;
            }
        }
        for batch in batches {
            for (index, record) in batch.records.iter().enumerate() {
                image
                    .replay(batch.base_offset.plus(index as i64), batch.epoch, record)
                    .map_err(|error| fatal(&error))?;
            }
            image.advance(batch.end_offset.plus(-1), batch.epoch);
        }
        let last_epoch = epochs.last().map_or(image.epoch(), |last| last.epoch);
        let key = ReplicaKey { id: node, directory_id: directory.id() };
        Ok(Self { log, files, state, image, last_epoch, voters, key, damage })
    }

    /// The metadata image with the whole log applied.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// The end of the readable log.
    pub fn end_offset(&self) -> Offset {
        let readable =
            self.damage.as_ref().map(|(it, snapshot_end)| it.offsets.start.max(*snapshot_end));
        readable.unwrap_or(self.log.log_end_offset())
    }

    /// The number of offsets that damage makes unusable, and that a recovery gives up.
    pub fn unusable_offsets(&self) -> i64 {
        self.log.log_end_offset().0 - self.end_offset().0
    }

    /// The epoch of the last record. Of two logs, the one with the higher epoch has the committed
    /// records, even if the other is longer: a partitioned old leader may have kept appending.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.last_epoch
    }

    /// The highest epoch that the node has seen, with or without records of it.
    fn epoch(&self) -> LeaderEpoch {
        self.last_epoch.max(self.state.leader_epoch)
    }

    /// Makes the node the only voter, durably, in a new epoch, and fences the brokers of all other
    /// nodes, so that this one leads the partitions of which it has an in-sync replica.
    ///
    /// # Errors
    /// When a write fails or the maximum epoch is reached.
    pub fn make_only_voter(mut self, now: Timestamp) -> Result<(), FatalError> {
        let epoch = recovery_epoch(self.epoch());
        let epoch =
            epoch.ok_or_else(|| FatalError("the maximum epoch has been reached".to_owned()))?;
        // The state comes first: a crash in between leaves an epoch without a leader, which is
        // harmless.
        let state = QuorumState { leader_epoch: epoch, ..QuorumState::default() };
        self.files.write_state(&state).map_err(|error| fatal(&error))?;
        if let Some((damage, snapshot_end)) = self.damage.take() {
            lost_metadata::truncate_at_damage(&mut self.log, (&damage, snapshot_end), now)
                .map_err(|error| fatal(&error))?;
        }
        let membership =
            QuorumMembership { kraft_version: DYNAMIC_VOTERS, voters: self.only_voter() };
        self.append(epoch, now, BatchContent::Membership(membership))?;
        let image = std::mem::take(&mut self.image);
        let others: Vec<NodeId> =
            image.brokers().map(|broker| broker.id).filter(|id| *id != self.key.id).collect();
        let mut controller = Controller::new(self.key.id, StaticValues::default(), image);
        controller.advance(self.end_offset().plus(-1), epoch);
        for other in others {
            let records = controller.fence_broker(other).records;
            if records.is_empty() {
                continue;
            }
            let level = controller.image().metadata_version();
            let values =
                batch::encode_records_at(&records, level).map_err(|error| fatal(&error))?;
            controller.replay(self.end_offset(), epoch, &records).map_err(|error| fatal(&error))?;
            self.append(epoch, now, BatchContent::Records(values))?;
        }
        self.log.flush().and_then(|()| self.log.mark_complete()).map_err(|error| fatal(&error))
    }

    fn only_voter(&self) -> VoterSet {
        let known = self.voters.voter(self.key.id).filter(|voter| voter.key.matches(&self.key));
        let me = match known {
            Some(known) => Voter { key: self.key, ..known.clone() },
            None => Voter::bare(self.key),
        };
        [me].into_iter().collect()
    }

    fn append(
        &mut self,
        epoch: LeaderEpoch,
        now: Timestamp,
        content: BatchContent,
    ) -> Result<(), FatalError> {
        let base_offset = self.log.log_end_offset();
        let append = LeaderBatch { base_offset, epoch, timestamp: now, content };
        let bytes = batch::encode_batch(&append).map_err(|error| fatal(&error))?;
        let context = AppendContext { leader_epoch: epoch, now, origin: AppendOrigin::Controller };
        self.log.append_as_leader(&bytes, context).map_err(|error| fatal(&error))?;
        Ok(())
    }
}

fn fatal(error: &dyn std::fmt::Display) -> FatalError {
    FatalError(error.to_string())
}
