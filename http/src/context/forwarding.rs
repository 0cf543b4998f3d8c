//! Finds the broker that must handle a request: the coordinator of a group, or the leader of a
//! partition.

use std::collections::BTreeSet;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

impl HttpRequestContext {
    /// Returns the leader of a partition.
    ///
    /// # Errors
    /// If there is no such partition, or it has no leader until one of its replicas returns.
    pub fn leader(&self, topic: &str, index: i32) -> Result<NodeId, Failure> {
        let image = self.broker.metadata.image();
        let found = image.topic(topic).and_then(|it| it.partition(PartitionIndex(index)));
        let partition = found.ok_or_else(|| Failure::no_partition(topic, index))?;
        if partition.leader != NodeId::NONE {
            return Ok(partition.leader);
        }
        let known = [&partition.isr, &partition.elr, &partition.last_known_elr];
        let missed = known.into_iter().find(|ids| !ids.is_empty()).unwrap_or(&partition.replicas);
        let missed: Vec<String> = missed.iter().map(ToString::to_string).collect();
        let message = format!(
            "{topic}-{index} has no leader until broker {}, which has its records, is back",
            missed.join(" or ")
        );
        Err(Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message.into())))
    }

    /// Returns the coordinator of a group. If there is none, returns this node, whose handler
    /// produces the correct error.
    pub fn coordinator(&self, group: &str) -> NodeId {
        let leader = self.broker.coordinators.groups.leader_of(group);
        leader.filter(|leader| *leader != NodeId::NONE).unwrap_or(self.broker.node_id)
    }

    /// Returns all brokers that coordinate groups. Includes [`NodeId::NONE`] if some groups have no
    /// coordinator.
    pub fn coordinators(&self) -> BTreeSet<NodeId> {
        let image = self.broker.metadata.image_owned();
        let topic = image.topic(self.broker.coordinators.groups.topic());
        let partitions = topic.into_iter().flat_map(|topic| topic.partitions());
        partitions.map(|(_, partition)| partition.leader).collect()
    }
}

pub fn no_response(broker: NodeId) -> Failure {
    let message = Text::from(format!("broker {broker} does not respond"));
    Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message))
}
