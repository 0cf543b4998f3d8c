//! This node's metadata, on disk (the log and its snapshots) and in memory (the ledger of
//! `milena_cluster`). Every change is applied to both.

use std::cell::Cell;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::controller::Controller;
use milena_cluster::controller::ledger::{self, AppendedBatch};
use milena_cluster::metadata::batch;
use milena_cluster::metadata::delta::{MetadataChanges, ReplayError};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::image::STORAGE_VERSION;
use milena_cluster::metadata::snapshot::{self, MetadataSnapshot};
use milena_cluster::quorum::{
    BatchContent, LeaderBatch, QuorumMembership, ReplicatedBatch, SnapshotChunk, SnapshotId,
    SnapshotRetention,
};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::metadata_record::MetadataRecord;
use milena_storage::{AppendContext, AppendOrigin, Log, ReadError, ReadLimit};

use super::error::FatalError;
use super::full_disk::append_when_there_is_space;
use super::known_voters::KnownVoters;
use super::lost_partitions::LostPartitionCheck;
use super::metadata_log::QuorumFiles;

const CANNOT_REPORT: &str = "cannot report lost partitions";

pub(super) struct MetadataStore {
    pub log: Log,
    pub files: QuorumFiles,
    pub known_voters: KnownVoters,
    metadata: ledger::MetadataLedger,
    /// The records that are being proposed. The quorum returns them only in encoded form.
    proposed: Option<Vec<MetadataRecord>>,
    pub bytes_since_snapshot: u64,
    /// Whether the next snapshot is due at once, and replaces all files before it.
    pub is_damaged: Cell<bool>,
    /// Set until the broker is registered.
    pub loss_check: Option<LostPartitionCheck>,
}

impl MetadataStore {
    pub fn new(
        log: Log,
        files: QuorumFiles,
        known_voters: KnownVoters,
        metadata: ledger::MetadataLedger,
    ) -> Self {
        Self {
            log,
            files,
            known_voters,
            metadata,
            proposed: None,
            bytes_since_snapshot: 0,
            is_damaged: Cell::new(false),
            loss_check: None,
        }
    }

    /// Replaces the metadata in memory after a repair of the log, before anything is committed.
    pub fn reload(&mut self, metadata: ledger::MetadataLedger) {
        self.metadata = metadata;
    }

    pub fn image(&self) -> &Arc<MetadataImage> {
        self.metadata.image()
    }

    pub fn controller(&self) -> &Controller {
        self.metadata.controller()
    }

    /// Holds the records that the quorum will append next.
    pub fn propose(&mut self, records: Vec<MetadataRecord>) {
        assert!(self.proposed.is_none(), "the previous proposal was not appended");
        self.proposed = Some(records);
    }

    /// Appends a batch as the quorum leader. On a full disk, waits for at most `space_timeout`.
    pub fn append(
        &mut self,
        append: &LeaderBatch,
        space_timeout: Duration,
    ) -> Result<(), FatalError> {
        let bytes: Bytes = batch::encode_batch(append)
            .map_err(FatalError::context("cannot encode a metadata batch"))?;
        let context = AppendContext {
            leader_epoch: append.epoch,
            now: append.timestamp,
            origin: AppendOrigin::Controller,
        };
        let write = || self.log.append_as_leader(&bytes, context);
        let appended = append_when_there_is_space(space_timeout, write)
            .map_err(FatalError::context("cannot append to the metadata log"))?;
        assert_eq!(appended.base_offset, append.base_offset, "the log and the quorum disagree");
        self.bytes_since_snapshot += bytes.len() as u64;
        let records = match append.content {
            BatchContent::Records(ref values) => {
                let records = self.proposed.take().expect("records that were proposed");
                assert_eq!(records.len(), values.len(), "the batch is not the proposal");
                records
            }
            BatchContent::LeaderChange { .. }
            | BatchContent::Membership(_)
            | BatchContent::Voters(_) => Vec::new(),
        };
        let appended = AppendedBatch {
            base_offset: append.base_offset,
            end_offset: append.end_offset(),
            epoch: append.epoch,
            records,
        };
        self.metadata.append(appended).map_err(fatal)
    }

