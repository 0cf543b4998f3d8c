//! Checks which clients may commit and fetch a group's offsets.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use super::group::StreamsGroup;
use super::rules::StreamsGroupRules;
use super::task::TaskRole;
use super::topology;
use crate::group::membership::OffsetCommitter;

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Checks that the sender may commit at all. For an older epoch,
    /// [`check_commit_of`](Self::check_commit_of) checks each partition.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID (25), UNSUPPORTED_VERSION (35), STALE_MEMBER_EPOCH (113).
    pub fn check_commit(&self, committer: &OffsetCommitter<'_>) -> Result<(), ErrorCode> {
        if committer.is_exempt(self.is_deserted()) {
            return Ok(());
        }
        let member = self.member(committer.member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if committer.predates_member_epochs() {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        if committer.epoch > member.epoch {
            return Err(ErrorCode::STALE_MEMBER_EPOCH);
        }
        Ok(())
    }

    /// Checks that a sender that passed [`check_commit`](Self::check_commit) may commit for a
    /// partition. In the current epoch it may for every partition, in an older one for those whose
    /// task it has had since.
    ///
    /// # Errors
    /// STALE_MEMBER_EPOCH (113).
    pub fn check_commit_of(
        &self,
        committer: &OffsetCommitter<'_>,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), ErrorCode> {
        if committer.is_exempt(self.is_deserted()) {
            return Ok(());
        }
        let member = self.member(committer.member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if committer.epoch == member.epoch {
            return Ok(());
        }
        let subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut reading =
            subtopologies.filter(|it| topology::sources(it).any(|source| **source == *topic));
        let may_commit = reading.any(|subtopology| {
            let mut held = member.assigned.iter().chain(&member.pending);
            let is_its_task = |((role, task), _): &(&(TaskRole, super::task::TaskId), &i32)| {
                *role == TaskRole::Active
                    && task.partition == partition
                    && task.subtopology == subtopology.subtopology_id
            };
            R::may_commit(committer.epoch, held.find(is_its_task).map(|(_, epoch)| *epoch))
        });
        if may_commit { Ok(()) } else { Err(ErrorCode::STALE_MEMBER_EPOCH) }
    }

    /// Checks that a client may fetch the group's offsets; without a member id it may.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID (25), STALE_MEMBER_EPOCH (113).
    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member_id.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|id| self.member(id));
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.epoch == epoch { Ok(()) } else { Err(ErrorCode::STALE_MEMBER_EPOCH) }
    }
}
