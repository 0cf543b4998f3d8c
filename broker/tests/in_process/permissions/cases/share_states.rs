//! Share partition state requests between brokers.

use milena_broker::access::AclOperation::ClusterAction;
use milena_broker::access::AclResourceType::Cluster;
use milena_protocol::api::ApiKey;
use milena_protocol::api::delete_share_group_state::DeleteShareGroupStateRequest;
use milena_protocol::api::initialize_share_group_state::InitializeShareGroupStateRequest;
use milena_protocol::api::read_share_group_state::ReadShareGroupStateRequest;
use milena_protocol::api::read_share_group_state_summary::ReadShareGroupStateSummaryRequest;
use milena_protocol::api::write_share_group_state::WriteShareGroupStateRequest;

use super::{CLUSTER, Case, Names};

/// A request about one partition of a topic that does not exist.
macro_rules! about_a_partition {
    ($request:ident, $version:literal) => {{
        let request = |names: &Names| {
            let mut request =
                $request { group_id: names.name.clone(), topics: vec![Default::default()] };
            request.topics[0].partitions = vec![Default::default()];
            request
        };
        let place = "results.partitions.error_code";
        vec![Case::new($version, request).needs(&[(ClusterAction, Cluster)], place, CLUSTER)]
    }};
}

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::InitializeShareGroupState => {
            about_a_partition!(InitializeShareGroupStateRequest, 0)
        }
        ApiKey::ReadShareGroupState => about_a_partition!(ReadShareGroupStateRequest, 0),
        ApiKey::WriteShareGroupState => about_a_partition!(WriteShareGroupStateRequest, 1),
        ApiKey::DeleteShareGroupState => about_a_partition!(DeleteShareGroupStateRequest, 0),
        ApiKey::ReadShareGroupStateSummary => {
            about_a_partition!(ReadShareGroupStateSummaryRequest, 1)
        }
        _ => Vec::new(),
    }
}
