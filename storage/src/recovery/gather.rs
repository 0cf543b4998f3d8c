//! Loads what was saved up to the start of the scan, runs the scan, and collects its findings.

use std::ops::Range;
use std::sync::Arc;

use milena_protocol::ids::Offset;

use super::damage::{KeptDamage, ProvenEnd};
use super::files::LogFiles;
use super::headers::HeaderReader;
use super::indexes::load_sealed;
use super::rules::RecoveryRules;
use super::scan::LogRecovery;
use super::scan_start::ScanStart;
use super::target::RecoveryTarget;
use super::verdict::extent::ScanFindings;
use super::verdict::scan_policy::{ScanPolicy, UnsyncedWrites};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::damage::LogDamage;
use crate::log::derived::epochs_check::ProvenEpochs;
use crate::log::derived::leader_epochs::{UnreadLog, read_stored_epochs};
use crate::log::evidence::RecoveryEvidence;
use crate::log::producer_replay::{HoleCheck, SavedProducers};
use crate::marks::StoredMarks;
use crate::segment::{Segment, TimestampOffset, holes};

/// A log as the scan has left it. [`LogRecovery`] explains the fields that it has too.
pub(super) struct ScannedLog {
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) start: ScanStart,
    pub(super) policy: ScanPolicy,
    pub(super) end: Offset,
    pub(super) scanned_bytes: u64,
    pub(super) are_epochs_rebuilt: bool,
    pub(super) epochs: LeaderEpochHistory,
    pub(super) producers: ProducerStateManager,
    pub(super) largest: TimestampOffset,
    pub(super) bytes_since_index: usize,
    pub(super) is_trimmed: bool,
    pub(super) trimmed: Vec<Offset>,
    pub(super) kept: Vec<KeptDamage>,
    pub(super) damage: Option<LogDamage>,
    pub(super) evidence: RecoveryEvidence,
}

impl ScannedLog {
    pub(super) fn read<R: RecoveryRules>(
        environment: &DirectoryEnvironment,
        target: &RecoveryTarget,
        files: &mut LogFiles,
        segments: Vec<Arc<Segment>>,
    ) -> Result<Self, StorageError> {
        let (directory, mut headers) = (&*target.directory, HeaderReader::default());
        let plan = ScanPlan::new::<R>(environment, target, files, &segments, &mut headers);
        files.drop_windows(environment, directory, plan.start.mark.map(|mark| mark.offset))?;
        let mut scanned = plan.run(files, segments, headers)?;
        scanned.producers.sweep_if_scarce();
        if !R::DOUBTS_PRODUCERS {
            scanned.producers.accept_doubt();
        }
        files.drop_snapshots_after(environment, directory, scanned.end)?;
        Ok(scanned)
    }

    /// The base offset of the first segment.
    pub(super) fn first(&self) -> Offset {
        self.segments.first().map_or(Offset::ZERO, |segment| segment.base_offset)
    }

    pub(super) fn findings(
        &self,
        environment: &DirectoryEnvironment,
        target: &RecoveryTarget,
        files: &LogFiles,
    ) -> ScanFindings {
        let damaged = self.kept.iter().filter(|damage| !damage.is_header_only);
        let sealed = self.segments.iter().zip(self.segments.iter().skip(1));
        let empty = sealed.filter(|(segment, _)| segment.size() == 0);
        let is_orphan = |base: &Offset| files.logs.binary_search(base).is_err();
        ScanFindings {
            first: self.first(),
            end: self.end,
            files: self.evidence,
            cut: self.damage.clone(),
            damaged_records: damaged.map(|damage| damage.offsets.clone()).collect(),
            empty_segments: empty.map(|(it, next)| it.base_offset..next.base_offset).collect(),
            orphan_indexes: files.indexes.iter().copied().filter(is_orphan).collect(),
            is_new: target.is_new,
            had_segments: !files.logs.is_empty(),
            is_compacted: target.is_compacted(),
            was_manifest_intact: files.manifest.was_intact,
            is_start_inherited: environment.checkpoints.is_inherited,
        }
    }
}

/// Where a scan starts, and what it checks the batches against.
struct ScanPlan<'a> {
    environment: &'a DirectoryEnvironment,
    target: &'a RecoveryTarget,
    start: ScanStart,
    policy: ScanPolicy,
    log_start: Offset,
    marks: StoredMarks,
    stored_epochs: Option<LeaderEpochHistory>,
    proven_epochs: Option<ProvenEpochs>,
    keeps_damage: bool,
}

impl<'a> ScanPlan<'a> {
    fn new<R: RecoveryRules>(
        environment: &'a DirectoryEnvironment,
        target: &'a RecoveryTarget,
        files: &LogFiles,
        segments: &[Arc<Segment>],
        headers: &mut HeaderReader,
    ) -> Self {
        let (recorded, stored_epochs) = (target.recorded(), read_stored_epochs(&target.directory));
        let start =
            ScanStart::choose::<R>(environment, segments, target, stored_epochs.as_ref(), headers);
        let marks =
            if R::CHECKS_BATCHES_AGAINST_MARKS { target.marks } else { StoredMarks::default() };
        let proven_epochs = stored_epochs.as_ref().and_then(|stored| {
            ProvenEpochs::read(&target.directory, files.has_epochs_check, stored, marks)
        });
        Self {
            environment,
            target,
            start,
            policy: ScanPolicy::decide::<R>(&recorded, environment.marks.page_cache, start.offset),
            log_start: recorded.known_start(),
            marks,
            stored_epochs,
            proven_epochs,
            keeps_damage: R::KEEPS_DAMAGE && !target.is_copy,
        }
    }

