//! Repairs a voter's damaged metadata log with batches of the other voters, before its quorum
//! member takes its first step. [`CopySearch`] has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use milena_cluster::metadata::batch;
use milena_cluster::quorum::{
    CopySearch, FetchRequest, MembershipRecord, QuorumEndpoint, QuorumEnvelope, QuorumFetchResult,
    QuorumInput, QuorumMessage, QuorumRequest, QuorumResponse, ReplicatedBatch, ResponseBody,
    SearchFailure, VoterSet,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::record::run::Batches;
use milena_storage::{DamagedRange, Log, LogRepair, ReadLimit, RepairError, inspect_damage};

use super::error::FatalError;
use super::known_voters::KnownVoters;
use super::lost_metadata::{self, OtherCopies};
use super::member_start::MemberStart;
use super::metadata_tail::{MetadataTail, read_until_damage};

const CANNOT_REPAIR: &str = "cannot repair the metadata log";
const READ_BYTES: usize = 4 << 20;

/// Returns the intact batches from an offset on, for a voter that repairs its log.
pub(super) fn read_copies(log: &Log, from: Offset, max_bytes: usize) -> Vec<ReplicatedBatch> {
    let limit = ReadLimit::for_repair(log.log_end_offset(), max_bytes.min(READ_BYTES));
    let Ok(read) = log.reader().read(from, limit) else { return Vec::new() };
    // An empty batch stands for damaged records that this node has in a snapshot.
    let whole = Batches::new(&read.records).take_while(|batch| batch.record_count() > 0);
    let bytes = Bytes::from(whole.flat_map(|batch| batch.bytes()).copied().collect::<Vec<u8>>());
    let intact = read.ensure_intact().ok();
    intact.and_then(|()| batch::decode_replicated_batches(&bytes).ok()).unwrap_or_default()
}

/// A repair in progress.
pub(super) struct CopyRepair {
    pub(super) start: MemberStart,
    data_directory: PathBuf,
    other_voters: BTreeSet<NodeId>,
    /// The members that are queried.
    endpoints: BTreeMap<NodeId, Vec<QuorumEndpoint>>,
    /// The voters that were found at other endpoints than those in the log.
    moved: BTreeMap<NodeId, Vec<QuorumEndpoint>>,
    /// The first damage of the log.
    damage: DamagedRange,
    search: CopySearch,
}

impl CopyRepair {
    pub(super) fn begin(
        log: &Log,
        (start, data_directory): (MemberStart, &Path),
        known_voters: &KnownVoters,
        damage: DamagedRange,
        now: ClockReading,
    ) -> Result<Self, FatalError> {
        let (path, cause, start_offset) =
            (damage.path.display(), damage.kind, damage.offsets.start.0);
        error!(
            %path, %cause, start_offset,
            "the metadata log is damaged, and this node waits for a copy from another voter. Start \
             all voters. If the others are permanently lost, use `milena quorum recover`"
        );
        let mut other_voters = BTreeSet::new();
        other_voters.extend(known_voters.ids().iter().filter(|id| **id != start.member.me.key.id));
        let mut repair = Self {
            search: new_search(log, &start, &damage, &other_voters),
            start,
            data_directory: data_directory.to_owned(),
            other_voters,
            endpoints: BTreeMap::new(),
            moved: BTreeMap::new(),
            damage,
        };
        repair.find_voters(log, now)?;
        Ok(repair)
    }

    pub(super) fn deadline(&self) -> MonotonicTime {
        self.search.deadline()
    }

    /// Returns the requests that are due, each with the endpoints of its receiver.
    pub(super) fn take_requests(
        &mut self,
        now: MonotonicTime,
    ) -> Vec<(QuorumEnvelope, Vec<QuorumEndpoint>)> {
        let envelope = |peer, fetch: FetchRequest, search: &CopySearch| QuorumEnvelope {
            peer,
            correlation: search.correlation(),
            message: QuorumMessage::Request(QuorumRequest::Fetch(fetch)),
        };
        let Some(fetch) = self.search.take_request(now) else { return Vec::new() };
        let mut members = self.endpoints.clone();
        members.extend(self.moved.clone());
        members.remove(&self.start.member.me.key.id);
        members.into_iter().map(|(id, at)| (envelope(id, fetch, &self.search), at)).collect()
    }

    /// Handles an input in place of the member. Returns the log once it has no damage any more.
    ///
    /// # Errors
    /// When the disk fails, or no voter has a copy of records that intact ones follow.
    pub(super) fn step(
        &mut self,
        log: &mut Log,
        input: QuorumInput,
        now: ClockReading,
    ) -> Result<Option<MetadataTail>, FatalError> {
        match input {
            QuorumInput::Located(voter, endpoints) => drop(self.moved.insert(voter.id, endpoints)),
            QuorumInput::Receive(QuorumEnvelope { peer, correlation, message }) => match message {
                QuorumMessage::Request(request) => self.search.on_request(now.instant, &request),
                QuorumMessage::Response(response) if correlation == self.search.correlation() => {
                    if self.insert_copies(log, &response)? {
                        return self.advance(log, now);
                    }
                    self.search.on_no_copy(now.instant, peer, &response);
                    if response.leader.0 >= 0 && !response.leader_endpoints.is_empty() {
                        self.endpoints.entry(response.leader).or_insert(response.leader_endpoints);
                    }
                }
                QuorumMessage::Response(_) => {}
            },
            _ => {}
        }
        match self.search.failure(now.instant) {
            None => Ok(None),
            Some(SearchFailure::Superseded) => self.truncate(log, now),
            Some(SearchFailure::Exhausted) => self.finish_alone(log, now),
        }
    }

    fn snapshot_end(&self) -> Offset {
        self.start.image.offset().plus(1)
    }

    /// Returns whether the response has replaced damaged batches.
    fn insert_copies(&self, log: &Log, response: &QuorumResponse) -> Result<bool, FatalError> {
        let ResponseBody::Fetch(QuorumFetchResult::Batches { batches, .. }) = &response.body else {
            return Ok(false);
        };
        let (reader, offsets) = (log.reader(), &self.damage.offsets);
        let insert = || {
            let mut repair = LogRepair::begin(&reader, &self.damage)?;
            let damaged = repair.damaged_bytes()?.unwrap_or_default();
            let epoch_after = reader.epoch_at(offsets.end.min(log.log_end_offset().plus(-1)));
            let copies = CopySearch::copies(batches, epoch_after, &damaged);
            repair.skip(&(offsets.start..self.snapshot_end()))?;
            repair.accept(&copies.iter().flat_map(|it| &it.bytes).copied().collect::<Vec<u8>>())?;
            repair.commit()
        };
        match insert() {
            Ok(repaired) => {
                let (path, start_offset) = (self.damage.path.display(), repaired.start.0);
                warn!(%path, start_offset, "repaired the metadata log with another voter's copy");
                Ok(true)
            }
            // The damage has another shape now.
            Err(RepairError::Disturbed) => Ok(true),
            Err(RepairError::Rejected(_) | RepairError::CompactedDifferently) => Ok(false),
            Err(error) => Err(FatalError::context(CANNOT_REPAIR)(error)),
        }
    }

    /// Searches for the next damage, or returns the log if there is none.
    fn advance(
        &mut self,
        log: &Log,
        now: ClockReading,
    ) -> Result<Option<MetadataTail>, FatalError> {
        let (tail, damage) =
            read_until_damage(log, &self.start.image, OtherCopies::Possible, now.wall)?;
        let Some(damage) = damage else { return Ok(Some(tail)) };
        self.search = new_search(log, &self.start, &damage, &self.other_voters);
        self.damage = damage;
        self.find_voters(log, now).map(|()| None)
    }

    fn truncate(
        &mut self,
        log: &mut Log,
        now: ClockReading,
    ) -> Result<Option<MetadataTail>, FatalError> {
        lost_metadata::truncate_at_damage(log, (&self.damage, self.snapshot_end()), now.wall)
            .map_err(FatalError::context(CANNOT_REPAIR))?;
        self.advance(log, now)
    }

    /// Treats the damage as the only voter of a cluster does.
    fn finish_alone(
        &mut self,
        log: &mut Log,
        now: ClockReading,
    ) -> Result<Option<MetadataTail>, FatalError> {
        let is_corrected = lost_metadata::correct_flipped_bits(log, &self.damage)
            .map_err(FatalError::context(CANNOT_REPAIR))?;
        if is_corrected {
            self.advance(log, now)
        } else if self.damage.offsets.end < log.log_end_offset() {
            Err(lost_metadata::explain_damage(&self.data_directory, &self.damage, true))
        } else {
            self.truncate(log, now)
        }
    }

    /// Adds the voters that the snapshot and the intact batches name, also after the damage.
    fn find_voters(&mut self, log: &Log, now: ClockReading) -> Result<(), FatalError> {
        let mut found = BTreeMap::new();
        let mut add = |voters: &VoterSet| {
            let known = voters.iter().filter(|it| !it.endpoints.is_empty());
            found.extend(known.map(|it| (it.key.id, it.endpoints.clone())));
        };
        add(&self.start.member.base.voters);
        let damage =
            inspect_damage(&log.reader(), now.wall).map_err(FatalError::context(CANNOT_REPAIR))?;
        let mut next = self.snapshot_end();
        loop {
            let batches = read_copies(log, next, READ_BYTES);
            for (_, record) in batches.iter().flat_map(|it| &it.control) {
                if let MembershipRecord::Voters(voters) = record {
                    add(voters);
                }
            }
            let after_damage = || damage.iter().map(|it| it.offsets.end).find(|end| *end > next);
            let Some(end) = batches.last().map(|it| it.end_offset).or_else(after_damage) else {
                break;
            };
            next = end;
        }
        self.endpoints = found;
        Ok(())
    }
}

fn new_search(
    log: &Log,
    start: &MemberStart,
    damage: &DamagedRange,
    other_voters: &BTreeSet<NodeId>,
) -> CopySearch {
    let (offset, end) =
        (damage.offsets.start.max(start.image.offset().plus(1)), log.log_end_offset());
    CopySearch::new(offset, (log.reader().epoch_at(end.plus(-1)), end), other_voters.clone())
}
