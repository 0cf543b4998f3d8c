//! Administration: topics, configurations, groups, transactions, offsets and the cluster itself.
//!
//! Requests for several items return nested results: the outer one says whether the request got a
//! response, and the inner ones give the result for each item.

mod acls;
mod ask;
mod client_metrics;
mod cluster;
mod configs;
mod described_group;
mod directories;
mod elect;
mod features;
mod group_offsets;
mod groups;
mod loggers;
mod members;
mod outcomes;
mod quotas;
mod reassign;
mod records;
mod share_groups;
mod streams_groups;
mod tokens;
mod topics;
mod transactions;
mod users;
mod visibility;
pub(crate) mod written;

pub use crate::offsets::{FoundOffset, OffsetSpec};
pub use acls::{
    Acl, AclFilter, AclOperation, AclPatternFilter, AclPatternType, AclPermission, AclResourceType,
};
pub use ask::{Admin, Each};
pub use cluster::{
    ClusterDescription, DescribedBroker, KnownVoters, Listener, QuorumReplica, QuorumStatus,
};
pub use configs::{
    ConfigChange, ConfigDetails, ConfigEntry, ConfigResource, ConfigSource, ConfigSynonym, Resource,
};
pub use described_group::{DescribedGroup, GroupDetails, GroupMember, TopicPartition};
pub use directories::{DirectoryMove, LogDir, LogDirStatus, ReplicaSize};
pub use elect::{ElectedPartitions, Election};
pub use features::LevelChange;
pub use groups::ListedGroup;
pub use loggers::Logger;
pub use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
pub use outcomes::TransactionOutcomes;
pub use quotas::{QuotaEntity, QuotaSubject, Quotas};
pub use reassign::{ChangedPartition, Move, Reassignment};
pub use records::PartitionOffsets;
pub use share_groups::{SharePosition, ShareProgress};
pub use streams_groups::{StreamsGroup, StreamsMember, StreamsTask, Subtopology, TopologyNode};
pub use tokens::{DelegationToken, TokenSecret};
pub use topics::{CreatedTopic, NewTopic};
pub use transactions::{
    DescribedTransaction, HangingTransaction, ListedTransaction, PartitionProducer,
    TransactionFilter,
};
pub use users::{MIN_ITERATIONS, ScramMechanism, UserChange, UserCredential, generated_password};
