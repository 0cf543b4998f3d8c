//! Checks that every error can be encoded: sends a request that must fail for every advertised API
//! in every version, and expects a response instead of a closed connection.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use milena_harness::group_client::{find, first_heartbeat};
use milena_harness::process::Connection;
use milena_harness::process::broker::{Broker, create_request, large, new_topic, software};
use milena_protocol::api::*;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::message::{Message, Versions};

/// An id, a name and a topic that do not exist.
const UNKNOWN: &str = "unknown";
/// Any type, operation or permission in a filter for access control entries.
const ANY: i8 = 1;

/// Sends requests for every API.
struct ApiProber {
    connection: Connection,
    advertised: BTreeMap<i16, Versions>,
    requested: Vec<i16>,
}

impl ApiProber {
    fn new(broker: &Broker) -> Self {
        let mut connection = broker.process.connect();
        let request = api_versions::ApiVersionsRequest::default();
        let reported = connection.ask(&request, 0).api_keys.into_iter();
        let versions = |min, max| Versions { min, max };
        let advertised = reported.map(|it| (it.api_key, versions(it.min_version, it.max_version)));
        Self { connection, advertised: advertised.collect(), requested: Vec::new() }
    }

    /// Sends a request in every version, and returns the responses in debug format.
    fn ask<R>(&mut self, fill: impl Fn(&mut R, i16)) -> Vec<String>
    where
        R: Request<Response: Debug> + Default,
    {
        let advertised = self.advertised[&R::NUMBER];
        // Produce is advertised in versions that are not served.
        let versions = advertised.min.max(R::VERSIONS.min)..=advertised.max;
        self.requested.push(R::NUMBER);
        let ask = |version| {
            let mut request = R::default();
            fill(&mut request, version);
            println!("{:?} {version}", R::KEY);
            format!("{:?}", self.connection.ask(&request, version))
        };
        versions.map(ask).collect()
    }

    /// Sends a request that must be rejected in every version.
    fn rejected<R>(&mut self, fill: impl Fn(&mut R, i16))
    where
        R: Request<Response: Debug> + Default,
    {
        for response in self.ask(fill) {
            let mut codes = response.split("error_code: ").skip(1);
            let is_rejected = codes.any(|code| !code.starts_with("NONE"));
            assert!(is_rejected, "{:?} must be refused: {response}", R::KEY);
        }
    }

    fn ask_everything(&mut self) {
        self.query_groups();
        self.query_share_and_streams_groups();
        self.query_share_states();
        self.query_transactions();
        self.query_logs();
        self.ask_administration();
        self.query_users();
        let advertised: Vec<i16> = self.advertised.keys().copied().collect();
        self.requested.sort_unstable();
        assert_eq!(self.requested, advertised, "an advertised API is not tested");
    }

