//! The DescribeQuorum response of a node without a cluster: its candidate is the only voter, and
//! the node itself is the only observer. Members of a cluster never return this error.

use milena_protocol::api::describe_quorum::{
    DescribeQuorumPartitionResponse, DescribeQuorumReplicaState, DescribeQuorumResponse,
    DescribeQuorumTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use super::metadata_partition::{PARTITION, TOPIC};
use crate::formation::FormationVote;

/// The error that marks a new node's response.
const HAS_NO_CLUSTER: ErrorCode = ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE;

pub fn formation_vote_response(node_id: NodeId, vote: FormationVote) -> DescribeQuorumResponse {
    let replica = |replica_id, replica_directory_id| DescribeQuorumReplicaState {
        replica_id,
        replica_directory_id,
        ..Default::default()
    };
    let partition = DescribeQuorumPartitionResponse {
        partition_index: PARTITION,
        error_code: HAS_NO_CLUSTER,
        error_message: Some("this node is waiting for a cluster to be formed".into()),
        leader_id: NodeId::NONE,
        current_voters: vec![replica(NodeId::NONE, vote.candidate)],
        observers: vec![replica(node_id, vote.voter)],
        ..Default::default()
    };
    let topic =
        DescribeQuorumTopicResponse { topic_name: TOPIC.into(), partitions: vec![partition] };
    DescribeQuorumResponse { topics: vec![topic], ..Default::default() }
}

/// Extracts the node id, if configured, and the vote from a new node's response. Returns `None` if
/// the response comes from a member of a cluster.
pub fn vote_of(response: &DescribeQuorumResponse) -> Option<(NodeId, FormationVote)> {
    let partition = response.topics.first()?.partitions.first()?;
    let (node, candidate) = (partition.observers.first()?, partition.current_voters.first()?);
    let vote = FormationVote {
        voter: node.replica_directory_id,
        candidate: candidate.replica_directory_id,
    };
    (partition.error_code == HAS_NO_CLUSTER).then_some((node.replica_id, vote))
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Uuid;

    use super::*;

    /// New nodes must not mistake each other for members of a cluster, or they would never form
    /// one.
    #[test]
    fn a_vote_comes_back_as_it_was_sent() {
        let vote = FormationVote { voter: Uuid::from_u128(7), candidate: Uuid::from_u128(3) };
        let response = formation_vote_response(NodeId(5), vote);
        assert_eq!(vote_of(&response), Some((NodeId(5), vote)));
        let mut member = response;
        member.topics[0].partitions[0].error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        assert_eq!(vote_of(&member), None);
        assert_eq!(vote_of(&DescribeQuorumResponse::default()), None);
    }
}
