//! The list of groups, of which each coordinator holds a part.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::{Admin, ListedGroup};
use milena_client::{ClientError, Refused};
use milena_protocol::ids::NodeId;

use crate::brokers::{BrokerResponses, gather, query_all_brokers};

#[derive(Debug, Default)]
pub struct GroupListing {
    /// The groups, ordered by id.
    pub groups: Vec<ListedGroup>,
    /// The brokers whose groups are missing, wholly or in part, each with the reason.
    pub missing: Vec<(NodeId, String)>,
}

/// Lists the groups of all live brokers, waiting briefly for a failover.
pub async fn list_all(admin: &Admin) -> Result<GroupListing, ClientError> {
    let query = async |node_id| admin.available_groups_of(node_id).await;
    Ok(merge(query_all_brokers(admin, query).await?))
}

/// Lists the groups of those coordinators that respond within their timeout.
pub async fn list_at(
    admin: &Admin,
    coordinators: Vec<(NodeId, Duration)>,
) -> Result<GroupListing, ClientError> {
    let query = |(id, limit)| (id, limit, admin.available_groups_of(id));
    let queries = coordinators.into_iter().map(query).collect();
    Ok(merge(gather(queries).await?))
}

fn merge(parts: BrokerResponses<(Vec<ListedGroup>, Result<(), Refused>)>) -> GroupListing {
    // While a group moves, two coordinators may list it.
    let mut groups = BTreeMap::new();
    let mut missing = parts.failures;
    for (node_id, (listed, completeness)) in parts.responses {
        groups.extend(listed.into_iter().map(|group| (group.group.clone(), group)));
        missing.extend(completeness.err().map(|refused| (node_id, refused.to_string())));
    }
    missing.sort();
    GroupListing { groups: groups.into_values().collect(), missing }
}