    fn query_groups(&mut self) {
        self.rejected::<join_group::JoinGroupRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.session_timeout_ms = 1;
        });
        self.rejected::<sync_group::SyncGroupRequest>(|it, _| it.group_id = UNKNOWN.into());
        self.rejected::<heartbeat::HeartbeatRequest>(|it, _| it.group_id = UNKNOWN.into());
        self.rejected::<leave_group::LeaveGroupRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.members = vec![Default::default()];
        });
        self.rejected::<offset_commit::OffsetCommitRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<consumer_group_heartbeat::ConsumerGroupHeartbeatRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.member_epoch = 1;
        });
        self.rejected::<consumer_group_describe::ConsumerGroupDescribeRequest>(|it, _| {
            it.group_ids = vec![UNKNOWN.into()];
        });
        self.rejected::<offset_delete::OffsetDeleteRequest>(|it, _| it.group_id = UNKNOWN.into());
        self.rejected::<delete_groups::DeleteGroupsRequest>(|it, _| {
            it.groups_names = vec![UNKNOWN.into()];
        });
        // For most unknown groups, these return an empty description instead of an error.
        self.ask::<describe_groups::DescribeGroupsRequest>(|it, _| {
            it.groups = vec![UNKNOWN.into()];
        });
        self.ask::<list_groups::ListGroupsRequest>(|_, _| {});
        self.ask::<offset_fetch::OffsetFetchRequest>(|it, version| {
            it.group_id = UNKNOWN.into();
            it.topics = Some(vec![Default::default()]);
            it.topics.as_mut().unwrap()[0].partition_indexes = vec![PartitionIndex(0)];
            if version >= 8 {
                it.groups = vec![Default::default(); 2];
                it.groups[0].topics = Some(vec![Default::default()]);
            }
        });
    }

    fn query_share_and_streams_groups(&mut self) {
        self.rejected::<share_group_heartbeat::ShareGroupHeartbeatRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.member_epoch = 1;
        });
        self.rejected::<share_group_describe::ShareGroupDescribeRequest>(|it, _| {
            it.group_ids = vec![UNKNOWN.into()];
        });
        self.rejected::<share_fetch::ShareFetchRequest>(|_, _| {});
        self.rejected::<share_acknowledge::ShareAcknowledgeRequest>(|_, _| {});
        self.ask::<describe_share_group_offsets::DescribeShareGroupOffsetsRequest>(|it, _| {
            it.groups = vec![Default::default()];
            it.groups[0].group_id = UNKNOWN.into();
        });
        self.rejected::<alter_share_group_offsets::AlterShareGroupOffsetsRequest>(|_, _| {});
        self.rejected::<delete_share_group_offsets::DeleteShareGroupOffsetsRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
        });
        self.rejected::<streams_group_heartbeat::StreamsGroupHeartbeatRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.member_epoch = 1;
        });
        self.rejected::<streams_group_describe::StreamsGroupDescribeRequest>(|it, _| {
            it.group_ids = vec![UNKNOWN.into()];
        });
        self.rejected::<
            streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest,
        >(|it, _| it.group_id = UNKNOWN.into());
    }

    fn query_share_states(&mut self) {
        self.rejected::<initialize_share_group_state::InitializeShareGroupStateRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<read_share_group_state::ReadShareGroupStateRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<write_share_group_state::WriteShareGroupStateRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        // There is nothing to delete, but perhaps a coordinator.
        self.ask::<delete_share_group_state::DeleteShareGroupStateRequest>(|it, _| {
            it.group_id = UNKNOWN.into();
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<read_share_group_state_summary::ReadShareGroupStateSummaryRequest>(
            |it, _| {
                it.group_id = UNKNOWN.into();
                it.topics = vec![Default::default()];
                it.topics[0].partitions = vec![Default::default()];
            },
        );
    }

    fn query_transactions(&mut self) {
        self.rejected::<init_producer_id::InitProducerIdRequest>(|it, _| {
            it.transactional_id = Some("".into());
        });
        self.rejected::<add_partitions_to_txn::AddPartitionsToTxnRequest>(|it, version| {
            let topic = add_partitions_to_txn::AddPartitionsToTxnTopic {
                name: UNKNOWN.into(),
                partitions: vec![PartitionIndex(0)],
            };
            it.v3_and_below_topics = vec![topic.clone()];
            if version >= 4 {
                it.transactions = vec![Default::default()];
                it.transactions[0].topics = vec![topic];
            }
        });
        self.rejected::<add_offsets_to_txn::AddOffsetsToTxnRequest>(|it, _| {
            it.transactional_id = UNKNOWN.into();
        });
        self.rejected::<end_txn::EndTxnRequest>(|it, _| it.transactional_id = UNKNOWN.into());
        self.rejected::<write_txn_markers::WriteTxnMarkersRequest>(|it, _| {
            it.markers = vec![Default::default()];
            it.markers[0].topics = vec![Default::default()];
            it.markers[0].topics[0].partition_indexes = vec![PartitionIndex(0)];
        });
        self.rejected::<describe_transactions::DescribeTransactionsRequest>(|it, _| {
            it.transactional_ids = vec![UNKNOWN.into()];
        });
        self.rejected::<txn_offset_commit::TxnOffsetCommitRequest>(|it, _| {
            it.transactional_id = UNKNOWN.into();
            it.group_id = UNKNOWN.into();
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<describe_producers::DescribeProducersRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partition_indexes = vec![PartitionIndex(0)];
        });
        self.ask::<list_transactions::ListTransactionsRequest>(|it, _| {
            it.transactional_id_pattern = Some("(".into());
        });
    }

    fn query_logs(&mut self) {
        self.rejected::<produce::ProduceRequest>(|it, _| {
            it.acks = -1;
            it.topic_data = vec![Default::default()];
            it.topic_data[0].partition_data = vec![Default::default()];
        });
        self.rejected::<fetch::FetchRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<list_offsets::ListOffsetsRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<offset_for_leader_epoch::OffsetForLeaderEpochRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<delete_records::DeleteRecordsRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.ask::<describe_log_dirs::DescribeLogDirsRequest>(|_, _| {});
        self.rejected::<alter_replica_log_dirs::AlterReplicaLogDirsRequest>(|it, _| {
            it.dirs = vec![Default::default()];
            it.dirs[0].path = "/no/directory/of/this/broker".into();
            it.dirs[0].topics = vec![Default::default()];
            it.dirs[0].topics[0].name = UNKNOWN.into();
            it.dirs[0].topics[0].partitions = vec![PartitionIndex(0)];
        });
    }

    fn ask_administration(&mut self) {
        self.ask::<get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest>(|_, _| {});
        self.rejected::<push_telemetry::PushTelemetryRequest>(|_, _| {});
        self.rejected::<metadata::MetadataRequest>(|it, _| {
            it.topics = Some(vec![Default::default()]);
            it.topics.as_mut().unwrap()[0].name = Some("no name".into());
        });
        self.rejected::<create_topics::CreateTopicsRequest>(|it, _| {
            it.topics = vec![Default::default()];
        });
        self.rejected::<delete_topics::DeleteTopicsRequest>(|it, _| {
            it.topic_names = vec![UNKNOWN.into()];
            it.topics = vec![Default::default()];
        });
        self.rejected::<create_partitions::CreatePartitionsRequest>(|it, _| {
            it.topics = vec![Default::default()];
        });
        self.rejected::<describe_configs::DescribeConfigsRequest>(|it, _| {
            it.resources = vec![Default::default()];
        });
        self.rejected::<alter_configs::AlterConfigsRequest>(|it, _| {
            it.resources = vec![Default::default()];
        });
        self.rejected::<incremental_alter_configs::IncrementalAlterConfigsRequest>(|it, _| {
            it.resources = vec![Default::default()];
        });
        self.rejected::<alter_partition_reassignments::AlterPartitionReassignmentsRequest>(
            |it, _| {
                it.topics = vec![Default::default()];
                it.topics[0].partitions = vec![Default::default()];
            },
        );
        self.rejected::<unregister_broker::UnregisterBrokerRequest>(|it, _| {
            it.broker_id = NodeId(9)
        });
        self.rejected::<describe_node_status::DescribeNodeStatusRequest>(|it, _| it.kind = -1);
        self.rejected::<call_schema_registry::CallSchemaRegistryRequest>(|_, _| {});
        self.rejected::<execute_command::ExecuteCommandRequest>(|_, _| {});
        self.rejected::<unregister_controller::UnregisterControllerRequest>(|it, _| {
            it.controller_id = NodeId(9)
        });
        let another = || Some("another cluster".into());
        self.rejected::<add_raft_voter::AddRaftVoterRequest>(|it, _| it.cluster_id = another());
        self.rejected::<remove_raft_voter::RemoveRaftVoterRequest>(|it, _| {
            it.cluster_id = another();
        });
        self.rejected::<elect_leaders::ElectLeadersRequest>(|it, _| {
            it.topic_partitions = Some(vec![Default::default()]);
            it.topic_partitions.as_mut().unwrap()[0].partitions = vec![PartitionIndex(0)];
        });
        self.rejected::<update_features::UpdateFeaturesRequest>(|it, _| {
            it.feature_updates = vec![Default::default()];
        });
        self.rejected::<describe_quorum::DescribeQuorumRequest>(|it, _| {
            it.topics = vec![Default::default()];
            it.topics[0].partitions = vec![Default::default()];
        });
        self.rejected::<describe_topic_partitions::DescribeTopicPartitionsRequest>(|it, _| {
            it.topics = vec![Default::default()];
        });
        // Version 0 has only groups, and every group has a coordinator.
        self.ask::<find_coordinator::FindCoordinatorRequest>(|it, _| {
            it.key_type = 9;
            it.coordinator_keys = vec![UNKNOWN.into()];
        });
        self.ask::<describe_cluster::DescribeClusterRequest>(|it, _| it.endpoint_type = 9);
        self.ask::<list_config_resources::ListConfigResourcesRequest>(|it, _| {
            it.resource_types = vec![99];
        });
        self.ask::<list_partition_reassignments::ListPartitionReassignmentsRequest>(|_, _| {});
        self.ask::<api_versions::ApiVersionsRequest>(|_, _| {});
    }

    /// Probes the security APIs, without an authorizer or authentication.
    fn query_users(&mut self) {
        self.rejected::<sasl_handshake::SaslHandshakeRequest>(|_, _| {});
        self.rejected::<sasl_authenticate::SaslAuthenticateRequest>(|_, _| {});
        self.rejected::<describe_acls::DescribeAclsRequest>(|it, _| {
            (it.resource_type_filter, it.operation, it.permission_type) = (ANY, ANY, ANY);
        });
        self.rejected::<create_acls::CreateAclsRequest>(|it, _| {
            it.creations = vec![Default::default()];
            let entry = &mut it.creations[0];
            (entry.resource_type, entry.operation, entry.permission_type) = (2, 3, 3);
            (entry.resource_name, entry.principal) = (UNKNOWN.into(), "User:unknown".into());
            entry.host = "*".into();
        });
        self.rejected::<delete_acls::DeleteAclsRequest>(|it, _| {
            it.filters = vec![Default::default()];
            let filter = &mut it.filters[0];
            (filter.resource_type_filter, filter.operation) = (ANY, ANY);
            filter.permission_type = ANY;
        });
        self.rejected::<create_delegation_token::CreateDelegationTokenRequest>(|_, _| {});
        self.rejected::<renew_delegation_token::RenewDelegationTokenRequest>(|_, _| {});
        self.rejected::<expire_delegation_token::ExpireDelegationTokenRequest>(|_, _| {});
        self.rejected::<describe_delegation_token::DescribeDelegationTokenRequest>(|_, _| {});
        self.ask::<describe_client_quotas::DescribeClientQuotasRequest>(|it, _| {
            it.components = vec![Default::default()];
        });
        self.rejected::<alter_client_quotas::AlterClientQuotasRequest>(|it, _| {
            it.entries = vec![Default::default()];
        });
        self.rejected::<describe_user_scram_credentials::DescribeUserScramCredentialsRequest>(
            |it, _| {
                it.users = Some(vec![Default::default()]);
                it.users.as_mut().unwrap()[0].name = UNKNOWN.into();
            },
        );
        self.rejected::<alter_user_scram_credentials::AlterUserScramCredentialsRequest>(|it, _| {
            it.deletions = vec![Default::default()];
            (it.deletions[0].name, it.deletions[0].mechanism) = (UNKNOWN.into(), 1);
        });
    }
}

/// An error response that leaves a non-nullable field null would close the connection instead of
/// reporting the reason.
#[test]
fn what_is_rejected_can_be_said_in_every_version() {
    // Requests of quorum members are served by another listener.
    let broker = Broker::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names=CONTROLLER",
    ]);
    // First without the internal topics of the coordinators, then with them.
    ApiProber::new(&broker).ask_everything();
    let mut requester = ApiProber::new(&broker);
    for key_type in [0, 1] {
        find(&mut requester.connection, UNKNOWN, key_type);
    }
    requester.ask_everything();
}

