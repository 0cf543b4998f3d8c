//! Looks up, lists and deletes groups of any kind for a caller.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_admin::groups::{self, GroupListing, SHARE, reads_topics};
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{DescribedGroup, GroupDetails, GroupMember, TopicPartition};
use milena_protocol::api::ApiKey;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// The least time that this node gets to list its own groups. It may have to load them first, and a
/// page must not report the node that serves it as unresponsive.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);

pub fn readers(group: &DescribedGroup) -> BTreeMap<&TopicPartition, &GroupMember> {
    let members = group.members.iter();
    members.flat_map(|member| member.assigned.iter().map(move |it| (it, member))).collect()
}

pub fn member<'a>(group: &'a DescribedGroup, id: &str) -> Result<&'a GroupMember, Failure> {
    let missing = || Failure::not_found(format!("group {} has no consumer {id}", group.group));
    group.members.iter().find(|member| member.member_id == id).ok_or_else(missing)
}

impl HttpRequestContext {
    /// Describes a consumer group, a share group or a streams group; `None` if there is no such
    /// group.
    ///
    /// # Errors
    /// 404 for a group of another protocol type, such as Kafka Connect's; otherwise the
    /// coordinator's failure.
    pub async fn find_group(&self, id: &str) -> Result<Option<GroupDetails>, Failure> {
        let right = (AclOperation::Describe, AclResource::Group(id));
        self.check(ApiKey::DescribeGroups, right)?;
        // Looking for a coordinator would create the internal topic.
        if self.broker.metadata.image().topic(self.broker.coordinators.groups.topic()).is_none() {
            return Ok(None);
        }
        match groups::find(&self.admin(), id).await.map_err(|error| self.failure(error, right))? {
            Some(found) if !reads_topics(found.group.kind, &found.protocol_type) => {
                let kind = found.protocol_type;
                Err(Failure::not_found(format!(
                    "group {id} has the protocol type {kind}, not consumer"
                )))
            }
            found => Ok(found),
        }
    }

    /// Describes a consumer group or a streams group.
    ///
    /// # Errors
    /// 404 if there is none; otherwise the coordinator's failure.
    pub async fn group(&self, id: &str) -> Result<GroupDetails, Failure> {
        let found = self.find_group(id).await?.filter(|found| found.group.kind != SHARE);
        found.ok_or_else(|| Failure::not_found(format!("there is no consumer group {id}")))
    }

    pub async fn share_group(&self, id: &str) -> Result<DescribedGroup, Failure> {
        let found = self.find_group(id).await?.map(|found| found.group);
        let found = found.filter(|group| group.kind == SHARE);
        found.ok_or_else(|| Failure::not_found(format!("there is no share group {id}")))
    }

    /// Lists the groups that read topics and that the caller may describe. Coordinators that do not
    /// respond within `limit` are reported as missing; −1 stands for groups without a coordinator.
    pub async fn list_all_groups(&self, limit: Duration) -> Result<GroupListing, Failure> {
        let (own, own_limit) = (self.broker.node_id, limit.max(LOCAL_TIMEOUT));
        let with_limit = |node| (node, if node == own { own_limit } else { limit });
        let coordinators = self.coordinators().into_iter().map(with_limit).collect();
        let mut listing = groups::list_at(&self.admin(), coordinators).await?;
        listing.groups.retain(|group| reads_topics(&group.kind, &group.protocol_type));
        Ok(listing)
    }

    /// Deletes a group of any kind with its offsets.
    ///
    /// # Errors
    /// If it does not exist or has members.
    pub async fn delete_group(&self, id: &str) -> Result<(), Failure> {
        let right = (AclOperation::Delete, AclResource::Group(id));
        self.admin().delete_group(id).await.map_err(|error| self.failure(error, right))
    }
}
