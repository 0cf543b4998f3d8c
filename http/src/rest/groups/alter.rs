//! Resetting the offsets of a group without members.

use std::collections::BTreeMap;

use axum::Json;
use milena_protocol::api::ApiKey;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::description::group_not_empty;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::path::{ClusterRequest, GroupPath, ShareGroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, ResourceMetadata, check_repeated_ids, encode_path_segment};
use milena_admin::format::counts::counted;
use milena_admin::format::timestamp;
use milena_broker::handlers::offset_commit;
use milena_broker::security::{AclOperation, AclResource};

/// The highest version of OffsetCommit that identifies topics by name.
const LAST_VERSION_WITH_NAMES: i16 = 9;

/// A reset of a group's offsets.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetAlteration {
    /// The topic whose offsets to reset.
    #[schema(example = "orders")]
    topic_name: String,
    /// The partition; all partitions of the topic by default.
    partition_id: Option<i32>,
    /// The position at which the group continues.
    to: OffsetTarget,
    /// Return the new offsets without committing them.
    #[serde(default)]
    validate_only: bool,
}

/// A position in a partition. It is clamped to the range of the log.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "UPPERCASE", deny_unknown_fields)]
enum OffsetTarget {
    /// The first available record.
    Earliest {},
    /// The end of the log, so the next record to be written.
    Latest {},
    /// A specific offset.
    Offset {
        /// The offset of the next record to read.
        offset: i64,
    },
    /// The first record with this timestamp or a later one; the end of the log if there is none.
    Timestamp {
        /// The timestamp, in RFC 3339.
        #[schema(example = "2021-02-05T19:14:42Z")]
        timestamp: String,
    },
    /// The first record not older than this; the end of the log if there is none.
    Duration {
        /// The age in milliseconds.
        #[schema(minimum = 0)]
        duration_ms: i64,
    },
    /// Relative to the committed offset: forward, or backward if negative.
    Shift {
        /// The number of offsets.
        offsets: i64,
    },
}

/// The result of a reset in one partition.
#[derive(Debug, Serialize, ToSchema)]
pub struct AlteredOffset {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The previously committed offset; null if there was none.
    previous_offset: Option<i64>,
    /// The new offset.
    current_offset: i64,
}

/// A valid [`OffsetTarget`].
#[derive(Clone, Copy, Debug)]
enum ParsedOffsetTarget {
    Earliest,
    Latest,
    At(i64),
    Since(Timestamp),
    Shift(i64),
}

impl OffsetTarget {
    fn parse(&self, now: Timestamp) -> Result<ParsedOffsetTarget, Failure> {
        let negative = |what: &str| Err(Failure::bad_request(format!("{what} is negative")));
        match self {
            Self::Earliest {} => Ok(ParsedOffsetTarget::Earliest),
            Self::Latest {} => Ok(ParsedOffsetTarget::Latest),
            Self::Offset { offset } if *offset < 0 => negative("an offset"),
            Self::Offset { offset } => Ok(ParsedOffsetTarget::At(*offset)),
            Self::Timestamp { timestamp: text } => match timestamp::read(text) {
                Some(instant) => Ok(ParsedOffsetTarget::Since(instant)),
                None => Err(Failure::bad_request(format!("{text:?} is not an RFC 3339 timestamp"))),
            },
            Self::Duration { duration_ms } if *duration_ms < 0 => negative("a duration"),
            Self::Duration { duration_ms } => {
                Ok(ParsedOffsetTarget::Since(Timestamp(now.0.saturating_sub(*duration_ms).max(0))))
            }
            Self::Shift { offsets } => Ok(ParsedOffsetTarget::Shift(*offsets)),
        }
    }
}

/// The type of group to create if the group does not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewGroup {
    /// A consumer group.
    Consumer,
    /// A share group.
    Share,
}

/// A new offset of a group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetReset {
    /// The partition index.
    pub index: i32,
    /// The previously committed offset, if there was one.
    pub previous: Option<i64>,
    /// The new offset.
    pub next: i64,
}

