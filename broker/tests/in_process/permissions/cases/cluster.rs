//! Cluster APIs and requests between nodes.

use milena_broker::access::AclOperation::{Alter, Describe, DescribeConfigs};
use milena_broker::access::AclResourceType::Cluster;
use milena_protocol::api::ApiKey;
use milena_protocol::api::add_raft_voter::AddRaftVoterRequest;
use milena_protocol::api::allocate_producer_ids::AllocateProducerIdsRequest;
use milena_protocol::api::alter_partition::AlterPartitionRequest;
use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsTopic,
};
use milena_protocol::api::alter_replica_log_dirs::{
    AlterReplicaLogDirsDirectory, AlterReplicaLogDirsRequest, AlterReplicaLogDirsTopic,
};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::assign_replicas_to_dirs::AssignReplicasToDirsRequest;
use milena_protocol::api::begin_quorum_epoch::BeginQuorumEpochRequest;
use milena_protocol::api::broker_heartbeat::BrokerHeartbeatRequest;
use milena_protocol::api::broker_registration::BrokerRegistrationRequest;
use milena_protocol::api::controller_registration::ControllerRegistrationRequest;
use milena_protocol::api::describe_cluster::DescribeClusterRequest;
use milena_protocol::api::describe_log_dirs::DescribeLogDirsRequest;
use milena_protocol::api::describe_quorum::DescribeQuorumRequest;
use milena_protocol::api::elect_leaders::{ElectLeadersRequest, ElectLeadersTopicPartitions};
use milena_protocol::api::end_quorum_epoch::EndQuorumEpochRequest;
use milena_protocol::api::envelope::EnvelopeRequest;
use milena_protocol::api::fetch_snapshot::FetchSnapshotRequest;
use milena_protocol::api::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use milena_protocol::api::list_config_resources::ListConfigResourcesRequest;
use milena_protocol::api::list_partition_reassignments::ListPartitionReassignmentsRequest;
use milena_protocol::api::push_telemetry::PushTelemetryRequest;
use milena_protocol::api::remove_raft_voter::RemoveRaftVoterRequest;
use milena_protocol::api::unregister_broker::UnregisterBrokerRequest;
use milena_protocol::api::unregister_controller::UnregisterControllerRequest;
use milena_protocol::api::update_features::UpdateFeaturesRequest;
use milena_protocol::api::update_raft_voter::UpdateRaftVoterRequest;
use milena_protocol::api::vote::VoteRequest;
use milena_protocol::ids::NodeId;

use super::{CLUSTER, Case, Names, PARTITION, administration, node};

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        ApiKey::ApiVersions => {
            let request = |_: &Names| ApiVersionsRequest {
                client_software_name: "permissions".into(),
                client_software_version: "1".into(),
                ..Default::default()
            };
            vec![Case::new(4, request)]
        }
        ApiKey::DescribeLogDirs => {
            administration((Describe, Cluster), |_| DescribeLogDirsRequest::default())
        }
        ApiKey::AlterReplicaLogDirs => {
            let request = |names: &Names| AlterReplicaLogDirsRequest {
                dirs: vec![AlterReplicaLogDirsDirectory {
                    path: "/nowhere".into(),
                    topics: vec![AlterReplicaLogDirsTopic {
                        name: names.name.clone(),
                        partitions: vec![PARTITION],
                    }],
                }],
            };
            let place = "results.partitions.error_code";
            vec![Case::new(2, request).needs(&[(Alter, Cluster)], place, CLUSTER)]
        }
        ApiKey::ElectLeaders => {
            let request = |names: &Names| ElectLeadersRequest {
                topic_partitions: Some(vec![ElectLeadersTopicPartitions {
                    topic: names.name.clone(),
                    partitions: vec![PARTITION],
                }]),
                ..Default::default()
            };
            let of_partition = "replica_election_results.partition_result.error_code";
            let everywhere = format!("error_code {of_partition}");
            let alter = [(Alter, Cluster)];
            vec![
                Case::new(0, request).needs(&alter, of_partition, CLUSTER),
                Case::new(2, request).needs(&alter, &everywhere, CLUSTER),
            ]
        }
        ApiKey::AlterPartitionReassignments => {
            let request = |names: &Names| AlterPartitionReassignmentsRequest {
                topics: vec![AlterPartitionReassignmentsTopic {
                    name: names.name.clone(),
                    partitions: vec![AlterPartitionReassignmentsPartition::default()],
                }],
                ..Default::default()
            };
            administration((Alter, Cluster), request)
        }
        ApiKey::ListPartitionReassignments => {
            let request = |_: &Names| ListPartitionReassignmentsRequest::default();
            administration((Describe, Cluster), request)
        }
        ApiKey::Vote => node::<VoteRequest>(),
        ApiKey::BeginQuorumEpoch => node::<BeginQuorumEpochRequest>(),
        ApiKey::EndQuorumEpoch => node::<EndQuorumEpochRequest>(),
        ApiKey::FetchSnapshot => node::<FetchSnapshotRequest>(),
        ApiKey::UpdateRaftVoter => node::<UpdateRaftVoterRequest>(),
        ApiKey::AlterPartition => node::<AlterPartitionRequest>(),
        ApiKey::Envelope => node::<EnvelopeRequest>(),
        ApiKey::BrokerRegistration => node::<BrokerRegistrationRequest>(),
        ApiKey::BrokerHeartbeat => node::<BrokerHeartbeatRequest>(),
        ApiKey::AllocateProducerIds => node::<AllocateProducerIdsRequest>(),
        ApiKey::ControllerRegistration => node::<ControllerRegistrationRequest>(),
        ApiKey::AssignReplicasToDirs => node::<AssignReplicasToDirsRequest>(),
        ApiKey::DescribeQuorum => {
            administration((Describe, Cluster), |_| DescribeQuorumRequest::default())
        }
        ApiKey::UpdateFeatures => {
            administration((Alter, Cluster), |_| UpdateFeaturesRequest::default())
        }
        ApiKey::UnregisterBroker => {
            administration((Alter, Cluster), |_| UnregisterBrokerRequest { broker_id: NodeId(99) })
        }
        ApiKey::UnregisterController => {
            let request = |_: &Names| UnregisterControllerRequest { controller_id: NodeId(99) };
            administration((Alter, Cluster), request)
        }
        ApiKey::GetTelemetrySubscriptions => {
            vec![Case::new(0, |_| GetTelemetrySubscriptionsRequest::default())]
        }
        ApiKey::PushTelemetry => vec![Case::new(0, |_| PushTelemetryRequest::default())],
        ApiKey::AddRaftVoter => {
            let cluster_id = Some("another".into());
            let request = AddRaftVoterRequest { cluster_id, ..Default::default() };
            administration((Alter, Cluster), move |_| request.clone())
        }
        ApiKey::RemoveRaftVoter => {
            let cluster_id = Some("another".into());
            let request = RemoveRaftVoterRequest { cluster_id, ..Default::default() };
            administration((Alter, Cluster), move |_| request.clone())
        }
        ApiKey::ListConfigResources => {
            administration((DescribeConfigs, Cluster), |_| ListConfigResourcesRequest::default())
        }
        ApiKey::DescribeCluster => {
            let request = |endpoint_type| {
                move |_: &Names| DescribeClusterRequest { endpoint_type, ..Default::default() }
            };
            // Clients may see the brokers, but not the controllers.
            let controllers = Case::new(2, request(2)).when("for controllers");
            let controllers = controllers.needs(&[(Alter, Cluster)], "error_code", CLUSTER);
            vec![Case::new(2, request(1)), controllers]
        }
        _ => Vec::new(),
    }
}
