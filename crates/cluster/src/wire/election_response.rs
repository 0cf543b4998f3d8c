//! The responses to Vote, BeginQuorumEpoch and EndQuorumEpoch. Their wire types are distinct, but
//! differ only in the vote.

/// Implements the response methods of `WireMessage`. `body` is the variant of `ResponseBody`,
/// followed by its flag and the partition's field for it, if it has one.
macro_rules! election_response {
    (
        response: $response:ident,
        topic: $topic:ident,
        partition: $partition:ident,
        endpoint: $endpoint:ident,
        body: $body:ident $({ $flag:ident: $field:ident })?,
    ) => {
        fn to_api_response(response: &QuorumResponse, link: &WireContext) -> $response {
            let partition = $partition {
                partition_index: PARTITION,
                error_code: response.error,
                leader_id: response.leader,
                leader_epoch: response.epoch,
                $($field: matches!(response.body, ResponseBody::$body { $flag: true }),)?
            };
            let node = leader_endpoint(response, link).map(|at| $endpoint {
                node_id: response.leader,
                host: at.host.as_str().into(),
                port: at.port,
            });
            $response {
                error_code: ErrorCode::NONE,
                topics: vec![$topic { topic_name: TOPIC.into(), partitions: vec![partition] }],
                node_endpoints: node.into_iter().collect(),
            }
        }

        fn error_response(error_code: ErrorCode) -> $response {
            $response { error_code, ..Default::default() }
        }

        fn from_api_response(
            response: $response,
            link: &WireContext,
        ) -> Result<QuorumResponse, BadQuorumResponse> {
            if !response.error_code.is_none() {
                return Ok(rejected(response.error_code, ResponseBody::$body $({ $flag: false })?));
            }
            let topic = only(response.topics).ok_or_else(other_topic)?;
            let partition = only(topic.partitions)
                .filter(|partition| is_metadata_log(&topic.topic_name, partition.partition_index))
                .ok_or_else(other_topic)?;
            let nodes = response.node_endpoints.iter();
            Ok(QuorumResponse {
                error: partition.error_code,
                epoch: partition.leader_epoch,
                leader: partition.leader_id,
                leader_endpoints: nodes
                    .filter(|node| node.node_id == partition.leader_id)
                    .map(|node| endpoint(link, &node.host, node.port))
                    .collect(),
                body: ResponseBody::$body $({ $flag: partition.$field })?,
            })
        }
    };
}

pub(super) use election_response;
