//! DescribeProducers (61), version 0: the producers that have written to a partition (KIP-664).

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::controller::topics::is_valid_name;
use milena_protocol::api::describe_producers::{
    DescribeProducersPartitionResponse, DescribeProducersProducer, DescribeProducersRequest,
    DescribeProducersResponse, DescribeProducersTopicResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};

/// Lists the active producers of each partition.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let look = |topic: &Text, index: PartitionIndex| {
        resolve::check(&broker, &context, AclOperation::Read, topic)?;
        if !is_valid_name(topic) {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        let topic = resolve::existing_topic(&broker, TopicKey::Name(topic))?;
        // Followers respond too, from their own logs.
        Ok(broker.replicas.hosting(&topic.id, index)?.producer_states().list())
    };
    // Deduplicate partitions: a small request must not cause a huge response.
    let mut seen = BTreeSet::new();
    let topics = request
        .topics
        .iter()
        .map(|topic| DescribeProducersTopicResponse {
            name: topic.name.clone(),
            partitions: topic
                .partition_indexes
                .iter()
                .filter(|index| seen.insert((&topic.name, **index)))
                .map(|index| respond(*index, look(&topic.name, *index)))
                .collect(),
        })
        .collect();
    DescribeProducersResponse { topics, ..Default::default() }
}

fn respond(
    partition_index: PartitionIndex,
    found: Result<Vec<milena_storage::ActiveProducer>, ErrorCode>,
) -> DescribeProducersPartitionResponse {
    match found {
        Ok(producers) => DescribeProducersPartitionResponse {
            partition_index,
            active_producers: producers
                .into_iter()
                .map(|producer| DescribeProducersProducer {
                    producer_id: producer.producer_id,
                    producer_epoch: i32::from(producer.producer_epoch.0),
                    last_sequence: producer.last_sequence,
                    last_timestamp: producer.last_timestamp,
                    coordinator_epoch: producer.coordinator_epoch,
                    current_txn_start_offset: producer
                        .transaction_start_offset
                        .unwrap_or(Offset::NONE),
                })
                .collect(),
            ..Default::default()
        },
        Err(error_code) => {
            DescribeProducersPartitionResponse { partition_index, error_code, ..Default::default() }
        }
    }
}
