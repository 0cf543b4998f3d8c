//! BeginQuorumEpoch (53) and EndQuorumEpoch (54).

use milena_protocol::api::begin_quorum_epoch::{
    BeginQuorumEpochLeaderEndpoint, BeginQuorumEpochNodeEndpoint, BeginQuorumEpochPartition,
    BeginQuorumEpochPartitionResponse, BeginQuorumEpochRequest as BeginCarrier,
    BeginQuorumEpochResponse, BeginQuorumEpochTopic, BeginQuorumEpochTopicResponse,
};
use milena_protocol::api::end_quorum_epoch::{
    EndQuorumEpochCandidate, EndQuorumEpochNodeEndpoint, EndQuorumEpochPartition,
    EndQuorumEpochPartitionResponse, EndQuorumEpochRequest as EndCarrier, EndQuorumEpochResponse,
    EndQuorumEpochTopic, EndQuorumEpochTopicResponse,
};
use milena_protocol::error_code::ErrorCode;

use super::election_response::election_response;
use super::{
    BadQuorumResponse, PARTITION, TOPIC, WireContext, WireMessage, check_cluster, endpoint,
    is_metadata_log, leader_endpoint, only, other_topic, rejected,
};
use crate::quorum::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, QuorumEndpoint, QuorumResponse, ReplicaKey,
    ResponseBody,
};

impl WireMessage for BeginQuorumEpochRequest {
    type Carrier = BeginCarrier;

    fn to_api_request(&self, link: &WireContext) -> BeginCarrier {
        let partition = BeginQuorumEpochPartition {
            partition_index: PARTITION,
            voter_directory_id: self.voter.directory_id,
            leader_id: self.leader,
            leader_epoch: self.epoch,
        };
        let topic = BeginQuorumEpochTopic { topic_name: TOPIC.into(), partitions: vec![partition] };
        let place = |at: &QuorumEndpoint| BeginQuorumEpochLeaderEndpoint {
            name: at.name.as_str().into(),
            host: at.host.as_str().into(),
            port: at.port,
        };
        BeginCarrier {
            cluster_id: Some(link.cluster_id.clone()),
            voter_id: self.voter.id,
            topics: vec![topic],
            leader_endpoints: self.endpoints.iter().map(place).collect(),
        }
    }

    fn from_api_request(carrier: BeginCarrier, link: &WireContext) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        let topic = only(carrier.topics).ok_or(ErrorCode::INVALID_REQUEST)?;
        let partition = only(topic.partitions)
            .filter(|partition| is_metadata_log(&topic.topic_name, partition.partition_index))
            .ok_or(ErrorCode::INVALID_REQUEST)?;
        let place = |at: &BeginQuorumEpochLeaderEndpoint| QuorumEndpoint {
            name: at.name.to_string(),
            host: at.host.to_string(),
            port: at.port,
        };
        Ok(Self {
            voter: ReplicaKey { id: carrier.voter_id, directory_id: partition.voter_directory_id },
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            endpoints: carrier.leader_endpoints.iter().map(place).collect(),
        })
    }

    election_response! {
        response: BeginQuorumEpochResponse,
        topic: BeginQuorumEpochTopicResponse,
        partition: BeginQuorumEpochPartitionResponse,
        endpoint: BeginQuorumEpochNodeEndpoint,
        body: BeginQuorumEpoch,
    }
}

impl WireMessage for EndQuorumEpochRequest {
    type Carrier = EndCarrier;

    fn to_api_request(&self, link: &WireContext) -> EndCarrier {
        let candidate = |key: &ReplicaKey| EndQuorumEpochCandidate {
            candidate_id: key.id,
            candidate_directory_id: key.directory_id,
        };
        let partition = EndQuorumEpochPartition {
            partition_index: PARTITION,
            leader_id: self.leader,
            leader_epoch: self.epoch,
            preferred_candidates: self.preferred.iter().map(candidate).collect(),
            ..Default::default()
        };
        let topic = EndQuorumEpochTopic { topic_name: TOPIC.into(), partitions: vec![partition] };
        EndCarrier {
            cluster_id: Some(link.cluster_id.clone()),
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn from_api_request(carrier: EndCarrier, link: &WireContext) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        let topic = only(carrier.topics).ok_or(ErrorCode::INVALID_REQUEST)?;
        let partition = only(topic.partitions)
            .filter(|partition| is_metadata_log(&topic.topic_name, partition.partition_index))
            .ok_or(ErrorCode::INVALID_REQUEST)?;
        let key = |candidate: &EndQuorumEpochCandidate| ReplicaKey {
            id: candidate.candidate_id,
            directory_id: candidate.candidate_directory_id,
        };
        Ok(Self {
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            preferred: partition.preferred_candidates.iter().map(key).collect(),
        })
    }

    election_response! {
        response: EndQuorumEpochResponse,
        topic: EndQuorumEpochTopicResponse,
        partition: EndQuorumEpochPartitionResponse,
        endpoint: EndQuorumEpochNodeEndpoint,
        body: EndQuorumEpoch,
    }
}
