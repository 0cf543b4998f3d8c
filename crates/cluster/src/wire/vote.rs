//! Vote (52).

use milena_protocol::api::vote::{
    VoteNodeEndpoint, VotePartition, VotePartitionResponse, VoteRequest as Carrier, VoteResponse,
    VoteTopic, VoteTopicResponse,
};
use milena_protocol::error_code::ErrorCode;

use super::election_response::election_response;
use super::{
    BadQuorumResponse, PARTITION, TOPIC, WireContext, WireMessage, check_cluster, endpoint,
    is_metadata_log, leader_endpoint, only, other_topic, received_epoch, rejected, sent_epoch,
};
use crate::quorum::{QuorumResponse, ReplicaKey, ResponseBody, VoteRequest};

impl WireMessage for VoteRequest {
    type Carrier = Carrier;

    fn to_api_request(&self, link: &WireContext) -> Carrier {
        let partition = VotePartition {
            partition_index: PARTITION,
            replica_epoch: self.epoch,
            replica_id: self.candidate.id,
            replica_directory_id: self.candidate.directory_id,
            voter_directory_id: self.voter.directory_id,
            last_offset_epoch: sent_epoch(self.last_epoch),
            last_offset: self.end_offset,
            pre_vote: self.pre_vote,
        };
        let topic = VoteTopic { topic_name: TOPIC.into(), partitions: vec![partition] };
        Carrier {
            cluster_id: Some(link.cluster_id.clone()),
            voter_id: self.voter.id,
            topics: vec![topic],
        }
    }

    fn from_api_request(carrier: Carrier, link: &WireContext) -> Result<Self, ErrorCode> {
        check_cluster(carrier.cluster_id.as_ref(), link)?;
        let topic = only(carrier.topics).ok_or(ErrorCode::INVALID_REQUEST)?;
        let partition = only(topic.partitions)
            .filter(|partition| is_metadata_log(&topic.topic_name, partition.partition_index))
            .ok_or(ErrorCode::INVALID_REQUEST)?;
        let key = |id, directory_id| ReplicaKey { id, directory_id };
        Ok(Self {
            voter: key(carrier.voter_id, partition.voter_directory_id),
            candidate: key(partition.replica_id, partition.replica_directory_id),
            epoch: partition.replica_epoch,
            last_epoch: received_epoch(partition.last_offset_epoch, partition.last_offset),
            end_offset: partition.last_offset,
            pre_vote: partition.pre_vote,
        })
    }

    election_response! {
        response: VoteResponse,
        topic: VoteTopicResponse,
        partition: VotePartitionResponse,
        endpoint: VoteNodeEndpoint,
        body: Vote { granted: vote_granted },
    }
}
