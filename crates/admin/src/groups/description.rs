//! The description of a group of any kind.

use std::collections::BTreeSet;

use milena_client::ClientError;
use milena_client::admin::{Admin, DescribedGroup, GroupDetails};
use milena_client::client::Topics;
use milena_protocol::error_code::ErrorCode;

pub const CLASSIC: &str = "classic";
/// The kind of groups that use the consumer protocol, and the protocol type of classic consumers.
pub const CONSUMER: &str = "consumer";
pub const SHARE: &str = "share";
pub const STREAMS: &str = "streams";

/// Whether a group of this kind and protocol type reads topics, unlike Kafka Connect's workers.
pub fn reads_topics(kind: &str, protocol_type: &str) -> bool {
    matches!(kind, CONSUMER | SHARE | STREAMS) || matches!(protocol_type, "" | CONSUMER)
}

pub async fn describe(admin: &Admin, id: &str) -> Result<GroupDetails, ClientError> {
    let mut details = admin.group_details(id).await?;
    if details.group.kind == STREAMS {
        remove_missing_partitions(admin, &mut details.group).await?;
    }
    Ok(details)
}

/// Like [`describe`], with `None` if the group does not exist.
pub async fn find(admin: &Admin, id: &str) -> Result<Option<GroupDetails>, ClientError> {
    match describe(admin, id).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(None),
        found => found.map(Some),
    }
}

/// A task may have a partition number that only some of its topics have.
async fn remove_missing_partitions(
    admin: &Admin,
    group: &mut DescribedGroup,
) -> Result<(), ClientError> {
    let mut topics = BTreeSet::new();
    for member in &group.members {
        topics.extend(member.assigned.iter().map(|(topic, _)| topic.as_str()));
    }
    let topics = Vec::from_iter(topics);
    let metadata = admin.client().refresh(Topics::Named(&topics), false).await?;
    for member in &mut group.members {
        member.assigned.retain(|(topic, index)| {
            let count = metadata.topic(topic).map_or(0, |topic| topic.partitions.len());
            usize::try_from(index.0).is_ok_and(|index| index < count)
        });
    }
    Ok(())
}