    fn run(
        &self,
        files: &LogFiles,
        mut segments: Vec<Arc<Segment>>,
        headers: HeaderReader,
    ) -> Result<ScannedLog, StorageError> {
        let Self { environment, target, start, policy, .. } = *self;
        let index_interval_bytes = target.config.index_interval_bytes as usize;
        for segment in segments.iter().take(start.segment) {
            let loaded = load_sealed(environment, segment, index_interval_bytes);
            environment.check_io("read an index", loaded)?;
        }
        let (epochs, are_epochs_rebuilt) = self.load_epochs(&segments)?;
        let is_hole = |segment: &Segment, gap: &Range<Offset>| self.is_hole(files, segment, gap);
        let producers = self.load_producers(files, &segments, &is_hole)?;
        let mut recovery = LogRecovery {
            environment,
            directory: Arc::clone(&target.directory),
            kinds: files.kinds,
            headers,
            index_interval_bytes,
            epochs,
            proven: self.proven(),
            is_hole: &is_hole,
            is_cache_intact: self.is_cache_intact(),
            producers,
            largest: TimestampOffset::NONE,
            bytes_since_index: 0,
            confirmed_position: 0,
            is_trimmed: true,
            trimmed: Vec::new(),
            kept: Vec::new(),
            damage: None,
            evidence: files.evidence,
        };
        let (end, scanned_bytes) = recovery.scan(&mut segments, start)?;
        Ok(ScannedLog {
            segments,
            start,
            policy,
            end,
            scanned_bytes,
            are_epochs_rebuilt,
            epochs: recovery.epochs,
            producers: recovery.producers,
            largest: recovery.largest,
            bytes_since_index: recovery.bytes_since_index,
            is_trimmed: recovery.is_trimmed,
            trimmed: recovery.trimmed,
            kept: recovery.kept,
            damage: recovery.damage,
            evidence: recovery.evidence,
        })
    }

    fn proven(&self) -> ProvenEnd<'_> {
        ProvenEnd {
            offset: self.policy.proven_end,
            marks: self.marks,
            proven_epochs: self.proven_epochs.as_ref(),
            stored_epochs: self.stored_epochs.as_ref(),
            synced_end: self.target.checkpoints.recovery_point,
            is_rest_unsynced: self.policy.unsynced == UnsyncedWrites::Lost,
            may_lack_writes: self.policy.may_lack_writes(),
            keeps_damage: self.keeps_damage,
        }
    }

    /// A tail mark of this kernel and mount shows that too.
    fn is_cache_intact(&self) -> bool {
        self.policy.unsynced == UnsyncedWrites::Intact
            || self.start.mark.is_some() && self.start.mark == self.target.checkpoints.tail
    }

    fn is_hole(&self, files: &LogFiles, segment: &Segment, gap: &Range<Offset>) -> bool {
        let readable = gap.start.max(self.log_start)..gap.end;
        !readable.is_empty()
            && (!self.target.is_compacted()
                || files.manifest.has_batch_in(&readable)
                || holes::had_records(&self.target.directory, segment.base_offset, gap))
    }

    /// Returns the epochs before the scan's start, and whether their file must be rewritten.
    fn load_epochs(
        &self,
        segments: &[Arc<Segment>],
    ) -> Result<(LeaderEpochHistory, bool), StorageError> {
        let Self { environment, start, log_start, .. } = *self;
        let unread = UnreadLog { environment, segments, log_start, end: start.offset };
        let checksum = start.mark.and_then(|mark| mark.epochs_checksum).or_else(|| {
            let proven = self.proven_epochs.as_ref().filter(|it| it.end >= start.offset)?;
            Some(proven.epochs.checksum_below(start.offset))
        });
        unread.load_epochs(self.stored_epochs.as_ref(), checksum)
    }

    fn load_producers(
        &self,
        files: &LogFiles,
        segments: &[Arc<Segment>],
        is_hole: HoleCheck<'_>,
    ) -> Result<ProducerStateManager, StorageError> {
        let expiration_ms = self.target.config.producer_id_expiration_ms;
        let account = self.environment.producer_account(expiration_ms);
        if self.start.mark.is_some_and(|mark| !mark.has_producers) {
            return Ok(ProducerStateManager::new(account));
        }
        let (windows, snapshots) = (&files.windows, &files.snapshots);
        // With a tail mark there should be `.producers`. Without one, the scan reads those batches.
        let reads_before_snapshot = self.start.mark.is_some();
        let saved = SavedProducers { windows, snapshots, is_hole, reads_before_snapshot, account };
        saved.replay(self.environment, segments, self.start.offset)
    }
}
