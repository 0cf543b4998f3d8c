//! Requests to the group coordinator, and its responses.

use std::ops::Range;

use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use milena_protocol::api::consumer_group_describe::ConsumerGroupDescribeGroup;
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milena_protocol::api::delete_groups::DeleteGroupsResult;
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use milena_protocol::api::describe_groups::DescribeGroupsGroup;
use milena_protocol::api::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupResponse};
use milena_protocol::api::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use milena_protocol::api::list_groups::ListGroupsGroup;
use milena_protocol::api::offset_commit::OffsetCommitRequest;
use milena_protocol::api::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use milena_protocol::api::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use milena_protocol::api::share_group_describe::ShareGroupDescribeGroup;
use milena_protocol::api::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeGroup;
use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_protocol::api::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milena_protocol::api::txn_offset_commit::TxnOffsetCommitRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::request_context::GroupRequestContext;
use super::states_change::ShareStatesReport;
use super::streams::StreamsHeartbeatResult;

#[derive(Clone, Debug)]
pub enum GroupRequest {
    Join(GroupRequestContext, JoinGroupRequest),
    Sync(GroupRequestContext, SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    /// LeaveGroup. The members are in the list, whatever the version.
    Leave(LeaveGroupRequest),
    ConsumerHeartbeat(GroupRequestContext, ConsumerGroupHeartbeatRequest),
    /// ConsumerGroupDescribe for one group.
    ConsumerDescribe(Text),
    /// OffsetCommit. The topics exist and are named.
    Commit(GroupRequestContext, OffsetCommitRequest),
    /// TxnOffsetCommit. The topics exist and have names and ids.
    CommitInTransaction(GroupRequestContext, TxnOffsetCommitRequest),
    /// OffsetFetch for one group. The topics are named; the flag requires stable offsets (KIP-447).
    Fetch(OffsetFetchRequestGroup, bool),
    /// As `Fetch`, but the response is [`Reply::Unchecked`] if some of the offsets need a check.
    FetchChecked(OffsetFetchRequestGroup, bool),
    /// Lists what a change of partitions has left to do in all groups.
    ListUnchecked,
    /// Checks, each with the offset at which the leader ends its epoch `reached_in`.
    FinishChecks(Vec<(OffsetCheck, Offset)>),
    /// Compares offsets with the starts of their logs.
    NoteLogStarts(Vec<LogSighting>),
    /// Requests states for the partitions that were added to a share group's topics.
    StartAddedPartitions(Text),
    DeleteOffsets(OffsetDeleteRequest),
    /// DescribeGroups for one group.
    Describe(GroupRequestContext, Text),
    List {
        /// States, in any case; empty for all.
        states: Vec<Text>,
        /// Types, in any case; empty for all.
        types: Vec<Text>,
    },
    /// Lists the committed offsets of all groups, page by page.
    Progress {
        /// The last row of the previous page; none for the first page.
        behind: Option<GroupProgress>,
        max_rows: usize,
    },
    /// DeleteGroups for one group.
    Delete(Text),
    TopicsDeleted(Vec<Text>),
    ShareHeartbeat(GroupRequestContext, ShareGroupHeartbeatRequest),
    StreamsHeartbeat(GroupRequestContext, Box<StreamsGroupHeartbeatRequest>),
    /// StreamsGroupDescribe for one group.
    StreamsDescribe(Text),
    StreamsTopology(Box<StreamsGroupTopologyDescriptionUpdateRequest>),
    /// ShareGroupDescribe for one group.
    ShareDescribe(Text),
    /// The partitions of a share group that have an offset.
    SharePartitions(Text),
    AlterShareOffsets(AlterShareGroupOffsetsRequest),
    DeleteShareOffsets(DeleteShareGroupOffsetsRequest),
    /// The outcome of [`GroupEffect::ChangeShareStates`](super::GroupEffect::ChangeShareStates).
    ShareStatesChanged(ShareStatesReport),
}

/// A committed offset that must be compared with the log of a new leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCheck {
    pub group: Text,
    pub topic: Text,
    pub partition: TopicIdPartition,
    pub offset: Offset,
    /// The leader epoch in which the log had reached the offset.
    pub reached_in: LeaderEpoch,
    /// The epoch of the new leader.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UncheckedPositions {
    pub offsets: Vec<OffsetCheck>,
    /// The share groups that have no state for an added partition.
    pub share_groups: Vec<Text>,
    /// The recent ones, which an earlier coordinator may have found.
    pub setbacks: Vec<Setback>,
}