impl HttpRequestContext {
    /// Resets the offsets of a consumer group or share group in a topic, or only computes them. A
    /// group that does not exist is created with the type `new`.
    ///
    /// # Errors
    /// If the offsets cannot be reset.
    pub async fn reset_offsets(
        &self,
        id: &str,
        alteration: &OffsetAlteration,
        new: NewGroup,
    ) -> Result<Vec<OffsetReset>, Failure> {
        let topic = alteration.topic_name.as_str();
        let wanted = alteration.to.parse(self.broker.clock.now())?;
        let found = self.topic(topic).await?;
        let mut indexes: Vec<i32> =
            found.partitions.iter().map(|partition| partition.partition_index.0).collect();
        if let Some(only) = alteration.partition_id {
            indexes.retain(|index| *index == only);
            if indexes.is_empty() {
                return Err(Failure::no_partition(topic, only));
            }
        }
        check_repeated_ids(indexes.iter().map(|_| id.len()))?;
        let share = self.find_share_group(id).await?;
        if share.as_ref().is_some_and(|group| !group.members.is_empty()) {
            return Err(group_not_empty(id));
        }
        if share.is_none() {
            self.check_inactive(id).await?;
        }
        let is_share = share.is_some() || new == NewGroup::Share;
        let previous = match is_share && share.is_none() {
            true => BTreeMap::new(),
            false => self.offsets_before(id, topic, is_share).await?,
        };
        let mut resets = Vec::with_capacity(indexes.len());
        for index in indexes {
            let previous = previous.get(&index).copied();
            let next = self.target((topic, index), wanted, previous).await?;
            resets.push(OffsetReset { index, previous, next });
        }
        if !alteration.validate_only {
            // The first group causes the internal topic for groups to be created.
            let made = self.broker.groups.ensure_topic().await;
            made.map_err(|code| Failure::from_error_code(code, None))?;
            let to = resets.iter().map(|reset| (reset.index, reset.next));
            match is_share {
                true => self.set_share_offsets(id, topic, to).await?,
                false => self.commit(id, topic, &to.collect()).await?,
            }
        }
        Ok(resets)
    }

    /// Returns the group's current offset in each partition of a topic.
    async fn offsets_before(
        &self,
        id: &str,
        topic: &str,
        is_share: bool,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        if is_share {
            let known = self.share_progress(id).await?.into_iter();
            let known = known.filter(|one| *one.place.0 == *topic);
            return Ok(known.filter_map(|one| Some((one.place.1, one.start?))).collect());
        }
        let committed = self.committed(id).await?;
        let of_topic = committed.iter().filter(|one| *one.topic == *topic);
        Ok(of_topic.map(|one| (one.partition.0, one.offset.0)).collect())
    }

    /// Resolves the group's new offset in a partition.
    async fn target(
        &self,
        (topic, index): (&str, i32),
        wanted: ParsedOffsetTarget,
        committed: Option<i64>,
    ) -> Result<i64, Failure> {
        let earliest = self.earliest_offset(topic, index).await?;
        let latest = self.latest_offset(topic, index).await?;
        let offset = match wanted {
            ParsedOffsetTarget::Earliest => earliest,
            ParsedOffsetTarget::Latest => latest,
            ParsedOffsetTarget::At(offset) => offset,
            ParsedOffsetTarget::Since(instant) => {
                match self.offset_at(topic, index, instant).await? {
                    found if found < 0 => latest,
                    found => found,
                }
            }
            ParsedOffsetTarget::Shift(offsets) => {
                let nowhere = || {
                    let message = format!(
                        "the group has committed no offset of {topic}-{index} to shift from"
                    );
                    Failure::from_error_code(ErrorCode::INVALID_REQUEST, Some(&Text::from(message)))
                };
                committed.ok_or_else(nowhere)?.saturating_add(offsets)
            }
        };
        Ok(offset.min(latest).max(earliest))
    }

