//! The tagged fields of BrokerHeartbeat (63) about faulty network paths.

use milena_protocol::api::broker_heartbeat::{
    BrokerHeartbeatResponse, HeartbeatFaultyPath, HeartbeatNetworkHold,
};
use milena_protocol::ids::NodeId;

use crate::liveness::{NetworkHold, PathCondition};

impl NetworkHold {
    /// Decodes the holds. Apache Kafka never reports one.
    pub fn in_response(response: &BrokerHeartbeatResponse) -> Vec<Self> {
        let holds = response.network_holds.iter().map(|hold| Self {
            broker: hold.broker_id,
            peers: hold.peers.clone(),
            condition: decode_condition(hold.condition),
        });
        holds.collect()
    }

    pub(super) fn to_wire(&self) -> HeartbeatNetworkHold {
        HeartbeatNetworkHold {
            broker_id: self.broker,
            peers: self.peers.clone(),
            condition: self.condition as i8,
        }
    }
}

pub(super) fn encode_path(path: &(NodeId, PathCondition)) -> HeartbeatFaultyPath {
    HeartbeatFaultyPath { broker_id: path.0, condition: path.1 as i8 }
}

pub(super) fn decode_path(path: &HeartbeatFaultyPath) -> (NodeId, PathCondition) {
    (path.broker_id, decode_condition(path.condition))
}

fn decode_condition(code: i8) -> PathCondition {
    match code {
        0 => PathCondition::Recovering,
        1 => PathCondition::Lossy,
        2 => PathCondition::Broken,
        _ => PathCondition::Doubtful,
    }
}
