//! The members of the metadata quorum, as operators see them.

use milena_cluster::quorum::{QuorumRequest, QuorumResponse, ResponseBody};
use milena_protocol::error_code::ErrorCode;

use crate::broker::Broker;

/// Describes the quorum without the nodes that were removed from the cluster.
pub async fn describe(broker: &Broker) -> Result<QuorumResponse, ErrorCode> {
    // Read first, so that a slow call does not make the observers look silent.
    let now = broker.clock.now();
    let mut response = broker.controllers.local.call_quorum(QuorumRequest::DescribeQuorum).await?;
    if let ResponseBody::DescribeQuorum(quorum) = &mut response.body {
        let image = broker.metadata.image();
        let is_registered =
            |id| image.broker(id).is_some() || image.controllers().any(|it| it.controller_id == id);
        quorum.omit_removed(is_registered, now);
    }
    Ok(response)
}
