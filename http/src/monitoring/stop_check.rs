//! Whether a node can stop, from this node's metadata and from the responses of the others.

use axum::Json;
use milena_broker::access::{AclResource, RequestedApi};
use milena_protocol::ids::NodeId;
use milena_reports::health::{PartitionState, RESPONSE_TIMEOUT, StopCheck, StopVerdict};

use crate::context::error::Failure;
use crate::context::path::{BrokerPath, ClusterRequest};
use crate::context::permissions::DESCRIBE_CLUSTER;

/// Checks whether a broker or a controller can stop now.
///
/// It can if no partition would fall below `min.insync.replicas` and the metadata quorum would keep
/// its majority. Topics that the caller may not describe are counted but not named.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/can-stop",
    operation_id = "canStop", tag = "Brokers", params(BrokerPath),
    responses((status = 200, description = "The verdict.", body = StopVerdict), Failure))]
pub async fn can_stop(request: ClusterRequest<BrokerPath>) -> Result<Json<StopVerdict>, Failure> {
    let route = RequestedApi::Http("/v3/clusters/{cluster_id}/brokers/{broker_id}/can-stop");
    request.check(route, DESCRIBE_CLUSTER)?;
    let node = NodeId(request.path.broker_id);
    let (survey, quorum) =
        tokio::join!(request.query_brokers(RESPONSE_TIMEOUT), request.quorum_status());
    let survey = survey?;
    let image = request.broker.metadata.image_owned();
    let resolver = request.broker.resolver(&image);
    let mut check = StopCheck::new(node, &survey);
    for topic in image.topics() {
        let name = request.may_see(AclResource::Topic(topic.name())).then_some(&**topic.name());
        let min_in_sync = resolver.min_in_sync(topic.name());
        for (index, partition) in topic.partitions() {
            let min_in_sync = min_in_sync.of(partition);
            let partition = PartitionState {
                index,
                leader: Some(partition.leader).filter(|leader| *leader != NodeId::NONE),
                replicas: &partition.replicas,
                in_sync: &partition.isr,
                adding: &partition.adding_replicas,
                is_reassigning: partition.is_reassigning(),
            };
            check.check_partition(name, Some(min_in_sync), &partition);
        }
    }
    let verdict = check.verdict(image.broker(node).is_some(), quorum.ok().as_ref());
    verdict.map(Json).ok_or_else(|| Failure::not_found(format!("there is no node {node}")))
}
