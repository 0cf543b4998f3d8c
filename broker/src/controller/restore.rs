//! Restores the driver from disk: the snapshot, the log after it, and the quorum member.

use std::fmt;
use std::io;
use std::time::Duration;

use milena_cluster::configs::StaticValues;
use milena_cluster::metadata::snapshot::MetadataSnapshot;
use milena_cluster::quorum::{
    QuorumMembership, QuorumState, QuorumTimeouts, RestoredLog, RestoredMember, SnapshotId, Voter,
    VoterSet,
};
use milena_cluster::time::ClockReading;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::run::Batches;
use milena_runtime::system::environment::NodeEnvironment;
use milena_storage::{IncompleteLog, Log, LogConfig, LogDirectory, ReadError, ReadLimit};

use super::copy_repair::CopyRepair;
use super::driver::{AppendTiming, ControllerDriver};
use super::error::FatalError;
use super::known_voters::KnownVoters;
use super::lost_metadata::{self, OtherCopies};
use super::member_start::MemberStart;
use super::metadata_log::{self, QuorumFiles};
use super::metadata_store::MetadataStore;
use super::metadata_tail::read_until_damage;
use super::snapshot_schedule::SnapshotRules;

/// The inputs that a driver needs besides its state on disk.
pub struct RestoreOptions<'a> {
    pub node: NodeId,
    /// The cluster's id, from which the quorum derives the order in which voters stand for
    /// election.
    pub cluster_id: &'a str,
    pub directory: &'a LogDirectory,
    /// The largest segment of the metadata log, in bytes.
    pub segment_bytes: u32,
    /// The longest time that a segment of the metadata log covers.
    pub segment_span: Duration,
    /// This node as a voter, with its endpoints.
    pub me: Voter,
    /// The configured voters, which apply until the log names others.
    pub voters: VoterSet,
    pub timing: QuorumTimeouts,
    /// The seed of the quorum's random timeouts, different at each start.
    pub seed: u64,
    pub static_values: &'a StaticValues,
    pub bootstrap_count: usize,
    pub rules: SnapshotRules,
    /// When the active controller appends and syncs.
    pub append_timing: AppendTiming,
    pub clock: fn() -> Timestamp,
    pub machine: NodeEnvironment,
}

/// Replays the snapshot and the log, and restores the quorum member. The committed image is the
/// snapshot's until the quorum reports how much of the later log is committed.
pub fn restore(options: RestoreOptions<'_>) -> Result<ControllerDriver, FatalError> {
    let damaged = |error: &dyn fmt::Display| FatalError(error.to_string());
    let directory = options.directory;
    let known_voters = KnownVoters::read(directory, options.node);
    let has_had_metadata = lost_metadata::has_had_metadata(directory, &known_voters);
    if has_had_metadata {
        lost_metadata::replace_missing_log(directory)?;
    }
    let mut log = open_log(directory, options.segment_bytes, options.segment_span)?;
    if !has_had_metadata && log.incomplete() == Some(IncompleteLog::default()) {
        // Apache Kafka has formatted or used it, and leaves nothing that vouches for its end.
        log.mark_complete().map_err(|error| damaged(&error))?;
    }
    // The log has created the directory that also holds the small files.
    let files = QuorumFiles::open(directory).map_err(|error| damaged(&error))?;
    let state = match files.read_state() {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            if !known_voters.has_others() {
                let advice = "No other voter depends on its vote: remove the file and start again";
                return Err(FatalError(format!("{error}. {advice}")));
            }
            error!(%error, "this voter has lost its vote, and catches up");
            // The rules for a voter that has lost records keep it from voting twice.
            log.mark_incomplete().map_err(|error| damaged(&error))?;
            None
        }
        read => read.map_err(|error| damaged(&error))?,
    };
    let snapshot = files.read_snapshot().map_err(|error| damaged(&error))?;
    let snapshot_id = reconcile(&mut log, &snapshot, (options.clock)())?;
    if known_voters.has_others() {
        let snapshot_end = snapshot.image.offset().plus(1);
        lost_metadata::truncate_at_gap(&mut log, snapshot_end, (options.clock)())
            .map_err(|error| damaged(&error))?;
    }
    let first_records = match snapshot_id {
        None => files.read_first_records().map_err(|error| damaged(&error))?,
        Some(_) => Vec::new(),
    };
    let MetadataSnapshot { image, membership } = snapshot;
    let copies = if known_voters.has_others() { OtherCopies::Possible } else { OtherCopies::None };
    let (tail, mut damage) = read_until_damage(&log, &image, copies, (options.clock)())?;
    let is_voter_among_others =
        known_voters.has_others() && known_voters.ids().contains(&options.node);
    if let Some(damage) = damage.take_if(|_| !is_voter_among_others) {
        if !known_voters.has_others() && damage.offsets.end < log.log_end_offset() {
            return Err(lost_metadata::explain_damage(directory.path(), &damage, false));
        }
        let snapshot_end = image.offset().plus(1);
        lost_metadata::truncate_at_damage(&mut log, (&damage, snapshot_end), (options.clock)())
            .map_err(|error| damaged(&error))?;
    }
    // Records that a crash left in the page cache must be durable before the quorum counts them.
    log.flush().map_err(|error| damaged(&error))?;
    // An incomplete log has a stricter rule, which also knows the voters.
    let is_catching_up = log.log_end_offset() == Offset::ZERO && log.incomplete().is_none();
    let state = state.unwrap_or(QuorumState { is_catching_up, ..QuorumState::default() });
    let configured = QuorumMembership { kraft_version: 0, voters: options.voters };
    let member = RestoredMember {
        base: membership.unwrap_or(configured),
        me: options.me,
        cluster_id: options.cluster_id.to_owned(),
        seed: options.seed,
        timing: options.timing,
        state,
        log: RestoredLog { snapshot: snapshot_id, epochs: Vec::new(), end_offset: Offset::ZERO },
        control: Vec::new(),
        bootstrap_count: options.bootstrap_count,
    };
    let start = MemberStart { member, image, static_values: options.static_values.clone() };
    let clock = options.clock;
    let now = ClockReading { wall: clock(), ..ClockReading::default() };
    let repair = damage.map(|damage| {
        CopyRepair::begin(&log, (start.clone(), directory.path()), &known_voters, damage, now)
    });
    if log.incomplete().is_some() {
        directory.write_outdated_checkpoints();
    }
    let (quorum, metadata) = start.replay(&log, tail, &known_voters, now)?;
    let ledger = MetadataStore::new(log, files, known_voters, metadata);
    let RestoreOptions { rules, append_timing, machine, .. } = options;
    let mut driver = ControllerDriver::new(quorum, ledger, rules, append_timing, clock, machine);
    driver.quorum.repair = repair.transpose()?.map(Box::new);
    driver.first_records = first_records;
    Ok(driver)
}