/// Classic librdkafka members need this to join a group of the consumer protocol.
#[test]
fn a_consumer_group_returns_an_id_to_a_new_classic_member() {
    let broker = Broker::start(&[]);
    let mut requester = ApiProber::new(&broker);
    find(&mut requester.connection, UNKNOWN, 0);
    assert!(
        requester.connection.ask(&first_heartbeat(UNKNOWN, "member", &[]), 1).error_code.is_none()
    );
    for version in 4..=join_group::JoinGroupRequest::VERSIONS.max {
        let protocol = join_group::JoinGroupRequestProtocol {
            name: "range".into(),
            // Version 0, no topics, no user data.
            metadata: Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]),
        };
        let request = join_group::JoinGroupRequest {
            group_id: UNKNOWN.into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let reported = requester.connection.ask(&request, version);
        assert_eq!(reported.error_code, ErrorCode::MEMBER_ID_REQUIRED, "{version}");
    }
}

#[test]
fn an_incomplete_join_is_not_fatal_for_librdkafka() {
    let broker = Broker::start(&[]);
    let mut join = first_heartbeat(UNKNOWN, "member", &["orders"]);
    (join.rebalance_timeout_ms, join.topic_partitions) = (-1, None);
    for (client, expected) in [
        ("librdkafka", ErrorCode::UNKNOWN_MEMBER_ID),
        ("apache-kafka-java", ErrorCode::INVALID_REQUEST),
    ] {
        let mut connection = broker.process.connect();
        connection.ask(&software(client, "2.16.0"), 3);
        find(&mut connection, UNKNOWN, 0);
        assert_eq!(connection.ask(&join, 1).error_code, expected, "{client}");
    }
}

