//! Forwards calls to the parts of a partition.

use std::path::PathBuf;

use milena_cluster::replica::comparison::EpochStart;
use milena_cluster::replica::follower::LeaderAndEpoch;
use milena_cluster::replica::incomplete::OwnLog;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};
use milena_storage::{ActiveProducer, EpochEntry, IncompleteLog, LogCut, StorageError};

use super::{NextLeader, Partition};

impl Partition {
    pub fn announced_directory(&self) -> Uuid {
        self.location().announced_directory()
    }

    pub fn announce_directory(&self, directory: Uuid) {
        self.location().announce_directory(directory)
    }

    pub fn has_undecided_records(&self) -> bool {
        self.producer_states().has_undecided_records()
    }

    pub fn transactions_open_before_disk(&self) -> Vec<ActiveProducer> {
        self.producer_states().transactions_open_before_disk()
    }

    pub fn replace_epochs(&self, epoch: LeaderEpoch, entries: &[EpochEntry]) -> bool {
        self.tier_cuts().replace_epochs(epoch, entries)
    }

    pub fn follow_from_cut(
        &self,
        cut: &LogCut,
        unbacked: Option<Offset>,
    ) -> Result<bool, StorageError> {
        self.tier_cuts().follow_from_cut(cut, unbacked)
    }

    pub fn lead_from_cut(
        &self,
        epoch: LeaderEpoch,
        diverged: Offset,
        cut: &LogCut,
        open: &[ActiveProducer],
    ) -> Result<(), StorageError> {
        self.tier_cuts().lead_from_cut(epoch, diverged, cut, open)
    }

    pub fn abort_before_leading(
        &self,
        epoch: LeaderEpoch,
        open: &[ActiveProducer],
    ) -> Result<(), StorageError> {
        self.tier_cuts().abort_before_leading(epoch, open)
    }

    pub(crate) fn skip_lost_offsets(&self, epoch: LeaderEpoch, now: Timestamp) {
        self.lost_records().skip_lost_offsets(epoch, now)
    }

    pub(crate) fn salvage_records(&self, now: Timestamp) {
        self.lost_records().salvage_records(now)
    }

    pub(crate) fn note_inspection(&self, has_no_copy: bool) {
        self.lost_records().note_inspection(has_no_copy)
    }

    pub fn unacknowledged_loss(&self) -> Option<PathBuf> {
        self.lost_records().unacknowledged_loss()
    }

    pub(crate) fn report_loss(&self, best_end: Offset, leader: NextLeader) {
        self.lost_records().report_loss(best_end, leader)
    }

    pub(crate) fn report_damage(&self, description: &str) -> Result<(), StorageError> {
        self.lost_records().report_damage(description)
    }

    pub fn mark_incomplete(&self) {
        self.completeness().mark_incomplete()
    }

    pub(crate) fn note_restart(&self) {
        self.completeness().note_restart()
    }

    pub(crate) fn note_leader(&self) -> bool {
        self.completeness().note_leader()
    }

    pub(crate) fn doubt_log(&self) {
        self.completeness().doubt_log()
    }

    pub fn mark_complete(&self) {
        self.completeness().mark_complete()
    }

    pub(crate) fn forget_lost_tail(&self) {
        self.completeness().forget_lost_tail()
    }

    pub(crate) fn expect_end_before_reboot(&self) {
        self.completeness().expect_end_before_reboot()
    }

    pub fn incomplete(&self) -> Option<IncompleteLog> {
        self.completeness().incomplete()
    }

    pub(crate) fn own_log(&self, min_isr: usize) -> OwnLog {
        self.completeness().own_log(min_isr)
    }

    pub(crate) fn last_epochs(&self) -> Vec<EpochStart> {
        self.completeness().last_epochs()
    }

    pub(crate) fn accept_leaders_start(&self) {
        self.completeness().accept_leaders_start()
    }

    pub(crate) fn source_of_missing_start(&self) -> Option<LeaderAndEpoch> {
        self.completeness().source_of_missing_start()
    }

    pub(crate) fn refetch_missing_start(&self, leadership: LeaderAndEpoch, now: Timestamp) {
        self.completeness().refetch_missing_start(leadership, now)
    }
}