/// A group had passed records that a partition has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setback {
    pub group: Text,
    pub partition: TopicPartition,
    /// The first lost offset.
    pub to: Offset,
    pub at: Timestamp,
}

/// What was found in the log of a partition in which a group has an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSighting {
    pub group: Text,
    pub partition: TopicPartition,
    /// −1 if it is unknown.
    pub log_start: Offset,
    /// Offsets that hold only transaction markers, whose deletion is no loss.
    pub markers: Range<Offset>,
}

/// Records of a partition were deleted before a group had consumed them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overtake {
    pub group: Text,
    pub partition: TopicPartition,
    /// The end of their offsets.
    pub to: Offset,
    pub records: i64,
    /// Whether it began within a day, or the group has been active within a day of it.
    pub is_recent: bool,
}

/// Partitions of a share group, by topic id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePartitions(pub Vec<(Uuid, Vec<PartitionIndex>)>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupProgress {
    pub group: Text,
    pub members: usize,
    /// The generation or group epoch, which increases with each rebalance.
    pub generation: i32,
    /// The committed offset; none if the group has neither offsets nor assigned partitions.
    pub committed: Option<CommittedPosition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedPosition {
    pub topic: Text,
    /// The topic id at the time of the commit; zero if unknown.
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    /// The offset of the next record that the group will read. It is −1 in an assigned partition
    /// without a commit, so that the lag counts from the start of the log.
    pub offset: Offset,
}

/// A page of rows, ordered by group, topic and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupProgressPage {
    pub rows: Vec<GroupProgress>,
    /// The number of rows that follow. Later groups count without their uncommitted partitions.
    pub left: usize,
}

/// The results of a commit for each partition, in the order of the request.
pub type OffsetCommitResults = Vec<(Text, Vec<(PartitionIndex, ErrorCode)>)>;

/// Declares the response enum, with a conversion for each response type.
macro_rules! replies {
    ($($kind:ident($reply:ty),)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum Reply {
            $($kind($reply),)*
            TopicsDeleted,
            ShareStatesChanged,
            AddedPartitionsStarted,
        }

        $(impl TryFrom<Reply> for $reply {
            type Error = Reply;

            fn try_from(response: Reply) -> Result<Self, Reply> {
                match response {
                    Reply::$kind(it) => Ok(it),
                    other => Err(other),
                }
            }
        })*
    };
}

replies! {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerDescribe(ConsumerGroupDescribeGroup),
    Commit(OffsetCommitResults),
    Fetch(OffsetFetchResponseGroup),
    Unchecked(UncheckedPositions),
    Lost(Vec<(OffsetCheck, Offset)>),
    Overtaken(Vec<Overtake>),
    DeleteOffsets(OffsetDeleteResponse),
    Describe(DescribeGroupsGroup),
    List(Vec<ListGroupsGroup>),
    Progress(GroupProgressPage),
    Delete(DeleteGroupsResult),
    ShareHeartbeat(ShareGroupHeartbeatResponse),
    ShareDescribe(ShareGroupDescribeGroup),
    StreamsHeartbeat(StreamsHeartbeatResult),
    StreamsDescribe(StreamsGroupDescribeGroup),
    StreamsTopology(StreamsGroupTopologyDescriptionUpdateResponse),
    SharePartitions(SharePartitions),
    AlterShareOffsets(AlterShareGroupOffsetsResponse),
    DeleteShareOffsets(DeleteShareGroupOffsetsResponse),
}