    pub fn append_replicated(
        &mut self,
        batch: &ReplicatedBatch,
        now: Timestamp,
    ) -> Result<(), FatalError> {
        let fatal = |error: &dyn std::fmt::Display| {
            FatalError(format!("cannot append the leader's records: {error}"))
        };
        let appended = AppendedBatch::read(batch).map_err(|error| fatal(&error))?;
        let end = self.log.append_as_follower(&batch.bytes, now).map_err(|error| fatal(&error))?;
        assert_eq!(end, batch.end_offset, "the log and the quorum disagree");
        self.bytes_since_snapshot += batch.bytes.len() as u64;
        self.metadata.append(appended).map_err(self::fatal)
    }

    pub fn truncate(&mut self, end: Offset, now: Timestamp) -> Result<(), FatalError> {
        if let Some(check) = &self.loss_check {
            let batches = self.metadata.uncommitted().iter().filter(|it| it.end_offset > end);
            check
                .before_truncation(batches, &self.log)
                .map_err(FatalError::context(CANNOT_REPORT))?;
        }
        // This comes before the log, because it fails on an attempt to remove committed records.
        self.metadata.truncate(end).map_err(fatal)?;
        self.log
            .truncate_to(end, now)
            .map_err(FatalError::context("cannot truncate the metadata log"))
    }

    /// Commits everything below the high watermark. Returns the changes of the committed image, if
    /// there are any.
    pub fn commit(
        &mut self,
        high_watermark: Offset,
    ) -> Result<Option<MetadataChanges>, FatalError> {
        self.log.update_high_watermark(high_watermark);
        let storage_level = self.image().feature(STORAGE_VERSION);
        if let Some(check) = &mut self.loss_check {
            let batches = self.metadata.uncommitted().iter();
            for batch in batches.take_while(|batch| batch.end_offset <= high_watermark) {
                check.on_commit(batch);
            }
        }
        let changes = self.metadata.commit(high_watermark).map_err(fatal)?;
        let image = self.metadata.image();
        if let Some(check) = self.loss_check.take_if(|check| check.is_due(image)) {
            check.finish(image, &self.log).map_err(FatalError::context(CANNOT_REPORT))?;
        }
        if self.image().feature(STORAGE_VERSION) < storage_level {
            // Apache Kafka cannot replay the record that raised the level. A snapshot hides it.
            self.bytes_since_snapshot = u64::MAX / 2;
        }
        Ok(changes)
    }

