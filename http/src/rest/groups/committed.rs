//! The committed offsets of a group, from Kafka's OffsetFetch.

use milena_protocol::api::ApiKey;
use milena_protocol::api::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use milena_protocol::ids::{Offset, Uuid};

use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::group_lag::GroupOffset;
use milena_broker::handlers::offset_fetch;
use milena_broker::security::{AclOperation, AclResource};

/// The highest version that identifies topics by name. Later ones use topic ids and omit deleted
/// topics.
const LAST_VERSION_WITH_NAMES: i16 = 9;

impl HttpRequestContext {
    /// Returns the committed offsets of a group, by topic and partition, in the topics that the
    /// caller may describe. Empty for a group that does not exist.
    ///
    /// # Errors
    /// If the coordinator rejects the request or does not respond.
    pub(super) async fn committed(&self, group: &str) -> Result<Vec<GroupOffset>, Failure> {
        self.check(ApiKey::OffsetFetch, (AclOperation::Describe, AclResource::Group(group)))?;
        if !self.keeps_groups() {
            return Ok(Vec::new());
        }
        let asked = OffsetFetchRequestGroup { group_id: group.into(), ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![asked], ..Default::default() };
        let asked = VersionedRequest { request, version: LAST_VERSION_WITH_NAMES };
        let right = (AclOperation::Describe, group);
        let response = self.send_to_coordinator(right, asked, offset_fetch::handle).await?;
        let mut committed = Vec::new();
        let right = (AclOperation::Describe, AclResource::Group(group));
        for group in response.groups {
            self.check_answer(group.error_code, None, right)?;
            for topic in group.topics {
                for found in topic.partitions {
                    Failure::check_code(found.error_code, None)?;
                    committed.push(GroupOffset {
                        topic: topic.name.clone(),
                        topic_id: Uuid::ZERO,
                        partition: found.partition_index,
                        offset: found.committed_offset,
                    });
                }
            }
        }
        committed.retain(|one| one.offset != Offset::NONE);
        // Another broker does not know which topics the caller may see.
        committed.retain(|one| self.may_see(AclResource::Topic(&one.topic)));
        Ok(committed)
    }
}