fn sized_topic(name: &str, partitions: i32, replicas: i16) -> create_topics::CreateTopicsTopic {
    new_topic(name, partitions, replicas, &[])
}

/// Builds a topic to create with explicit replicas for each partition.
fn placed_topic(assignments: &[(i32, &[i32])]) -> create_topics::CreateTopicsTopic {
    let assignment = |(partition, replicas): &(i32, &[i32])| {
        let broker_ids = replicas.iter().copied().map(NodeId).collect();
        create_topics::CreateTopicsReplicaAssignment {
            partition_index: PartitionIndex(*partition),
            broker_ids,
        }
    };
    create_topics::CreateTopicsTopic {
        assignments: assignments.iter().map(assignment).collect(),
        ..sized_topic("placed", -1, -1)
    }
}

/// Scripts match Kafka's error messages, and users search for them.
#[test]
fn errors_contain_the_words_of_kafka() {
    let mut broker = Broker::start(&[]);
    for name in ["t", "dot.ted"] {
        assert!(broker.create(name, &[]).is_none());
    }
    let long = "x".repeat(250);
    let mut reported = Vec::new();
    for (topic, words) in [
        (sized_topic("t", 1, 1), "Topic 't' already exists."),
        (sized_topic("", 1, 1), "Topic name is invalid: the empty string is not allowed"),
        (sized_topic("..", 1, 1), "Topic name is invalid: '..' is not allowed"),
        (sized_topic("a b", 1, 1), "'a b' contains one or more characters other than ASCII"),
        (sized_topic(&long, 1, 1), "is longer than the max allowed length 249"),
        (sized_topic("dot_ted", 1, 1), "Topic 'dot_ted' collides with existing topic: dot.ted"),
        (sized_topic("__cluster_metadata", 1, 1), "Creation of internal topic"),
        (sized_topic("n", 0, 1), "Number of partitions was set to an invalid non-positive value."),
        (sized_topic("n", 1, 0), "Replication factor must be larger than 0, or -1 to use the"),
        (sized_topic("n", 1, 3), "Unable to replicate the partition 3 time(s): The target"),
        (sized_topic("n", 10_001, 1), "Excessively large number of partitions per request."),
        (placed_topic(&[(0, &[])]), "assignment includes an empty replica list."),
        (placed_topic(&[(0, &[9])]), "includes broker 9, but no such broker is registered."),
        (placed_topic(&[(0, &[1, 1])]), "includes the broker 1 more than once."),
        (placed_topic(&[(1, &[1])]), "should be a consecutive 0-based integer sequence"),
        (placed_topic(&[(0, &[1]), (0, &[1])]), "Found multiple manual partition assignments for"),
    ] {
        let request = create_request([topic]);
        reported.push((format!("{:?}", broker.connection.ask(&request, 7)), words));
    }
    for (topic, count, words) in [
        ("t", 1, "Topic already has 1 partition(s)."),
        ("t", 0, "The topic t currently has 1 partition(s); 0 would not be an increase."),
        ("absent", 2, "This server does not host this topic-partition."),
    ] {
        let request = create_partitions::CreatePartitionsRequest {
            topics: vec![create_partitions::CreatePartitionsTopic {
                name: topic.into(),
                count,
                ..Default::default()
            }],
            timeout_ms: 10_000,
            ..Default::default()
        };
        reported.push((format!("{:?}", broker.connection.ask(&request, 3)), words));
    }
    for (feature, level, upgrade_type, words) in [
        ("no.such", 1, 1, "Invalid update version 1 for feature no.such."),
        ("group.version", 9, 1, "only supports versions 0-1"),
        ("group.version", 0, 1, "Can't downgrade the version of this feature without setting the"),
        ("metadata.version", 7, 2, "Unsupported metadata.version downgrade from 33 to 7."),
    ] {
        let request = update_features::UpdateFeaturesRequest {
            feature_updates: vec![update_features::UpdateFeaturesUpdate {
                feature: feature.into(),
                max_version_level: level,
                upgrade_type,
                ..Default::default()
            }],
            ..Default::default()
        };
        for version in [1, 2] {
            let response = broker.connection.ask(&request, version);
            // Nothing is changed, and the error of the whole request has the reason.
            assert_eq!(response.error_code, ErrorCode::INVALID_UPDATE_VERSION);
            assert_eq!(response.results, []);
            reported.push((format!("{response:?}"), words));
        }
    }
    let large = broker.produce("t", large(2_000_000));
    reported
        .push((format!("{large:?}"), "larger than the max message size the server will accept"));
    for (response, words) in reported {
        assert!(response.contains(words), "{words:?} is not in {response}");
    }
}

#[test]
fn a_rejected_unregistration_starts_with_the_text_of_kafka() {
    let mut broker = Broker::start(&["node.id=1"]);
    for (id, start) in [
        (1, "Controller cannot unregister itself while it is active."),
        (9, "Controller ID 9 is not currently registered."),
    ] {
        let request =
            unregister_controller::UnregisterControllerRequest { controller_id: NodeId(id) };
        let message = broker.connection.ask(&request, 0).error_message.unwrap();
        assert!(message.starts_with(start), "{message}");
    }
}