    /// Reads the batches between two offsets: at most `max_bytes`, but at least one batch.
    pub fn batches(
        &self,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Vec<ReplicatedBatch>, FatalError> {
        let fatal = |error: &dyn std::fmt::Display| {
            FatalError(format!("cannot read the metadata log at {from}: {error}"))
        };
        let limit = ReadLimit::new(to, max_bytes);
        let read = match self.log.reader().read(from, limit) {
            // The replica fetches again, and then gets the snapshot that replaces these records.
            Err(error @ ReadError::Corrupt { .. }) if from <= self.image().offset() => {
                if !self.is_damaged.replace(true) {
                    error!(%error, "the metadata log is damaged; a snapshot replaces it");
                }
                return Ok(Vec::new());
            }
            read => read.map_err(|error| fatal(&error))?,
        };
        // A copy, because the batches are decoded and sent later, without another check.
        let records = bytes::Bytes::copy_from_slice(&read.records);
        read.ensure_intact().map_err(|error| fatal(&error))?;
        batch::decode_replicated_batches(&records).map_err(|error| fatal(&error))
    }

    /// Fills in a snapshot chunk. Returns false if there is no such snapshot.
    pub fn fill(&self, piece: &mut SnapshotChunk, max_bytes: usize) -> bool {
        match self.files.read_piece(piece.snapshot, piece.position, max_bytes) {
            Ok(Some((size, bytes))) => {
                piece.size = size;
                piece.bytes = bytes;
                true
            }
            Ok(None) => false,
            Err(error) => {
                let end_offset = piece.snapshot.end_offset.0;
                warn!(end_offset, %error, "cannot read a metadata snapshot");
                false
            }
        }
    }

    /// Writes a snapshot of the committed metadata. Returns its id, and the id of the older
    /// snapshot at which the log may now start, if any.
    pub fn write_snapshot(
        &mut self,
        membership: &QuorumMembership,
        retention: SnapshotRetention,
        now: Timestamp,
    ) -> io::Result<(SnapshotId, Option<SnapshotId>)> {
        let newest = self.files.write_snapshot(self.metadata.image(), membership, now)?;
        // Only whole segments are removed, so roll a new one. If that fails, more of the log is
        // retained.
        let _ = self.log.roll(now);
        if self.is_damaged.get() {
            self.trim(newest.end_offset, now)
                .map_err(|error| io::Error::other(error.to_string()))?;
            return Ok((newest, Some(newest)));
        }
        let mut stored = self.files.stored_snapshots()?;
        let log = self.log.reader();
        let mut end = log.offsets().log_end_offset;
        for snapshot in stored.iter_mut().rev() {
            snapshot.bytes += log.bytes_between(snapshot.id.end_offset, end);
            end = snapshot.id.end_offset;
        }
        let kept = retention.kept(&stored, self.log.log_start_offset(), now);
        // The log must not start at the newest snapshot, because slightly lagging replicas need the
        // records before it.
        let base = kept.first().map(|oldest| oldest.id).filter(|base| *base != newest);
        Ok((newest, base))
    }

    /// Removes the log and the snapshots below an offset.
    ///
    /// # Errors
    /// On a disk error. The only consequence is that the log is retained for longer.
    pub fn trim(&mut self, start_offset: Offset, now: Timestamp) -> Result<(), Box<dyn Error>> {
        self.log.advance_log_start_offset(start_offset)?;
        self.log.apply_retention(now)?;
        // The log comes first: without the snapshot at its start it could not be read.
        Ok(self.files.remove_snapshots_before(start_offset)?)
    }

    /// Replaces the log with a snapshot from the leader. Returns the snapshot's voters and the
    /// image changes, or `None` if the snapshot is damaged.
    pub fn install(
        &mut self,
        id: SnapshotId,
        now: Timestamp,
    ) -> Result<Option<(Option<QuorumMembership>, MetadataChanges)>, FatalError> {
        let fatal = |error: &dyn std::fmt::Display| {
            FatalError(format!("cannot install a metadata snapshot: {error}"))
        };
        let bytes = self.files.read_download(id).map_err(|error| fatal(&error))?;
        let MetadataSnapshot { image, membership } =
            match snapshot::read(&bytes, id.end_offset, id.epoch) {
                Ok(snapshot) => snapshot,
                Err(error) => {
                    let end_offset = id.end_offset.0;
                    warn!(end_offset, %error, "received a damaged snapshot; fetching it again");
                    self.files.drop_download(id).map_err(|error| fatal(&error))?;
                    return Ok(None);
                }
            };
        // The snapshot comes first: after a crash in between, the next start finds it and truncates
        // the log that it replaces.
        self.files.keep_download(id).map_err(|error| fatal(&error))?;
        self.log.truncate_fully_and_start_at(id.end_offset, now).map_err(|error| fatal(&error))?;
        self.bytes_since_snapshot = 0;
        // A snapshot does not show which topics were deleted.
        self.loss_check = None;
        Ok(Some((membership, self.metadata.install(image))))
    }
}

fn fatal(error: ReplayError) -> FatalError {
    FatalError(format!("cannot replay a metadata record: {error}"))
}