pub(super) fn open_log(
    directory: &LogDirectory,
    segment_bytes: u32,
    segment_span: Duration,
) -> Result<Log, FatalError> {
    let config = LogConfig {
        segment_bytes,
        segment_ms: i64::try_from(segment_span.as_millis()).unwrap_or(i64::MAX),
        retention_ms: -1,
        retention_bytes: -1,
        ..LogConfig::default()
    };
    let log = directory
        .open_log(metadata_log::TOPIC, Uuid::METADATA_TOPIC, PartitionIndex(0), config)
        .map_err(|error| FatalError(error.to_string()))?;
    if let Some(damage) = log.damage().filter(|damage| damage.may_be_missed) {
        error!(topic = metadata_log::TOPIC, %damage, "damaged metadata was removed");
    }
    Ok(log)
}

/// Restarts the log at the snapshot's end if it does not continue the snapshot, which happens after
/// a crash between receiving a snapshot and truncating the old log. Returns the snapshot's id, if
/// there is one.
pub(super) fn reconcile(
    log: &mut Log,
    snapshot: &MetadataSnapshot,
    now: Timestamp,
) -> Result<Option<SnapshotId>, FatalError> {
    let fatal = |error: &dyn fmt::Display| FatalError(error.to_string());
    let image = &snapshot.image;
    if image.offset() == Offset::NONE {
        return Ok(None);
    }
    let id = SnapshotId { end_offset: image.offset().plus(1), epoch: image.epoch() };
    if !continues(log, id).map_err(|error| fatal(&error))? {
        log.truncate_fully_and_start_at(id.end_offset, now).map_err(|error| fatal(&error))?;
    }
    Ok(Some(id))
}

/// Whether the log continues a snapshot: it reaches the snapshot's end, and has the same epoch
/// there.
fn continues(log: &Log, snapshot: SnapshotId) -> Result<bool, ReadError> {
    let SnapshotId { end_offset, epoch } = snapshot;
    if log.log_end_offset() < end_offset {
        return Ok(false);
    }
    if log.log_start_offset() >= end_offset {
        return Ok(true);
    }
    let limit = ReadLimit::new(end_offset, 0);
    let read = match log.reader().read(end_offset.plus(-1), limit) {
        Err(ReadError::Corrupt { .. }) => {
            return Ok(log.reader().epoch_at(end_offset.plus(-1)) == epoch);
        }
        read => read?,
    };
    Ok(Batches::new(&read.records).last().is_none_or(|batch| batch.leader_epoch() == epoch))
}
