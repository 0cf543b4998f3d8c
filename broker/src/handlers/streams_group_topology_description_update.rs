//! StreamsGroupTopologyDescriptionUpdate (93), version 0: a streams group member describes its
//! topology (KIP-1331), as requested in a heartbeat response.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let group = request.group_id.clone();
    let requested = async {
        groups::check_streams_protocol(&broker)?;
        groups::check(&broker, &context, AclOperation::Read, &group)?;
        let request = GroupRequest::StreamsTopology(Box::new(request));
        groups::call_for_client(&broker, &context, &group, request).await
    };
    requested.await.unwrap_or_else(|error_code| StreamsGroupTopologyDescriptionUpdateResponse {
        error_code,
        ..Default::default()
    })
}
