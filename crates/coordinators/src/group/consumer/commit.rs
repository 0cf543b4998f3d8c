//! Checks which clients may commit and fetch a group's offsets.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::group::ConsumerGroup;
use super::member::ConsumerGroupMember;
use super::rules::ConsumerGroupRules;
use crate::group::decision::GroupError;
use crate::group::membership::{OffsetCommitter, unknown_member};

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Checks that the sender may commit at all. For an older epoch,
    /// [`check_commit_of`](Self::check_commit_of) checks each partition.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID (25), UNSUPPORTED_VERSION (35), or STALE_MEMBER_EPOCH (113), which is
    /// ILLEGAL_GENERATION (22) for members of the classic protocol.
    pub fn check_commit(&self, committer: &OffsetCommitter<'_>) -> Result<(), GroupError> {
        if committer.is_exempt(self.is_deserted()) {
            return Ok(());
        }
        let Some(member) = self.member(committer.member_id) else {
            return Err(unknown_member(&self.id, committer.member_id));
        };
        if committer.predates_member_epochs() && member.classic.is_none() {
            let message = "OffsetCommit version 9 or above must be used by members using the \
                           consumer group protocol";
            return Err(GroupError::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
        if committer.epoch > member.epoch {
            let message = format!(
                "Received member epoch {} is newer than current member epoch {}.",
                committer.epoch, member.epoch
            );
            return Err(GroupError::new(stale(member), message));
        }
        Ok(())
    }

    /// Checks that a sender that passed [`check_commit`](Self::check_commit) may commit for a
    /// partition. In the current epoch it may for every partition, in an older one for those that
    /// it has owned since (KIP-1251).
    ///
    /// # Errors
    /// STALE_MEMBER_EPOCH (113), which is ILLEGAL_GENERATION (22) for members of the classic
    /// protocol.
    pub fn check_commit_of(
        &self,
        committer: &OffsetCommitter<'_>,
        topic: Uuid,
        partition: PartitionIndex,
    ) -> Result<(), ErrorCode> {
        if committer.is_exempt(self.is_deserted()) {
            return Ok(());
        }
        let member = self.member(committer.member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if committer.epoch == member.epoch
            || R::may_commit(committer.epoch, member.assigned_in(topic, partition))
        {
            Ok(())
        } else {
            Err(stale(member))
        }
    }

    /// Checks that a client may fetch the group's offsets; without a member id it may.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID (25), or STALE_MEMBER_EPOCH (113), which is ILLEGAL_GENERATION (22) for
    /// members of the classic protocol.
    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member_id.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|id| self.member(id));
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.epoch == epoch { Ok(()) } else { Err(stale(member)) }
    }
}

fn stale(member: &ConsumerGroupMember) -> ErrorCode {
    if member.classic.is_some() {
        ErrorCode::ILLEGAL_GENERATION
    } else {
        ErrorCode::STALE_MEMBER_EPOCH
    }
}