    async fn commit(&self, id: &str, topic: &str, to: &BTreeMap<i32, i64>) -> Result<(), Failure> {
        self.check(ApiKey::OffsetCommit, (AclOperation::Read, AclResource::Topic(topic)))?;
        let change = format!("offsets of {topic} reset in {}", counted(to.len(), "partition"));
        let partitions = to.iter().map(|(index, offset)| OffsetCommitRequestPartition {
            partition_index: PartitionIndex(*index),
            committed_offset: Offset(*offset),
            ..Default::default()
        });
        let topic = OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request =
            OffsetCommitRequest { group_id: id.into(), topics: vec![topic], ..Default::default() };
        let asked = VersionedRequest { request, version: LAST_VERSION_WITH_NAMES };
        let right = (AclOperation::Read, id);
        let response = self.send_to_coordinator(right, asked, offset_commit::handle).await?;
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            match result.error_code {
                // A member has joined in the meantime.
                ErrorCode::UNKNOWN_MEMBER_ID => return Err(group_not_empty(id)),
                code => {
                    self.check_answer(code, None, (AclOperation::Read, AclResource::Group(id)))?;
                }
            }
        }
        self.audit(ApiKey::OffsetCommit, AclResource::Group(id), change);
        Ok(())
    }
}

/// Resets the committed offsets of a group in a topic.
///
/// Fails while the group has members, even with `validate_only`. Creates the group if it does not
/// exist.
#[utoipa::path(post,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/offsets:alter",
    operation_id = "alterConsumerGroupOffsets", tag = "Consumer groups", params(GroupPath),
    request_body = OffsetAlteration,
    responses(
        (status = 200, description = "The new offsets.", body = List<AlteredOffset>),
        Failure,
    ))]
pub async fn alter(
    at: ClusterRequest<GroupPath>,
    JsonBody(alteration): JsonBody<OffsetAlteration>,
) -> Result<Json<List<AlteredOffset>>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let topic = alteration.topic_name.as_str();
    let resets = at.reset_offsets(id, &alteration, NewGroup::Consumer).await?;
    let group = encode_path_segment(id);
    let data = resets.iter().map(|OffsetReset { index, previous, next }| AlteredOffset {
        kind: "KafkaConsumerGroupOffset",
        metadata: at.resource(
            &format!("/consumer-groups/{group}/lags/{topic}/partitions/{index}"),
            &format!("/consumer-group={group}/lag={topic}/partition={index}"),
        ),
        cluster_id: at.broker.cluster_id.to_string(),
        consumer_group_id: id.to_owned(),
        topic_name: topic.to_owned(),
        partition_id: *index,
        previous_offset: *previous,
        current_offset: *next,
    });
    let list = format!("/consumer-groups/{group}/offsets:alter");
    Ok(Json(at.list("KafkaConsumerGroupOffsetList", &list, data.collect())))
}

/// The result of resetting a share group's start offset in one partition.
#[derive(Debug, Serialize, ToSchema)]
pub struct AlteredShareOffset {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    share_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The previous start offset, that of the first unprocessed record; null if the group had none.
    previous_offset: Option<i64>,
    /// The new start offset.
    current_offset: i64,
}

/// Resets the start offsets of a share group in a topic.
///
/// Fails while the group has members, even with `validate_only`. Creates the group if it does not
/// exist.
#[utoipa::path(post,
    path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/offsets:alter",
    operation_id = "alterShareGroupOffsets", tag = "Share groups", params(ShareGroupPath),
    request_body = OffsetAlteration,
    responses(
        (status = 200, description = "The new offsets.", body = List<AlteredShareOffset>),
        Failure,
    ))]
pub async fn alter_share(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(alteration): JsonBody<OffsetAlteration>,
) -> Result<Json<List<AlteredShareOffset>>, Failure> {
    let id = at.path.share_group_id.as_str();
    let topic = alteration.topic_name.as_str();
    let resets = at.reset_offsets(id, &alteration, NewGroup::Share).await?;
    let group = encode_path_segment(id);
    let data = resets.iter().map(|OffsetReset { index, previous, next }| AlteredShareOffset {
        kind: "KafkaShareGroupOffset",
        metadata: at.resource(
            &format!("/share-groups/{group}/lags"),
            &format!("/share-group={group}/lag={topic}/partition={index}"),
        ),
        cluster_id: at.broker.cluster_id.to_string(),
        share_group_id: id.to_owned(),
        topic_name: topic.to_owned(),
        partition_id: *index,
        previous_offset: *previous,
        current_offset: *next,
    });
    let list = format!("/share-groups/{group}/offsets:alter");
    Ok(Json(at.list("KafkaShareGroupOffsetList", &list, data.collect())))
}
