//! Loads a listed group with as few requests as possible, for pages that show many groups.

use milena_admin::groups::SHARE;
use milena_client::admin::{Admin, GroupMember, ListedGroup};
use milena_reports::lag::PartitionLag;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// The members of a group, and its partitions that have an offset or a consumer.
#[derive(Default)]
pub struct GroupOffsets {
    pub members: Vec<GroupMember>,
    pub committed: Vec<PartitionLag>,
}

impl GroupOffsets {
    /// Queries the coordinator. A group that has just been deleted is empty.
    pub async fn load(
        context: &HttpRequestContext,
        admin: &Admin,
        listed: &ListedGroup,
    ) -> Result<Self, Failure> {
        // Only the members need a description, which takes several requests.
        if listed.state == "Empty" && listed.kind != SHARE {
            let offsets = admin.group_offsets(&listed.group).await?.into_iter();
            let committed = offsets.map(|(at, offset)| PartitionLag::new(at, Some(offset)));
            return Ok(Self { members: Vec::new(), committed: committed.collect() });
        }
        let Some(found) = context.find_group(&listed.group).await? else {
            return Ok(Self::default());
        };
        let committed = context.progress(admin, &found.group).await?;
        Ok(Self { members: found.group.members, committed })
    }
}
